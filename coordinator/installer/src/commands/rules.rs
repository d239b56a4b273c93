//! What the build requires of a vendor's command (pure).

use super::{Piece, check_value, pieces};
use quorate_proto::v1::{ApplicationCommand, ArgumentKind, CommandArgument};
use quorate_spec::is_dns_label;

const SHELLS: [&str; 7] = ["sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"];
/// Other programs that take a script, each with the letter and the name of that option. A version may follow a program's name.
const INTERPRETERS: [(&str, char, &str); 10] = [
    ("su", 'c', "--command"),
    ("runuser", 'c', "--command"),
    ("python", 'c', "-c"),
    ("perl", 'e', "-E"),
    ("ruby", 'e', "-e"),
    ("node", 'e', "--eval"),
    ("php", 'r', "--run"),
    ("psql", 'c', "--command"),
    ("mysql", 'e', "--execute"),
    ("mariadb", 'e', "--execute"),
];

#[derive(Debug, PartialEq)]
pub struct Mistake {
    /// Its path inside the command, such as `arguments[0].default`.
    pub field: String,
    pub what: String,
}

fn mistake<T>(field: impl Into<String>, what: impl Into<String>) -> Result<T, Mistake> {
    Err(Mistake {
        field: field.into(),
        what: what.into(),
    })
}

pub fn check(command: &ApplicationCommand) -> Result<(), Mistake> {
    if !is_dns_label(&command.name) {
        let what = "the name takes lower-case letters, digits and '-'; title takes any text";
        return mistake("name", what);
    }
    if command.command.first().is_none_or(String::is_empty) {
        return mistake("command", "the list must begin with a program");
    }
    for at in 0..command.command.len() {
        if let Some(what) = of_element(command, at) {
            return mistake(format!("command[{at}]"), what);
        }
    }
    for (at, argument) in command.arguments.iter().enumerate() {
        let earlier = &command.arguments[..at];
        let what = match earlier.iter().any(|it| it.name == argument.name) {
            true => Some("another argument has this name".to_owned()),
            false => of_argument(command, argument),
        };
        if let Some(what) = what {
            return mistake(format!("arguments[{at}]"), what);
        }
    }
    Ok(())
}

fn is_name(text: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    text.starts_with(|it: char| it.is_ascii_alphabetic()) && text.chars().all(is_allowed)
}

fn placeholders<'a>(command: &'a ApplicationCommand, element: &'a str) -> Vec<&'a CommandArgument> {
    let argument = |piece| match piece {
        Piece::Value(argument) => Some(argument),
        Piece::Text(_) => None,
    };
    let pieces = pieces(command, element).into_iter();
    pieces.filter_map(argument).collect()
}

fn of_argument(command: &ApplicationCommand, argument: &CommandArgument) -> Option<String> {
    let name = &argument.name;
    let uses = |element: &String| placeholders(command, element).contains(&argument);
    let is_choice = argument.kind() == ArgumentKind::Choice;
    let default = argument.default_value.as_deref();
    let what = if !is_name(name) {
        "the name begins with a letter, and takes letters, digits, '-' and '_'"
    } else if !command.command.iter().any(uses) {
        return Some(format!("the command lacks the placeholder {{{name}}}"));
    } else if is_choice == argument.choices.is_empty() {
        "an argument has choices if and only if its type is choice"
    } else if argument.choices.iter().any(String::is_empty) {
        "a choice must not be empty"
    } else if default.is_some() && argument.is_secret() {
        "a secret takes no default, because every customer would have the same"
    } else if default.is_some() && argument.required {
        "a required argument takes no default"
    } else if argument.required && command.support_bundle {
        "a command for the support bundle takes no required argument"
    } else {
        let problem = check_value(argument, default?).err()?;
        return Some(format!("the default is invalid: {}", problem.reason()));
    };
    Some(what.to_owned())
}

fn of_element(command: &ApplicationCommand, at: usize) -> Option<String> {
    let element = &command.command[at];
    let used = placeholders(command, element);
    let typed = used.iter().find(|it| it.options().is_empty());
    let whole = element
        .strip_prefix('{')
        .and_then(|it| it.strip_suffix('}'));
    if element.contains('\0') {
        return Some("no program takes a NUL character".to_owned());
    }
    let Some(first) = used.first() else {
        let name = whole.filter(|name| is_name(name))?;
        return Some(format!("the command has no argument named {name}"));
    };
    if at == 0 {
        return Some("the program must not be a placeholder".to_owned());
    }
    if is_shell_script(&command.command[..at]) {
        let name = &first.name;
        return Some(format!(
            "the shell would run the value of {{{name}}} as code; pass it as \"$1\": [sh, -c, 'program \"$1\"', sh, \"{{{name}}}\"]"
        ));
    }
    let is_free = |it: &&&CommandArgument| it.is_secret() || it.kind() == ArgumentKind::Text;
    if let Some(free) = used.iter().find(is_free)
        && let Some(program) = interpreter_of(&command.command[..at], element)
    {
        let name = &free.name;
        return Some(format!(
            "{program} would run the value of {{{name}}} as code; pass it as an argument of the script, such as \"$1\" in a shell"
        ));
    }
    let name = &typed?.name;
    let after_dashes = element.trim_start_matches('-');
    let begins_with = |it: &&CommandArgument| after_dashes.starts_with(&format!("{{{}}}", it.name));
    let names_option = element.starts_with('-')
        && used
            .iter()
            .filter(|it| it.options().is_empty())
            .any(begins_with);
    names_option.then(|| {
        format!("the value of {{{name}}} would be the name of an option; write --OPTION={{{name}}}")
    })
}

fn program(element: &str) -> &str {
    let name = element.rsplit('/').next().unwrap_or_default();
    name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.')
}

/// Whether it is a group of short options that has this one.
fn has_option(element: &str, letter: char) -> bool {
    let letters = element.strip_prefix('-').unwrap_or_default();
    letters.chars().all(|it| it.is_ascii_alphabetic()) && letters.contains(letter)
}

/// Whether these elements end with a shell and its options, among them `-c`. Another program may start the shell, as `env` does.
fn is_shell_script(before: &[String]) -> bool {
    let Some(shell) = before.iter().rposition(|it| SHELLS.contains(&program(it))) else {
        return false;
    };
    let mut options = before[shell + 1..].iter();
    let mut runs_text = false;
    while let Some(option) = options.next() {
        if !option.starts_with(['-', '+']) {
            return false;
        }
        runs_text |= has_option(option, 'c');
        // As in `-o pipefail`.
        if has_option(option, 'o') {
            options.next();
        }
    }
    runs_text
}

/// The program among the earlier elements that takes `element` as its script.
fn interpreter_of(before: &[String], element: &str) -> Option<&'static str> {
    let last = before.last()?;
    let takes_script = |(name, letter, long): &&(&str, char, &str)| {
        let follows_option = last == long || (has_option(last, *letter) && last.ends_with(*letter));
        let is_joined = [format!("{long}="), format!("-{letter}")]
            .iter()
            .any(|option| element.starts_with(option));
        before.iter().any(|it| program(it) == *name) && (follows_option || is_joined)
    };
    INTERPRETERS.iter().find(takes_script).map(|it| it.0)
}

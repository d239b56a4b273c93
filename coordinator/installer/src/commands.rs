//! A vendor's commands: how a release carries them, and how an admin's values become a program's arguments (pure).
//!
//! A value only ever fills a placeholder inside one element of the command. [`rules`] keeps placeholders out of scripts.

pub mod rules;
#[cfg(test)]
mod tests;

use quorate_proto::mask::MASK;
use quorate_proto::v1::{
    ApplicationCommand, ApplicationRelease, ArgumentKind, Code, CommandArgument, Problem,
};
use quorate_spec::APPLICATION;
use serde_json::json;
use std::collections::BTreeMap;

const MAX_VALUE_BYTES: usize = 4096;

/// An installed coordinator drops the fields of a release that it does not know, so the commands travel as an attachment.
fn attachment() -> String {
    format!("{APPLICATION}/commands.json")
}

pub fn of(release: &ApplicationRelease) -> Vec<ApplicationCommand> {
    let attached = release.attachments.get(&attachment());
    let commands = attached.and_then(|text| serde_json::from_str(text).ok());
    commands.unwrap_or_default()
}

pub fn ship(commands: &[ApplicationCommand], release: &mut ApplicationRelease) {
    if !commands.is_empty() {
        let text = json!(commands).to_string();
        release.attachments.insert(attachment(), text);
    }
}

/// A command with its values. The type does not implement `Debug`, because it has the secrets.
pub struct Invocation {
    pub argv: Vec<String>,
    /// The values of the secret arguments.
    pub secrets: Vec<String>,
    /// The command's name and its values, without the secrets.
    pub description: String,
}

impl Invocation {
    /// An empty value counts as none. No problem quotes a value.
    pub fn new(
        command: &ApplicationCommand,
        given: &BTreeMap<String, String>,
    ) -> Result<Self, Problem> {
        if given.keys().any(|name| command.argument(name).is_none()) {
            let names = Vec::from_iter(command.arguments.iter().map(|it| it.name.as_str()));
            let next = match names.is_empty() {
                true => "it takes no arguments".to_owned(),
                false => format!("its arguments are: {}", names.join(", ")),
            };
            // The name is left out, because it may be the first half of a password.
            let problem = Problem::new(Code::InvalidArgument, "the command has no such argument");
            return Err(problem.at(&command.name).next(next));
        }
        let mut values = BTreeMap::new();
        let mut invocation = Invocation {
            argv: Vec::new(),
            secrets: Vec::new(),
            description: command.name.clone(),
        };
        for argument in &command.arguments {
            let typed = given.get(&argument.name).filter(|it| !it.is_empty());
            let Some(value) = typed.or(argument.default_value.as_ref()) else {
                match argument.required {
                    true => return Err(invalid(argument, "is required", "give it a value")),
                    false => continue,
                }
            };
            check_value(argument, value)?;
            values.insert(argument.name.as_str(), value.as_str());
            let shown = match argument.is_secret() {
                true => MASK.to_owned(),
                false => format!("{value:?}"),
            };
            invocation.description += &format!(" {}={shown}", argument.name);
            (invocation.secrets).extend(argument.is_secret().then(|| value.clone()));
        }
        for element in &command.command {
            invocation.argv.extend(fill(command, element, &values)?);
        }
        Ok(invocation)
    }
}

fn invalid(argument: &CommandArgument, what: &str, next: &str) -> Problem {
    let what = format!("the argument {} {what}", argument.name);
    Problem::new(Code::InvalidArgument, what).next(next)
}

fn check_value(argument: &CommandArgument, value: &str) -> Result<(), Problem> {
    let options = argument.options();
    if !options.is_empty() && !options.contains(&value) {
        let next = format!("give one of: {}", options.join(", "));
        Err(invalid(argument, "does not take this value", &next))
    } else if argument.kind() == ArgumentKind::Integer && value.parse::<i64>().is_err() {
        Err(invalid(
            argument,
            "is no whole number",
            "give one such as 10",
        ))
    } else if value.len() > MAX_VALUE_BYTES {
        Err(invalid(argument, "is longer than 4 KiB", "shorten it"))
    } else if value.contains(char::is_control) {
        let what = "has a line break or another control character";
        Err(invalid(argument, what, "give one line of text"))
    } else {
        Ok(())
    }
}

enum Piece<'a> {
    Text(&'a str),
    Value(&'a CommandArgument),
}

/// Braces are text unless they enclose the name of an argument.
fn pieces<'a>(command: &'a ApplicationCommand, element: &'a str) -> Vec<Piece<'a>> {
    let mut pieces = Vec::new();
    let mut done = 0;
    for (at, _) in element.match_indices('{') {
        let name = element[at + 1..].split_once('}').map(|(name, _)| name);
        if let Some(argument) = name.and_then(|name| command.argument(name)) {
            pieces.extend([Piece::Text(&element[done..at]), Piece::Value(argument)]);
            done = at + argument.name.len() + "{}".len();
        }
    }
    pieces.push(Piece::Text(&element[done..]));
    pieces
}

/// An option that lacks a value is left out. Any other element stays, so that the later ones keep their positions.
fn fill(
    command: &ApplicationCommand,
    element: &str,
    values: &BTreeMap<&str, &str>,
) -> Result<Option<String>, Problem> {
    let mut filled = String::new();
    for piece in pieces(command, element) {
        let argument = match piece {
            Piece::Text(text) => {
                filled += text;
                continue;
            }
            Piece::Value(argument) => argument,
        };
        let value = match values.get(argument.name.as_str()) {
            Some(value) => value,
            None if element.starts_with('-') => return Ok(None),
            None => continue,
        };
        // The vendor has written a choice, which may therefore be an option.
        if filled.is_empty() && value.starts_with('-') && argument.options().is_empty() {
            let what = "begins with a dash, so the program would take it for an option";
            return Err(invalid(argument, what, "give another value"));
        }
        filled.push_str(value);
    }
    Ok(Some(filled))
}

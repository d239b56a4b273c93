//! A vendor's commands, and the output of one.

use super::Show;
use quorate_proto::v1::{ApplicationCommand, CommandArgument, RunApplicationCommandResponse};
use quorate_text::{Style, clean_lines, clean_output, one_line};
use serde::Serialize;

#[derive(Serialize)]
pub struct Commands {
    pub commands: Vec<ApplicationCommand>,
}

impl Show for Commands {
    fn table(&self, _style: &Style) -> String {
        if self.commands.is_empty() {
            return "The application has no commands, or you are not an admin.\n".to_owned();
        }
        Vec::from_iter(self.commands.iter().map(help)).join("\n")
    }

    fn names(&self) -> Vec<String> {
        self.commands.iter().map(|it| it.name.clone()).collect()
    }
}

fn help(command: &ApplicationCommand) -> String {
    let mut lines = vec![command.name.clone()];
    for argument in &command.arguments {
        lines[0] += &format!(" {}", usage(argument));
    }
    let texts = [&command.title, &command.description].into_iter();
    lines.extend(texts.flat_map(|it| it.lines()).map(|it| format!("  {it}")));
    for argument in &command.arguments {
        let default = argument.default_value.as_ref();
        let default = default.map_or_else(String::new, |it| format!("default: {it}"));
        let about = one_line(&[&*argument.title, &argument.description, &default].join("\n"));
        lines.extend((!about.is_empty()).then(|| format!("    {}: {about}", argument.name)));
    }
    clean_lines(lines)
}

fn usage(argument: &CommandArgument) -> String {
    let value = match argument.options() {
        options if options.is_empty() => argument.kind.to_uppercase(),
        options => options.join("|"),
    };
    match argument.required {
        true => format!("{}={value}", argument.name),
        false => format!("[{}={value}]", argument.name),
    }
}

impl Show for RunApplicationCommandResponse {
    fn table(&self, _style: &Style) -> String {
        self.output
            .iter()
            .map(|it| clean_output(&it.stdout))
            .collect()
    }

    fn names(&self) -> Vec<String> {
        vec![self.pod.clone()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_command_is_listed_with_its_arguments() {
        let command = json!({"name": "reset", "title": "Reset\u{1b}", "arguments": [
            {"name": "password", "kind": "secret", "required": true},
            {"name": "expire", "kind": "boolean", "title": "Expire", "default_value": "false"},
        ]});
        assert_eq!(
            help(&serde_json::from_value(command).unwrap()),
            "reset password=SECRET [expire=false|true]\n  Reset\\u{1b}\n    expire: Expire; default: false\n"
        );
    }
}

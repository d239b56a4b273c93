//! The commands of `installer.yaml`.

use super::{Recipe, invalid};
use quorate_installer::commands::rules;
use quorate_proto::commands::MAX_TIMEOUT_SECONDS;
use quorate_proto::v1::{ApplicationCommand, ArgumentKind, CommandArgument, Problem};
use quorate_text::units::{parse_duration, seconds};
use serde::Deserialize;

const DEFAULT_TIMEOUT_SECONDS: u32 = 60;
/// The commands are part of the application's status, which pages poll.
const MAX_COMMANDS: usize = 50;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RecipeCommand {
    name: String,
    #[serde(default)]
    title: String,
    #[serde(default)]
    description: String,
    workload: String,
    #[serde(default)]
    container: String,
    command: Vec<String>,
    #[serde(default)]
    arguments: Vec<RecipeArgument>,
    timeout: Option<String>,
    #[serde(default)]
    support_bundle: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecipeArgument {
    name: String,
    #[serde(default)]
    title: String,
    #[serde(default)]
    description: String,
    #[serde(default, rename = "type")]
    kind: ArgumentKind,
    #[serde(default)]
    required: bool,
    default: Option<String>,
    #[serde(default)]
    choices: Vec<String>,
}

impl Recipe {
    /// Their workloads and containers are still as the vendor has written them.
    pub fn commands(&self) -> Result<Vec<ApplicationCommand>, Problem> {
        if self.commands.len() > MAX_COMMANDS {
            let what = format!("an application has at most {MAX_COMMANDS} commands");
            return Err(invalid(&self.path, "commands", what));
        }
        let mut commands = Vec::<ApplicationCommand>::new();
        for (at, written) in self.commands.iter().enumerate() {
            let wrong = |field: &str, what: &str| {
                invalid(&self.path, &format!("commands[{at}].{field}"), what)
            };
            if commands.iter().any(|it| it.name == written.name) {
                return Err(wrong("name", "another command has this name"));
            }
            let timeout = written.timeout_seconds();
            let what = "the timeout must be a duration from 1s to 30m";
            let command = written.with(timeout.ok_or_else(|| wrong("timeout", what))?);
            rules::check(&command).map_err(|it| wrong(&it.field, &it.what))?;
            commands.push(command);
        }
        Ok(commands)
    }
}

impl RecipeCommand {
    fn timeout_seconds(&self) -> Option<u32> {
        let Some(text) = &self.timeout else {
            return Some(DEFAULT_TIMEOUT_SECONDS);
        };
        let parsed = parse_duration(text).ok().map(seconds);
        parsed.filter(|it| (1..=MAX_TIMEOUT_SECONDS).contains(it))
    }

    fn with(&self, timeout_seconds: u32) -> ApplicationCommand {
        ApplicationCommand {
            name: self.name.clone(),
            title: self.title.clone(),
            description: self.description.clone(),
            workload: self.workload.clone(),
            container: self.container.clone(),
            command: self.command.clone(),
            arguments: self.arguments.iter().map(RecipeArgument::shipped).collect(),
            timeout_seconds,
            support_bundle: self.support_bundle,
            ..ApplicationCommand::default()
        }
    }
}

impl RecipeArgument {
    fn shipped(&self) -> CommandArgument {
        let is_switch = self.kind == ArgumentKind::Boolean && !self.required;
        let off = is_switch.then(|| false.to_string());
        CommandArgument {
            name: self.name.clone(),
            title: self.title.clone(),
            description: self.description.clone(),
            kind: self.kind.to_string(),
            required: self.required,
            default_value: self.default.clone().or(off),
            choices: self.choices.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(commands: &str) -> Result<Vec<ApplicationCommand>, Problem> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text =
            format!("name: a\nversion: 1.0.0\ncluster: c\ncharts: []\ncommands: [{commands}]");
        std::fs::write(&file, text).unwrap();
        Recipe::read(file.path())?.commands()
    }

    #[test]
    fn numbers_and_booleans_are_read_as_they_are_written() {
        let commands = read(
            "{name: a, workload: web, command: [head, -n, 010, '{n}', '{all}', '{on}'], timeout: 2m, arguments: \
             [{name: n, type: integer, default: 5}, {name: all, type: boolean}, {name: on, type: boolean, default: true}]}",
        );
        let command = commands.unwrap().remove(0);
        assert_eq!(
            (&*command.command[2], command.timeout_seconds),
            ("010", 120)
        );
        let defaults = command.arguments.iter().map(|it| it.default_value());
        assert_eq!(Vec::from_iter(defaults), ["5", "false", "true"]);
    }

    #[test]
    fn a_mistake_has_its_place() {
        let plain = "{name: a, workload: web, command: [id]}";
        for (commands, place) in [
            (format!("{plain}, {plain}"), "commands[1].name"),
            (plain.replace("}", ", timeout: 2h}"), "commands[0].timeout"),
            (
                plain.replace("[id]", "[sh, -c, 'id {user}'], arguments: [{name: user}]"),
                "commands[0].command[2]",
            ),
        ] {
            let problem = read(&commands).unwrap_err();
            assert!(problem.r#where.ends_with(place), "{problem}");
        }
    }
}

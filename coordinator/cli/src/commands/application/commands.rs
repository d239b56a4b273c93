//! `quorate application run`.

use crate::args::{Format, RunCommandArgs};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::show;
use crate::render::commands::Commands;
use crate::streams::Streams;
use quorate_proto::commands::MAX_TIMEOUT_SECONDS;
use quorate_proto::v1::{ApplicationStatus, Code, Problem, RunApplicationCommandRequest};
use quorate_text::{clean, clean_output};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// Longer than the coordinator waits for any command.
const TIMEOUT: Duration = Duration::from_secs(MAX_TIMEOUT_SECONDS as u64 + 120);
/// The coordinator has a lower limit for a value.
const MAX_FILE_BYTES: u64 = 64 * 1024;

pub async fn run(
    streams: &Streams,
    api: &Api<'_>,
    status: &ApplicationStatus,
    args: RunCommandArgs,
) -> Outcome<Exit> {
    let format = args.output.output;
    let Some(name) = args.name.clone() else {
        let commands = status.commands.clone();
        return show(streams, format, &Commands { commands });
    };
    let mut arguments = values(streams, &args)?;
    // The coordinator says why a command is unknown.
    let command = status.commands.iter().filter(|it| it.name == name);
    for argument in command.flat_map(|it| &it.arguments) {
        let is_missing = argument.required && !arguments.contains_key(&argument.name);
        if is_missing && argument.is_secret() && streams.interactive {
            let typed = streams.prompt_secret(&format!("{}:", clean(argument.label())))?;
            arguments.insert(argument.name.clone(), typed);
        }
    }
    let request = RunApplicationCommandRequest { name, arguments };
    let ran = api.within(TIMEOUT, Client::run_application_command, request);
    let ran = ran.await?;
    show(streams, format, &ran)?;
    let output = ran.output.unwrap_or_default();
    if matches!(format, Format::Table | Format::Wide) {
        streams.alert(clean_output(&output.stderr).trim_end());
    }
    if output.truncated {
        streams.warn("the output is too long, so its middle is left out");
    }
    if output.exit_code != 0 {
        let what = format!("the command has failed with exit code {}", output.exit_code);
        let problem = Problem::new(Code::CommandFailed, what).at(format!("pod {}", ran.pod));
        return Err(Failure::new(Exit::Failure, problem));
    }
    streams.note("The command has succeeded, with exit code 0.");
    Ok(Exit::Ok)
}

/// No error quotes what was typed, because it may be a password.
fn values(streams: &Streams, args: &RunCommandArgs) -> Outcome<BTreeMap<String, String>> {
    let mut pairs = Vec::new();
    for given in &args.values {
        let (name, value) = split(given, "write ARGUMENT=VALUE")?;
        pairs.push((name.to_owned(), value.to_owned()));
    }
    for given in &args.from_file {
        let (name, path) = split(given, "write --from-file ARGUMENT=FILE")?;
        let text = read(streams, path)?;
        let line = text.trim_end_matches(['\r', '\n']);
        pairs.push((name.to_owned(), line.to_owned()));
    }
    let count = pairs.len();
    let values = BTreeMap::from_iter(pairs);
    match values.len() == count {
        true => Ok(values),
        false => Err(Failure::usage("an argument has two values", "give it once")),
    }
}

fn split<'a>(given: &'a str, next: &str) -> Outcome<(&'a str, &'a str)> {
    let pair = given.split_once('=');
    pair.ok_or_else(|| Failure::usage("a value lacks the name of its argument", next))
}

fn read(streams: &Streams, path: &str) -> Result<String, Problem> {
    if path != "-" {
        return files::read_text(Path::new(path), MAX_FILE_BYTES);
    }
    let bytes = streams.read_input(MAX_FILE_BYTES + 1);
    let bytes = bytes.map_err(|error| Problem::new(Code::InputFailed, error.to_string()));
    let text = bytes.and_then(|bytes| files::decode(bytes, MAX_FILE_BYTES));
    text.map_err(|problem| problem.at("standard input"))
}

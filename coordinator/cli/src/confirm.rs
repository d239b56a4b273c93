//! Confirmation prompts.

use super::exit::Exit;
use super::failure::{Failure, Outcome};
use super::streams::Streams;
use quorate_proto::v1::{Code, Problem};
use quorate_text::clean;

/// Asks a `[y/N]` question. Any answer other than yes aborts the command.
pub fn yes(streams: &Streams, question: &str, assume_yes: bool) -> Outcome<()> {
    let accepts = |answer: &str| matches!(answer.to_ascii_lowercase().as_str(), "y" | "yes");
    confirm(streams, &format!("{question} [y/N]"), assume_yes, accepts)
}

/// Makes the user type `name`, for actions that cannot be undone.
pub fn typed(streams: &Streams, warning: &str, name: &str, assume_yes: bool) -> Outcome<()> {
    let prompt = format!("{warning}\nType {} to confirm:", clean(name));
    confirm(streams, &prompt, assume_yes, |answer| answer == name)
}

fn confirm(
    streams: &Streams,
    prompt: &str,
    assume_yes: bool,
    accepts: impl Fn(&str) -> bool,
) -> Outcome<()> {
    if assume_yes {
        return Ok(());
    }
    if !streams.interactive {
        let what = "confirmation is required, but there is no terminal";
        let problem =
            Problem::new(Code::ConfirmationNeeded, what).next("add --yes to skip the prompt");
        return Err(Failure::new(Exit::Usage, problem));
    }
    if accepts(&streams.prompt(prompt)?) {
        return Ok(());
    }
    Err(Problem::new(Code::NotConfirmed, "not confirmed; nothing was changed").into())
}

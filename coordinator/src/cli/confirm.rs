//! Confirmation prompts.

use super::console::Console;
use super::exit::Exit;
use super::failure::{Failure, Outcome};
use crate::text::clean;
use quorate_proto::v1::Problem;

/// Asks a `[y/N]` question. Any answer other than yes aborts the command.
pub fn yes(console: &Console, question: &str, assume_yes: bool) -> Outcome<()> {
    let accepts = |answer: &str| matches!(answer.to_ascii_lowercase().as_str(), "y" | "yes");
    confirm(console, &format!("{question} [y/N]"), assume_yes, accepts)
}

/// Makes the user type `name`, for actions that cannot be undone.
pub fn typed(console: &Console, warning: &str, name: &str, assume_yes: bool) -> Outcome<()> {
    let prompt = format!("{warning}\nType {} to confirm:", clean(name));
    confirm(console, &prompt, assume_yes, |answer| answer == name)
}

fn confirm(
    console: &Console,
    prompt: &str,
    assume_yes: bool,
    accepts: impl Fn(&str) -> bool,
) -> Outcome<()> {
    if assume_yes {
        return Ok(());
    }
    if !console.interactive {
        let what = "confirmation is required, but there is no terminal";
        let problem =
            Problem::new("confirmation-needed", what).next("add --yes to skip the prompt");
        return Err(Failure::new(Exit::Usage, problem));
    }
    if accepts(&console.prompt(prompt)?) {
        return Ok(());
    }
    Err(Problem::new("not-confirmed", "not confirmed; nothing was changed").into())
}

//! Runs a program on this machine.

use quorate_proto::environment;
use quorate_proto::v1::{Code, Problem};
use std::ffi::OsStr;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;

/// Enough for apt to download a few hundred megabytes over a slow link.
const TIMEOUT: Duration = Duration::from_secs(3_600);
const QUOTED_LINES: usize = 8;

pub fn command(program: impl AsRef<OsStr>) -> Command {
    environment::command(program).into()
}

/// Like [`command`], with this machine's proxy.
pub fn download_command(program: impl AsRef<OsStr>) -> Command {
    environment::download_command(program).into()
}

/// Returns the standard output.
pub async fn run(command: &mut Command) -> Result<String, Problem> {
    run_with(command, Stdio::null(), |_| ()).await
}

/// Also passes each line of the output to `on_line` as it arrives.
pub async fn run_with(
    command: &mut Command,
    input: Stdio,
    on_line: impl Fn(&str),
) -> Result<String, Problem> {
    let program = command.as_std().get_program().display().to_string();
    let name = program.rsplit('/').next().unwrap_or_default();
    let failed =
        |cause: String| Problem::new(Code::ToolFailed, format!("{name} failed")).because(cause);
    let piped = command
        .stdin(input)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = piped
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(format!("cannot start it: {error}")))?;
    let (Some(stdout), Some(mut stderr)) = (child.stdout.take(), child.stderr.take()) else {
        return Err(failed("it has no output".to_owned()));
    };
    let mut output = String::new();
    let mut errors = Vec::new();
    let read = async {
        let mut lines = BufReader::new(stdout).lines();
        while let Some(line) = lines.next_line().await? {
            on_line(&line);
            output.extend([&line, "\n"]);
        }
        Ok(())
    };
    let all = async { tokio::try_join!(read, stderr.read_to_end(&mut errors), child.wait()) };
    match tokio::time::timeout(TIMEOUT, all).await {
        Ok(Ok((.., status))) if status.success() => Ok(output),
        Ok(Ok(_)) => {
            let errors = String::from_utf8_lossy(&errors);
            // apt explains unmet dependencies on its standard output.
            let lines = Vec::from_iter(
                output
                    .lines()
                    .filter(|it| it.contains("Depends:"))
                    .chain(errors.lines()),
            );
            Err(failed(
                lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n"),
            ))
        }
        Ok(Err(error)) => Err(failed(error.to_string())),
        Err(_) => Err(failed("it did not finish within an hour".to_owned())),
    }
}

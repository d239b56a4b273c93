//! Runs a vendor's command in a container, and returns its output in the sealed part of the result.

use crate::containerd::cri::Cri;
use crate::containerd::exec::{self, Ending, Output};
use crate::context::{Context, Done, Outcome};
use crate::host::logs::redact;
use quorate_proto::mask::GAP;
use quorate_proto::v1::{Code, CommandOutput, JoinMaterial, Problem, RunCommand};
use std::time::Duration;

/// The limit of each stream. Together they stay far below the size of a message, even if no byte is valid UTF-8.
const MAX_STREAM_BYTES: usize = 128 * 1024;

pub async fn run(context: &Context, order: &RunCommand) -> Done {
    let command = &context.material()?.command;
    let timeout = Duration::from_secs(order.timeout_seconds.into());
    let mut cri = Cri::new(&context.paths);
    let pod = exec::Pod::Named {
        namespace: &order.namespace,
        name: &order.pod,
    };
    let ending = exec::run(&mut cri, pod, &order.container, command, timeout);
    let failed = |what: &str| Problem::new(Code::CommandFailed, what);
    match ending.await {
        Ending::Exited(output) => Ok(Outcome::sealed(JoinMaterial {
            output: Some(bounded(&output, order.redact)),
            ..JoinMaterial::default()
        })),
        Ending::TimedOut => Err(timed_out(timeout)),
        Ending::NoContainer => Err(failed("the command did not start")
            .because(format!("the container {} is not running", order.container))
            .next("try again when the container runs")),
        Ending::Failed(error) => Err(failed("containerd could not run the command to its end")
            .because(error)
            .next("send this message to the vendor")),
    }
}

/// containerd kills only the command's own process. A container need not have a shell or `kill`, so nothing ends the others.
fn timed_out(timeout: Duration) -> Problem {
    let what = "the command was stopped, but programs that it has started may still run";
    Problem::new(Code::CommandFailed, what)
        .because(format!("it did not end within {} s", timeout.as_secs()))
        .next("check what it has done before you run it again; a restart of its pod ends those programs")
}

fn bounded(output: &Output, is_redacted: bool) -> CommandOutput {
    let text = |bytes: &[u8]| match is_redacted {
        true => redact(&without_middle(bytes)),
        false => without_middle(bytes),
    };
    CommandOutput {
        exit_code: output.exit_code,
        stdout: text(&output.stdout),
        stderr: text(&output.stderr),
        truncated: output.stdout.len().max(output.stderr.len()) > MAX_STREAM_BYTES,
    }
}

/// A report has its heading at the start, and a failure has its cause at the end.
fn without_middle(bytes: &[u8]) -> String {
    if bytes.len() <= MAX_STREAM_BYTES {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    let half = MAX_STREAM_BYTES / 2;
    let head = String::from_utf8_lossy(&bytes[..half]);
    let tail = String::from_utf8_lossy(&bytes[bytes.len() - half..]);
    // What is left of a secret is recognized only if it touches the gap, so a broken character must not stand between them.
    let head = head.trim_end_matches(char::REPLACEMENT_CHARACTER);
    let tail = tail.trim_start_matches(char::REPLACEMENT_CHARACTER);
    format!("{head}{GAP}{tail}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_does_not_claim_that_everything_has_stopped() {
        let problem = timed_out(Duration::from_secs(60));
        assert!(problem.what.contains("may still run"), "{problem}");
    }

    #[test]
    fn a_long_output_keeps_its_start_and_its_end() {
        let output = Output {
            stdout: format!("start{}end", "ä".repeat(MAX_STREAM_BYTES)).into_bytes(),
            stderr: b"password=hunter2".to_vec(),
            exit_code: 3,
        };
        let kept = bounded(&output, false);
        assert!(kept.stdout.starts_with("start") && kept.stdout.ends_with("end"));
        assert!(kept.stdout.contains(&format!("ä{GAP}ä")));
        assert!(kept.truncated && kept.stdout.len() <= MAX_STREAM_BYTES + GAP.len());
        assert_eq!((kept.exit_code, &*kept.stderr), (3, "password=hunter2"));
        assert!(!bounded(&output, true).stderr.contains("hunter2"));
    }
}

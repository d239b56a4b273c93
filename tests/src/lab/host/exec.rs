//! Runs commands inside a host.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::Host;
use super::qemu;
use crate::lab::machine;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// A command that hangs, such as on a disconnected host, must not hang the whole run.
const TIMEOUT: Duration = Duration::from_secs(600);
/// What timeout(1) exits with.
const TIMED_OUT: i32 = 124;

/// The exit code and output of a command inside a host.
#[derive(Clone, Debug)]
pub struct Output {
    /// Its exit code; 128 + N if signal N killed it.
    pub status: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    pub fn success(&self) -> bool {
        self.status == 0
    }

    /// Standard output, followed by standard error.
    pub fn printed(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Standard output, or an error with `what` and all that was printed if the command has failed.
    pub fn or_fail(self, what: &str) -> Result<String> {
        ensure!(self.success(), "{what}: {}", self.printed());
        Ok(self.stdout)
    }
}

impl Host {
    /// Runs a command to completion. A non-zero exit code is not an error.
    pub fn run<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Output> {
        self.run_within(TIMEOUT, args)
    }

    /// As [`Self::run`], but kills the command and fails when it takes longer than `limit`.
    pub fn run_within<S: AsRef<OsStr>>(
        &self,
        limit: Duration,
        args: impl IntoIterator<Item = S>,
    ) -> Result<Output> {
        self.finish(limit, &words(args), Input::Bytes(&[]))
    }

    /// Runs a command that must succeed and returns its standard output.
    pub fn ok<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<String> {
        self.ok_with(args, b"")
    }

    /// As [`Self::ok`], with `input` on its standard input.
    pub fn ok_with<S: AsRef<OsStr>>(
        &self,
        args: impl IntoIterator<Item = S>,
        input: &[u8],
    ) -> Result<String> {
        self.must(&words(args), Input::Bytes(input))
    }

    /// A property of a systemd unit, such as `MainPID`.
    pub fn unit_property(&self, unit: &str, name: &str) -> Result<String> {
        let shown = self.ok(["systemctl", "show", "--value", "--property", name, unit])?;
        Ok(shown.trim().to_owned())
    }

    /// Builds a command that runs inside this host, for callers that need control over it, such as a terminal.
    pub fn command<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Command> {
        if qemu::is_virtual(self) {
            return Ok(qemu::ssh(self, args));
        }
        let init = self.init()?.pid.to_string();
        let mut command = self.cgroups()?.enter_later()?;
        command.args(["nsenter", "--target", &init, "--all", "--"]);
        command.args(args);
        command.env_clear();
        command.envs([("PATH", PATH), ("HOME", "/root"), ("LANG", "C.UTF-8")]);
        Ok(command)
    }

    pub(super) fn must(&self, args: &[OsString], input: Input<'_>) -> Result<String> {
        let output = self.finish(TIMEOUT, args, input)?;
        if !output.success() {
            bail!(
                "{self}: `{}` exited with {}: {}",
                shown(args),
                output.status,
                output.stderr.trim()
            );
        }
        Ok(output.stdout)
    }

    fn finish(&self, limit: Duration, args: &[OsString], input: Input<'_>) -> Result<Output> {
        let what = || format!("{self}: `{}`", shown(args));
        let seconds = format!("{:.3}", limit.as_secs_f64());
        let words = ["timeout", "--kill-after=5", &seconds].map(OsString::from);
        let mut command = self.command(words.iter().chain(args)).with_context(what)?;
        let start = Instant::now();
        let output = match input {
            Input::Bytes(bytes) => machine::output(&mut command, bytes),
            Input::File(file) => machine::output_from(&mut command, file.into()),
        }
        .with_context(what)?;
        let output = Output {
            status: exit_code(output.status),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        };
        if output.status == TIMED_OUT && start.elapsed() >= limit {
            let stderr = output.stderr.trim();
            bail!("{}: not done after {limit:?}: {stderr}", what());
        }
        Ok(output)
    }
}

pub(super) enum Input<'a> {
    Bytes(&'a [u8]),
    File(File),
}

pub(super) fn words<S: AsRef<OsStr>>(args: impl IntoIterator<Item = S>) -> Vec<OsString> {
    args.into_iter()
        .map(|arg| arg.as_ref().to_owned())
        .collect()
}

pub(super) fn shown(args: &[OsString]) -> String {
    let words: Vec<_> = args.iter().map(|arg| arg.to_string_lossy()).collect();
    words.join(" ")
}

pub(super) fn exit_code(status: std::process::ExitStatus) -> i32 {
    let signalled = status.signal().map(|signal| 128 + signal);
    status.code().or(signalled).unwrap_or(-1)
}

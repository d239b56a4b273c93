//! A child process that does not outlive its test, and whose output a failed test shows.

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use tempfile::NamedTempFile;

const LINES_SHOWN: usize = 20;

pub struct Process {
    name: String,
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    /// The program inherits no environment, so it finds no proxy, kubeconfig or program of the machine.
    pub fn start(program: &Path, configure: impl FnOnce(&mut Command)) -> Result<Self> {
        let stdout = NamedTempFile::new()?;
        let stderr = NamedTempFile::new()?;
        // The program then ends with this thread, even if the tests are killed.
        let mut command = Command::new("/usr/bin/setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(program);
        command.env_clear().process_group(0).stdin(Stdio::null());
        command.stdout(stdout.reopen()?).stderr(stderr.reopen()?);
        configure(&mut command);
        let name = program.file_name().unwrap_or_default();
        Ok(Process {
            name: name.to_string_lossy().into_owned(),
            child: command.spawn().context("cannot start setpriv")?,
            stdout,
            stderr,
        })
    }

    pub fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits for the end, and returns the standard output. Any exit status but 0 is an error.
    pub fn finish(mut self) -> Result<String> {
        let what = format!("the end of {}", self.name);
        let status = super::wait_for(&what, || self.exit_status())?;
        if !status.success() {
            bail!("{}: {status}: {}", self.name, self.last_lines());
        }
        Ok(fs::read_to_string(&self.stdout)?)
    }

    fn last_lines(&self) -> String {
        let text = fs::read_to_string(&self.stderr).unwrap_or_default();
        let lines = Vec::from_iter(text.lines());
        lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
    }
}

impl Drop for Process {
    /// Also kills what the program has started, as a power cut would.
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            let _ = killpg(Pid::from_raw(self.child.id() as i32), Signal::SIGKILL);
            let _ = self.child.wait();
        }
        let lines = self.last_lines();
        if !lines.is_empty() {
            eprintln!("--- {} said last:\n{lines}", self.name);
        }
    }
}

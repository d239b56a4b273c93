//! Commands that run in the background on a host.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::Host;
use super::exec::{exit_code, shown, words};
use crate::lab::wait::eventually;

/// A running command; killed when dropped.
pub struct Background {
    what: String,
    child: Child,
    printed: File,
}

impl Host {
    /// Starts a command and does not wait for it.
    pub fn spawn<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Background> {
        let args = words(args);
        let what = format!("{self}: `{}`", shown(&args));
        let start = || -> Result<Background> {
            let printed = tempfile::tempfile()?;
            let mut command = self.command(&args)?;
            command.stdin(Stdio::null());
            command
                .stdout(printed.try_clone()?)
                .stderr(printed.try_clone()?);
            // Use a new process group, because killing only nsenter would leave the command running.
            command.process_group(0);
            let child = command.spawn()?;
            let what = what.clone();
            Ok(Background {
                what,
                child,
                printed,
            })
        };
        start().with_context(|| format!("cannot start {what}"))
    }
}

impl Background {
    /// The exit code, if the command has exited.
    pub fn ended(&mut self) -> Result<Option<i32>> {
        Ok(self.child.try_wait()?.map(exit_code))
    }

    /// Waits for the command to exit, and returns its exit code.
    pub fn wait(&mut self, timeout: Duration) -> Result<i32> {
        let what = format!("{} to exit", self.what);
        let ended = eventually(timeout, &what, || self.ended());
        let printed = self.printed().unwrap_or_default();
        ended.with_context(|| format!("its output so far: {printed}"))
    }

    /// Standard output and standard error so far, interleaved.
    pub fn printed(&self) -> Result<String> {
        let mut bytes = Vec::new();
        let mut part = [0; 8192];
        loop {
            // Read at an explicit offset, because the running command shares the file position.
            match self.printed.read_at(&mut part, bytes.len() as u64)? {
                0 => return Ok(String::from_utf8_lossy(&bytes).into_owned()),
                read => bytes.extend_from_slice(&part[..read]),
            }
        }
    }

    /// Kills the command's process group.
    pub fn kill(&mut self) -> Result<()> {
        if self.ended()?.is_some() {
            return Ok(());
        }
        match killpg(
            Pid::from_raw(i32::try_from(self.child.id())?),
            Signal::SIGKILL,
        ) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => return Err(error).with_context(|| format!("cannot kill {}", self.what)),
        }
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("lab: {error:#}");
        }
    }
}

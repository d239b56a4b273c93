//! Locks on files and directories. The kernel releases them when their process ends, so they also tell whether it lives.

use super::failure::{Limit, Result};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

pub const POLL: Duration = Duration::from_millis(20);

/// Holds the lock until it is dropped.
pub struct Lock(File);

impl Drop for Lock {
    /// A child process shares the descriptor until it has started its program, so closing it may not be enough.
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// Waits for the lock of something that exists.
pub fn take(path: &Path, limit: &Limit) -> Result<Lock> {
    let file = File::open(path)?;
    while !try_lock(&file, FlockOperation::NonBlockingLockExclusive)? {
        limit.check()?;
        std::thread::sleep(POLL);
    }
    Ok(Lock(file))
}

/// False if it does not exist.
pub fn is_held(path: &Path) -> io::Result<bool> {
    let probe = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        opened => Lock(opened?),
    };
    Ok(!try_lock(&probe.0, FlockOperation::NonBlockingLockShared)?)
}

fn try_lock(file: &File, operation: FlockOperation) -> io::Result<bool> {
    match flock(file, operation) {
        Ok(()) => Ok(true),
        Err(Errno::WOULDBLOCK) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

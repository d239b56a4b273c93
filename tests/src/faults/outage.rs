//! What the faults share: the length of an outage, and the cleanup after it.

use super::testbed::Testbed;
use crate::lab::Host;
use anyhow::Result;
use std::time::Duration;

/// The length of an outage: shorter than any dead-node threshold, and longer than an election or a heartbeat.
pub const OUTAGE: Duration = Duration::from_secs(10);

type Finish = Box<dyn FnOnce(&Testbed) -> Result<String>>;

/// The cleanup after the operation, such as restoring a daemon's command line. It returns the note for the table.
pub struct Cleanup {
    lasts: bool,
    finish: Finish,
}

impl Cleanup {
    pub fn nothing() -> Self {
        Cleanup::new(|_| Ok(String::new()))
    }

    pub fn new(finish: impl FnOnce(&Testbed) -> Result<String> + 'static) -> Self {
        Cleanup {
            lasts: false,
            finish: Box::new(finish),
        }
    }

    /// For a fault that lasts for the whole operation, which then gets more time.
    pub fn lasting(finish: impl FnOnce(&Testbed) -> Result<String> + 'static) -> Self {
        Cleanup {
            lasts: true,
            ..Cleanup::new(finish)
        }
    }

    pub fn lasts(&self) -> bool {
        self.lasts
    }

    pub fn finish(self, testbed: &Testbed) -> Result<String> {
        (self.finish)(testbed)
    }
}

pub fn kill(host: &Host, unit: &str) -> Result<()> {
    host.ok(["systemctl", "kill", "--signal", "KILL", unit])
        .map(drop)
}

//! The share of the processors and disks that an order's unit gets.

use super::service;
use quorate_proto::v1::Problem;
use rustix::process::{Pid, setpriority_process};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// For work beside a serving node.
    Background,
    /// For work that paused pods wait for.
    Urgent,
}

impl Priority {
    /// They can change while the unit runs.
    pub fn weights(self) -> [&'static str; 2] {
        match self {
            Priority::Background => ["CPUWeight=20", "IOWeight=20"],
            Priority::Urgent => ["CPUWeight=400", "IOWeight=400"],
        }
    }

    /// It takes the weight's place where systemd has no CPU controller.
    pub fn nice(self) -> i32 {
        match self {
            Priority::Background => 10,
            Priority::Urgent => 0,
        }
    }

    /// `unit` is this process's own.
    pub async fn take(self, unit: &str) -> Result<(), Problem> {
        for thread in super::files::readable_entries("/proc/self/task".as_ref()) {
            let id = thread.file_name().to_string_lossy().parse().ok();
            // The thread may have ended.
            let _ = setpriority_process(id.and_then(Pid::from_raw), self.nice());
        }
        service::set_properties(unit, &self.weights()).await
    }
}

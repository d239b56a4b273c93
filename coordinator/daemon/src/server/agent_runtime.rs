//! The single-threaded runtime that serves all agents. Each agent message passes through two or three tasks, and a multi-threaded runtime
//! would wake another thread for each hop, which doubles the cost of a session. A separate thread also keeps long reconcile rounds from
//! delaying heartbeats.
//!
//! Nothing that takes more than a millisecond may run on it.

use std::io::Result;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Dropping this stops the thread and all its tasks.
pub struct AgentRuntime {
    pub runtime: Handle,
    _end: oneshot::Sender<()>,
}

impl AgentRuntime {
    pub fn start() -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        let thread = std::thread::Builder::new().name("agents".to_owned());
        thread.spawn(move || runtime.block_on(ended))?;
        Ok(AgentRuntime {
            runtime: handle,
            _end: end,
        })
    }
}

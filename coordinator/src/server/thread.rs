//! The one thread that serves all agents. Each of their messages passes through two or three tasks, and a runtime of several threads wakes
//! another thread for each step: that doubles what a session costs. Here no round of a large cluster holds up a heartbeat either.
//!
//! Nothing that takes more than a millisecond belongs on it.

use std::io::Result;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Ends when this is dropped, with all its tasks.
pub struct AgentsThread {
    pub runtime: Handle,
    _end: oneshot::Sender<()>,
}

impl AgentsThread {
    pub fn start() -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        let thread = std::thread::Builder::new().name("agents".to_owned());
        thread.spawn(move || runtime.block_on(ended))?;
        Ok(AgentsThread {
            runtime: handle,
            _end: end,
        })
    }
}

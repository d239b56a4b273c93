//! The phase that is displayed for a node.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    Waiting,
    Preflight,
    Install,
    Prepare,
    Join,
    Finish,
    Reset,
    Endpoint,
    Update,
    Renew,
    Stop,
    Stopped,
    Start,
    #[serde(rename = "leave")]
    Removal,
    Drill,
    Ready,
    Failed,
}

impl Phase {
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Preflight => "preflight",
            Phase::Install => "install",
            Phase::Prepare => "prepare",
            Phase::Join => "join",
            Phase::Finish => "finish",
            Phase::Reset => "reset",
            Phase::Endpoint => "endpoint",
            Phase::Update => "update",
            Phase::Renew => "renew",
            Phase::Stop => "stop",
            Phase::Stopped => "stopped",
            Phase::Start => "start",
            Phase::Removal => "leave",
            Phase::Drill => "drill",
            Phase::Ready => "ready",
            Phase::Failed => "failed",
        }
    }
}

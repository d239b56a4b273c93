//! Runs a command in a container of a pod. Its output and containerd's errors may quote a password, so no type here prints them.

use super::cri::{Cri, LIST_CONTAINERS};
use prost::Message;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const EXEC_SYNC: &str = "/runtime.v1.RuntimeService/ExecSync";
const UID_LABEL: &str = "io.kubernetes.pod.uid";
const NAMESPACE_LABEL: &str = "io.kubernetes.pod.namespace";
const POD_LABEL: &str = "io.kubernetes.pod.name";
const CONTAINER_LABEL: &str = "io.kubernetes.container.name";
/// The CRI's `CONTAINER_RUNNING`.
const RUNNING: i32 = 1;
/// How long containerd may take to list containers, or to kill a command that has timed out.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Message)]
struct Containers {
    #[prost(message, repeated, tag = "1")]
    containers: Vec<Container>,
}

#[derive(Clone, PartialEq, Message)]
struct Container {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int32, tag = "6")]
    state: i32,
    #[prost(map = "string, string", tag = "8")]
    labels: HashMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(string, tag = "1")]
    container_id: String,
    #[prost(string, repeated, tag = "2")]
    command: Vec<String>,
    #[prost(int64, tag = "3")]
    timeout_seconds: i64,
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct Output {
    #[prost(bytes = "vec", tag = "1")]
    pub stdout: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub stderr: Vec<u8>,
    #[prost(int32, tag = "3")]
    pub exit_code: i32,
}

pub enum Ending {
    Exited(Output),
    TimedOut,
    NoContainer,
    /// It has containerd's error.
    Failed(String),
}

#[derive(Clone, Copy)]
pub enum Pod<'a> {
    Uid(&'a str),
    Named { namespace: &'a str, name: &'a str },
}

pub async fn run(
    cri: &mut Cri,
    pod: Pod<'_>,
    container: &str,
    command: &[String],
    timeout: Duration,
) -> Ending {
    let containers = match cri.call(LIST_CONTAINERS, (), ANSWER_TIMEOUT).await {
        Ok(Containers { containers }) => containers,
        Err(error) => return Ending::Failed(error),
    };
    let is_wanted = |it: &Container| {
        let has = |label, value| it.labels.get(label).is_some_and(|it| it == value);
        let is_in_pod = match pod {
            Pod::Uid(uid) => has(UID_LABEL, uid),
            Pod::Named { namespace, name } => {
                has(NAMESPACE_LABEL, namespace) && has(POD_LABEL, name)
            }
        };
        it.state == RUNNING && is_in_pod && has(CONTAINER_LABEL, container)
    };
    let Some(found) = containers.into_iter().find(is_wanted) else {
        return Ending::NoContainer;
    };
    let request = Request {
        container_id: found.id,
        command: command.to_vec(),
        // Zero would mean no limit.
        timeout_seconds: timeout.as_secs_f64().ceil().max(1.0) as i64,
    };
    let began = Instant::now();
    match cri.call(EXEC_SYNC, request, timeout + ANSWER_TIMEOUT).await {
        Ok(output) => Ending::Exited(output),
        Err(_) if began.elapsed() >= timeout => Ending::TimedOut,
        Err(error) => Ending::Failed(error),
    }
}

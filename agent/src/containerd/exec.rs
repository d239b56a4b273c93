//! Runs a command in a container of a pod. Its output and containerd's errors are dropped, because both may quote a password.

use super::cri::{Cri, LIST_CONTAINERS};
use prost::Message;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const EXEC_SYNC: &str = "/runtime.v1.RuntimeService/ExecSync";
const POD_LABEL: &str = "io.kubernetes.pod.uid";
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
struct Response {
    #[prost(int32, tag = "3")]
    exit_code: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Exited(i32),
    TimedOut,
    NoContainer,
    NotStarted,
}

pub async fn run(
    cri: &mut Cri,
    pod_uid: &str,
    container: &str,
    command: &[String],
    timeout: Duration,
) -> Ending {
    let Ok(Containers { containers }) = cri.call(LIST_CONTAINERS, (), ANSWER_TIMEOUT).await else {
        return Ending::NotStarted;
    };
    let is_wanted = |it: &Container| {
        let has = |label, value| it.labels.get(label).is_some_and(|it| it == value);
        it.state == RUNNING && has(POD_LABEL, pod_uid) && has(CONTAINER_LABEL, container)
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
        Ok(Response { exit_code }) => Ending::Exited(exit_code),
        Err(_) if began.elapsed() >= timeout => Ending::TimedOut,
        Err(_) => Ending::NotStarted,
    }
}

//! Finds out why a pod does not run, from its events and its log.

use super::pod::{FailureKind, PodFailure, PodHealth, State, failure_in_events};
use super::quote_output;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::api::LogParams;
use quorate_proto::mask::{CUT, Secrets};
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// Events are read for at most this many pods of a workload. The others usually fail for the same reason.
const PODS_EXPLAINED: usize = 3;
/// A log comes from the pod's kubelet, which may be unreachable.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
const LOG_BYTES: usize = 256 * 1024;

pub async fn events_of(client: &Client, namespace: &str, uid: &str) -> Result<Vec<Event>, Problem> {
    let of_object = everything().fields(&format!("involvedObject.uid={uid}"));
    Api::<Event>::namespaced(client.clone(), namespace)
        .list_all(&of_object)
        .await
}

/// Reads pod objects, and looks up in their events why containers are not being created.
pub async fn read_pods(client: &Client, objects: &[Pod]) -> Result<Vec<PodHealth>, Problem> {
    let now = Timestamp::now();
    let mut pods: Vec<PodHealth> = objects
        .iter()
        .filter_map(|it| PodHealth::read(it, now))
        .collect();
    let creating = pods.iter_mut().filter(|it| it.state == State::Creating);
    for pod in creating.take(PODS_EXPLAINED) {
        let events = events_of(client, &pod.namespace, &pod.uid).await?;
        if let Some(failure) = failure_in_events(&events) {
            pod.state = State::Failing(failure);
        }
    }
    Ok(pods)
}

/// The last lines of a crashed container. Empty for other failures, and if the log cannot be read.
pub async fn last_lines(client: &Client, pod: &PodHealth, failure: &PodFailure) -> Vec<String> {
    let FailureKind::Crash {
        container,
        restarted,
    } = &failure.kind
    else {
        return Vec::new();
    };
    log_lines(client, &pod.namespace, &pod.name, container, *restarted).await
}

/// The last lines of a container's current or previous run, with their secrets. Empty if the log cannot be read.
pub async fn log_lines(
    client: &Client,
    namespace: &str,
    pod: &str,
    container: &str,
    previous: bool,
) -> Vec<String> {
    let params = LogParams {
        container: Some(container.to_owned()),
        previous,
        tail_lines: Some(100),
        limit_bytes: Some(LOG_BYTES as i64),
        ..LogParams::default()
    };
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    let mut text = match tokio::time::timeout(LOG_TIMEOUT, pods.logs(pod, &params)).await {
        Ok(Ok(text)) => text,
        // A container may print any bytes, and the limit may fall within a character.
        Ok(Err(kube::Error::FromUtf8(error))) => {
            String::from_utf8_lossy(error.as_bytes()).into_owned()
        }
        Ok(Err(_)) | Err(_) => return Vec::new(),
    };
    // The kubelet may have stopped within a secret, whose start is masked only before this mark.
    if text.len() >= LOG_BYTES {
        text.push_str(CUT);
    }
    let printable = |line: &str| line.replace(char::is_control, " ");
    text.lines().map(printable).collect()
}

pub fn explain(
    pod: &PodHealth,
    failure: &PodFailure,
    lines: &[String],
    secrets: &Secrets,
) -> Problem {
    let name = format!("pod {}/{}", pod.namespace, pod.name);
    let cannot_start = |what| (Code::PodCannotStart, what);
    let (code, what) = match &failure.kind {
        FailureKind::Crash { container, .. } => (
            Code::CrashLoop,
            format!("container {container} of {name} is in a crash loop"),
        ),
        FailureKind::Image => cannot_start(format!("the image of {name} cannot be pulled")),
        FailureKind::Create => cannot_start(format!("a container of {name} cannot be created")),
        FailureKind::Mount => cannot_start(format!("a volume of {name} cannot be mounted")),
        FailureKind::Sandbox => cannot_start(format!("the sandbox of {name} cannot be created")),
    };
    let next = if failure.kind == FailureKind::Image {
        "correct the image name, or add the image with `quorate artifacts add`, then apply the cluster file again"
    } else {
        "correct the cause, then apply the cluster file again"
    };
    let lines = [lines, std::slice::from_ref(&failure.message)].concat();
    Problem::new(code, what)
        .at(&pod.node)
        .because(quote_output(&lines, secrets))
        .next(next)
}

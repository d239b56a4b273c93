//! Stands in for the scheduler and the kubelets. No container runs: a pod gets the status that its image names.

use super::client::{CLAIMS, Client, NODES, PODS, is_deleted, name_of};
use anyhow::{Context, Result};
use http::Method;
use jiff::{SignedDuration, Timestamp};
use quorate_agent::paths::Paths;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(100);
/// The agent does not trust a container that has only just started.
const RUNNING_FOR: SignedDuration = SignedDuration::from_mins(1);

/// The termination message of every container. Without a kubelet, there are no logs.
pub const LAST_WORDS: &str = "column title is missing";

/// What a pod does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    Serves,
    /// It runs and is not ready, until the test calls [`play`].
    Waits,
    Crashes,
    Completes,
    Fails,
}

impl Behavior {
    const ALL: [Self; 5] = [
        Self::Serves,
        Self::Waits,
        Self::Crashes,
        Self::Completes,
        Self::Fails,
    ];

    pub fn image(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The first container decides. Any other image serves, or completes in a pod that is meant to end.
    fn of(pod: &Value) -> Self {
        let image = &pod["spec"]["containers"][0]["image"];
        let named = Self::ALL.into_iter().find(|one| *image == one.image());
        named.unwrap_or(match pod["spec"]["restartPolicy"] == "Always" {
            true => Self::Serves,
            false => Self::Completes,
        })
    }

    fn phase(self) -> &'static str {
        match self {
            Self::Serves | Self::Waits | Self::Crashes => "Running",
            Self::Completes => "Succeeded",
            Self::Fails => "Failed",
        }
    }

    fn container_status(self, container: &Value) -> Value {
        let started = (Timestamp::now() - RUNNING_FOR).to_string();
        let exit = |code: u8| json!({"terminated": {"exitCode": code, "message": LAST_WORDS, "startedAt": started, "finishedAt": started}});
        let mut status = json!({"name": container["name"], "image": container["image"], "ready": self == Self::Serves});
        status["state"] = match self {
            Self::Serves | Self::Waits => json!({"running": {"startedAt": started}}),
            Self::Crashes => json!({"waiting": {"reason": "CrashLoopBackOff"}}),
            Self::Completes => exit(0),
            Self::Fails => exit(1),
        };
        if self == Self::Crashes {
            status["restartCount"] = json!(3);
            status["lastState"] = exit(1);
        }
        status
    }
}

/// Gives a pod another status. It keeps that status, because the [`Kubelet`] writes only the first one.
pub fn play(api: &Client, pod: &Value, behavior: Behavior) -> Result<()> {
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    let statuses = Vec::from_iter(containers.map(|one| behavior.container_status(one)));
    let ready = if behavior == Behavior::Serves {
        "True"
    } else {
        "False"
    };
    let ip = pod["status"]["podIP"]
        .as_str()
        .map_or_else(unused_ip, str::to_owned);
    let status = json!({
        "phase": behavior.phase(),
        "podIP": ip,
        "podIPs": [{"ip": ip}],
        "conditions": [
            {"type": "PodScheduled", "status": "True"},
            {"type": "Ready", "status": ready, "lastTransitionTime": Timestamp::now().to_string()},
        ],
        "containerStatuses": statuses,
    });
    let patch = json!({"metadata": {"uid": pod["metadata"]["uid"]}, "status": status});
    let pods = api.within(namespace_of(pod), PODS);
    pods.patch(&format!("{}/status", name_of(pod)), &patch)
        .map(drop)
}

/// An address from a range that is reserved for documentation, because Kubernetes refuses loopback endpoints.
fn unused_ip() -> String {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    format!("192.0.2.{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

fn namespace_of(pod: &Value) -> &str {
    pod["metadata"]["namespace"].as_str().unwrap_or_default()
}

/// A thread that schedules new pods, plays their [`Behavior`], and confirms their deletion.
pub struct Kubelet {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Kubelet {
    pub fn start(paths: &Paths) -> Result<Self> {
        let api = Client::new(paths)?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout) {
                for pod in api.all(PODS).list().unwrap_or_default() {
                    // The pod may have changed since it was listed. The next round sees it again.
                    if let Err(error) = advance(&api, &pod) {
                        eprintln!("kubelet: pod {}: {error:#}", name_of(&pod));
                    }
                }
            }
        });
        Ok(Kubelet {
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn advance(api: &Client, pod: &Value) -> Result<()> {
    let path = api.within(namespace_of(pod), PODS).path_of(name_of(pod));
    if is_deleted(pod) {
        let options =
            json!({"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}});
        api.write(Method::DELETE, &path, &options)?;
    } else if pod["spec"]["nodeName"].is_null() && lacks_volume(api, pod)? {
        let unschedulable =
            json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
        let patch = json!({"status": {"conditions": [unschedulable]}});
        api.write(Method::PATCH, &format!("{path}/status"), &patch)?;
    } else if pod["spec"]["nodeName"].is_null() {
        let binding =
            json!({"metadata": {"name": name_of(pod)}, "target": {"name": node_for(api, pod)?}});
        api.write(Method::POST, &format!("{path}/binding"), &binding)?;
    } else if pod["status"]["containerStatuses"].is_null() {
        play(api, pod, Behavior::of(pod))?;
    }
    Ok(())
}

fn lacks_volume(api: &Client, pod: &Value) -> Result<bool> {
    let claims = api.within(namespace_of(pod), CLAIMS);
    for volume in pod["spec"]["volumes"].as_array().into_iter().flatten() {
        if let Some(name) = volume["persistentVolumeClaim"]["claimName"].as_str()
            && claims.get(name)?["status"]["phase"] != "Bound"
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The node that a DaemonSet has chosen, or else the first one without a cordon.
fn node_for(api: &Client, pod: &Value) -> Result<Value> {
    let affinity =
        &pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    if let Some(name) = affinity.pointer("/nodeSelectorTerms/0/matchFields/0/values/0") {
        return Ok(name.clone());
    }
    let nodes = api.all(NODES).list()?;
    let node = nodes
        .iter()
        .find(|node| node["spec"]["unschedulable"] != true);
    Ok(name_of(node.context("every node is cordoned")?).into())
}

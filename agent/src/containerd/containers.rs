//! Stops containers through `ctr`: workloads first, then the API server, then etcd. The kubelet must be stopped, or it restarts them.
//! Pod sandboxes keep running until a shutdown, since they only hold the pods' networks.

use super::grace::GracePeriods;
use super::{CONTROL_PLANE, live_tasks};
use crate::context::Context;
use crate::host::resolv_conf;
use quorate_proto::v1::{Code, Problem};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long an API server gets to finish its requests before a restart. The node serves nothing meanwhile, and the load balancers stopped
/// sending it clients earlier.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(500);
const CTR_TIMEOUT: Duration = Duration::from_secs(20);

const CONTAINER: &str = "labels.\"io.cri-containerd.kind\"==container";
const SANDBOX: &str = "labels.\"io.cri-containerd.kind\"==sandbox";
const NAME: &str = "labels.\"io.kubernetes.container.name\"";
const NAMESPACE: &str = "labels.\"io.kubernetes.pod.namespace\"";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerScope {
    ControlPlane,
    All,
}

/// A group of containers that are stopped together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Workloads,
    /// The controller manager and the scheduler, which are among the workloads.
    Controllers,
    ApiServer,
    Etcd,
}

impl Stage {
    pub const ALL: [Stage; 3] = [Stage::Workloads, Stage::ApiServer, Stage::Etcd];

    fn filters(self) -> Vec<String> {
        match self {
            Stage::Workloads => vec![
                format!("{CONTAINER},{NAME}!=kube-apiserver,{NAME}!=etcd"),
                format!("{CONTAINER},{NAMESPACE}!=kube-system"),
            ],
            Stage::Controllers => ["kube-controller-manager", "kube-scheduler"]
                .map(control_plane_filter)
                .into(),
            Stage::ApiServer => vec![control_plane_filter("kube-apiserver")],
            Stage::Etcd => vec![control_plane_filter("etcd")],
        }
    }

    fn description(self) -> &'static str {
        match self {
            Stage::Workloads => "workloads",
            Stage::Controllers => "the controllers",
            Stage::ApiServer => "the API server",
            Stage::Etcd => "etcd",
        }
    }
}

/// Also filters by namespace, because workloads may be named etcd or kube-apiserver too.
fn control_plane_filter(name: &str) -> String {
    format!("{CONTAINER},{NAMESPACE}==kube-system,{NAME}=={name}")
}

pub async fn stop(context: &Context, stage: Stage) -> Result<(), Problem> {
    let containers = running(&stage.filters()).await?;
    if containers.is_empty() {
        return Ok(());
    }
    context.say(format!(
        "stopping {}: {} containers",
        stage.description(),
        containers.len()
    ));
    let grace = GracePeriods::read(&context.paths).await;
    signal(&containers, "SIGTERM").await;
    if stage == Stage::ApiServer {
        // A second signal ends the open watches, which would keep it running until it is killed.
        signal(&wait(stage, |_| DRAIN_TIMEOUT).await?, "SIGTERM").await;
    }
    let limit = context.time_left();
    let left = wait(stage, |id| grace.of(id).min(limit)).await?;
    if left.is_empty() {
        return Ok(());
    }
    context.say(format!(
        "killing {} containers that did not exit within their grace periods",
        left.len()
    ));
    signal(&left, "SIGKILL").await;
    let limit = KILL_TIMEOUT.min(context.time_left());
    let left = wait(stage, |_| limit).await?;
    if left.is_empty() {
        return Ok(());
    }
    Err(Problem::new(
        Code::ContainersStay,
        format!("{} containers are still running after SIGKILL", left.len()),
    )
    .at(left.into_iter().collect::<Vec<_>>().join(", "))
    .because("their processes are blocked on a disk or a network file system")
    .next("restore that disk or file system"))
}

/// Leaves systemd nothing to wait for when the machine shuts down. It would give 90 s to a container that ignores SIGTERM, and to a shim,
/// which lives as long as its sandbox. A container that is blocked on its volume keeps nothing else from stopping.
pub async fn stop_for_shutdown(context: &Context) -> Result<(), Problem> {
    let mut result = Ok(());
    for stage in Stage::ALL {
        result = result.and(stop(context, stage).await);
    }
    signal(&sandboxes().await?, "SIGKILL").await;
    result
}

/// Kills the containers as a crash would, with no grace period and in no particular order.
pub async fn kill(context: &Context, whose: ContainerScope) -> Result<(), Problem> {
    let filters: Vec<String> = match whose {
        ContainerScope::All => vec![CONTAINER.to_owned()],
        ContainerScope::ControlPlane => CONTROL_PLANE.map(control_plane_filter).into(),
    };
    let containers = running(&filters).await?;
    context.say(format!("killing {} containers", containers.len()));
    signal(&containers, "SIGKILL").await;
    Ok(())
}

/// Whether the container of this control plane component runs.
pub async fn is_running(component: &str) -> Result<bool, Problem> {
    Ok(!ids(component).await?.is_empty())
}

/// The running containers of this control plane component.
pub async fn ids(component: &str) -> Result<BTreeSet<String>, Problem> {
    running(&[control_plane_filter(component)]).await
}

/// The IDs of the pods' sandboxes that run.
pub async fn sandboxes() -> Result<BTreeSet<String>, Problem> {
    running(&[SANDBOX.to_owned()]).await
}

/// The command line with which a container was started.
pub async fn arguments(id: &str) -> Result<Vec<String>, Problem> {
    Ok(info(id).await?.spec.process.args)
}

/// For each running container of this component, its pod's UID and the resolv.conf that the pod was created with.
pub async fn resolver_files(component: &str) -> Result<Vec<(String, String)>, Problem> {
    let mut found = Vec::new();
    for id in ids(component).await? {
        let info = info(&id).await?;
        let pod = info.labels.get("io.kubernetes.pod.uid").cloned();
        let mut mounts = info.spec.mounts.into_iter();
        let mount = mounts.find(|it| it.destination == resolv_conf::OF_HOST);
        found.extend(pod.zip(mount.map(|it| it.source)));
    }
    Ok(found)
}

async fn info(id: &str) -> Result<Info, Problem> {
    let printed = ctr(&["containers", "info", id]).await?;
    serde_json::from_str(&printed).map_err(|error| {
        let what = format!("cannot parse what ctr prints of the container {id}: {error}");
        Problem::new(Code::ToolFailed, what)
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Info {
    spec: Spec,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Spec {
    process: Process,
    #[serde(default)]
    mounts: Vec<Mount>,
}

#[derive(Deserialize)]
struct Mount {
    destination: String,
    #[serde(default)]
    source: String,
}

#[derive(Deserialize)]
struct Process {
    args: Vec<String>,
}

/// Waits for the stage's containers to exit, and returns those that are still running after the last of their timeouts.
async fn wait(
    stage: Stage,
    within: impl Fn(&str) -> Duration,
) -> Result<BTreeSet<String>, Problem> {
    let since = Instant::now();
    loop {
        let left = running(&stage.filters()).await?;
        if left.iter().all(|id| since.elapsed() >= within(id)) {
            return Ok(left);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The running containers that match any of the filters.
async fn running(filters: &[String]) -> Result<BTreeSet<String>, Problem> {
    let filters = filters.iter().map(String::as_str);
    let words: Vec<&str> = ["containers", "ls", "--quiet"]
        .into_iter()
        .chain(filters)
        .collect();
    let listed = ctr(&words).await?;
    let tasks = ctr(&["tasks", "ls"]).await?;
    let running = live_tasks(&tasks);
    Ok(listed
        .split_whitespace()
        .filter(|id| running.contains(*id))
        .map(str::to_owned)
        .collect())
}

/// Errors are only logged, since a container may have exited already. The caller checks what is still running.
pub async fn signal(containers: &BTreeSet<String>, signal: &str) {
    for id in containers {
        if let Err(problem) = ctr(&["tasks", "kill", "--signal", signal, id]).await {
            tracing::debug!(%problem, %id, "cannot signal a container");
        }
    }
}

async fn ctr(words: &[&str]) -> Result<String, Problem> {
    let output = super::ctr(words).timeout(CTR_TIMEOUT).ok().await?;
    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_task_that_is_not_stopped_is_live() {
        let table = "TASK    PID     STATUS    \naa      123     RUNNING\nbb      124     STOPPED\ncc      0       UNKNOWN\ndd      13      PAUSED\n";
        assert_eq!(Vec::from_iter(live_tasks(table)), ["aa", "cc", "dd"]);
        assert_eq!(live_tasks(""), BTreeSet::new());
        assert_eq!(live_tasks("TASK PID STATUS\n"), BTreeSet::new());
    }

    #[test]
    fn every_container_belongs_to_exactly_one_stage() {
        for (namespace, name, stage) in [
            ("kube-system", "etcd", Stage::Etcd),
            ("kube-system", "kube-apiserver", Stage::ApiServer),
            ("kube-system", "kube-scheduler", Stage::Workloads),
            ("shop", "etcd", Stage::Workloads),
            ("shop", "web", Stage::Workloads),
        ] {
            let is = [
                CONTAINER.to_owned(),
                format!("{NAMESPACE}=={namespace}"),
                format!("{NAME}=={name}"),
            ];
            let holds = |part: &str| is.contains(&part.replace("!=", "==")) != part.contains("!=");
            let takes = |it: &Stage| it.filters().iter().any(|it| it.split(',').all(holds));
            let all: Vec<Stage> = Stage::ALL.into_iter().filter(takes).collect();
            assert_eq!(all, [stage], "{namespace}/{name}");
        }
    }
}

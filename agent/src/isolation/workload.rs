//! Stops and restarts the kubelet and its pods. Static pods keep running, because no other node takes them over and quorum protects etcd.
//! Every function is safe to interrupt and repeat.

use super::record;
use crate::containerd::{self, live_tasks};
use crate::host::files::readable_entries;
use crate::host::service;
use crate::host::tool::{Output, Tool};
use crate::json::from_yaml;
use crate::kube::types::Pod;
use crate::kubeadm::kubelet;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::{JoinError, JoinSet};

/// The kubelet normally stops at once. It is killed if it takes longer than this.
const KUBELET_STOP_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The timeout of one `ctr` call.
const CTR_TIMEOUT: Duration = Duration::from_secs(2);
/// The most concurrent `ctr` calls. Each is a process of about 20 MiB that exits within 50 ms.
const MAX_CONCURRENT_KILLS: usize = 8;

/// Blocks the kubelet from starting, stops it, and then kills the containers. In this order, nothing can restart them.
pub async fn stop(paths: &Paths, node: &str) -> Result<(), Problem> {
    record::forbid(paths)?;
    // The pods are killed even if the kubelet did not stop: another node may be about to run them.
    let stopped = stop_kubelet().await;
    kill_all(&containers(paths, node).await?).await.and(stopped)
}

/// Allows pods and starts the kubelet. A worker's kubelet cannot start before [`record::allow`].
pub async fn start(paths: &Paths) -> Result<(), Problem> {
    record::allow(paths)?;
    // A node that has left its cluster has nothing to run.
    match paths.kubernetes().join("kubelet.conf").exists() && !is_shut_down(paths).await {
        true => service::start(kubelet::UNIT).await,
        false => Ok(()),
    }
}

/// Whether `quorate cluster stop` stopped the kubelet. A start enables the unit first, and clears the marker once the kubelet runs.
async fn is_shut_down(paths: &Paths) -> bool {
    markers::load(paths).is_ok_and(|it| !it.stopped.is_empty())
        && service::property(kubelet::UNIT, "UnitFileState")
            .await
            .is_ok_and(|it| it == "disabled")
}

pub async fn still_running(paths: &Paths, node: &str) -> bool {
    let stopped = service::active_state(kubelet::UNIT).await;
    let stopped = stopped.is_ok_and(|it| matches!(it.as_str(), "inactive" | "failed"));
    !stopped || !containers(paths, node).await.is_ok_and(|it| it.is_empty())
}

/// Whether pods other than static ones are seen running. containerd may not answer yet after a boot, and has started nothing then.
pub async fn has_pods(paths: &Paths, node: &str) -> bool {
    containers(paths, node).await.is_ok_and(|it| !it.is_empty())
}

async fn stop_kubelet() -> Result<(), Problem> {
    let stop = Tool::new("systemctl").args(["stop", kubelet::UNIT]);
    if stop.timeout(KUBELET_STOP_TIMEOUT).ok().await.is_ok() {
        return Ok(());
    }
    // The whole unit, because the option that selects its main process was renamed in systemd 252.
    let kill = ["kill", "--signal=KILL", kubelet::UNIT];
    Tool::new("systemctl")
        .args(kill)
        .timeout(KUBELET_STOP_TIMEOUT)
        .ok()
        .await
        .map(drop)
}

/// The running containers, except those of static pods.
async fn containers(paths: &Paths, node: &str) -> Result<BTreeSet<String>, Problem> {
    let mut running = live_tasks(&ctr(&["tasks", "ls"]).ok().await?.stdout);
    for (namespace, name) in static_pods(paths) {
        let filter = format!(
            "labels.\"io.kubernetes.pod.namespace\"=={namespace},labels.\"io.kubernetes.pod.name\"=={name}-{node}"
        );
        let ours = ctr(&["containers", "ls", "-q", &filter]).ok().await?.stdout;
        for id in ours.lines() {
            running.remove(id.trim());
        }
    }
    Ok(running)
}

fn failure_of(ended: Result<Result<Output, Problem>, JoinError>) -> Option<Problem> {
    match ended {
        Ok(ended) => ended.err(),
        Err(error) => Some(Problem::new(Code::ToolFailed, error.to_string()).at("ctr")),
    }
}

/// Kills the containers concurrently, because all must stop within the same few seconds.
async fn kill_all(ids: &BTreeSet<String>) -> Result<(), Problem> {
    let mut kills = JoinSet::new();
    let mut failed = None;
    for id in ids {
        if kills.len() >= MAX_CONCURRENT_KILLS {
            failed = failed.or(kills.join_next().await.and_then(failure_of));
        }
        let kill = ctr(&["tasks", "kill", "--all", "--signal", "SIGKILL", id]);
        kills.spawn(async move { kill.ok().await });
    }
    while let Some(ended) = kills.join_next().await {
        failed = failed.or(failure_of(ended));
    }
    // A container that has already exited also causes an error. The caller checks whether any is still running.
    failed.map_or(Ok(()), Err)
}

fn ctr(arguments: &[&str]) -> Tool<'static> {
    containerd::ctr(arguments).timeout(CTR_TIMEOUT)
}

/// The namespace and name of each pod in the kubelet's manifest directory.
fn static_pods(paths: &Paths) -> Vec<(String, String)> {
    readable_entries(&paths.kubernetes().join("manifests"))
        .filter_map(|file| {
            let text = std::fs::read_to_string(file.path()).ok()?;
            let pod = from_yaml::<Pod>(&text).metadata;
            let namespace = Some(pod.namespace).filter(|it| !it.is_empty());
            (!pod.name.is_empty()).then(|| (namespace.unwrap_or("default".to_owned()), pod.name))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::{fault_injection, files};
    use crate::testing::temp_root::temp_paths;

    #[tokio::test]
    async fn the_kubelet_of_a_stopped_cluster_stays_down() {
        for (stopped, unit, starts) in [
            ("c", "disabled", false),
            ("c", "enabled", true),
            ("", "disabled", true),
        ] {
            let (_root, paths) = temp_paths();
            files::write_atomic(&paths.kubernetes().join("kubelet.conf"), b"", 0o600).unwrap();
            markers::update(&paths, |markers| markers.stopped = stopped.into()).unwrap();
            let said = Output::fake(0, unit);
            fault_injection::begin(
                |words| !words.contains(&"start"),
                move |_, _| Some(said.clone()),
                None,
            );
            start(&paths).await.unwrap();
            let effects = fault_injection::end().effects;
            assert_eq!(
                effects.iter().any(|it| it.contains(kubelet::UNIT)),
                starts,
                "{stopped:?} {unit}"
            );
        }
    }

    #[test]
    fn static_pods_are_read_from_manifests() {
        let (_root, paths) = temp_paths();
        assert!(static_pods(&paths).is_empty());
        let folder = paths.kubernetes().join("manifests");
        std::fs::create_dir_all(&folder).unwrap();
        let etcd = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: etcd\n  namespace: kube-system\n";
        std::fs::write(folder.join("etcd.yaml"), etcd).unwrap();
        std::fs::write(folder.join("notes"), "\0").unwrap();
        assert_eq!(
            static_pods(&paths),
            [("kube-system".to_owned(), "etcd".to_owned())]
        );
    }

    #[tokio::test]
    async fn pods_are_killed_when_the_kubelet_hangs() {
        for kill_works in [true, false] {
            let root = tempfile::tempdir().unwrap();
            let play = move |words: &[&str], _: &str| {
                let (code, stdout) = match words {
                    // systemd 249 knows no --kill-whom.
                    ["systemctl", "kill", "--signal=KILL", kubelet::UNIT] if kill_works => (0, ""),
                    ["systemctl", ..] => (1, ""),
                    _ => (0, "TASK PID STATUS\nweb 7 RUNNING\n"),
                };
                Some(Output::fake(code, stdout))
            };
            fault_injection::begin(|_| false, play, None);
            let stopped = stop(&Paths::under(root.path()), "w1").await;
            let effects = fault_injection::end().effects;
            assert_eq!(stopped.is_ok(), kill_works);
            assert!(effects.iter().any(|it| it.ends_with("SIGKILL web")));
        }
    }
}

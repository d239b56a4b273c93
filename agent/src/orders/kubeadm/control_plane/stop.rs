//! Stops this node's API server gracefully before the node is removed. The rest of the node keeps running. The manifest is moved next
//! to kubeadm's backups, where a reset deletes it. For a recovery, the whole control plane stops, including etcd, and stays down after
//! a reboot.

use super::etcd_member;
use crate::containerd::containers::{self, Stage};
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::kube::api;
use crate::kube::kubelet_probe::kubelet_health;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::Layout;
use crate::kubeadm::wait::until;
use crate::kubeadm::{etcd_manifest, ownership};
use crate::net::http::Connection;
use crate::paths::Paths;
use quorate_proto::v1::{Problem, StopServing};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

const MANIFEST: &str = "kube-apiserver.yaml";
/// What calls etcd, or remembers what it has read there.
const CLIENTS: [&str; 3] = [
    MANIFEST,
    "kube-controller-manager.yaml",
    "kube-scheduler.yaml",
];
/// The kubelet notices within 20 s and gives the pod 30 s.
const ENDS_WITHIN: Duration = Duration::from_secs(75);
/// A process that still listens answers at once.
const ANSWER: Duration = Duration::from_secs(2);
/// As Linux names its process.
const PROCESS: &str = "kube-apiserver";
/// It closes its port first and then answers what is under way. With watches open its process stays until the kubelet kills it after
/// 30 s, when everybody else has long gone.
const LAST_ANSWERS: Duration = Duration::from_secs(10);

pub async fn run(context: &Context, order: &StopServing) -> Done {
    ownership::require(context)?;
    if order.for_good {
        context.say(format!("ending this control plane: {}", order.reason));
        let config = Config::build(context.cluster()?, context.node()?)?;
        all(context, &config).await?;
        return Ok(Outcome::done());
    }
    context.say(format!("ending this node's API server: {}", order.reason));
    set_aside(&context.paths, MANIFEST)?;
    ended(context).await?;
    answered(context).await;
    Ok(Outcome::done())
}

/// Until nothing of the control plane runs here, and etcd has let its data go.
pub async fn all(context: &Context, config: &Config) -> Result<(), Problem> {
    for manifest in CLIENTS {
        set_aside(&context.paths, manifest)?;
    }
    ended(context).await?;
    set_aside(&context.paths, etcd_manifest::MANIFEST)?;
    without_kubelet(context, Stage::Etcd).await;
    etcd_member::stopped(context, config).await
}

/// All but etcd, which comes back first and otherwise than it was.
pub fn put_back(paths: &Paths) -> Result<(), Problem> {
    for manifest in CLIENTS {
        let from = waiting(paths, manifest);
        if from.exists() {
            files::rename(&from, &Layout::of(paths).manifests().join(manifest))?;
        }
    }
    Ok(())
}

/// A broken kubelet is a common reason for a node to go, and then nobody else ends the pod whose manifest is gone.
async fn without_kubelet(context: &Context, stage: Stage) {
    if kubelet_health(ANSWER).await.is_err()
        && let Err(problem) = containers::end(context, stage).await
    {
        // Perhaps nothing runs at all, which is looked at next.
        context.say(format!("the kubelet does not answer, and {problem}"));
    }
}

async fn ended(context: &Context) -> Result<(), Problem> {
    without_kubelet(context, Stage::ApiServer).await;
    let target = api::target(&context.paths)?;
    let what = "this node's API server to end";
    until(
        context,
        what,
        ENDS_WITHIN,
        async || match Connection::open(&target, ANSWER).await {
            Err(_) => Ok(()),
            Ok(_) => Err(Problem::new("api-still-serves", "it still answers").at(target.url())),
        },
    )
    .await
}

/// Until its last clients have their answers: the rest of the cluster goes on, and its etcd is removed next.
async fn answered(context: &Context) {
    let gone = until(
        context,
        "its process to end",
        LAST_ANSWERS,
        async || match is_running(&context.paths) {
            true => Err(Problem::new("api-still-serves", "its process still runs")),
            false => Ok(()),
        },
    );
    if gone.await.is_err() {
        context.say(
            "its process still runs, for watches that are open; going on without waiting for it",
        );
    }
}

fn is_running(paths: &Paths) -> bool {
    let processes = fs::read_dir(paths.at("/proc")).into_iter().flatten();
    let mut names = processes
        .flatten()
        .filter_map(|it| fs::read_to_string(it.path().join("comm")).ok());
    names.any(|name| name.trim_end() == PROCESS)
}

/// Where a manifest waits.
pub fn waiting(paths: &Paths, manifest: &str) -> PathBuf {
    Layout::of(paths).kubernetes("tmp").join(manifest)
}

/// One rename, so that a kill leaves the manifest in one place or the other.
pub fn set_aside(paths: &Paths, manifest: &str) -> Result<(), Problem> {
    let layout = Layout::of(paths);
    let from = layout.manifests().join(manifest);
    if !from.exists() {
        return Ok(());
    }
    files::make_folder(&layout.kubernetes("tmp"), 0o700)?;
    files::rename(&from, &waiting(paths, manifest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_api_server_runs_as_long_as_its_process() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::under(root.path());
        assert!(!is_running(&paths));
        for (pid, name, expected) in [("7", "kubelet\n", false), ("8", "kube-apiserver\n", true)] {
            files::write_atomic(
                &paths.at("/proc").join(pid).join("comm"),
                name.as_bytes(),
                0o600,
            )
            .unwrap();
            assert_eq!(is_running(&paths), expected);
        }
    }

    #[test]
    fn the_manifest_is_set_aside_once_and_kept() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::under(root.path());
        let layout = Layout::of(&paths);
        let (manifest, other) = (
            layout.manifests().join(MANIFEST),
            layout.manifests().join("etcd.yaml"),
        );
        for file in [&manifest, &other] {
            files::write_atomic(file, b"kind: Pod", 0o600).unwrap();
        }
        // Twice: a second delivery, or one after a kill.
        for _ in 0..2 {
            set_aside(&paths, MANIFEST).unwrap();
            assert!(!manifest.exists() && other.exists());
            let kept = files::read(&layout.kubernetes("tmp").join(MANIFEST)).unwrap();
            assert_eq!(kept, b"kind: Pod");
        }
        for _ in 0..2 {
            put_back(&paths).unwrap();
            assert_eq!(files::read(&manifest).unwrap(), b"kind: Pod");
            assert!(!waiting(&paths, MANIFEST).exists() && other.exists());
        }
    }
}

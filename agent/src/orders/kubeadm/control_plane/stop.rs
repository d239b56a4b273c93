//! Stops this node's API server gracefully before the node is removed. The rest of the node keeps running. The manifest is moved next
//! to kubeadm's backups, where a reset deletes it. For a recovery, the whole control plane stops, including etcd, and stays down after
//! a reboot.

use super::{etcd_member, notice};
use crate::containerd::containers::{self, Stage};
use crate::context::{Context, Done, Outcome};
use crate::host::{files, service};
use crate::kubeadm::config::Config;
use crate::kubeadm::wait::{self, until};
use crate::kubeadm::{etcd_manifest, kubelet, ownership};
use crate::kubernetes::client;
use crate::kubernetes::kubelet_probe::kubelet_health;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{Code, Problem, StopServing};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

pub const MANIFEST: &str = "kube-apiserver.yaml";
/// The components that call etcd or cache its data.
const CLIENTS: [&str; 3] = [
    MANIFEST,
    "kube-controller-manager.yaml",
    "kube-scheduler.yaml",
];
/// The kubelet notices within 20 s and gives the pod 30 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(75);
/// The kubelet notices within 20 s, and etcd exits within seconds.
const KUBELET_STOPS_ETCD: Duration = Duration::from_secs(30);
/// A process that is still listening accepts a connection at once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The API server's process name in /proc.
const PROCESS: &str = "kube-apiserver";
/// The API server closes its port and then finishes the requests in flight. With open watches, it runs until the kubelet kills it after 30
/// s, long after all other clients have left.
const REMOVAL_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(context: &Context, order: &StopServing) -> Done {
    ownership::require(context)?;
    if order.for_good {
        // Without this marker, the coordinator starts the control plane again once its external etcd serves.
        if context.has_external_etcd() {
            markers::update(&context.paths, |markers| markers.etcd_servers.clear())?;
        }
        context.say(format!("stopping this control plane: {}", order.reason));
        let config = Config::of(context)?;
        all(context, &config).await?;
        return Ok(Outcome::done());
    }
    context.say(format!("stopping kube-apiserver: {}", order.reason));
    announce(context).await?;
    close_or_keep_api_server(context).await?;
    wait_for_requests(context, REMOVAL_DRAIN_TIMEOUT).await;
    Ok(Outcome::done())
}

/// A removal is abandoned if the API server goes on running. It then keeps its manifest, so that the kubelet does not stop it later.
async fn close_or_keep_api_server(context: &Context) -> Result<(), Problem> {
    set_aside(&context.paths, MANIFEST)?;
    let stopped = wait_api_server_stopped(context).await;
    if stopped.is_err() {
        put_back(&context.paths, MANIFEST)?;
    }
    stopped
}

/// Lets the API server serve out its shutdown delay and finish its requests. Returns whether it had one. The caller must stop it next.
pub async fn announce(context: &Context) -> Result<bool, Problem> {
    let Some(delay) = notice::delay().await else {
        return Ok(false);
    };
    let closed = wait_closed(context, delay + containers::DRAIN_TIMEOUT);
    let has_passed = Box::pin(notice::give(context, delay, closed)).await?;
    if has_passed {
        wait_for_requests(context, containers::DRAIN_TIMEOUT).await;
    }
    Ok(has_passed)
}

/// Like [`announce`], on a machine that stays up and can therefore pass connections on.
async fn announce_restart(context: &Context) -> Result<(), Problem> {
    if !announce(context).await? {
        Box::pin(notice::forward_to_peer(context)).await;
    }
    Ok(())
}

/// Begins a restart: sets the API server's manifest aside, and waits until it has closed its port.
pub async fn close_api_server(context: &Context) -> Result<(), Problem> {
    announce_restart(context).await?;
    set_aside(&context.paths, MANIFEST)?;
    wait_api_server_stopped(context).await
}

/// Lets the requests of a closed API server complete, and waits until its container has exited.
pub async fn end_api_server(context: &Context) -> Result<(), Problem> {
    wait_for_requests(context, containers::DRAIN_TIMEOUT).await;
    // A second signal ends the open watches. They would delay the restart by 30 s, and the kubelet could lose its Lease meanwhile.
    containers::stop(context, Stage::ApiServer).await
}

/// The manifest stays and the kubelet stays enabled, so the API server returns when the kubelet starts.
pub async fn kubelet_and_api_server(context: &Context) -> Result<(), Problem> {
    announce_restart(context).await?;
    kubelet::stop().await?;
    containers::stop(context, Stage::ApiServer).await
}

/// Whether a recovery has set the controllers' manifests aside.
pub fn are_controllers_parked(paths: &Paths) -> bool {
    CLIENTS
        .iter()
        .any(|it| *it != MANIFEST && parked_path(paths, it).exists())
}

/// Deletes the manifests that were set aside, so that they never replace newer ones.
pub fn discard_parked(paths: &Paths) -> Result<(), Problem> {
    CLIENTS
        .iter()
        .try_for_each(|it| files::remove(&parked_path(paths, it)))
}

/// Stops all control plane components and waits until etcd has unlocked its database.
pub async fn all(context: &Context, config: &Config) -> Result<(), Problem> {
    for manifest in CLIENTS {
        set_aside(&context.paths, manifest)?;
    }
    wait_api_server_stopped(context).await?;
    if context.has_external_etcd() {
        return Ok(());
    }
    etcd(context, config).await
}

/// Sets etcd's manifest aside, and waits until it has unlocked its database.
pub async fn etcd(context: &Context, config: &Config) -> Result<(), Problem> {
    set_aside(&context.paths, etcd_manifest::MANIFEST)?;
    stop_if_kubelet_down(context, Stage::Etcd).await;
    let stopped = || etcd_member::wait_stopped(context, config);
    if let Ok(result) = timeout(KUBELET_STOPS_ETCD, stopped()).await {
        return result;
    }
    // A kubelet that has had no API server since its start stops no pod, and holds back a successor with that name until it restarts.
    containers::stop(context, Stage::Etcd).await?;
    service::restart(kubelet::UNIT).await?;
    stopped().await
}

/// Restores all manifests except etcd's, which is restored earlier with different flags.
pub fn restore_manifests(paths: &Paths) -> Result<(), Problem> {
    CLIENTS
        .iter()
        .try_for_each(|manifest| put_back(paths, manifest))
}

/// Undoes [`set_aside`].
fn put_back(paths: &Paths, manifest: &str) -> Result<(), Problem> {
    let from = parked_path(paths, manifest);
    if !from.exists() {
        return Ok(());
    }
    files::rename(&from, &paths.manifests().join(manifest))
}

/// Stops the containers directly if the kubelet is down. That is a common reason for a removal, and nothing else would stop them.
async fn stop_if_kubelet_down(context: &Context, stage: Stage) {
    if kubelet_health(CONNECT_TIMEOUT).await.is_err()
        && let Err(problem) = containers::stop(context, stage).await
    {
        // The containers may already have stopped, which the caller checks next.
        context.say(format!("the kubelet is not responding, and {problem}"));
    }
}

async fn wait_api_server_stopped(context: &Context) -> Result<(), Problem> {
    match notice::delay().await {
        // The delay has passed, or would only prolong an outage.
        Some(_) => containers::stop(context, Stage::ApiServer).await?,
        None => stop_if_kubelet_down(context, Stage::ApiServer).await,
    }
    wait_closed(context, STOP_TIMEOUT).await
}

/// It makes no TLS handshake, because a busy API server that is slow to complete one would count as closed.
async fn wait_closed(context: &Context, limit: Duration) -> Result<(), Problem> {
    let target = client::admin_target(&context.paths)?;
    let what = "the API server on this node to stop";
    until(context, what, limit, async || {
        match timeout(
            CONNECT_TIMEOUT,
            TcpStream::connect((target.host.as_str(), target.port)),
        )
        .await
        {
            Ok(Err(_)) | Err(_) => Ok(()),
            Ok(Ok(_)) => {
                Err(Problem::new(Code::NotReady, "it still accepts connections").at(target.url()))
            }
        }
    })
    .await
}

/// Waits for the API server to finish its requests in flight, which need this node's etcd member.
async fn wait_for_requests(context: &Context, limit: Duration) {
    let what = "the kube-apiserver process to exit";
    let gone = until(context, what, limit, async || {
        wait::ready_if(!is_running(&context.paths), "it is still running")
    });
    if gone.await.is_err() {
        context.say(
            "kube-apiserver is still running because of open watches; continuing without waiting for it",
        );
    }
}

fn is_running(paths: &Paths) -> bool {
    let mut names = files::readable_entries(&paths.at("/proc"))
        .filter_map(|it| fs::read_to_string(it.path().join("comm")).ok());
    names.any(|name| name.trim_end() == PROCESS)
}

/// The path of a manifest that was set aside.
pub fn parked_path(paths: &Paths, manifest: &str) -> PathBuf {
    paths.kubernetes("tmp").join(manifest)
}

/// Moves a manifest aside with a single rename, so that a kill cannot lose it.
pub fn set_aside(paths: &Paths, manifest: &str) -> Result<(), Problem> {
    let from = paths.manifests().join(manifest);
    if !from.exists() {
        return Ok(());
    }
    files::make_folder(&paths.kubernetes("tmp"), 0o700)?;
    files::rename(&from, &parked_path(paths, manifest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_file;
    use crate::testing::temp_root::{temp_context, temp_paths};

    #[test]
    fn detects_the_api_server_process() {
        let (_root, paths) = temp_paths();
        assert!(!is_running(&paths));
        for (pid, name, expected) in [("7", "kubelet\n", false), ("8", "kube-apiserver\n", true)] {
            write_file(&paths.at("/proc").join(pid).join("comm"), name, 0o600);
            assert_eq!(is_running(&paths), expected);
        }
    }

    /// Without `admin.conf`, nothing shows that the port has closed.
    #[tokio::test]
    async fn an_api_server_that_is_not_seen_to_stop_keeps_its_manifest() {
        let (_root, context) = temp_context();
        let manifest = context.paths.manifests().join(MANIFEST);
        write_file(&manifest, "kind: Pod", 0o600);
        close_or_keep_api_server(&context).await.unwrap_err();
        assert!(manifest.exists() && !parked_path(&context.paths, MANIFEST).exists());
    }

    #[test]
    fn the_manifest_is_set_aside_once_and_kept() {
        let (_root, paths) = temp_paths();
        let [manifest, other] = [MANIFEST, "etcd.yaml"].map(|it| paths.manifests().join(it));
        for file in [&manifest, &other] {
            write_file(file, "kind: Pod", 0o600);
        }
        // The second run simulates a repeated delivery, or a retry after a kill.
        for _ in 0..2 {
            set_aside(&paths, MANIFEST).unwrap();
            assert!(!manifest.exists() && other.exists());
            let kept = files::read(&paths.kubernetes("tmp").join(MANIFEST)).unwrap();
            assert_eq!(kept, b"kind: Pod");
        }
        for _ in 0..2 {
            restore_manifests(&paths).unwrap();
            assert_eq!(files::read(&manifest).unwrap(), b"kind: Pod");
            assert!(!parked_path(&paths, MANIFEST).exists() && other.exists());
        }
    }
}

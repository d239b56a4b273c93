//! Records which components must restart because their kubeconfig has changed, and restarts them. The record is written before the file
//! changes, so the next order completes an interrupted restart.

use super::kubelet::UNIT;
use super::layout::KUBELET_CONF;
use super::pod_readiness::ReadyPods;
use super::static_pod::{self, Component};
use super::wait::{self, until};
use crate::context::Context;
use crate::host::{files, service};
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::coordination::v1::Lease;

use crate::paths::Paths;
use jiff::Timestamp;
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The kubelet renews its Lease when it starts, and then every 10 s.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The file names of the kubeconfigs whose components must restart.
pub type PendingRestarts = BTreeSet<String>;

/// The file's name, if it is the kubeconfig of a component that reads it only at startup. A user's copy with that name is not.
pub fn reader_of(file: &Path) -> Option<String> {
    let name = file.file_name()?.to_str()?;
    let read = name == KUBELET_CONF || Component::ALL.iter().any(|it| it.kubeconfig() == name);
    (read && file.parent()?.ends_with("kubernetes")).then(|| name.to_owned())
}

/// Records the restarts that changing these files requires. Returns all pending restarts.
pub fn record<'a>(
    context: &Context,
    files: impl Iterator<Item = &'a Path>,
) -> Result<PendingRestarts, Problem> {
    let mut due = load(&context.paths)?;
    let before = due.len();
    due.extend(files.filter_map(reader_of));
    if due.len() > before {
        files::write_json(&record_file(&context.paths), &due)?;
    }
    Ok(due)
}

/// Restarts the components, waits until they run, and clears the record.
pub async fn restart_and_wait(context: &Context, due: &PendingRestarts) -> Result<(), Problem> {
    let mut pods = ReadyPods::default();
    if due.contains(KUBELET_CONF) {
        pods = ReadyPods::find(context).await;
        restart_and_await_lease(context).await?;
    }
    static_pod::restart(context, &components(due)).await?;
    files::remove(&record_file(&context.paths))?;
    pods.wait_until_ready_again(context).await;
    Ok(())
}

/// Like [`restart_and_wait`], but does not wait, for when no API server is available. The kubelet completes the restarts.
pub async fn trigger(context: &Context, due: &PendingRestarts) -> Result<(), Problem> {
    if due.contains(KUBELET_CONF) {
        context.say("restarting the kubelet");
        service::restart(UNIT).await?;
    }
    for component in components(due) {
        static_pod::trigger_restart(context, component)?;
    }
    files::remove(&record_file(&context.paths))
}

fn components(due: &PendingRestarts) -> Vec<Component> {
    let mut components = Component::ALL.to_vec();
    components.retain(|it| due.contains(it.kubeconfig()));
    components
}

/// The restarts left pending by an order that was interrupted or timed out. Normally empty.
pub fn load(paths: &Paths) -> Result<PendingRestarts, Problem> {
    let Some(bytes) = files::read_optional(&record_file(paths))? else {
        return Ok(PendingRestarts::new());
    };
    // If the record is unreadable, restart everything. An extra restart is harmless.
    Ok(serde_json::from_slice(&bytes).unwrap_or_else(|_| {
        let components = Component::ALL.map(Component::kubeconfig);
        let all = components.into_iter().chain([KUBELET_CONF]);
        all.map(str::to_owned).collect()
    }))
}

pub fn record_file(paths: &Paths) -> PathBuf {
    paths.state().join("restarts-due.json")
}

/// Pods keep running, and the node stays Ready because the restart is shorter than the node controller's grace period.
pub async fn restart_kubelet(context: &Context) -> Result<(), Problem> {
    let pods = ReadyPods::find(context).await;
    restart_and_await_lease(context).await?;
    pods.wait_until_ready_again(context).await;
    Ok(())
}

async fn restart_and_await_lease(context: &Context) -> Result<(), Problem> {
    context.say("restarting the kubelet");
    service::restart(UNIT).await?;
    // The old process has exited, so any later Lease renewal comes from the new one.
    let since = Timestamp::now();
    wait::kubelet(context).await?;
    wait_for_renewal(context, since).await
}

/// Waits for a Lease renewal. It uses the kubelet's own kubeconfig, and so tests the endpoint that the kubelet uses.
async fn wait_for_renewal(context: &Context, since: Timestamp) -> Result<(), Problem> {
    let name = &context.node()?.name;
    let what = "the kubelet to reach kube-apiserver";
    until(context, what, RENEWAL_TIMEOUT, async || {
        let target = client::kubelet_target(&context.paths)?;
        let url = target.url();
        let lease = nodes::leases(&client::connect(target, REQUEST_TIMEOUT)?)
            .find(name)
            .await?;
        match lease.is_some_and(|lease| is_newer(&lease, since)) {
            true => Ok(()),
            false => Err(Problem::new(
                Code::LeaseNotRenewed,
                "the kubelet has not renewed its Lease since it restarted",
            )
            .at(url)),
        }
    })
    .await
}

fn is_newer(lease: &Lease, since: Timestamp) -> bool {
    lease.spec.as_ref().and_then(|it| it.renew_time.timestamp()) > Some(since)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::testing::temp_root::temp_context;
    use serde_json::json;

    #[test]
    fn pending_restarts_are_persisted() {
        let (_root, context) = temp_context();
        assert!(load(&context.paths).unwrap().is_empty());
        let files = [
            "/etc/kubernetes/kubelet.conf",
            "/etc/kubernetes/admin.conf",
            "/root/.kube/scheduler.conf",
        ];
        let due = record(&context, files.iter().map(Path::new)).unwrap();
        assert_eq!(due.iter().collect::<Vec<_>>(), ["kubelet.conf"]);
        let more = ["/etc/kubernetes/scheduler.conf"];
        let due = record(&context, more.iter().map(Path::new)).unwrap();
        assert_eq!(due.len(), 2);
        assert_eq!(load(&context.paths).unwrap(), due);
        files::write_atomic(&record_file(&context.paths), b"[", 0o600).unwrap();
        assert_eq!(load(&context.paths).unwrap().len(), 3);
    }

    #[test]
    fn only_a_renewal_after_the_restart_counts() {
        let since: Timestamp = "2026-11-21T12:00:00Z".parse().unwrap();
        for (time, newer) in [
            (json!("2026-11-21T12:00:00.000001Z"), true),
            (json!("2026-11-21T11:59:59.999999Z"), false),
            (json!(null), false),
        ] {
            let lease = json!({"spec": {"renewTime": time}});
            assert_eq!(is_newer(&testing::object(lease), since), newer, "{time}");
        }
    }
}

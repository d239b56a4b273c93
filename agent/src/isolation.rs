//! Fencing: freezes the pods that must not run twice, before another node can take them over. It is active with `deadNodes.policy: fence`
//! and `purge`. The kubelet and all other pods keep running.
//!
//! [`service`] does this in a process of its own, so that it works while the agent is stopped. [`decide`] says when, `pods` says which,
//! and `host::cgroups` freezes them. A node without a coordinator proves that it is alive through `witness` or `requests`. This file is the
//! agent's side, which exchanges the files in [`record`] with that process.

pub mod decide;
mod pods;
pub mod record;
mod requests;
pub mod service;
mod witness;

use crate::host::boot_clock;
use crate::kubernetes::client::kubelet_target;
use crate::paths::Paths;
use quorate_proto::check::{ok, warning};
use quorate_proto::ports::WITNESS;
use quorate_proto::v1::{self, CheckName, Code, Finding, Problem};
use std::sync::atomic::{AtomicBool, Ordering};

/// Passes on what the coordinator sends.
pub struct Isolation {
    paths: Paths,
    is_on: AtomicBool,
}

impl Isolation {
    pub fn new(paths: Paths) -> Self {
        let is_on = AtomicBool::new(false);
        Isolation { paths, is_on }
    }

    /// Records that the coordinator acknowledged the heartbeat sent at this time.
    pub fn acknowledged(&self, sent_ms: u64) {
        if self.is_on.load(Ordering::Relaxed)
            && let Err(problem) = record::save_acknowledged(&self.paths, sent_ms)
        {
            tracing::debug!(%problem, "cannot record the contact with the coordinator");
        }
    }

    pub fn set_policy(&self, policy: &v1::Isolation) {
        self.is_on.store(policy.fence_ms > 0, Ordering::Relaxed);
        if let Err(problem) = record::apply_policy(&self.paths, policy) {
            tracing::error!(%problem, "cannot save the fencing policy");
        }
    }
}

/// The policy to report, while the service enforces it.
pub fn view(paths: &Paths) -> Option<v1::Isolation> {
    let state = record::load_state(paths)?;
    let enforced = state.enforced.as_ref()?;
    let is_current = boot_clock::now_ms().saturating_sub(enforced.at_ms) < enforced.fence_ms;
    is_current.then(|| v1::Isolation {
        fence_ms: enforced.fence_ms,
        generation: enforced.generation,
        stopped: state.pods.frozen().next().is_some(),
        has_old_pods: state.permit.has_expired() || state.pods.has(pods::PodState::Leaving),
        last: state.last.clone(),
        ..v1::Isolation::default()
    })
}

/// Whether this node would fence itself when it has to, and only then. `None` without fencing.
pub async fn check(paths: &Paths, node: &str) -> Option<Finding> {
    let policy = record::load(paths).ok()??;
    if view(paths).is_none() {
        let problem = Problem::new(Code::Isolation, "the node cannot fence itself, so its pods are not moved if it is lost")
            .because("quorate-fence.service is stopped, /sys/fs/cgroup is read-only or has no freezer, or the kubelet's cgroupsPerQOS is off")
            .next(format!("on {node}: systemctl status quorate-fence"));
        return Some(warning(CheckName::Fencing, problem));
    }
    let closed = witness::unreachable(&policy, &kubelet_target(paths).ok()?.tls).await;
    if closed.is_empty() {
        return Some(ok(CheckName::Fencing, "the node can fence itself"));
    }
    let what = format!(
        "port {WITNESS} of {} does not answer, so stateful pods may be frozen while the coordinators and the API are both down",
        closed.join(", ")
    );
    let problem = Problem::new(Code::Isolation, what)
        .because("a firewall closes the port, or quorate-fence.service does not run there")
        .next(format!(
            "allow TCP port {WITNESS} from every node to the control planes"
        ));
    Some(warning(CheckName::Fencing, problem))
}

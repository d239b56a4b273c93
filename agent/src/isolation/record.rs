//! Stores whether this node must stop its pods when it is isolated. That setting survives a reboot. Whether pods may run, and the time
//! of the last contact, do not.
//!
//! The kubelet's unit reads two of these files (`packaging/debian/kubelet.service.d/`). On a worker with the setting, the kubelet
//! starts only while pods may run, so none runs after a reboot that the cluster has not noticed.

use super::decide::PodState;
use crate::host::files;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{Code, Endpoint, Isolation, Problem};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub cluster: String,
    pub fence_ms: u64,
    pub generation: u64,
    /// Set once the node has accepted the policy while in contact with the coordinator. From then on it is enforced.
    pub armed: bool,
    /// Where the control planes' own API servers listen.
    #[serde(default)]
    pub api_servers: Vec<Endpoint>,
}

fn policy_file(paths: &Paths) -> PathBuf {
    paths.state().join("isolation.json")
}

/// While this file exists, the kubelet starts only if [`may_run_file`] exists too.
fn gate_file(paths: &Paths) -> PathBuf {
    paths.state().join("kubelet-gate")
}

fn may_run_file(paths: &Paths) -> PathBuf {
    paths.runtime().join("pods-may-run")
}

fn contact_file(paths: &Paths) -> PathBuf {
    paths.runtime().join("contact")
}

/// Returns `None` if there is no policy, or if the node has not joined or has left the cluster that set it.
pub fn load(paths: &Paths) -> Result<Option<Policy>, Problem> {
    let Some(bytes) = files::read_optional(&policy_file(paths))? else {
        return Ok(None);
    };
    let terms: Policy = serde_json::from_slice(&bytes).map_err(|error| {
        Problem::new(
            Code::IsolationUnreadable,
            format!("cannot parse the self-fencing policy: {error}"),
        )
        .at(policy_file(paths).display().to_string())
        .next("remove the file; the coordinator sends the policy again")
    })?;
    let markers = markers::load(paths)?;
    let joined = !(markers.finished.is_empty() && markers.worker.is_empty());
    Ok((joined && markers.cluster_id == terms.cluster).then_some(terms))
}

fn store(paths: &Paths, terms: &Policy) -> Result<(), Problem> {
    files::write_json(&policy_file(paths), terms)
}

/// Stores the coordinator's policy. A `fence_ms` of zero removes it.
pub fn apply_policy(paths: &Paths, policy: &Isolation) -> Result<(), Problem> {
    if policy.fence_ms == 0 {
        return files::remove(&policy_file(paths));
    }
    let present = load(paths)?;
    let terms = Policy {
        cluster: markers::load(paths)?.cluster_id,
        fence_ms: policy.fence_ms,
        generation: policy.generation,
        armed: present.as_ref().is_some_and(|it| it.armed),
        api_servers: policy.api_servers.clone(),
    };
    match present.as_ref() == Some(&terms) {
        true => Ok(()),
        false => store(paths, &terms),
    }
}

/// Arms the policy. Pods are allowed before the gate is created; otherwise the gate would block a kubelet that restarts in between.
pub fn arm(paths: &Paths, terms: &Policy, worker: bool, contact_ms: u64) -> Result<(), Problem> {
    save_last_contact(paths, contact_ms)?;
    allow(paths)?;
    if worker {
        files::write_if_changed(&gate_file(paths), b"", 0o600)?;
    }
    let armed = Policy {
        armed: true,
        ..terms.clone()
    };
    store(paths, &armed)
}

pub fn open_gate(paths: &Paths) -> Result<(), Problem> {
    files::remove(&gate_file(paths))
}

pub fn allow(paths: &Paths) -> Result<(), Problem> {
    files::write_if_changed(&may_run_file(paths), b"", 0o600).map(drop)
}

pub fn forbid(paths: &Paths) -> Result<(), Problem> {
    files::remove(&may_run_file(paths))
}

pub fn pod_state(paths: &Paths) -> PodState {
    match may_run_file(paths).exists() {
        true => PodState::MayRun,
        false => PodState::Stopped,
    }
}

/// Saves the time of the last contact, on [`crate::host::boot_clock`], for use after an agent restart.
pub fn save_last_contact(paths: &Paths, at_ms: u64) -> Result<(), Problem> {
    files::write_if_changed(&contact_file(paths), at_ms.to_string().as_bytes(), 0o600).map(drop)
}

pub fn load_last_contact(paths: &Paths) -> Option<u64> {
    let bytes = files::read_optional(&contact_file(paths)).ok()??;
    std::str::from_utf8(&bytes).ok()?.parse().ok()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    pub fn joined() -> (tempfile::TempDir, Paths) {
        let (root, paths) = temp_paths();
        files::make_folder(&paths.runtime(), 0o700).unwrap();
        markers::update(&paths, |markers| {
            markers.cluster_id = "c".into();
            markers.worker = "x".into();
        })
        .unwrap();
        (root, paths)
    }

    fn policy(fence_ms: u64, generation: u64) -> Isolation {
        Isolation {
            fence_ms,
            generation,
            ..Isolation::default()
        }
    }

    #[test]
    fn the_policy_is_armed_updated_and_removed() {
        let (_root, paths) = joined();
        assert_eq!(load(&paths).unwrap(), None);
        apply_policy(&paths, &policy(12_000, 1)).unwrap();
        let terms = load(&paths).unwrap().unwrap();
        assert!(!terms.armed && !gate_file(&paths).exists());
        arm(&paths, &terms, true, 7).unwrap();
        assert!(load(&paths).unwrap().unwrap().armed && gate_file(&paths).exists());
        assert_eq!(
            (pod_state(&paths), load_last_contact(&paths)),
            (PodState::MayRun, Some(7))
        );
        // A new timeout leaves the policy armed.
        apply_policy(&paths, &policy(20_000, 2)).unwrap();
        let terms = load(&paths).unwrap().unwrap();
        assert_eq!(
            (terms.fence_ms, terms.generation, terms.armed),
            (20_000, 2, true)
        );
        apply_policy(&paths, &policy(0, 3)).unwrap();
        assert_eq!(load(&paths).unwrap(), None);
    }

    #[test]
    fn the_policy_of_another_cluster_is_ignored() {
        let (_root, paths) = joined();
        apply_policy(&paths, &policy(12_000, 1)).unwrap();
        markers::update(&paths, |markers| markers.cluster_id = "other".into()).unwrap();
        assert_eq!(load(&paths).unwrap(), None);
    }
}

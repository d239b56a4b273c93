//! The files that the agent and the fencing service share. The policy and the last fencing survive a reboot, and the others do not. Times
//! are on [`boot_clock`].

use super::decide::Permit;
use super::pods::Pods;
use crate::host::{boot_clock, files};
use crate::kubernetes::local_api_server::is_in_cluster;
use crate::paths::Paths;
use crate::state::markers;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_proto::v1::{Code, Endpoint, Fencing, Isolation, Problem};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Less than it takes from the end of the old API to the start of a pod from a snapshot.
const RESTORE_PERMIT_MS: u64 = 4_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub cluster: String,
    pub fence_ms: u64,
    pub generation: u64,
    /// Where the control planes' own API servers listen.
    #[serde(default)]
    pub api_servers: Vec<Endpoint>,
    /// How many of those control planes rule out a takeover. With 0, the coordinator does not ask them.
    #[serde(default)]
    pub witnesses: u32,
    /// A snapshot may have this node's pods elsewhere, although the node is alive. So only reclaiming them counts as contact.
    #[serde(default)]
    pub restoring: bool,
}

impl Policy {
    pub fn permit_ms(&self) -> u64 {
        match self.restoring {
            true => self.fence_ms.min(RESTORE_PERMIT_MS),
            false => self.fence_ms,
        }
    }
}

/// What the service knows.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    pub enforced: Option<Enforced>,
    pub permit: Permit,
    pub pods: Pods,
    pub last: Option<Fencing>,
}

/// The policy that the service has last enforced, and when.
#[derive(Serialize, Deserialize)]
pub(super) struct Enforced {
    pub fence_ms: u64,
    pub generation: u64,
    pub at_ms: u64,
}

fn policy_file(paths: &Paths) -> PathBuf {
    paths.state().join("isolation.json")
}

fn last_file(paths: &Paths) -> PathBuf {
    paths.state().join("last-fencing.json")
}

pub fn state_file(paths: &Paths) -> PathBuf {
    paths.runtime().join("fencing.json")
}

fn heard_file(paths: &Paths, node: &str) -> PathBuf {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    let name = utf8_percent_encode(node, ESCAPED).to_string();
    paths.runtime().join("heard").join(name)
}

fn contact_file(paths: &Paths) -> PathBuf {
    paths.runtime().join("contact")
}

/// Returns `None` if there is no policy, or if the node has not joined or has left the cluster that set it.
pub fn load(paths: &Paths) -> Result<Option<Policy>, Problem> {
    let stored = files::read_json::<Policy>(&policy_file(paths), |error| {
        let what = format!("cannot parse the self-fencing policy: {error}");
        Problem::new(Code::IsolationUnreadable, what)
            .next("remove the file; the coordinator sends the policy again")
    })?;
    let Some(terms) = stored else {
        return Ok(None);
    };
    let markers = markers::load(paths)?;
    let joined = is_in_cluster(paths, &markers);
    Ok((joined && markers.cluster_id == terms.cluster).then_some(terms))
}

/// Stores the coordinator's policy. A `fence_ms` of zero removes it.
pub fn apply_policy(paths: &Paths, policy: &Isolation) -> Result<(), Problem> {
    if policy.fence_ms == 0 {
        return files::remove(&policy_file(paths));
    }
    let terms = Policy {
        cluster: markers::load(paths)?.cluster_id,
        fence_ms: policy.fence_ms,
        generation: policy.generation,
        api_servers: policy.api_servers.clone(),
        // A node whose agent has not heard of the restore must find no witness.
        witnesses: if policy.restoring {
            0
        } else {
            policy.witnesses
        },
        restoring: policy.restoring,
    };
    match read(&policy_file(paths)).as_ref() == Some(&terms) {
        true => Ok(()),
        false => files::write_json(&policy_file(paths), &terms),
    }
}

fn read<T: DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

pub(super) fn load_state(paths: &Paths) -> Option<State> {
    read(&state_file(paths))
}

pub(super) fn state_at_start(paths: &Paths) -> State {
    load_state(paths).unwrap_or_else(|| {
        // An agent up to 0.3.0 has this file while its permit is valid.
        let is_upgrade = paths.runtime().join("pods-may-run").exists();
        let contact_ms = load_acknowledged(paths).filter(|_| is_upgrade);
        State {
            permit: contact_ms.map(Permit::since).unwrap_or_default(),
            last: read(&last_file(paths)),
            ..State::default()
        }
    })
}

pub(super) fn save_state(paths: &Paths, state: &State) -> Result<(), Problem> {
    files::write_json(&state_file(paths), state)
}

pub(super) fn save_last(paths: &Paths, last: Option<&Fencing>) -> Result<(), Problem> {
    files::write_json(&last_file(paths), &last)
}

/// Saves when the last acknowledged heartbeat was sent.
pub fn save_acknowledged(paths: &Paths, sent_ms: u64) -> Result<(), Problem> {
    files::write_json(&contact_file(paths), &sent_ms)
}

pub fn load_acknowledged(paths: &Paths) -> Option<u64> {
    read(&contact_file(paths))
}

pub fn save_heard(paths: &Paths, node: &str, at_ms: u64) -> Result<(), Problem> {
    files::write_json(&heard_file(paths, node), &at_ms)
}

/// For how long a node has not called this witness. `None` if it has not since the boot.
pub fn unheard_ms(paths: &Paths, node: &str) -> Option<u64> {
    let heard_ms = read(&heard_file(paths, node))?;
    Some(boot_clock::now_ms().saturating_sub(heard_ms))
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

    pub fn policy(fence_ms: u64, generation: u64) -> Isolation {
        Isolation {
            fence_ms,
            generation,
            ..Isolation::default()
        }
    }

    #[test]
    fn the_policy_is_stored_updated_and_removed() {
        let (_root, paths) = joined();
        assert_eq!(load(&paths).unwrap(), None);
        for sent in [(12_000, 1), (20_000, 2)] {
            apply_policy(&paths, &policy(sent.0, sent.1)).unwrap();
            let terms = load(&paths).unwrap().unwrap();
            assert_eq!((terms.fence_ms, terms.generation), sent);
        }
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

    #[test]
    fn the_policy_holds_while_a_control_plane_rejoins() {
        let (_root, paths) = joined();
        apply_policy(&paths, &policy(12_000, 1)).unwrap();
        markers::update(&paths, |markers| markers.worker.clear()).unwrap();
        assert_eq!(load(&paths).unwrap(), None);
        let kept = paths.kubernetes("tmp/rejoining-etcd.yaml");
        files::write_atomic(&kept, b"", 0o600).unwrap();
        assert!(load(&paths).unwrap().is_some());
    }
}

//! The coordinator that this node had before it was enrolled with another one. Its cluster is not adopted while it still answers.

use super::identity::AgentIdentity;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

#[derive(Serialize, Deserialize)]
pub struct EarlierCoordinator {
    pub endpoints: Vec<String>,
    pub ca_pem: String,
}

/// Call this before `new` replaces the node's identity.
pub fn remember(paths: &Paths, new: &AgentIdentity) -> Result<(), Problem> {
    // A coordinator has two CAs while it replaces one.
    let bundle = new.material.ca_bundle_pem.as_str();
    let is_other = |ca_pem: &str| !bundle.contains(ca_pem) && !ca_pem.contains(bundle);
    match AgentIdentity::load(paths).ok().flatten() {
        // The node returns to the coordinator that it had left.
        _ if load(paths).is_some_and(|it| !is_other(&it.ca_pem)) => remove(paths),
        Some(old) if is_other(&old.material.ca_bundle_pem) => {
            let earlier = EarlierCoordinator {
                endpoints: old.endpoints,
                ca_pem: old.material.ca_bundle_pem,
            };
            files::write_json(&record_file(paths), &earlier)
        }
        Some(_) | None => Ok(()),
    }
}

pub fn load(paths: &Paths) -> Option<EarlierCoordinator> {
    files::read_valid_json(&record_file(paths)).ok()?
}

pub fn remove(paths: &Paths) -> Result<(), Problem> {
    files::remove(&record_file(paths))
}

fn record_file(paths: &Paths) -> PathBuf {
    paths.state().join("earlier-coordinator.json")
}

//! Which Services are protected. The coordinator's last word is kept on disk, because it may be gone when the agent starts.

use crate::host::files;
use crate::paths::Paths;
use std::path::PathBuf;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Only `kube-dns`, and only if quorate manages it.
    Dns,
    AllServices,
}

fn marker(paths: &Paths) -> PathBuf {
    paths.state().join("withdraw-traffic")
}

pub fn load(paths: &Paths) -> Scope {
    match marker(paths).exists() {
        true => Scope::AllServices,
        false => Scope::Dns,
    }
}

pub fn store(paths: &Paths, all_services: bool) {
    let stored = match (load(paths), all_services) {
        (Scope::Dns, true) => files::write_atomic(&marker(paths), b"", 0o600),
        (Scope::AllServices, false) => files::remove(&marker(paths)),
        (Scope::Dns, false) | (Scope::AllServices, true) => Ok(()),
    };
    if let Err(problem) = stored {
        tracing::warn!(%problem, "cannot store the policy for the traffic of lost machines");
    }
}

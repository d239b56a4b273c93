//! Stores the agent's key, certificate, CAs and coordinator endpoints in one directory, which is replaced atomically.

use crate::host::files;
use crate::paths::Paths;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use quorate_pki::{KeyRequest, PkiError, TlsMaterial};
use quorate_proto::token::parse_endpoint;
use quorate_proto::v1::{Code, Problem, RenewResponse};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use zeroize::Zeroizing;

/// The most coordinator addresses to store. No real installation has this many.
pub const MAX_ENDPOINTS: usize = 16;

#[derive(Clone, Debug)]
pub struct AgentIdentity {
    pub node_id: String,
    pub node_name: String,
    /// The coordinator's addresses as host:port, in order of preference.
    pub endpoints: Vec<String>,
    pub material: TlsMaterial,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

#[derive(Serialize, Deserialize)]
struct AgentFile {
    node_id: String,
    node_name: String,
    session_endpoints: Vec<String>,
}

impl AgentIdentity {
    /// Builds an identity after checking that the key, the certificate and the CAs belong together.
    pub fn assemble(
        node_id: String,
        node_name: String,
        endpoints: Vec<String>,
        key_pem: Zeroizing<String>,
        granted: RenewResponse,
    ) -> Result<Self, Problem> {
        if !quorate_pki::pair_matches(&granted.certificate_pem, &key_pem) {
            return Err(broken("the certificate does not match the private key"));
        }
        let signed = quorate_pki::signed_by(&granted.certificate_pem, &granted.ca_bundle_pem);
        if !signed.map_err(|error| unreadable(&error))? {
            return Err(broken("the certificate is not signed by a trusted CA"));
        }
        let info = quorate_pki::inspect_pem(&granted.certificate_pem)
            .map_err(|error| unreadable(&error))?
            .into_iter()
            .next()
            .ok_or_else(|| broken("the certificate file is empty"))?;
        if endpoints.is_empty() || endpoints.len() > MAX_ENDPOINTS {
            return Err(broken(
                "the identity must have 1 to 16 coordinator addresses",
            ));
        }
        for endpoint in &endpoints {
            parse_endpoint(endpoint)?;
        }
        Ok(AgentIdentity {
            node_id,
            node_name,
            endpoints,
            material: TlsMaterial {
                cert_chain_pem: granted.certificate_pem,
                key_pem,
                ca_bundle_pem: granted.ca_bundle_pem,
            },
            not_before: info.not_before,
            not_after: info.not_after,
        })
    }

    /// Returns `None` if the node is not enrolled.
    pub fn load(paths: &Paths) -> Result<Option<Self>, Problem> {
        let folder = paths.identity();
        let Some(agent_file) = files::read_optional(&folder.join("agent.json"))? else {
            return Ok(None);
        };
        let locate = |problem: Problem| problem.at(folder.display().to_string());
        let agent_file: AgentFile = serde_json::from_slice(&agent_file)
            .map_err(|error| locate(broken(&format!("agent.json cannot be parsed: {error}"))))?;
        let key_pem = Zeroizing::new(files::read_text(&folder.join("key.pem"))?);
        let granted = RenewResponse {
            certificate_pem: files::read_text(&folder.join("cert.pem"))?,
            ca_bundle_pem: files::read_text(&folder.join("ca.pem"))?,
        };
        Self::assemble(
            agent_file.node_id,
            agent_file.node_name,
            agent_file.session_endpoints,
            key_pem,
            granted,
        )
        .map(Some)
        .map_err(locate)
    }

    /// Saves the identity atomically. A reader sees either the old directory or the new one.
    pub fn save(&self, paths: &Paths) -> Result<(), Problem> {
        let folder = paths.identity();
        let fresh = sibling(&folder);
        files::remove_tree(&fresh)?;
        files::make_folder(&fresh, 0o700)?;
        let agent_file = serde_json::to_vec_pretty(&AgentFile {
            node_id: self.node_id.clone(),
            node_name: self.node_name.clone(),
            session_endpoints: self.endpoints.clone(),
        })
        .map_err(|error| broken(&error.to_string()))?;
        let material = &self.material;
        for (name, content) in [
            ("key.pem", material.key_pem.as_bytes()),
            ("cert.pem", material.cert_chain_pem.as_bytes()),
            ("ca.pem", material.ca_bundle_pem.as_bytes()),
            ("agent.json", agent_file.as_slice()),
        ] {
            files::write_atomic(&fresh.join(name), content, 0o600)?;
        }
        swap_in(&fresh, &folder)?;
        files::remove_tree(&fresh)
    }

    /// Returns this identity with a new key and certificate.
    pub fn renewed(&self, request: KeyRequest, granted: RenewResponse) -> Result<Self, Problem> {
        Self::assemble(
            self.node_id.clone(),
            self.node_name.clone(),
            self.endpoints.clone(),
            request.key_pem,
            granted,
        )
    }
}

/// Puts the announced endpoints before the known ones, and drops malformed ones.
pub fn merge_endpoints(known: &[String], announced: &[String]) -> Vec<String> {
    let mut merged: Vec<String> = Vec::new();
    for endpoint in announced.iter().chain(known) {
        if parse_endpoint(endpoint).is_ok() && !merged.contains(endpoint) {
            merged.push(endpoint.clone());
        }
    }
    merged.truncate(MAX_ENDPOINTS);
    merged
}

/// Exchanges the directories atomically, so that an identity exists at all times.
fn swap_in(fresh: &Path, folder: &Path) -> Result<(), Problem> {
    let moved = if folder.exists() {
        renameat2(
            AT_FDCWD,
            fresh,
            AT_FDCWD,
            folder,
            RenameFlags::RENAME_EXCHANGE,
        )
        .map_err(std::io::Error::from)
    } else {
        fs::rename(fresh, folder)
    };
    let parent = folder.parent().unwrap_or(Path::new("/"));
    moved
        .and_then(|()| fs::File::open(parent)?.sync_all())
        .map_err(|error| {
            broken(&format!("cannot replace the identity directory: {error}"))
                .at(folder.display().to_string())
        })
}

fn sibling(folder: &Path) -> PathBuf {
    folder.with_extension("new")
}

fn unreadable(error: &PkiError) -> Problem {
    broken(&error.to_string())
}

fn broken(cause: &str) -> Problem {
    Problem::new(Code::IdentityBroken, "the agent's identity cannot be used")
        .because(cause)
        .next("enroll again: quorate-agent enroll --force TOKEN")
}

pub fn not_enrolled() -> Problem {
    Problem::new(Code::NotEnrolled, "this node is not enrolled").next(
        "get a token from the coordinator (quorate token create), then: quorate-agent enroll TOKEN",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fake_coordinator::agent_identity;
    use crate::testing::fixtures::ca;
    use crate::testing::temp_root::{mode, temp_paths};

    #[test]
    fn an_identity_is_replaced_atomically() {
        let (_folder, paths) = temp_paths();
        let ca = ca();
        assert!(AgentIdentity::load(&paths).expect("readable").is_none());
        let first = agent_identity(&ca, "n1", &["127.0.0.1:1"]);
        first.save(&paths).expect("saved");
        let second = agent_identity(&ca, "n1", &["127.0.0.1:2"]);
        second.save(&paths).expect("saved again");
        let loaded = AgentIdentity::load(&paths)
            .expect("readable")
            .expect("there");
        assert_eq!(loaded.endpoints, ["127.0.0.1:2"]);
        assert_eq!(
            loaded.material.cert_chain_pem,
            second.material.cert_chain_pem
        );
        assert_eq!(mode(&paths.identity().join("key.pem")), 0o600);
        assert!(!sibling(&paths.identity()).exists());
    }

    #[test]
    fn a_partial_or_mismatched_identity_is_not_used() {
        let (_folder, paths) = temp_paths();
        let ca = ca();
        let first = agent_identity(&ca, "n1", &["127.0.0.1:1"]);
        first.save(&paths).expect("saved");
        // Simulate a crash during `save`.
        let fresh = sibling(&paths.identity());
        files::write_atomic(&fresh.join("key.pem"), b"half", 0o600).expect("written");
        assert!(AgentIdentity::load(&paths).expect("readable").is_some());
        first.save(&paths).expect("leftovers do not block a save");
        // Replace the key with one that does not match the certificate.
        let other = agent_identity(&ca, "n2", &["127.0.0.1:1"]);
        let key = paths.identity().join("key.pem");
        files::write_atomic(&key, other.material.key_pem.as_bytes(), 0o600).expect("written");
        let problem = AgentIdentity::load(&paths).expect_err("used");
        assert_eq!(problem.code, "identity-broken");
    }

    #[test]
    fn announced_endpoints_come_first() {
        let known = ["a:1".to_owned(), "b:1".to_owned()];
        let announced = ["b:1".to_owned(), "not one".to_owned(), "c:1".to_owned()];
        assert_eq!(merge_endpoints(&known, &announced), ["b:1", "c:1", "a:1"]);
        let many: Vec<String> = (1..100).map(|port| format!("x:{port}")).collect();
        assert_eq!(merge_endpoints(&known, &many).len(), MAX_ENDPOINTS);
    }
}

//! Revokes identities in the store, in memory (for calls on open connections) and in the TLS configuration (for new connections).

use super::authority::Authority;
use super::{Auth, CertificateRecord, NodeRecord, UserRecord, lock, problem};
use crate::sessions::Node;
use quorate_pki::{Identity, TlsMaterial, mutual_server_config};
use quorate_proto::v1::{Code, Problem};
use quorate_store::{Entry, Key, Kind, Prefix, Store, StoreError, Transaction};
use quorate_system::clock;
use rustls::ServerConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::time::{Duration, SystemTime};

/// The CRL's `nextUpdate`. quorate does not enforce it; it is far off for the sake of other readers.
const CRL_VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);

/// The certificates and identities that are rejected although they have not expired.
#[derive(Debug, Default)]
pub(super) struct Denied {
    /// The revocation time by serial number.
    serials: BTreeMap<String, SystemTime>,
    /// "agent/<id>" of revoked nodes. This also covers certificates whose records have been deleted.
    identities: BTreeSet<String>,
}

impl Denied {
    pub fn load(store: &Store) -> Result<Self, StoreError> {
        let mut denied = Denied::default();
        for certificate in store.all::<CertificateRecord>(Kind::Certificate)? {
            if let Some(at) = certificate.revoked_unix.map(clock::from_unix) {
                denied.serials.insert(certificate.serial, at);
            }
        }
        for node in store.all::<NodeRecord>(Kind::Node)? {
            if node.revoked_unix.is_some() {
                denied.identities.insert(format!("agent/{}", node.id));
            }
        }
        Ok(denied)
    }

    /// Every CA lists all revoked serials, which are unique across CAs.
    pub fn mutual_config(
        &self,
        authority: &Authority,
        serving: &TlsMaterial,
    ) -> Result<ServerConfig, Problem> {
        let serials = Vec::from_iter(self.serials.clone());
        let now = clock::now();
        let mut material = serving.clone();
        let mut lists = String::new();
        material.ca_bundle_pem.clear();
        for ca in authority.accepted() {
            material.ca_bundle_pem += ca.cert_pem();
            lists += &ca
                .revocation_list(&serials, now, now + CRL_VALIDITY)
                .map_err(problem)?;
        }
        mutual_server_config(&material, Some(&lists)).map_err(problem)
    }
}

impl Auth {
    /// Checked on every call.
    pub fn is_denied(&self, identity: &Identity, serial: &str) -> bool {
        let denied = self.denied.read().unwrap_or_else(PoisonError::into_inner);
        if denied.serials.is_empty() && denied.identities.is_empty() {
            return false;
        }
        denied.serials.contains_key(serial) || denied.identities.contains(&identity.to_string())
    }

    /// Revokes a node's identity. The caller must close its session.
    pub async fn revoke_node(&self, who: &str, name: &str) -> Result<Node, Problem> {
        let Some(entry) = self.node_by_name(name)? else {
            return Err(Problem::new(Code::MissingNode, "node not found")
                .at(name.chars().take(80).collect::<String>())
                .next("quorate node list"));
        };
        let node = entry.value;
        let transaction = Transaction::new()
            .unchanged(Key::node(&node.id), entry.revision)
            .delete(Key::node_name(&node.name))
            .audit(who, "revoke-node", format!("{} ({})", node.name, node.id));
        self.store
            .commit(self.with_node_revoked(transaction, &node)?)
            .await?;
        self.deny_node(&node.id)?;
        Ok(node.into())
    }

    /// Revokes all certificates and join tokens of a user.
    pub async fn revoke_user(&self, who: &str, name: &str) -> Result<(), Problem> {
        let _turn = self.shared_tokens.lock().await;
        let key = Key::user(name);
        let Some(entry) = self.store.entry::<UserRecord>(&key)? else {
            return Err(Problem::new(Code::MissingUser, "user not found")
                .at(name.chars().take(80).collect::<String>())
                .next("quorate certificates issued"));
        };
        let identity = format!("{}/{name}", entry.value.role);
        if who == identity {
            return Err(
                Problem::new(Code::RefusedOwnUser, "you cannot revoke your own user")
                    .next("ask another admin to do it"),
            );
        }
        let transaction = self
            .with_tokens_revoked(Transaction::new(), who, name)?
            .unchanged(key.clone(), entry.revision)
            .delete(key)
            .audit(who, "revoke-user", name);
        self.store
            .commit(self.with_identity_revoked(transaction, &identity)?)
            .await?;
        self.reload_revocations()
    }

    /// Adds the revocation of this node and its certificates to a transaction.
    pub(super) fn with_node_revoked(
        &self,
        transaction: Transaction,
        node: &NodeRecord,
    ) -> Result<Transaction, StoreError> {
        let revoked = NodeRecord {
            revoked_unix: Some(clock::unix()),
            ..node.clone()
        };
        let transaction = transaction.put(Key::node(&node.id), &revoked);
        self.with_identity_revoked(transaction, &format!("agent/{}", node.id))
    }

    pub(super) fn with_identity_revoked(
        &self,
        mut transaction: Transaction,
        identity: &str,
    ) -> Result<Transaction, StoreError> {
        let all: Vec<(String, Entry<CertificateRecord>)> =
            self.store.scan_entries(&Prefix::all(Kind::Certificate))?;
        for (serial, entry) in all {
            let mut value = entry.value;
            let revision = entry.revision;
            if value.identity == identity && value.revoked_unix.is_none() {
                value.revoked_unix = Some(clock::unix());
                transaction = transaction.replace(Key::certificate(&serial), revision, &value);
            }
        }
        Ok(transaction)
    }

    pub(super) fn deny_node(&self, id: &str) -> Result<(), Problem> {
        let mut denied = self.denied.write().unwrap_or_else(PoisonError::into_inner);
        denied.identities.insert(format!("agent/{id}"));
        drop(denied);
        self.reload_revocations()
    }

    /// Reloads the revocations from the store and updates the TLS configuration.
    pub(super) fn reload_revocations(&self) -> Result<(), Problem> {
        // Load under the lock, so that a stale read cannot overwrite a concurrent revocation.
        let mut denied = self.denied.write().unwrap_or_else(PoisonError::into_inner);
        *denied = Denied::load(&self.store)?;
        drop(denied);
        self.swap_mutual()
    }

    pub(super) fn swap_mutual(&self) -> Result<(), Problem> {
        // Hold the lock across the swap, so that the newer of two concurrent configurations wins.
        let material = lock(&self.material);
        let denied = self.denied.read().unwrap_or_else(PoisonError::into_inner);
        let config = denied.mutual_config(&self.authority.load_full(), &material)?;
        self.mutual.store(config.into());
        Ok(())
    }
}

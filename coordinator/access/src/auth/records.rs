//! The stored records of certificates, nodes, tokens, joins and users.

use crate::sessions::Node;
use quorate_proto::v1::{Code, CredentialState, Problem};
use quorate_spec::Spec;
use quorate_spec::file::Role;
use serde::{Deserialize, Serialize};

/// An issued certificate. The record is kept until shortly after the certificate expires.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CertificateRecord {
    pub serial: String,
    /// "agent/<node id>", "admin/root"
    pub identity: String,
    pub issued_unix: i64,
    pub expires_unix: i64,
    pub revoked_unix: Option<i64>,
    /// The subject of its issuer, if that was the next CA of a rotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_ca: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Generated at enrollment and embedded in the certificate.
    pub id: String,
    /// Unique among the nodes that are not revoked.
    pub name: String,
    pub machine_id: String,
    pub enrolled_unix: i64,
    /// The serial number of the newest certificate.
    pub serial: String,
    pub certificate_expires_unix: i64,
    /// The day of the last renewal, in days since 1970. `renewals` counts the renewals on that day.
    #[serde(default)]
    pub renewal_day: i64,
    #[serde(default)]
    pub renewals: u32,
    /// The expiry of the certificate that requested the last renewal. No older one can be renewed once it has expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewed_with_unix: Option<i64>,
    pub revoked_unix: Option<i64>,
    /// The placement of the token that the node enrolled with. The node never gets another cluster or further roles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_ca: Option<NextCaUse>,
}

impl From<NodeRecord> for Node {
    fn from(NodeRecord { id, name, .. }: NodeRecord) -> Self {
        Node { id, name }
    }
}

/// A node may have a certificate of the next CA of a rotation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NextCaUse {
    pub subject: String,
    /// Whether the node is known to have a certificate of the next CA, and not one of the old CA.
    pub is_confirmed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub id: String,
    /// The secret has 256 random bits, so an unsalted hash is safe to store.
    pub secret_sha256: String,
    /// The only node name that may use the token; empty allows any.
    pub node: String,
    pub created_by: String,
    pub created_unix: i64,
    pub expires_unix: i64,
    pub revoked_unix: Option<i64>,
    /// The use that has exhausted the token.
    pub used: Option<TokenUse>,
    /// The uses before that one, of a token for several machines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_uses: Vec<TokenUse>,
    /// The number of machines that may enroll. `None` means one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// The prefix of the names that a push token covers. Empty for a join token.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub push: String,
}

/// Where the machines that enroll with a token go.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Placement {
    pub cluster: String,
    /// Distinguishes the cluster from a later one with the same name.
    pub cluster_id: String,
    pub roles: Vec<Role>,
    pub zone: String,
}

impl Placement {
    pub fn role_names(&self) -> Vec<String> {
        self.roles.iter().map(|it| it.as_str().to_owned()).collect()
    }

    /// Refuses a desired state that gives the node `name` more than this.
    pub fn exceeded_by(&self, spec: &Spec, name: &str) -> Option<Problem> {
        let cluster = &spec.cluster.name;
        let member = spec.member_role();
        let wanted = Role::of(&spec.node(name)?.config, member);
        let has = |role: &Role| self.roles.contains(role);
        // A member has the cluster's CA keys, so a further role gives it nothing.
        let is_covered = *cluster == self.cluster && (has(&member) || wanted.iter().all(has));
        (!is_covered).then(|| {
            let what = format!("{name} cannot have the role {} in {cluster}", Role::list(&wanted));
            let cause = format!("its join token is for the role {} in {}", Role::list(&self.roles), self.cluster);
            Problem::new(Code::RefusedTokenScope, what).at(name).because(cause).next(format!(
                "if you trust the machine with that: quorate token create --node {name}, then on the machine: quorate-agent enroll --force TOKEN"
            ))
        })
    }
}

/// A machine that has enrolled to join a cluster. The record is deleted once it has joined.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JoinRecord {
    pub node_id: String,
    pub placement: Placement,
    /// Who created the token.
    pub requested_by: String,
    pub state: JoinState,
    /// What the machine has said of itself.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub provider_id: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum JoinState {
    Waiting,
    /// The node is in the cluster's desired state.
    Admitted,
    Refused(Problem),
}

pub fn join_refusal(node: &str, cluster: &str, causes: &[String]) -> Problem {
    Problem::new(Code::RefusedJoin, format!("{node} cannot join: {}", causes.join("; ")))
        .at(node)
        .next(format!("correct that, then add it to the file (quorate cluster export {cluster}) and apply; or: quorate node revoke {node}"))
}

/// Holds enough to repeat the enrollment response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TokenUse {
    pub unix: i64,
    /// The hash of the public key for which the certificate was issued.
    pub key: String,
    pub node_id: String,
    pub node_name: String,
    pub certificate_pem: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UserRecord {
    pub name: String,
    pub role: String,
    pub created_by: String,
    pub created_unix: i64,
}

impl TokenRecord {
    /// Oldest first.
    pub fn uses(&self) -> impl Iterator<Item = &TokenUse> {
        self.earlier_uses.iter().chain(&self.used)
    }

    pub fn with_use(mut self, used: TokenUse) -> Self {
        match self.earlier_uses.len() + 1 < self.count.unwrap_or(1) as usize {
            true => self.earlier_uses.push(used),
            false => self.used = Some(used),
        }
        self
    }

    pub fn state(&self, now_unix: i64) -> CredentialState {
        match self.used {
            Some(_) => CredentialState::Used,
            None => CredentialState::of(self.revoked_unix.is_some(), now_unix >= self.expires_unix),
        }
    }
}

//! `coordinators.json` in the state directory. While it exists, the store is in etcd, and this coordinator serves only when it is elected.

use super::record::{Member, Record};
use crate::config::Config;
use quorate_access::auth::Files;
use quorate_pki::{Ca, Cipher, TlsMaterial};
use quorate_proto::coordinators::{ETCD_CONFIG, PACKAGE};
use quorate_proto::v1::{Code, ExternalEtcd, Problem};
use quorate_store::etcd::{Client, Credentials};
use quorate_system::files::{self, read_text, write_atomic};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, LazyLock};

pub const FILE: &str = "coordinators.json";

/// The version of the package that this process is from. It is read at the start, so that an upgrade shows only once it runs.
pub static PACKAGE_VERSION: LazyLock<String> = LazyLock::new(|| {
    let query = quorate_proto::environment::command("dpkg-query")
        .args(["--show", "--showformat=${Version}", PACKAGE])
        .output();
    let version = query
        .ok()
        .and_then(|output| String::from_utf8(output.stdout).ok());
    version
        .filter(|version| !version.is_empty())
        .unwrap_or(crate::VERSION.to_owned())
});

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Local {
    pub node: String,
    pub node_id: String,
    pub ip: IpAddr,
    pub endpoints: Vec<String>,
    pub prefix: String,
    pub external: Option<ExternalEtcd>,
    /// The leader has said that this is no coordinator any more.
    pub removed: bool,
}

/// What the leader tells the standbys through the election.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Leader {
    pub node: String,
    /// Its main, enrollment and console listeners.
    pub listeners: [SocketAddr; 3],
}

/// All that a new standby gets.
#[derive(Serialize, Deserialize)]
pub struct StandbySetUp {
    pub local: Local,
    pub advertise: String,
    pub metrics: Option<SocketAddr>,
    pub ca_cert_pem: String,
    pub ca_key_pem: String,
    /// The certificate of root's context.
    pub cert_pem: String,
    pub key_pem: String,
}

impl Local {
    pub fn of(record: &Record, member: &Member) -> Self {
        Local {
            node: member.node.clone(),
            node_id: member.node_id.clone(),
            ip: member.ip,
            endpoints: record.etcd_endpoints(),
            prefix: record.prefix.clone(),
            external: record.external.clone(),
            removed: false,
        }
    }

    pub fn load(state_dir: &Path) -> Result<Option<Self>, Problem> {
        let path = state_dir.join(FILE);
        if !path
            .try_exists()
            .map_err(|error| files::problem("read", &path, &error))?
        {
            return Ok(None);
        }
        // The parser's message could quote a key.
        serde_json::from_str(&read_text(&path)?).map(Some).map_err(|_| {
            Problem::new(Code::InvalidConfig, "the file is damaged")
                .at(path.display().to_string())
                .next("on another coordinator, remove this one and add it again: quorate coordinator remove NODE")
        })
    }

    pub fn save(&self, state_dir: &Path) -> Result<(), Problem> {
        write_atomic(&state_dir.join(FILE), &json(self)?, 0o600)
    }

    pub fn client(&self) -> Client {
        client(&self.endpoints, self.external.clone(), &self.prefix)
    }

    /// The value with which this coordinator stands for election.
    pub fn candidacy(&self, config: &Config) -> Result<String, Problem> {
        let reachable = |it: SocketAddr| {
            if it.ip().is_unspecified() {
                SocketAddr::new(self.ip, it.port())
            } else {
                it
            }
        };
        let leader = Leader {
            node: self.node.clone(),
            listeners: config.listeners()?.map(reachable),
        };
        Ok(String::from_utf8_lossy(&json(&leader)?).into_owned())
    }
}

pub fn client(endpoints: &[String], external: Option<ExternalEtcd>, prefix: &str) -> Client {
    let own = |name| read_text(&Path::new(ETCD_CONFIG).join("pki").join(name));
    let credentials: Credentials = Arc::new(move || {
        let (ca_bundle_pem, cert_chain_pem, key) = match external.clone() {
            Some(it) => (it.ca_pem, it.certificate_pem, it.key_pem),
            None => (own("ca.crt")?, own("server.crt")?, own("server.key")?),
        };
        Ok(TlsMaterial {
            ca_bundle_pem,
            cert_chain_pem,
            key_pem: key.into(),
        })
    });
    Client::new(endpoints, credentials, prefix)
}

/// Encrypts the key of the values in etcd. It is derived from the CA's key, which every coordinator has and etcd has not.
pub fn wrapping(state_dir: &Path) -> Result<Cipher, Problem> {
    let key = read_text(&Files::new(state_dir).ca_key())?;
    wrapping_of(&zeroize::Zeroizing::new(key))
}

pub fn wrapping_of(ca_key_pem: &str) -> Result<Cipher, Problem> {
    Ca::cipher(ca_key_pem, "store").ok_or(Problem::new(
        Code::Authority,
        "cannot derive the store's key",
    ))
}

pub fn json(value: &impl Serialize) -> Result<Vec<u8>, Problem> {
    serde_json::to_vec(value).map_err(Problem::internal)
}

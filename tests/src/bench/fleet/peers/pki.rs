//! One CA, one server certificate and one shared client certificate, created as quorate creates its own.

use anyhow::Result;
use quorate_pki::{Ca, Leaf, Name, TlsMaterial, Usage, plain_https_client_config};
use rustls::ClientConfig;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Longer than any run.
const VALIDITY: Duration = Duration::from_secs(24 * 3600);

pub struct Pki {
    client: TlsMaterial,
    /// The server's files.
    pub ca: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Pki {
    pub fn new(folder: &Path) -> Result<Self> {
        let now = SystemTime::now();
        let ca = Ca::create("bench", VALIDITY, now)?;
        let leaf = |usage: Usage| Leaf {
            common_name: "bench".to_owned(),
            organization: Vec::new(),
            names: vec![Name::Ip(Ipv4Addr::LOCALHOST.into())],
            uri: None,
            usage,
            validity: VALIDITY,
        };
        // etcd's gateway calls the server with the server's own certificate.
        let server = ca.issue(&leaf(Usage::Both), now)?;
        let client = ca.issue(&leaf(Usage::Client), now)?;
        let pki = Pki {
            client: TlsMaterial {
                cert_chain_pem: client.issued.cert_pem,
                key_pem: client.key_pem,
                ca_bundle_pem: ca.cert_pem().to_owned(),
            },
            ca: folder.join("ca.crt"),
            certificate: folder.join("server.crt"),
            key: folder.join("server.key"),
        };
        std::fs::write(&pki.ca, ca.cert_pem())?;
        std::fs::write(&pki.certificate, &server.issued.cert_pem)?;
        std::fs::write(&pki.key, server.key_pem.as_bytes())?;
        Ok(pki)
    }

    /// All clients share this configuration. Only quorate's agents have individual certificates.
    pub fn client(&self, protocols: &[&[u8]]) -> Result<ClientConfig> {
        let pair = (&*self.client.cert_chain_pem, self.client.key_pem.as_str());
        let mut config = plain_https_client_config(&self.client.ca_bundle_pem, Some(pair))?;
        config.alpn_protocols = protocols.iter().map(|it| it.to_vec()).collect();
        Ok(config)
    }
}

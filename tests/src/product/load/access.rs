//! The load's credentials and target addresses.

use super::writes::Writes;
use crate::lab::Host;
use crate::product::Fleet;
use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// An address as clients write it, with its IP address, because this machine cannot resolve the lab's names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub host: String,
    pub port: u16,
    pub at: IpAddr,
}

impl Target {
    pub fn ip(host: &Host, port: u16) -> Self {
        Self::at(host.ip().into(), port)
    }

    pub fn ip6(host: &Host, port: u16) -> Self {
        Self::at(host.ip6().into(), port)
    }

    pub fn at(at: IpAddr, port: u16) -> Self {
        Target {
            host: at.to_string(),
            port,
            at,
        }
    }

    pub fn name(name: &str, port: u16, leads_to: &Host) -> Self {
        Target {
            host: name.to_owned(),
            port,
            at: leads_to.ip().into(),
        }
    }

    pub(super) fn socket(&self) -> SocketAddr {
        (self.at, self.port).into()
    }

    pub(super) fn server_name(&self) -> Result<ServerName<'static>> {
        server_name(&self.host)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

pub(super) fn server_name(host: &str) -> Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned()).with_context(|| format!("invalid server name: {host}"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    Etcd,
    Kubernetes,
}

#[derive(Clone)]
pub struct Access {
    pub(super) service: Service,
    pub(super) tls: Arc<ClientConfig>,
    /// Whether some requests to an API server are writes. With etcd, every other request is.
    pub(super) writes: bool,
    pub(super) record: Option<Arc<Writes>>,
}

impl Access {
    /// Enables writes, so that lost writes are detected too. They nearly saturate three API servers on two cores.
    pub fn writing(self) -> Self {
        Access {
            writes: true,
            ..self
        }
    }

    /// Makes half of the requests to an API server write new ConfigMaps, and records those that are acknowledged.
    pub fn recording(self, record: &Arc<Writes>) -> Self {
        Access {
            record: Some(Arc::clone(record)),
            ..self
        }
    }

    /// The port on which members serve clients.
    pub fn port(&self) -> u16 {
        match self.service {
            Service::Etcd => 2379,
            Service::Kubernetes => 6443,
        }
    }

    /// A user's credentials, issued by the coordinator.
    pub fn etcd(fleet: &Fleet, cluster: &str) -> Result<Self> {
        let folder = format!("/root/{cluster}-access");
        fleet.quorate(&["kubeconfig", cluster, "--force", "-f", &folder])?;
        let [ca, certificate, key] = ["ca.crt", "client.crt", "client.key"]
            .map(|file| fleet.coordinator.read(&format!("{folder}/{file}")));
        Self::new(Service::Etcd, &ca?, &certificate?, &key?)
    }

    /// The administrator's credentials from a control plane.
    pub fn kubernetes(member: &Host) -> Result<Self> {
        Self::kubeconfig(member, "/etc/kubernetes/admin.conf")
    }

    /// The credentials in a file on a Kubernetes node.
    pub fn kubeconfig(host: &Host, file: &str) -> Result<Self> {
        let text = host.ok([
            "kubectl",
            "--kubeconfig",
            file,
            "config",
            "view",
            "--raw",
            "-o",
            "json",
        ])?;
        let config: Value = serde_json::from_str(&text)?;
        let data = |value: &Value| -> Result<Vec<u8>> {
            Ok(STANDARD.decode(value.as_str().context("no such data in the kubeconfig")?)?)
        };
        let user = &config["users"][0]["user"];
        Self::new(
            Service::Kubernetes,
            &data(&config["clusters"][0]["cluster"]["certificate-authority-data"])?,
            &data(&user["client-certificate-data"])?,
            &data(&user["client-key-data"])?,
        )
    }

    fn new(service: Service, ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(ca) {
            roots.add(root?)?;
        }
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(certificate).collect::<Result<_, _>>()?;
        let mut tls = ClientConfig::builder_with_provider(quorate_pki::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key)?)?;
        // A resumed session would skip certificate verification.
        tls.resumption = Resumption::disabled();
        tls.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Access {
            service,
            tls: Arc::new(tls),
            writes: false,
            record: None,
        })
    }
}

//! Finds the address and the client certificate for the local etcd member of either distribution.

use crate::host::files;
use crate::instance::Instance;
use crate::net::http::authority;
use crate::paths::Paths;
use quorate_pki::plain_https_client_config;
use quorate_proto::ports::EtcdPorts;
use quorate_proto::v1::{Code, Problem};
use rustls::ClientConfig;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

/// The loopback addresses, in the order in which they are tried. With kubeadm, etcd listens only on the one that has the same IP family
/// as the node's address.
pub(super) const LOOPBACKS: [&str; 2] = ["127.0.0.1", "::1"];

/// The ports of the local member, in both distributions.
pub fn ports() -> EtcdPorts {
    Instance::current().etcd_ports()
}

/// One member's address and the credentials that every member of its cluster accepts.
#[derive(Clone, Debug)]
pub struct EtcdAccess {
    authority: String,
    /// The address to try if the first one refuses the connection.
    pub(super) fallback: Option<String>,
    tls: Arc<ClientConfig>,
    /// The source address for each IP family. If unset, the kernel chooses.
    pub(super) from: Option<[SocketAddr; 2]>,
}

/// The files of one client certificate.
struct Credentials {
    ca: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

impl EtcdAccess {
    /// Access to the local member. `None` if the node has no etcd client certificate, which means that it is not a member.
    pub fn locate(paths: &Paths) -> Result<Option<Self>, Problem> {
        let candidates = candidates(paths);
        let Some(files) = candidates.iter().find(|files| files.all_exist()) else {
            return Ok(None);
        };
        let [first, other] = LOOPBACKS.map(|host| authority(host, ports().client));
        let mut access = Self::with_files(first, files)?;
        access.fallback = Some(other);
        Ok(Some(access))
    }

    /// Like [`Self::locate`], but fails on a node that is not a member.
    pub fn required(paths: &Paths) -> Result<Self, Problem> {
        Self::locate(paths)?.ok_or_else(|| {
            Problem::new(
                Code::EtcdCredentialsMissing,
                "this node has no etcd client certificate",
            )
            .at(paths.etcd_pki().display().to_string())
            .because("the node is not an etcd member, or it was reset")
            .next("use a node that is an etcd member")
        })
    }

    /// The same credentials for another member, by one of its client URLs ("https://10.0.0.2:2379").
    pub fn for_url(&self, client_url: &str) -> Option<Self> {
        let authority = authority_of(client_url)?;
        Some(EtcdAccess {
            authority: authority.to_owned(),
            fallback: None,
            tls: self.tls.clone(),
            from: None,
        })
    }

    /// Makes connections originate from whichever of these local addresses has the member's IP family.
    pub fn from(&self, sources: [SocketAddr; 2]) -> Self {
        EtcdAccess {
            from: Some(sources),
            ..self.clone()
        }
    }

    /// Host and port, IPv6 in brackets.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    pub(crate) fn tls(&self) -> Arc<ClientConfig> {
        self.tls.clone()
    }

    pub fn with_pem(
        authority: String,
        ca_pem: &str,
        certificate_pem: &str,
        key_pem: &str,
    ) -> Result<Self, quorate_pki::PkiError> {
        let mut tls = plain_https_client_config(ca_pem, Some((certificate_pem, key_pem)))?;
        tls.alpn_protocols = vec![b"h2".to_vec()];
        Ok(EtcdAccess {
            authority,
            fallback: None,
            tls: Arc::new(tls),
            from: None,
        })
    }

    fn with_files(authority: String, files: &Credentials) -> Result<Self, Problem> {
        let ca = files::read_text(&files.ca)?;
        let certificate = files::read_text(&files.certificate)?;
        let key = Zeroizing::new(files::read_text(&files.key)?);
        Self::with_pem(authority, &ca, &certificate, &key).map_err(|error| {
            Problem::new(
                Code::EtcdCredentialsUnusable,
                format!("cannot use the etcd client certificate: {error}"),
            )
            .at(files.certificate.display().to_string())
            .because("the file is incomplete or was edited by hand")
            .next("reset the node and join it again")
        })
    }
}

impl Credentials {
    fn new(ca: PathBuf, folder: &Path, name: &str) -> Self {
        Credentials {
            ca,
            certificate: folder.join(format!("{name}.crt")),
            key: folder.join(format!("{name}.key")),
        }
    }

    fn all_exist(&self) -> bool {
        [&self.ca, &self.certificate, &self.key]
            .iter()
            .all(|file| file.is_file())
    }
}

/// In order of preference. A node belongs to at most one cluster, so the first complete set is the right one.
fn candidates(paths: &Paths) -> [Credentials; 3] {
    let own = paths.etcd_pki();
    let kubernetes = paths.pki();
    let ca = kubernetes.join("etcd/ca.crt");
    [
        Credentials::new(own.join("ca.crt"), &own, "client"),
        Credentials::new(ca.clone(), &kubernetes, "apiserver-etcd-client"),
        Credentials::new(ca, &kubernetes.join("etcd"), "healthcheck-client"),
    ]
}

/// The `host:port` of a URL of the form `https://host:port`, with an optional trailing slash. `None` for any other URL.
fn authority_of(client_url: &str) -> Option<&str> {
    let authority = client_url.strip_prefix("https://")?.trim_end_matches('/');
    let uri: http::Uri = format!("https://{authority}").parse().ok()?;
    let whole = uri.authority()?.as_str() == authority && uri.port().is_some();
    (whole && !authority.contains('@')).then_some(authority)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{ca, issue};
    use crate::testing::temp_root::{temp_paths, write_private};

    #[test]
    fn parses_client_urls() {
        for (url, expected) in [
            ("https://10.0.0.1:2379", Some("10.0.0.1:2379")),
            ("https://10.0.0.1:2379/", Some("10.0.0.1:2379")),
            ("https://[2001:db8::1]:2379", Some("[2001:db8::1]:2379")),
            ("http://10.0.0.1:2379", None),
            ("https://10.0.0.1", None),
            ("https://10.0.0.1:2379/path", None),
            ("https://user@10.0.0.1:2379", None),
            ("https://", None),
            ("", None),
        ] {
            assert_eq!(authority_of(url), expected, "{url:?}");
        }
    }

    #[test]
    fn finds_the_credentials_of_either_distribution() {
        let ca = ca();
        let pair = issue(&ca, "client", &[], quorate_pki::Usage::Client);
        for (folder, ca_file, stem) in [
            ("/etc/quorate/etcd", "ca.crt", "client"),
            ("/etc/kubernetes", "etcd/ca.crt", "apiserver-etcd-client"),
            ("/etc/kubernetes", "etcd/ca.crt", "etcd/healthcheck-client"),
        ] {
            let (_root, paths) = temp_paths();
            let write = |name: String, text: &str| {
                write_private(&paths, &format!("{folder}/pki/{name}"), text)
            };
            assert!(EtcdAccess::locate(&paths).unwrap().is_none());
            write(ca_file.to_owned(), ca.cert_pem());
            write(format!("{stem}.crt"), &pair.issued.cert_pem);
            assert_eq!(
                EtcdAccess::required(&paths).unwrap_err().code,
                "etcd-credentials-missing"
            );
            write(format!("{stem}.key"), &pair.key_pem);
            let access = EtcdAccess::required(&paths).unwrap();
            assert_eq!(access.authority(), "127.0.0.1:2379");
            assert_eq!(access.fallback.as_deref(), Some("[::1]:2379"));
            write(format!("{stem}.key"), "nonsense");
            assert_eq!(
                EtcdAccess::locate(&paths).unwrap_err().code,
                "etcd-credentials-unusable"
            );
        }
    }
}

//! Every TLS configuration quorate uses.

use rustls::server::danger::ClientCertVerifier;
use std::fmt;
use std::sync::{Arc, OnceLock};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::server::{
    ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{
    CipherSuite, ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier,
};
use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

use crate::identity::{Identity, Role};
use crate::pinned::PinnedVerifier;
use crate::revoked::RevocationVerifier;
use crate::{PkiError, Result, der, inspect, key, pem};

/// The one cryptographic provider: ring, with its default suites.
///
/// Handed to every builder instead of being installed for the process, so that a dependency that
/// installs another one changes nothing here.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    let made = PROVIDER.get_or_init(|| {
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange, as docs/security.md says"
        )]
        let mut provider = rustls::crypto::ring::default_provider();
        // Go and browsers prefer this suite. It is as strong as the keys, and CPUs accelerate its hash.
        let first = CipherSuite::TLS13_AES_128_GCM_SHA256;
        provider.cipher_suites.sort_by_key(|it| it.suite() != first);
        Arc::new(provider)
    });
    Arc::clone(made)
}

/// Makes [`provider`] the process's default, for libraries that cannot be handed one. The first call wins.
pub fn install_provider() {
    let _ = CryptoProvider::clone(&provider()).install_default();
}

/// An ALPN protocol that clients other than agents offer besides HTTP/2, and that is never selected. It lets the
/// coordinator queue users separately from thousands of agents before the handshake. It grants no permissions.
pub const OPERATOR: &[u8] = b"quorate-operator";

/// A certificate chain (leaf first), its key, and the CAs that are trusted for the peer.
#[derive(Clone)]
pub struct TlsMaterial {
    pub cert_chain_pem: String,
    pub key_pem: Zeroizing<String>,
    pub ca_bundle_pem: String,
}

impl fmt::Debug for TlsMaterial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsMaterial")
            .field("cert_chain_pem", &self.cert_chain_pem)
            .field("key_pem", &"[redacted]")
            .field("ca_bundle_pem", &self.ca_bundle_pem)
            .finish()
    }
}

/// A server that talks only to holders of a certificate from the bundle.
///
/// `crl_pem` holds one list for every CA of the bundle. A CA without one is refused here, since
/// the verifier would otherwise refuse all of its clients, one obscure handshake at a time. The
/// lists' next update is not enforced: the same process signs them, and a stalled refresh must
/// not lock every agent out.
///
/// With lists, the handshake also succeeds for an agent whose certificate has expired, so the
/// server must check the expiry at each call.
pub fn mutual_server_config(material: &TlsMaterial, crl_pem: Option<&str>) -> Result<ServerConfig> {
    let cas = pem::certificates("CA bundle", &material.ca_bundle_pem)?;
    let roots = Arc::new(root_store(&cas)?);
    let mut verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(|e| PkiError::tls("client verification", e))?;
    if let Some(text) = crl_pem {
        let lists = pem::revocation_lists("revocation list", text)?;
        verifier = Arc::new(RevocationVerifier::new(verifier, &lists, &cas)?);
    }
    let chain = pem::certificates("server certificate", &material.cert_chain_pem)?;
    let config = server(chain, &material.key_pem, verifier)?;
    Ok(harden_server(config))
}

/// A server for machines that have no certificate yet.
///
/// It presents its CA as well, because the other side knows the CA by hash only; the CA is taken
/// from the bundle if the chain lacks it.
pub fn enroll_server_config(material: &TlsMaterial) -> Result<ServerConfig> {
    let mut chain = pem::certificates("server certificate", &material.cert_chain_pem)?;
    append_ca(&mut chain, &material.ca_bundle_pem)?;
    let config = server(
        chain,
        &material.key_pem,
        WebPkiClientVerifier::no_client_auth(),
    )?;
    let mut config = harden_server(config);
    // Agents offer only HTTP/2. The registry's clients offer both.
    config.alpn_protocols.insert(0, b"http/1.1".to_vec());
    Ok(config)
}

/// A server for browsers, which speaks HTTP/1.1 and asks for no client certificate.
pub fn https_server_config(chain_pem: &str, key_pem: &str) -> Result<ServerConfig> {
    let chain = pem::certificates("server certificate", chain_pem)?;
    let mut config = server(chain, key_pem, WebPkiClientVerifier::no_client_auth())?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// Makes a server for browsers show this certificate to those that ask for `name`.
pub fn serve_name(
    config: &mut ServerConfig,
    name: &str,
    chain_pem: &str,
    key_pem: &str,
) -> Result<()> {
    config.cert_resolver = Arc::new(ByName {
        name: name.to_owned(),
        named: https_server_config(chain_pem, key_pem)?.cert_resolver,
        otherwise: Arc::clone(&config.cert_resolver),
    });
    Ok(())
}

#[derive(Debug)]
struct ByName {
    name: String,
    named: Arc<dyn ResolvesServerCert>,
    otherwise: Arc<dyn ResolvesServerCert>,
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match hello.server_name() == Some(&self.name) {
            true => self.named.resolve(hello),
            false => self.otherwise.resolve(hello),
        }
    }
}

/// A client with a certificate, for servers of the bundle's CAs.
pub fn client_config(material: &TlsMaterial) -> Result<ClientConfig> {
    let cas = pem::certificates("CA bundle", &material.ca_bundle_pem)?;
    let chain = pem::certificates("client certificate", &material.cert_chain_pem)?;
    let identity = chain.first().map(|leaf| Identity::from_cert_der(leaf));
    let config = client(&[&TLS13])?
        .with_root_certificates(root_store(&cas)?)
        .with_client_auth_cert(chain, key::read("client key", &material.key_pem)?)
        .map_err(|e| PkiError::tls("client certificate", e))?;
    let mut config = harden_client(config);
    if let Some(Ok(identity)) = identity
        && identity.role != Role::Agent
    {
        config.alpn_protocols.push(OPERATOR.to_vec());
    }
    Ok(config)
}

/// A client that knows the hash of the CA's key and nothing else, for enrollment. The chain must
/// contain that CA and the CA must have signed the server's certificate; name and dates are
/// checked as always.
pub fn pinned_client_config(pin: &str) -> Result<ClientConfig> {
    let verifier = PinnedVerifier::new(pin, provider())?;
    let config = client(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(harden_client(config))
}

/// A client for etcd and kube-apiserver: it also allows TLS 1.2 and uses no ALPN. `pair` is the certificate chain and
/// the key.
pub fn plain_https_client_config(
    ca_bundle_pem: &str,
    pair: Option<(&str, &str)>,
) -> Result<ClientConfig> {
    let cas = pem::certificates("CA bundle", ca_bundle_pem)?;
    let builder = client(&[&TLS13, &TLS12])?.with_root_certificates(root_store(&cas)?);
    let mut config = match pair {
        Some((cert_pem, key_pem)) => builder
            .with_client_auth_cert(
                pem::certificates("client certificate", cert_pem)?,
                key::read("client key", key_pem)?,
            )
            .map_err(|e| PkiError::tls("client certificate", e))?,
        None => builder.with_no_client_auth(),
    };
    // A probe must test a full handshake.
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn server(
    chain: Vec<CertificateDer<'static>>,
    key_pem: &str,
    clients: Arc<dyn ClientCertVerifier>,
) -> Result<ServerConfig> {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|e| PkiError::tls("versions", e))?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, key::read("server key", key_pem)?)
        .map_err(|e| PkiError::tls("server certificate", e))
}

type Versions<'a> = &'a [&'static rustls::SupportedProtocolVersion];

pub(crate) fn client(versions: Versions<'_>) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .map_err(|e| PkiError::tls("versions", e))
}

fn harden_server(mut config: ServerConfig) -> ServerConfig {
    config.alpn_protocols = vec![b"h2".to_vec()];
    // A resumed session would skip the check of certificate and revocation list.
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config
}

fn harden_client(mut config: ClientConfig) -> ClientConfig {
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    config
}

fn root_store(cas: &[CertificateDer<'static>]) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for ca in cas {
        roots
            .add(ca.clone())
            .map_err(|e| PkiError::tls("CA bundle", e))?;
    }
    Ok(roots)
}

/// Appends the CA that signed the chain's last certificate, unless the chain already ends in a CA.
fn append_ca(chain: &mut Vec<CertificateDer<'static>>, bundle: &str) -> Result<()> {
    let Some(last) = chain.last() else {
        return Ok(());
    };
    if chain.len() > 1 && der::may_sign_certificates(&der::certificate(last)?) {
        return Ok(());
    }
    for ca in pem::certificates("CA bundle", bundle)? {
        if inspect::is_signed_by(last, &ca)? {
            chain.push(ca);
            return Ok(());
        }
    }
    Err(PkiError::tls(
        "server certificate",
        "its CA is neither in its chain nor in the bundle",
    ))
}

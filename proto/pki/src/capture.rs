//! Captures the certificate that a server presents, without verifying it.

use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::{Result, tls};

/// What a server presented in a handshake that used [`capture_config`].
#[derive(Clone, Debug, Default)]
pub struct CapturedCertificate(Arc<Mutex<Option<CertificateDer<'static>>>>);

impl CapturedCertificate {
    /// The server's leaf certificate in DER. It is available even if the handshake failed later, as it does when etcd
    /// receives no client certificate.
    pub fn certificate(&self) -> Option<Vec<u8>> {
        let seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.as_ref().map(|certificate| certificate.to_vec())
    }
}

/// A configuration for one handshake that captures the server's certificate. It accepts any certificate, which the
/// caller checks afterwards, but the server must still hold the key. Never send data over such a connection; it
/// presents no client certificate.
pub fn capture_config() -> Result<(ClientConfig, CapturedCertificate)> {
    let presented = CapturedCertificate::default();
    let verifier = CapturingVerifier {
        presented: presented.clone(),
        provider: tls::provider(),
    };
    let mut config = tls::client(&[&TLS13, &TLS12])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok((config, presented))
}

#[derive(Debug)]
struct CapturingVerifier {
    presented: CapturedCertificate,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for CapturingVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        let mut seen = self
            .presented
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *seen = Some(end_entity.clone().into_owned());
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

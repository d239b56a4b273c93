//! Reads the certificate that a server presents in a TLS handshake.

use super::http::authority;
use quorate_pki::{CertificateInfo, capture_config, inspect_der};
use quorate_proto::v1::{Code, Problem, ServingCertificate};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The certificate that a server presented. It has not been verified.
#[derive(Clone, Debug)]
pub struct ServedCertificate {
    pub der: Vec<u8>,
    pub info: CertificateInfo,
}

/// Accepts any server certificate and sends no client certificate. `name` is used only for SNI.
pub async fn probe(
    address: SocketAddr,
    name: &str,
    within: Duration,
) -> Result<ServedCertificate, Problem> {
    probe_as(None, address, name, within).await
}

/// Like [`probe`], but sends this client's certificate.
pub async fn probe_as(
    client: Option<&ClientConfig>,
    address: SocketAddr,
    name: &str,
    within: Duration,
) -> Result<ServedCertificate, Problem> {
    #[cfg(test)]
    if let Some(pem) = crate::host::fault_injection::server(address.port(), "handshake") {
        let info = crate::host::key_pair::first_certificate(&pem?).expect("a certificate");
        return Ok(ServedCertificate { der: vec![], info });
    }
    let location = authority(&address.ip().to_string(), address.port());
    let fail = |cause: String| {
        Problem::new(Code::NoHandshake, format!("TLS handshake failed: {cause}")).at(&location)
    };
    let (mut config, presented) = capture_config().map_err(|error| fail(error.to_string()))?;
    if let Some(client) = client {
        config.client_auth_cert_resolver = Arc::clone(&client.client_auth_cert_resolver);
    }
    let server = ServerName::try_from(name.to_owned()).map_err(|error| fail(error.to_string()))?;
    let work = async {
        let tcp = TcpStream::connect(address).await?;
        TlsConnector::from(Arc::new(config))
            .connect(server, tcp)
            .await
            .map(|_| ())
    };
    let outcome = match timeout(within, work).await {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(_) => Err(format!("timed out after {} ms", within.as_millis())),
    };
    // A server that requires a client certificate aborts the handshake only after it has presented its own.
    match (presented.certificate(), outcome) {
        (Some(der), _) => {
            let info = inspect_der(&der).map_err(|error| fail(error.to_string()))?;
            Ok(ServedCertificate { der, info })
        }
        (None, Err(cause)) => Err(fail(cause)),
        (None, Ok(())) => Err(fail("the server presented no certificate".to_owned())),
    }
}

/// Converts the certificate for a report.
pub fn to_proto(info: &CertificateInfo) -> ServingCertificate {
    ServingCertificate {
        names: info.names.iter().map(ToString::to_string).collect(),
        fingerprint: info.fingerprint.clone(),
        not_before_unix: unix(info.not_before),
        not_after_unix: unix(info.not_after),
        serial: info.serial.clone(),
    }
}

/// Unix time in seconds. Times before 1970 become 0.
pub fn unix(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

//! Checks a server's certificate for one name with a single handshake.

use super::access::{Access, server_name};
use crate::lab::Lab;
use anyhow::{Context, Result, anyhow, bail};
use rustls::{CertificateError, ClientConnection, Error};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the server's certificate covers the name. Any other failure, such as an unknown CA, is an error.
pub fn serves_as(lab: &Lab, access: &Access, at: SocketAddr, name: &str) -> Result<bool> {
    Ok(handshake(lab, access, at, name)?.is_some())
}

/// The DER of the server's current certificate, which must cover the name.
pub fn certificate(lab: &Lab, access: &Access, at: SocketAddr, name: &str) -> Result<Vec<u8>> {
    handshake(lab, access, at, name)?
        .with_context(|| format!("the certificate of {at} does not cover {name}"))
}

/// `None` if the certificate does not cover the name.
fn handshake(lab: &Lab, access: &Access, at: SocketAddr, name: &str) -> Result<Option<Vec<u8>>> {
    let name = server_name(name)?;
    let connect = || -> Result<Option<Vec<u8>>> {
        let mut stream = TcpStream::connect_timeout(&at, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let mut connection = ClientConnection::new(Arc::clone(&access.tls), name)?;
        while connection.is_handshaking() {
            if let Err(error) = connection.complete_io(&mut stream) {
                return match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                    Some(Error::InvalidCertificate(
                        CertificateError::NotValidForName
                        | CertificateError::NotValidForNameContext { .. },
                    )) => Ok(None),
                    _ => bail!("the handshake failed: {error}"),
                };
            }
        }
        let chain = connection.peer_certificates().unwrap_or_default();
        let first = chain.first().context("no certificate")?;
        Ok(Some(first.to_vec()))
    };
    lab.beside_hosts(connect)
        .and_then(|handshake| handshake)
        .map_err(|error| anyhow!("{error:#}"))
        .with_context(|| format!("{at}"))
}

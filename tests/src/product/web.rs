//! A client of HTTP and HTTPS that is as impatient as the [visitors](super::visitors). Its thread must be in the lab's network.

use super::visitors::TIMEOUT;
use anyhow::{Context, Result, ensure};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Instant;

/// A host name and the address that it stands for.
#[derive(Clone)]
pub struct Site {
    name: String,
    at: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
}

pub struct Answer {
    pub status: u16,
    pub body: String,
    /// The server's own, in DER.
    pub certificate: Option<Vec<u8>>,
}

impl Site {
    pub fn plain(name: &str, at: impl Into<SocketAddr>) -> Self {
        Site {
            name: name.to_owned(),
            at: at.into(),
            tls: None,
        }
    }

    /// `roots` is the PEM of the CAs to trust.
    pub fn secure(name: &str, at: impl Into<SocketAddr>, roots: &str) -> Result<Self> {
        let mut store = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(roots.as_bytes()) {
            store.add(root?)?;
        }
        let mut tls = ClientConfig::builder_with_provider(quorate_pki::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(store)
            .with_no_client_auth();
        // A resumed session would skip certificate verification.
        tls.resumption = Resumption::disabled();
        Ok(Site {
            tls: Some(Arc::new(tls)),
            ..Self::plain(name, at)
        })
    }

    pub fn get(&self, path: &str) -> Result<Answer> {
        self.ask(path).with_context(|| self.at.to_string())
    }

    /// Fails unless the front page has the text.
    pub fn shows(&self, text: &str) -> Result<()> {
        let Answer { status, body, .. } = self.get("/")?;
        ensure!(
            status == 200 && body.contains(text),
            "{} answered {status} {body:?}",
            self.at
        );
        Ok(())
    }

    fn ask(&self, path: &str) -> Result<Answer> {
        let began = Instant::now();
        let mut stream = TcpStream::connect_timeout(&self.at, TIMEOUT).context("connecting")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT.saturating_sub(began.elapsed())))?;
        let host = match self.at.port() {
            80 | 443 => self.name.clone(),
            port => format!("{}:{port}", self.name),
        };
        let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n");
        let Some(tls) = &self.tls else {
            return exchange(&mut stream, &request);
        };
        let name = ServerName::try_from(self.name.clone())?;
        let mut stream = StreamOwned::new(ClientConnection::new(Arc::clone(tls), name)?, stream);
        let answer = exchange(&mut stream, &request)?;
        let chain = stream.conn.peer_certificates().unwrap_or_default();
        Ok(Answer {
            certificate: chain.first().map(|own| own.to_vec()),
            ..answer
        })
    }
}

/// The first certificate of the PEM, as [`Answer`] has it.
pub fn der(pem: &str) -> Result<Vec<u8>> {
    Ok(CertificateDer::from_pem_slice(pem.as_bytes())?.to_vec())
}

fn exchange(stream: &mut (impl Read + Write), request: &str) -> Result<Answer> {
    stream.write_all(request.as_bytes())?;
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        // Browsers also accept a server that closes without TLS's own goodbye.
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(error.into()),
        Ok(_) | Err(_) => {}
    }
    let text = String::from_utf8_lossy(&bytes);
    let parse = || {
        let (head, body) = text.split_once("\r\n\r\n")?;
        Some(Answer {
            status: head.split(' ').nth(1)?.parse().ok()?,
            body: body.to_owned(),
            certificate: None,
        })
    };
    parse().with_context(|| format!("the answer was {text:?}"))
}

//! NATS as a peer. Each client subscribes to its own subject and a shared one. The protocol is lines of text, over TLS
//! after the first line.

use super::{Peer, Pki, first_line};
use crate::bench::fleet::report::Subject;
use anyhow::{Context, Result, bail, ensure};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The size of a short order.
const LENGTH: usize = 256;
/// NATS's default handshake timeout of two seconds would reject most of a reconnect storm, which would be unfair to it.
const HANDSHAKE_SECONDS: u32 = 30;
/// Small buffers, like those of quorate's agents.
const BUFFER: usize = 512;
const INFO: usize = 1024;

pub struct Nats {
    pki: Pki,
    client: Arc<ClientConfig>,
    port: u16,
}

type Stream = BufStream<TlsStream<TcpStream>>;

impl Nats {
    async fn connect(&self) -> Result<Stream> {
        let mut tcp = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?;
        tcp.set_nodelay(true)?;
        // INFO arrives in plain text. After it, the server waits for the TLS handshake.
        let mut info = Vec::with_capacity(INFO);
        while !info.ends_with(b"\n") {
            ensure!(tcp.read_buf(&mut info).await? > 0, "nats sent no INFO");
        }
        let name = ServerName::from(IpAddr::from(Ipv4Addr::LOCALHOST));
        let tls = TlsConnector::from(Arc::clone(&self.client));
        let stream = tls.connect(name, tcp).await?;
        let mut stream = BufStream::with_capacity(BUFFER, BUFFER, stream);
        let hello = r#"CONNECT {"verbose":false,"pedantic":false,"tls_required":true,"name":"bench","lang":"rust","version":"0"}"#;
        stream.write_all(format!("{hello}\r\n").as_bytes()).await?;
        Ok(stream)
    }
}

impl Peer for Nats {
    const SUBJECT: Subject = Subject::Nats;
    type Stream = Stream;
    type Writer = Stream;

    fn new(pki: Pki, [port, _]: [u16; 2]) -> Result<Self> {
        Ok(Nats {
            client: Arc::new(pki.client(&[])?),
            pki,
            port,
        })
    }

    fn version() -> Result<String> {
        first_line("nats-server", &["--version"])
    }

    fn command(&self, folder: &Path) -> Result<Command> {
        let Pki {
            ca,
            certificate,
            key,
            ..
        } = &self.pki;
        let text = format!(
            "listen: 127.0.0.1:{}\ntls {{\n  cert_file: {certificate:?}\n  key_file: {key:?}\n  ca_file: {ca:?}\n  \
             verify: true\n  timeout: {HANDSHAKE_SECONDS}\n}}\n",
            self.port
        );
        let file = folder.join("nats.conf");
        std::fs::write(&file, text)?;
        let mut command = Command::new("nats-server");
        command.arg("--config").arg(file);
        Ok(command)
    }

    async fn open(&self, number: usize) -> Result<Stream> {
        let mut stream = self.connect().await?;
        let subscribe = format!("SUB one.{number} 1\r\nSUB all 2\r\n");
        stream.write_all(subscribe.as_bytes()).await?;
        ping(&mut stream).await?;
        Ok(stream)
    }

    async fn next(stream: &mut Stream) -> Result<()> {
        loop {
            let line = line(stream).await?;
            if line.starts_with("PING") {
                stream.write_all(b"PONG\r\n").await?;
                stream.flush().await?;
            } else if let Some(message) = line.strip_prefix("MSG ") {
                let length = message.split(' ').next_back().context("no length")?;
                // The payload is followed by CRLF.
                let mut payload = vec![0; length.parse::<usize>()? + 2];
                stream.read_exact(&mut payload).await?;
                return Ok(());
            } else if line.starts_with("-ERR") {
                bail!("nats: {line}");
            }
        }
    }

    async fn writer(&self) -> Result<Stream> {
        let mut stream = self.connect().await?;
        ping(&mut stream).await?;
        Ok(stream)
    }

    async fn publish_one(writer: &mut Stream, number: usize) -> Result<()> {
        publish(writer, [format!("one.{number}")]).await
    }

    async fn publish_each(writer: &mut Stream, clients: usize) -> Result<()> {
        publish(writer, (0..clients).map(|number| format!("one.{number}"))).await
    }

    async fn publish_all(writer: &mut Stream) -> Result<()> {
        publish(writer, ["all".to_owned()]).await
    }
}

async fn publish(stream: &mut Stream, subjects: impl IntoIterator<Item = String>) -> Result<()> {
    let payload = "x".repeat(LENGTH);
    let message = |subject| format!("PUB {subject} {LENGTH}\r\n{payload}\r\n");
    let messages: String = subjects.into_iter().map(message).collect();
    stream.write_all(messages.as_bytes()).await?;
    stream.flush().await?;
    Ok(())
}

/// The PONG confirms that the server has processed everything before the PING.
async fn ping(stream: &mut Stream) -> Result<()> {
    stream.write_all(b"PING\r\n").await?;
    stream.flush().await?;
    loop {
        let line = line(stream).await?;
        if line.starts_with("PONG") {
            return Ok(());
        }
        ensure!(!line.starts_with("-ERR"), "nats: {line}");
    }
}

async fn line(stream: &mut Stream) -> Result<String> {
    let mut line = String::new();
    let read = stream.read_line(&mut line).await?;
    ensure!(read > 0, "nats closed the connection");
    Ok(line.trim_end().to_owned())
}

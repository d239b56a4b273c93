//! Servers on the loopback interface that record what they get.

use quorate_proto::sync::lock;
use serde_json::Value;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

pub const SECRET_PATH: &str = "/hooks/s3cr3t";

type Connection = BufReader<TcpStream>;

/// Serves one connection at a time, and returns the address.
async fn listen<F: Future<Output = ()> + Send>(
    serve: impl Fn(Connection) -> F + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let served = serve(BufReader::new(stream));
            served.await;
        }
    });
    address
}

async fn line(connection: &mut Connection) -> Option<String> {
    let mut line = String::new();
    let bytes = connection.read_line(&mut line).await.ok()?;
    (bytes > 0).then(|| line.trim_end().to_owned())
}

#[derive(Clone, Default)]
pub struct Hook {
    pub url: String,
    status: Arc<AtomicU16>,
    /// A request without a body is null.
    documents: Arc<Mutex<Vec<Value>>>,
}

impl Hook {
    pub async fn start() -> Self {
        let mut hook = Hook::default();
        hook.answer(200);
        let served = hook.clone();
        let address = listen(move |connection| served.clone().serve(connection)).await;
        hook.url = format!("http://{address}{SECRET_PATH}");
        hook
    }

    pub fn answer(&self, status: u16) {
        self.status.store(status, Relaxed);
    }

    pub fn documents(&self) -> Vec<Value> {
        lock(&self.documents).clone()
    }

    async fn serve(self, mut connection: Connection) {
        let mut body = Vec::new();
        while let Some(header) = line(&mut connection).await.filter(|it| !it.is_empty()) {
            if let Some(length) = header.strip_prefix("content-length: ") {
                body.resize(length.parse().unwrap(), 0);
            }
        }
        connection.read_exact(&mut body).await.unwrap();
        lock(&self.documents).push(serde_json::from_slice(&body).unwrap_or_default());
        let status = self.status.load(Relaxed);
        let head =
            format!("HTTP/1.1 {status} X\r\nlocation: {SECRET_PATH}\r\nconnection: close\r\n\r\n");
        connection
            .write_all((head + SECRET_PATH).as_bytes())
            .await
            .unwrap();
    }
}

/// It offers no STARTTLS, refuses every address that begins with `nobody`, and defers those that begin with `full`.
#[derive(Clone, Default)]
pub struct Relay {
    pub address: String,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Relay {
    pub async fn start() -> Self {
        let mut relay = Relay::default();
        let served = relay.clone();
        relay.address = listen(move |connection| served.clone().serve(connection)).await;
        relay
    }

    /// The commands and the lines of the messages.
    pub fn lines(&self) -> Vec<String> {
        lock(&self.lines).clone()
    }

    async fn serve(self, mut connection: Connection) {
        connection.write_all(b"220 ready\r\n").await.unwrap();
        let mut is_in_message = false;
        while let Some(line) = line(&mut connection).await {
            lock(&self.lines).push(line.clone());
            let answer = match line.as_str() {
                "." => "250 queued\r\n",
                _ if is_in_message => continue,
                "DATA" => "354 go on\r\n",
                command if command.starts_with("EHLO") => "250-relay\r\n250 AUTH PLAIN\r\n",
                command if command.contains("<nobody") => "550 no such user\r\n",
                command if command.contains("<full") => "452 the mailbox is full\r\n",
                _ => "250 ok\r\n",
            };
            is_in_message = line == "DATA";
            if connection.write_all(answer.as_bytes()).await.is_err() {
                return;
            }
        }
    }
}

//! A client that writes numbered rows to a database, one after the other, and remembers which were acknowledged.

use crate::lab::Lab;
use crate::locked;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

const INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(3);

/// It stops when this is dropped.
pub struct Writer(Arc<Mutex<Vec<(u64, Instant)>>>);

impl Writer {
    /// No two writers use the same number.
    pub fn start(
        lab: &Lab,
        at: SocketAddr,
        write: fn(TcpStream, u64) -> Result<()>,
    ) -> Result<Self> {
        let writer = Writer(Arc::default());
        let weak = Arc::downgrade(&writer.0);
        let first = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
        let attempt = move |row| {
            let stream = TcpStream::connect_timeout(&at, TIMEOUT)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            write(stream, row)
        };
        let work = move || {
            for row in first.. {
                let Some(acknowledged) = weak.upgrade() else {
                    return;
                };
                if attempt(row).is_ok() {
                    locked(&acknowledged).push((row, Instant::now()));
                }
                drop(acknowledged);
                thread::sleep(INTERVAL);
            }
        };
        lab.beside_hosts(|| thread::spawn(work))?;
        Ok(writer)
    }

    /// Waits until a write that begins from now on is acknowledged.
    pub fn await_write(&self, within: Duration) -> Result<()> {
        let before = locked(&self.0).len();
        crate::lab::eventually(within, "an acknowledged write", || {
            Ok((locked(&self.0).len() > before + 1).then_some(()))
        })
    }

    /// The rows that have been acknowledged so far.
    pub fn rows(&self) -> Rows {
        Rows(locked(&self.0).iter().map(|(row, _)| *row).collect())
    }

    pub fn longest_gap(&self) -> Duration {
        let acknowledged = locked(&self.0);
        let gaps = acknowledged.windows(2).map(|pair| pair[1].1 - pair[0].1);
        gaps.max().unwrap_or_default()
    }
}

pub struct Rows(BTreeSet<u64>);

impl Rows {
    /// `found` has one row in each line.
    pub fn ensure_among<'a>(&self, found: impl IntoIterator<Item = &'a str>) -> Result<()> {
        let found = BTreeSet::from_iter(
            found
                .into_iter()
                .filter_map(|line| line.trim().parse().ok()),
        );
        let lost = Vec::from_iter(self.0.difference(&found));
        ensure!(!self.0.is_empty(), "no write was acknowledged");
        ensure!(
            lost.is_empty(),
            "{} of {} acknowledged rows are lost: {lost:?}",
            lost.len(),
            self.0.len()
        );
        println!("all {} acknowledged rows are there", self.0.len());
        Ok(())
    }
}

/// Inserts into the table `rows` of a PostgreSQL that trusts the user `postgres`.
pub fn insert(mut stream: TcpStream, row: u64) -> Result<()> {
    let framed =
        |body: &[u8]| anyhow::Ok([&u32::try_from(body.len() + 4)?.to_be_bytes(), body].concat());
    let startup = framed(b"\0\x03\0\0user\0postgres\0\0")?;
    let query = framed(format!("INSERT INTO rows VALUES ({row})\0").as_bytes())?;
    stream.write_all(&[&startup[..], b"Q", &query, b"X", &framed(b"")?].concat())?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    let is_done = String::from_utf8_lossy(&answer).contains("INSERT 0 1");
    is_done.then_some(()).context("the row was refused")
}

/// Adds a note to the example application.
pub fn post_note(mut stream: TcpStream, row: u64) -> Result<()> {
    let body = format!("note={row}");
    write!(
        stream,
        "POST / HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(answer.contains(" 303 "), "{answer}");
    Ok(())
}

//! The shop's visitors open 20 new connections a second. Each waits two seconds, and none tries again.

use crate::lab::Lab;
use crate::locked;
use anyhow::{Context, Result, ensure};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, socket};
use std::io::{Read, Write};
use std::net::{SocketAddr, SocketAddrV4, TcpStream};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The Deployment `shop` on the node port 30080, and the StatefulSet `ledger`.
pub const APPLICATIONS: &str = include_str!("applications.yaml");
pub const INTERVAL: Duration = Duration::from_millis(50);
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// Below the node ports and the ephemeral ports. One set of visitors needs almost seven minutes to use them all.
const CLIENT_PORTS: Range<u16> = 20_000..28_192;

#[derive(Clone)]
pub struct Visit {
    pub began: Instant,
    pub ended: Instant,
    pub error: Option<String>,
}

#[derive(Default)]
struct Log {
    under_way: Vec<Instant>,
    ended: Vec<Visit>,
}

/// They leave when this is dropped.
#[derive(Default)]
pub struct Visitors(Arc<Mutex<Log>>);

impl Visitors {
    pub fn start(lab: &Lab, at: SocketAddr) -> Result<Self> {
        Self::making(lab, INTERVAL, move || visit(at))
    }

    /// Visitors of anything else. `visit` must have a timeout.
    pub fn making(
        lab: &Lab,
        interval: Duration,
        visit: impl Fn() -> Result<()> + Clone + Send + 'static,
    ) -> Result<Self> {
        let visitors = Visitors::default();
        let weak = Arc::downgrade(&visitors.0);
        let arrive = move || {
            while let Some(log) = weak.upgrade() {
                let began = Instant::now();
                let weak = weak.clone();
                let visit = visit.clone();
                locked(&log).under_way.push(began);
                thread::spawn(move || {
                    let error = visit().err().map(|error| format!("{error:#}"));
                    let ended = Instant::now();
                    if let Some(log) = weak.upgrade() {
                        let mut log = locked(&log);
                        log.under_way.retain(|other| *other != began);
                        log.ended.push(Visit {
                            began,
                            ended,
                            error,
                        });
                    }
                });
                thread::sleep(interval);
            }
        };
        lab.beside_hosts(|| thread::spawn(arrive))?;
        Ok(visitors)
    }

    /// All visits so far, oldest first. Waits for those that are under way, each of which has a timeout.
    pub fn visits(&self) -> Vec<Visit> {
        let now = Instant::now();
        while locked(&self.0).under_way.iter().any(|began| *began < now) {
            thread::sleep(INTERVAL);
        }
        let mut visits = locked(&self.0).ended.clone();
        visits.sort_by_key(|visit| visit.began);
        visits
    }
}

/// The calling thread must be in the lab's network.
pub fn visit(at: SocketAddr) -> Result<()> {
    let began = Instant::now();
    ask_for_the_shop(TcpStream::connect_timeout(&at, TIMEOUT)?, began)
}

/// As [`visit`], but from a port that no recent visit has used, as visitors with addresses of their own would come.
pub fn visit_from_new_port(at: SocketAddrV4) -> Result<()> {
    static VISITS: AtomicU16 = AtomicU16::new(0);
    let began = Instant::now();
    let earlier = VISITS.fetch_add(1, Ordering::Relaxed);
    let port = CLIENT_PORTS.start + earlier % (CLIENT_PORTS.end - CLIENT_PORTS.start);
    let flags = SockFlag::SOCK_CLOEXEC;
    let stream = TcpStream::from(socket(AddressFamily::Inet, SockType::Stream, flags, None)?);
    bind(stream.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, port))?;
    // On Linux, this limits `connect` too.
    stream.set_write_timeout(Some(TIMEOUT))?;
    connect(stream.as_raw_fd(), &SockaddrIn::from(at)).context("no connection")?;
    ask_for_the_shop(stream, began)
}

fn ask_for_the_shop(mut stream: TcpStream, began: Instant) -> Result<()> {
    stream.set_read_timeout(Some(TIMEOUT.saturating_sub(began.elapsed())))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    ensure!(
        page.contains(" 200 ") && page.contains("shop-"),
        "the answer was {page:?}"
    );
    Ok(())
}

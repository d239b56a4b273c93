//! The ways into the wiki, and their visitors.

use super::customer::PROMPTLY;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::visitors::{Visit, Visitors};
use quorate_tests::product::web::{Answer, Site};
use std::fs;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

pub const HOSTNAME: &str = "wiki.lab.test";
pub const TITLE: &str = "Pages of the workshop";
pub const LINK_PORT: u16 = 8080;
pub const CONSOLE_PORT: u16 = 7445;
/// These two are in the shared storage, so that a step on kept hosts finds them.
pub const ISSUED_CA: &str = "issued-ca.pem";
pub const OWN_CA: &str = "certificates/root.crt";
const INTERVAL: Duration = Duration::from_millis(100);

pub fn link(at: Ipv4Addr) -> Site {
    Site::plain(HOSTNAME, (at, LINK_PORT))
}

/// It trusts both CAs, as far as they exist yet.
pub fn secure(lab: &Lab, at: Ipv4Addr, port: u16) -> Result<Site> {
    let read = |file| fs::read_to_string(lab.storage().join(file)).unwrap_or_default();
    Site::secure(
        HOSTNAME,
        (at, port),
        &[ISSUED_CA, OWN_CA].map(read).join("\n"),
    )
}

pub fn get(lab: &Lab, site: &Site, path: &str) -> Result<Answer> {
    lab.beside_hosts(|| site.get(path))?
}

pub fn shows(lab: &Lab, site: &Site, text: &str) -> Result<()> {
    lab.beside_hosts(|| site.shows(text))?
}

pub fn await_page(lab: &Lab, site: &Site, text: &str) -> Result<()> {
    eventually(PROMPTLY, text, || shows(lab, site, text).map(Some))
}

/// Enough visits by both ways to reach every pod.
pub fn ensure_open(lab: &Lab, at: Ipv4Addr) -> Result<()> {
    for site in [link(at), secure(lab, at, 443)?] {
        (0..9).try_for_each(|_| shows(lab, &site, TITLE))?;
    }
    Ok(())
}

pub fn visitors(lab: &Lab, site: Site) -> Result<Visitors> {
    Visitors::making(lab, INTERVAL, move || site.shows(TITLE))
}

/// Ten visits a second to the link, and ten over HTTPS.
pub struct Crowd {
    ways: [(&'static str, Visitors); 2],
}

impl Crowd {
    pub fn start(lab: &Lab, at: Ipv4Addr) -> Result<Self> {
        eventually(PROMPTLY, "the wiki", || ensure_open(lab, at).map(Some))?;
        let ways = [
            ("port 8080", visitors(lab, link(at))?),
            ("HTTPS", visitors(lab, secure(lab, at, 443)?)?),
        ];
        Ok(Crowd { ways })
    }

    /// Prints the failed visits of each way. Returns how long after `event` the last of them began.
    pub fn last_failure(&self, event: &str, since: Instant) -> Option<Duration> {
        let after = |visit: &Visit| visit.began.saturating_duration_since(since);
        let last_of = |(way, visitors): &(&str, Visitors)| {
            let visits = visitors.visits();
            let failed = Vec::from_iter(visits.iter().filter(|visit| visit.error.is_some()));
            println!("{way}: {} of {} visits failed", failed.len(), visits.len());
            let first = failed.first()?;
            let last = failed.last()?;
            for (which, visit) in [("first", first), ("last", last)] {
                let error = visit.error.as_deref().unwrap_or_default();
                println!(
                    "  the {which} began {:.1?} after {event}: {error:.120}",
                    after(visit)
                );
            }
            Some(after(last))
        };
        self.ways.iter().filter_map(last_of).max()
    }
}

/// Fails if any visit fails during the change, or in the second after it.
pub fn under_visits(lab: &Lab, at: Ipv4Addr, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let crowd = Crowd::start(lab, at)?;
    let begun = Instant::now();
    let outcome = change();
    std::thread::sleep(Duration::from_secs(1));
    let last = crowd.last_failure("the start", begun);
    outcome?;
    ensure!(
        last.is_none(),
        "visits have failed, the last after {last:.1?}"
    );
    Ok(())
}

//! Resolves the endpoint's host name on this node.

use crate::kube::endpoint::Place;
use quorate_proto::v1::ResolvedName;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::net::lookup_host;
use tokio::time::timeout;

/// Nothing waits for it: it is for people.
const KEPT: Duration = Duration::from_secs(60);
/// A name server that takes longer counts as one that does not answer.
const LOOK_UP: Duration = Duration::from_millis(500);
/// The present endpoint, the next, and a stray or two.
const MAX_NAMES: usize = 4;

#[derive(Debug, Default)]
pub struct Resolved {
    looked: Option<Instant>,
    known: Vec<ResolvedName>,
}

impl Resolved {
    pub async fn view(&mut self, places: &[Place]) -> Vec<ResolvedName> {
        let names = names(places);
        let same = self.known.iter().map(|it| &it.host).eq(&names);
        if !same || self.looked.is_none_or(|at| at.elapsed() >= KEPT) {
            // All at once: a report waits for the slowest one only.
            let asked: Vec<_> = names.into_iter().map(look_up).map(tokio::spawn).collect();
            self.known.clear();
            for answer in asked {
                self.known.extend(answer.await.ok());
            }
            self.looked = Some(Instant::now());
        }
        self.known.clone()
    }
}

fn names(places: &[Place]) -> BTreeSet<String> {
    let names = places.iter().map(|(host, _)| host.to_ascii_lowercase());
    let names: BTreeSet<String> = names
        .filter(|host| host.parse::<IpAddr>().is_err())
        .collect();
    names.into_iter().take(MAX_NAMES).collect()
}

/// In order: name servers turn them round with each answer. Empty: none is known.
async fn look_up(host: String) -> ResolvedName {
    let mut addresses = BTreeSet::new();
    if let Ok(Ok(found)) = timeout(LOOK_UP, lookup_host((host.as_str(), 0))).await {
        addresses.extend(found.map(|it| it.ip().to_canonical()));
    }
    let addresses = addresses.iter().map(ToString::to_string).collect();
    ResolvedName { host, addresses }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_only_and_each_once() {
        let places = [
            "localhost",
            "10.0.0.1",
            "LOCALHOST",
            "fd00::1",
            "none.invalid",
        ];
        let places = places.map(|host| (host.to_owned(), 6443));
        let mut resolved = Resolved::default();
        let mut found = resolved.view(&places).await;
        // A machine that is busy may not have read its own file in time.
        for _ in 0..20 {
            if !found[0].addresses.is_empty() {
                break;
            }
            resolved = Resolved::default();
            found = resolved.view(&places).await;
        }
        let hosts: Vec<&str> = found.iter().map(|it| it.host.as_str()).collect();
        assert_eq!(hosts, ["localhost", "none.invalid"]);
        assert!(
            found[0].addresses.contains(&"127.0.0.1".to_owned()),
            "{found:?}"
        );
        assert!(found[1].addresses.is_empty(), "{found:?}");
        assert!(resolved.view(&[]).await.is_empty());
    }
}

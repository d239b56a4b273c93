//! Resolves the endpoint's host name on this node.

use crate::kubernetes::endpoint::HostPort;
use quorate_proto::v1::ResolvedName;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::net::lookup_host;
use tokio::time::timeout;

/// The result is only shown to users, so it may be this old.
const CACHE_TTL: Duration = Duration::from_secs(60);
/// A slower lookup counts as failed.
const DNS_TIMEOUT: Duration = Duration::from_millis(500);
/// Enough for the current endpoint, the next one, and two stale names.
const MAX_NAMES: usize = 4;

#[derive(Debug, Default)]
pub struct DnsCache {
    resolved_at: Option<Instant>,
    known: Vec<ResolvedName>,
}

impl DnsCache {
    pub async fn view(&mut self, places: &[HostPort]) -> Vec<ResolvedName> {
        let names = names(places);
        let same = self.known.iter().map(|it| &it.host).eq(&names);
        if !same || self.resolved_at.is_none_or(|at| at.elapsed() >= CACHE_TTL) {
            // Resolve concurrently, so that the report waits only for the slowest lookup.
            let lookups: Vec<_> = names.into_iter().map(look_up).map(tokio::spawn).collect();
            self.known.clear();
            for answer in lookups {
                self.known.extend(answer.await.ok());
            }
            self.resolved_at = Some(Instant::now());
        }
        self.known.clone()
    }
}

fn names(places: &[HostPort]) -> BTreeSet<String> {
    let names = places.iter().map(|(host, _)| host.to_ascii_lowercase());
    let names: BTreeSet<String> = names
        .filter(|host| host.parse::<IpAddr>().is_err())
        .collect();
    names.into_iter().take(MAX_NAMES).collect()
}

/// Sorts the addresses, because DNS servers rotate them. The list is empty if the lookup fails.
async fn look_up(host: String) -> ResolvedName {
    let mut addresses = BTreeSet::new();
    if let Ok(Ok(found)) = timeout(DNS_TIMEOUT, lookup_host((host.as_str(), 0))).await {
        addresses.extend(found.map(|it| it.ip().to_canonical()));
    }
    let addresses = addresses.iter().map(ToString::to_string).collect();
    ResolvedName { host, addresses }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn resolves_each_name_once_and_skips_addresses() {
        let places = [
            "localhost",
            "10.0.0.1",
            "LOCALHOST",
            "fd00::1",
            "none.invalid",
        ];
        let places = places.map(|host| (host.to_owned(), 6443));
        let mut resolved = DnsCache::default();
        let mut found = resolved.view(&places).await;
        // A busy machine may not read /etc/hosts within the timeout.
        for _ in 0..20 {
            if !found[0].addresses.is_empty() {
                break;
            }
            resolved = DnsCache::default();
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

//! Keeps a restore from harming a site that still runs.

use crate::failure::{Failure, Outcome};
use crate::streams::Streams;
use quorate_planner::history::{HEARTBEAT_MS, Heartbeats, renewed};
use quorate_planner::model::Time;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::blocking;
use quorate_setup::backup::catalog::heartbeats;
use quorate_setup::backup::source::Source;
use quorate_spec::file::ClusterFile;
use quorate_system::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A site that runs renews its heartbeat within this time.
const WATCHED_FOR: Duration = Duration::from_millis(HEARTBEAT_MS * 3 / 2);
const POLL: Duration = Duration::from_secs(2);

/// The heartbeats at the location when it was first read.
pub struct Original {
    pub heartbeats: Heartbeats,
    pub read: Instant,
}

impl Original {
    /// Only a recent heartbeat costs a wait, and only once.
    pub async fn ensure_gone(&self, streams: &Streams, source: &Arc<Source>) -> Outcome<()> {
        let cluster_id = &source.point.cluster_id;
        let now = Time(clock::unix_ms().unsigned_abs());
        let mut beats = self.heartbeats.values();
        let may_run = beats.any(|it| it.cluster_id == *cluster_id && it.is_recent(now));
        let is_watched = || may_run && self.read.elapsed() < WATCHED_FOR;
        if is_watched() {
            let seconds = WATCHED_FOR.as_secs();
            streams.note(format!(
                "The site has run a short while ago. Waiting up to {seconds} seconds to see that it has stopped."
            ));
        }
        loop {
            let is_last_look = !is_watched();
            let reading = Arc::clone(source);
            let later =
                blocking(move || heartbeats(&reading.vault.storage, &reading.point.cluster))
                    .await?;
            if let Some(running) = renewed(cluster_id, &self.heartbeats, &later) {
                let what = format!("the site still runs, at {}", running.endpoint);
                return Err(Failure::refused(
                    Problem::new(Code::RefusedRestore, what).next(
                        "to try the restore beside it, add --rehearsal\n\
                     to replace it, shut its machines down first",
                    ),
                ));
            }
            if is_last_look {
                return Ok(());
            }
            sleep(POLL).await;
        }
    }
}

/// The copy has the original's CAs, so its nodes would join whichever cluster answers at their endpoint. The preflight checks refuse a
/// virtual IP that is in use.
pub fn ensure_apart(original: &ClusterFile, copy: &ClusterFile) -> Result<(), Problem> {
    let Some(endpoint) = copy
        .endpoint
        .as_ref()
        .filter(|_| copy.endpoint == original.endpoint)
    else {
        return Ok(());
    };
    let of_nodes = copy.nodes.iter().flat_map(|node| &node.address);
    let mut own = of_nodes.chain(&copy.load_balancer.virtual_ip);
    let is_host = |address: &str| {
        let rest = endpoint.trim_start_matches('[').strip_prefix(address);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([':', ']']))
    };
    if own.any(|list| list.split([',', '/']).next().is_some_and(is_host)) {
        return Ok(());
    }
    let what = format!("the rehearsal would use the original's endpoint, {endpoint}");
    Err(Problem::new(Code::RefusedRestore, what).next(
        "give the copy an endpoint of its own in a cluster file, and pass that with: quorate cluster restore --rehearsal -f FILE",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rehearsal_never_joins_the_original_through_its_endpoint() {
        let file = |endpoint: &str, address: &str| {
            let node = format!("{{name: a, address: {address}, roles: control-plane}}");
            let text = format!(
                "{{name: c, distribution: kubeadm, version: v1.33.4, endpoint: '{endpoint}', nodes: [{node}]}}"
            );
            quorate_spec::file::parse(&text).unwrap()
        };
        for (original, copy, address, is_apart) in [
            ("api.example:6443", "api.example:6443", "10.0.1.1", false),
            ("10.0.0.11:6443", "10.0.0.11:6443", "10.0.0.1", false),
            ("10.0.0.1:6443", "10.0.0.1:6443", "10.0.0.1", true),
            ("api.example:6443", "copy.example:6443", "10.0.1.1", true),
        ] {
            let checked = ensure_apart(&file(original, "10.0.0.1"), &file(copy, address));
            assert_eq!(checked.is_ok(), is_apart, "{copy} on {address}");
        }
    }
}

//! Filters the node ports of the published Services with nftables. kube-proxy opens them to everyone, whatever a Service's source ranges are.
//!
//! The coordinator's last word is kept on disk, so the filter is back after a reboot without it. The loop runs in `quorate-fence.service`,
//! because the agent may not change the packet filter.

mod rules;

use crate::findings::{ok, warning};
use crate::host::files;
use crate::host::tool::Tool;
use crate::net::traffic_pause::nft;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{CheckName, Code, Finding, NodePortFilter, Problem};
use rules::TABLE;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const ROUND: Duration = Duration::from_secs(1);
/// How often the loop looks for a table that the reload of a firewall has deleted, or repeats a script that has failed.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);
/// nft lists its tables in a few milliseconds.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

fn file(paths: &Paths) -> PathBuf {
    paths.state().join("node-ports.json")
}

fn load(paths: &Paths) -> Result<Option<NodePortFilter>, Problem> {
    files::read_valid_json(&file(paths))
}

pub fn store(paths: &Paths, filter: &NodePortFilter) {
    let is_stored = load(paths).is_ok_and(|stored| stored.as_ref() == Some(filter));
    if !is_stored && let Err(problem) = files::write_json(&file(paths), filter) {
        tracing::warn!(%problem, "cannot store the filter of the node ports");
    }
}

/// The rules that this node should have. A node that has left the cluster has none.
fn wanted(paths: &Paths) -> Result<Vec<String>, Problem> {
    let Some(filter) = load(paths)? else {
        return Ok(Vec::new());
    };
    Ok(
        match markers::load(paths)?.cluster_id == filter.cluster_id {
            true => rules::of(&filter),
            false => Vec::new(),
        },
    )
}

/// The loop must have stopped. A node without nft has no filter.
pub async fn remove_filter() {
    if let Err(problem) = nft(&rules::script(&[])).await {
        tracing::debug!(%problem, "cannot remove the filter of the node ports");
    }
}

async fn has_table() -> Result<bool, Problem> {
    let list = Tool::new("nft").args(["list", "tables", "inet"]);
    let tables = list.timeout(LIST_TIMEOUT).ok().await?.stdout;
    Ok(tables.split_whitespace().any(|word| word == TABLE))
}

/// What the loop has last given to nft.
struct Attempt {
    rules: Vec<String>,
    has_failed: bool,
    verified: Instant,
}

impl Attempt {
    async fn make(rules: Vec<String>, is_repeated: bool) -> Self {
        let outcome = nft(&rules::script(&rules)).await;
        // A node without rules may lack nft.
        if let Err(problem) = &outcome
            && !rules.is_empty()
            && !is_repeated
        {
            tracing::warn!(%problem, "cannot filter the node ports");
        }
        Attempt {
            rules,
            has_failed: outcome.is_err(),
            verified: Instant::now(),
        }
    }

    async fn needs_repeating(&mut self) -> bool {
        if self.verified.elapsed() < VERIFY_INTERVAL {
            return false;
        }
        self.verified = Instant::now();
        self.has_failed || (!self.rules.is_empty() && has_table().await == Ok(false))
    }
}

/// Runs forever. The kernel keeps its rules while the wanted ones cannot be read.
pub async fn run(paths: Paths) {
    let mut last = None::<Attempt>;
    loop {
        if file(&paths).exists()
            && let Ok(rules) = wanted(&paths)
        {
            let same = last.as_mut().filter(|last| last.rules == rules);
            let is_repeated = same.is_some();
            let is_due = match same {
                Some(same) => same.needs_repeating().await,
                None => true,
            };
            if is_due {
                last = Some(Attempt::make(rules, is_repeated).await);
            }
        }
        tokio::time::sleep(ROUND).await;
    }
}

/// `None` if no node port is to be filtered.
pub async fn check(paths: &Paths, node: &str) -> Option<Finding> {
    wanted(paths).ok().filter(|rules| !rules.is_empty())?;
    let (cause, next) = match has_table().await {
        Ok(true) => return Some(ok(CheckName::NodePorts, "the node ports are filtered")),
        Ok(false) => (
            format!("nftables has no table {TABLE}"),
            format!("on {node}: systemctl status quorate-fence"),
        ),
        Err(problem) => (
            problem.what,
            "add nftables to install.packages in the cluster file, and apply it".to_owned(),
        ),
    };
    let what = "the node ports are not filtered, so they lead around the source ranges of Services";
    let problem = Problem::new(Code::NodePortsOpen, what).because(cause);
    Some(warning(CheckName::NodePorts, problem.next(next)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::RestrictedPort;

    #[test]
    fn a_stored_filter_holds_only_while_the_node_is_in_its_cluster() {
        let (_root, paths) = temp_paths();
        let filter = NodePortFilter {
            cluster_id: "c".into(),
            restricted: vec![RestrictedPort {
                protocol: "TCP".into(),
                node_port: 30080,
                source_ranges: Vec::new(),
            }],
            ..NodePortFilter::default()
        };
        store(&paths, &filter);
        for (cluster, has_rules) in [("", false), ("c", true), ("another", false)] {
            markers::update(&paths, |markers| markers.cluster_id = cluster.into()).unwrap();
            assert_eq!(!wanted(&paths).unwrap().is_empty(), has_rules, "{cluster}");
        }
    }
}

//! Turns all that is known about a cluster into findings. `status`, `check`, `application status`, the console, the metrics and a support
//! bundle show them. No step depends on them, so a finding never blocks the operation that mends it.

mod causes;
mod checked;
mod cluster;
mod disk;
mod endpoint;
mod entrances;
mod evidence;
mod finding;
mod licence;
mod nodes;
mod orphans;
#[cfg(test)]
mod tests;

pub use checked::{Checked, UNLISTED_HOSTS};
pub use evidence::{Evidence, OtherVersion, has_frozen_pods, since};
pub use finding::{Finding, Id};

use quorate_proto::v1::{CheckName, Code, Health};
use std::collections::{BTreeMap, BTreeSet};

pub struct Diagnosis {
    pub health: Health,
    /// Every check, including those that pass. Failures come first, and causes before their consequences.
    pub checks: Vec<Finding>,
    notices: Vec<Finding>,
    /// It is false while the cluster is forming or stopped.
    pub is_expected_to_work: bool,
}

impl Diagnosis {
    /// Links these findings to their causes.
    #[cfg(test)]
    pub(crate) fn of(health: Health, mut checks: Vec<Finding>) -> Self {
        causes::link(&mut checks);
        Diagnosis {
            health,
            checks,
            notices: Vec::new(),
            is_expected_to_work: true,
        }
    }

    /// The checks that are false or unknown. A cluster that is forming or stopped has none.
    pub fn conditions(&self) -> impl Iterator<Item = &Finding> {
        let checks = self.checks.iter();
        checks.filter(|it| self.is_expected_to_work && !it.holds())
    }

    pub fn of_kind(&self, kind: CheckName) -> impl Iterator<Item = &Finding> {
        let all = self.checks.iter().chain(&self.notices);
        all.filter(move |it| it.id.kind == kind)
    }
}

pub fn diagnose(evidence: &Evidence<'_>) -> Diagnosis {
    let outage = evidence.stage.or(cluster::outage(evidence.cx.facts));
    let of_cluster = (cluster::findings(evidence).into_iter())
        .chain(entrances::findings(evidence))
        .chain(
            evidence
                .licence_expires_unix
                .map(|it| licence::finding(it, evidence.cx.now)),
        )
        .chain(orphans::findings(evidence))
        .chain(endpoint::findings(evidence));
    let (notices, reported) = (of_cluster.map(|it| Finding::new(None, it)))
        .chain(nodes::findings(evidence, outage.is_none()))
        .chain(evidence.verdicts.iter().map(Finding::from))
        .partition(Finding::is_notice);
    let mut checks = merge(reported, evidence.checked);
    sort_by_node(&mut checks, evidence);
    causes::link(&mut checks);

    let health = match outage {
        Some(health) => health,
        None if cluster::lacks_endpoint(evidence) => Health::Unavailable,
        None if checks.iter().any(|it| it.truth == Some(false)) => Health::Degraded,
        None if checks.iter().all(Finding::holds) => Health::Healthy,
        None => Health::Unknown,
    };
    Diagnosis {
        health,
        checks,
        notices,
        is_expected_to_work: evidence.stage.is_none(),
    }
}

/// Joins what is reported with what probes have found. Of two findings with one identity the worse counts, and otherwise the probe's, which
/// says more. A probe's finding with a repair always stays, because `repair` needs it.
fn merge(mut reported: Vec<Finding>, checked: &Checked) -> Vec<Finding> {
    let gravity = |it: &Finding| {
        // A fault that was seen outweighs the warning that it was not tried again.
        let is_seen = !it.passes() && !it.has_code(&[Code::Untried]);
        (it.truth == Some(false), !it.holds(), !it.passes(), is_seen)
    };
    let mut probed = Vec::from_iter(checked.lines().map(Finding::from));
    let found = BTreeMap::from_iter(probed.iter().map(|it| (&it.id, gravity(it))));
    reported.retain(|it| {
        let is_refuted = (it.problem.iter()).any(|it| checked.refuted.contains(&it.what));
        !is_refuted && found.get(&it.id).is_none_or(|other| gravity(it) > *other)
    });
    let worse = BTreeSet::from_iter(reported.iter().map(|it| &it.id));
    probed.retain(|it| it.repair.is_some() || !worse.contains(&it.id));
    reported.extend(probed);
    reported
}

/// Puts the cluster's findings first and the others in the order of the cluster file. Those of a node that has left are dropped.
fn sort_by_node(findings: &mut Vec<Finding>, evidence: &Evidence<'_>) {
    let nodes = evidence.cx.desired.nodes.iter().map(|it| Some(&it.name));
    let positions = BTreeMap::from_iter([None].into_iter().chain(nodes).zip(0_usize..));
    let position = |it: &Finding| positions.get(&it.id.node.as_ref()).copied();
    findings.retain(|it| position(it).is_some());
    findings.sort_by_cached_key(position);
}

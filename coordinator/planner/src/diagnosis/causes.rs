//! Links each failure to its cause, and puts the causes first.

use super::finding::{Finding, Id};
use quorate_proto::entrances::LINK;
use quorate_proto::part::Part;
use quorate_proto::v1::{CheckName, Code, Reason, Severity};
use std::collections::{BTreeMap, BTreeSet};

/// The part in the table of kinds, unless the finding says more than its kind.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other parts stay as the table of kinds has them"
)]
fn part(finding: &Finding) -> Part {
    let Id { kind, node, object } = &finding.id;
    let is_unit = |name| *kind == CheckName::Service && object.contains(name);
    let has = |codes: &[Code]| finding.has_code(codes);
    match kind.part() {
        _ if is_unit("containerd") => Part::Host,
        _ if is_unit("kubelet") => Part::KubeletService,
        _ if is_unit("etcd") => Part::EtcdProcess,
        _ if finding.truth.is_none() || has(&[Code::Untried, Code::EndpointUnknown]) => Part::Known,
        Part::Settings => Part::Settings,
        _ if has(&[Code::EtcdCorrupt]) => Part::EtcdData,
        _ if has(&[Code::CertificatesEnded]) => Part::Host,
        _ if has(&[Code::AddonMissing, Code::ObjectMissing, Code::PodRefused]) => Part::Objects,
        _ if has(&[Code::PodNetworkMissing]) => Part::NetworkPlugin,
        _ if has(&[Code::BackupOverdue, Code::SnapshotOverdue]) => Part::Backups,
        _ if *kind == CheckName::Entrance && object == LINK => Part::Link,
        Part::Quorum if finding.severity == Severity::Warning => Part::Voters,
        Part::Node if finding.reason == Some(Reason::NetworkPluginMissing) => Part::NetworkPlugin,
        Part::PodStart if node.is_none() => Part::Scheduling,
        part => part,
    }
}

/// Sets `caused_by`. The false conditions without a cause come first, and those that hold keep their order.
pub fn link(findings: &mut [Finding]) {
    let nodes = findings.iter().filter_map(|it| it.id.node.clone());
    let nodes = BTreeSet::from_iter(nodes.map(|node| node.0));
    let mut failing = Vec::from_iter(findings.iter_mut().filter(|it| !it.passes()));
    failing.sort_by_cached_key(|it| part(it));
    // The first cause of each failed part, by node. `None` stands for the cluster.
    let mut roots = BTreeMap::<Part, BTreeMap<Option<&String>, Id>>::new();
    for finding in failing {
        let part = part(finding);
        let place = match &finding.id.node {
            // A load balancer reports on other nodes.
            Some(node) => nodes.get(&node.0).filter(|_| part != Part::Backends),
            None => (finding.problem.as_ref()).and_then(|it| nodes.get(&it.r#where)),
        };
        let mut failed = part.needs().iter().filter_map(|needed| roots.get(needed));
        let root = failed.find_map(|places| match place {
            Some(_) => places.get(&place).or(places.get(&None)),
            None => places.values().next(),
        });
        finding.caused_by = root.filter(|root| **root != finding.id).cloned();
        if !finding.holds() {
            let root = root.unwrap_or(&finding.id).clone();
            roots.entry(part).or_default().entry(place).or_insert(root);
        }
    }
    findings.sort_by_cached_key(|it| {
        // A node may be slow to answer because it waits for one that is lost.
        let is_slow = it.has_code(&[Code::AgentNoAnswer]);
        let is_warning = it.severity != Severity::Fatal;
        let rank = || (it.caused_by.is_some(), is_warning, part(it), is_slow);
        (it.holds(), (!it.holds()).then(rank))
    });
}

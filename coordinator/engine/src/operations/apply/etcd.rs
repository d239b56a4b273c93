//! Decides what an update means for the etcd of a Kubernetes cluster, from the versions that its members report (pure).

use crate::agents::AgentStates;
use quorate_planner::model::NodeName;
use quorate_proto::releases::{self, Minor, OLDEST_EXTERNAL_ETCD, Version, dotted};
use quorate_proto::v1::{CheckName, Code, Problem};
use quorate_spec::Spec;
use quorate_state::images;
use std::collections::BTreeSet;

/// The `servers` whose member lacks the patch release that the target's etcd requires. A member that reports no version lacks it
/// if Kubernetes `from` has an earlier minor release of etcd.
pub fn patch(
    spec: &Spec,
    agents: &AgentStates,
    servers: &BTreeSet<NodeName>,
    from: &str,
) -> Option<BTreeSet<String>> {
    let rule = releases::etcd_upgrade(default_etcd(&spec.cluster.version)?)?;
    let may_lack = default_etcd(from).is_some_and(|it| it < rule.to);
    let lacks = |node: &String| reported(agents, node).map_or(may_lack, |it| rule.applies_to(it));
    let members = servers.iter().map(|it| it.0.clone()).filter(lacks);
    images::etcd_patch(spec).map(|_| members.collect())
}

/// The warning that an upgrade of Kubernetes brings a new minor release of etcd.
pub fn new_minor(spec: &Spec) -> Option<String> {
    let kubernetes = Minor::parse(&spec.cluster.version)?;
    let rule = releases::etcd_upgrade_with(kubernetes)?;
    images::etcd_patch(spec)?;
    let from = Minor::of(rule.through);
    let to = rule.to;
    Some(format!(
        "etcd goes from {from} to {to} with Kubernetes {kubernetes}, and cannot go back once all members run {to}"
    ))
}

/// Refuses a new minor release of Kubernetes on an external etcd that kubeadm would not accept.
pub fn external_too_old(spec: &Spec, agents: &AgentStates) -> Option<Problem> {
    if !spec.has_external_etcd() || spec.ignores(CheckName::ExternalEtcdVersion) {
        return None;
    }
    let members = spec.etcd_members().map(|it| &it.config.name);
    let versions = members.filter_map(|it| Some((reported(agents, it)?, it)));
    let (version, node) = versions.min().filter(|it| it.0 < OLDEST_EXTERNAL_ETCD)?;
    let what = format!(
        "{node} runs etcd {}, and Kubernetes {} needs {} or later",
        dotted(version),
        spec.cluster.version,
        dotted(OLDEST_EXTERNAL_ETCD)
    );
    let next = format!(
        "upgrade etcd-server on the etcd nodes, one at a time, or add {} to ignorePreflightErrors",
        CheckName::ExternalEtcdVersion
    );
    Some(Problem::new(Code::RefusedChange, what).at(node).next(next))
}

fn default_etcd(kubernetes: &str) -> Option<Minor> {
    releases::default_etcd(Minor::parse(kubernetes)?)
}

fn reported(agents: &AgentStates, node: &str) -> Option<Version> {
    let agent = agents.get(node).filter(|it| it.connected)?;
    releases::parse_version(&agent.etcd()?.version)
}

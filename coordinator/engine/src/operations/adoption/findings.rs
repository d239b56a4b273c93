//! What the operator is told about a discovered cluster: why it is refused, or what is kept and what needs attention (pure).

use super::found::Found;
use crate::observe::certificates;
use quorate_planner::model::Time;
use quorate_proto::releases::parse_version;
use quorate_proto::v1::*;
use quorate_spec::{SpecNode, adopted};
use quorate_state::ClusterRecord;
use quorate_text::names::named;
use std::collections::BTreeMap;

/// The refusals that follow from the cluster's own configuration.
pub fn of_cluster(found: &Found) -> Vec<Problem> {
    let cluster = &found.cluster;
    let from = &found.from;
    let mut refusals = cluster.refusals.clone();
    if adopted::has_external_etcd(cluster) {
        refusals.push(
            Problem::new(Code::RefusedAdoption, "etcd does not run in kubeadm's static pods")
                .because("quorate could not manage the members, certificates and data of an external etcd")
                .next("form a new cluster and move the workloads; `quorate import` converts the installer's file"),
        );
    }
    let mut certificates = from.report.iter().flat_map(|it| &it.certificates);
    let now = from.report.as_ref().map_or(0, |it| it.unix_ms / 1_000);
    let has_expired = certificates.any(|it| it.renewable && (1..=now).contains(&it.not_after_unix));
    if let Some(problem) = cluster.api_problem.as_ref().filter(|_| !has_expired) {
        refusals.push(
            Problem::new(
                Code::RefusedAdoption,
                format!(
                    "cannot read the cluster through the API server of {}",
                    from.name
                ),
            )
            .because(problem.reason())
            .next("name a control plane that serves with --from"),
        );
    }
    refusals
}

/// The refusals that follow from the machines.
pub fn of_nodes(request: &AdoptRequest, found: &Found, nodes: &[NodeConfig]) -> Vec<Problem> {
    let mut refusals = Vec::new();
    for (name, machine) in &found.machines {
        let is_node = nodes
            .iter()
            .any(|it| it.name == *name && (it.member || it.worker));
        let answer = match &machine.answer {
            Ok(answer) => answer,
            // Without the list of nodes, any machine may be one.
            Err(problem) if is_node || found.cluster.api_problem.is_some() => {
                refusals.push(problem.clone().at(name));
                continue;
            }
            Err(_) => continue,
        };
        let own = answer
            .node
            .as_ref()
            .filter(|_| answer.ca_hash == found.cluster.ca_hash);
        match own {
            Some(own) if own.name != *name && found.may_list(&own.name) => refusals.push(
                Problem::new(Code::RefusedAdoption, format!("the node {} is enrolled as {name}", own.name))
                    .next(format!("quorate node revoke {name}; then enroll it with a token from: quorate token create --node {}", own.name)),
            ),
            Some(own) if is_node => {
                refusals.extend(answer.refusals.iter().map(|it| it.clone().at(name)));
                refusals.extend(lacks_member(found, own).filter(|_| answer.refusals.is_empty()));
            }
            None if is_node => refusals.push(
                Problem::new(Code::RefusedAdoption, format!("the machine that is enrolled as {name} is not this cluster's node"))
                    .because("it has no kubelet, or one with another CA")
                    .next(format!("quorate node revoke {name}; if that node was reset, also: kubectl delete node {name}")),
            ),
            Some(_) | None => {}
        }
    }
    let mut answers = nodes.iter().filter_map(|it| found.answer(&it.name));
    if let Some(it) = answers.find(|it| !it.earlier_coordinator.is_empty() && !request.forgotten) {
        refusals.push(
            Problem::new(
                Code::RefusedAdoption,
                "the coordinator that managed this cluster is still running",
            )
            .at(&it.earlier_coordinator)
            .because("two coordinators could change etcd's members at the same time")
            .next(
                "stop it for good; or run `quorate cluster forget` there, and add --forgotten here",
            ),
        );
    }
    refusals
}

fn lacks_member(found: &Found, node: &NodeConfig) -> Option<Problem> {
    let members = found.members();
    let url = SpecNode {
        config: node.clone(),
    }
    .peer_url();
    let is_voter = members
        .iter()
        .any(|it| it.peer_urls.contains(&url) && !it.learner && !it.name.is_empty());
    (node.member && !members.is_empty() && !is_voter).then(|| {
        Problem::new(Code::RefusedAdoption, format!("the control plane {} does not vote in etcd", node.name))
            .because("its join has not finished, or its member was removed")
            .next("let it finish, or reset it and delete its Node; quorate can join it after the adoption")
    })
}

pub fn plan(found: &Found, record: &ClusterRecord, now_ms: u64) -> PlanAdoptionResponse {
    let spec = &record.spec;
    let adopted = |node: &SpecNode| {
        let answer = found.answer(&node.config.name);
        AdoptedNode {
            node: Some(node.config.clone()),
            version: answer
                .map(|it| it.kubelet_version.clone())
                .unwrap_or_default(),
            has_agent: answer.is_some(),
            edits: answer.map(|it| it.edits.clone()).unwrap_or_default(),
        }
    };
    PlanAdoptionResponse {
        cluster: record.name.clone(),
        config: Some(ClusterConfig {
            kubeadm_documents: Vec::new(),
            ..spec.cluster.clone()
        }),
        nodes: spec.nodes.iter().map(adopted).collect(),
        members: found.members().to_vec(),
        others: [
            found.cluster.others.clone(),
            by_nodes(found, record, |it| it.others.clone()),
        ]
        .concat(),
        problems: [expired(found, record, now_ms), leftovers(found, record)].concat(),
        warnings: warnings(found, record, now_ms),
        ..PlanAdoptionResponse::default()
    }
}

/// Each distinct line once, after the nodes that have it.
fn by_nodes(
    found: &Found,
    record: &ClusterRecord,
    lines: impl Fn(&DiscoveredNode) -> Vec<String>,
) -> Vec<String> {
    let mut all: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in record.spec.nodes.iter().map(|it| it.config.name.as_str()) {
        for line in found.answer(name).into_iter().flat_map(&lines) {
            all.entry(line).or_default().push(name);
        }
    }
    all.iter()
        .map(|(line, nodes)| format!("on {}, {line}", named(nodes)))
        .collect()
}

fn expired(found: &Found, record: &ClusterRecord, now_ms: u64) -> Vec<Problem> {
    let now = Time(now_ms).unix();
    let mut problems = Vec::new();
    for (name, machine) in found
        .machines
        .iter()
        .filter(|it| record.spec.node(it.0).is_some())
    {
        let all = machine.agent.report.iter().flat_map(|it| &it.certificates);
        let ended = all.filter(|it| (1..=now).contains(&it.not_after_unix));
        let mut by_next: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for it in ended {
            let next = match it.renewable {
                true => format!("quorate certificates renew --cluster {}", record.name),
                false => certificates::classify(&record.name, name, it.clone(), now).next,
            };
            by_next
                .entry(next)
                .or_default()
                .push(it.location.rsplit('/').next().unwrap_or_default());
        }
        problems.extend(by_next.into_iter().map(|(next, files)| {
            Problem::new(
                Code::CertificatesExpired,
                format!("certificates of {name} have expired: {}", named(&files)),
            )
            .next(next)
        }));
    }
    problems
}

/// The etcd members and Node objects that belong to no node of the file, and the nodes without an agent.
fn leftovers(found: &Found, record: &ClusterRecord) -> Vec<Problem> {
    let spec = &record.spec;
    let is_ghost = |it: &&EtcdMember| {
        spec.members()
            .all(|node| !it.peer_urls.contains(&node.peer_url()))
    };
    let mut problems = Vec::from_iter(found.members().iter().filter(is_ghost).map(|it| {
        let cause = match it.name.is_empty() {
            true => format!(
                "it has never started, so quorate removes it after {} min",
                spec.orphans_after_ms / 60_000
            ),
            false => "its machine has left, and it still counts toward the quorum".to_owned(),
        };
        Problem::new(
            Code::OrphanMember,
            format!("the etcd member {:x} belongs to no control plane", it.id),
        )
        .at(it.peer_urls.join(", "))
        .because(cause)
        .next(format!(
            "quorate member remove {:x} --cluster {}",
            it.id, record.name
        ))
    }));
    for name in found
        .cluster
        .nodes
        .iter()
        .map(|it| &it.name)
        .filter(|it| spec.node(it).is_none())
    {
        let problem = Problem::new(
            Code::OrphanNode,
            format!("the control plane {name} has no etcd member, and is left out"),
        );
        problems.push(problem.next(format!(
            "once its machine is powered off: kubectl delete node {name}"
        )));
    }
    let names = spec.nodes.iter().map(|it| it.config.name.as_str());
    let without = Vec::from_iter(names.filter(|it| found.answer(it).is_none()));
    problems.extend((!without.is_empty()).then(|| {
        Problem::new(Code::NoAgent, format!("no agent is connected on {}", named(&without)))
            .because("operations wait for a control plane without one, and leave such a worker behind")
            .next("quorate token create --node NAME, then run the command that it prints; the node is then adopted by itself")
    }));
    problems
}

fn warnings(found: &Found, record: &ClusterRecord, now_ms: u64) -> Vec<String> {
    let version = &record.spec.cluster.version;
    let mut warnings = by_nodes(found, record, |it| {
        let running = [
            ("kube-apiserver", &it.server_version),
            ("the kubelet", &it.kubelet_version),
        ]
        .into_iter();
        let other = running.filter(|it| {
            parse_version(it.1).is_some() && parse_version(it.1) != parse_version(version)
        });
        let other = other.map(|(program, runs)| format!("{program} runs {runs} and not {version}; no other change is rolled out before the next upgrade"));
        other.chain(it.warnings.clone()).collect()
    });
    let paths = adopted::mounted_paths(&found.cluster);
    if !paths.is_empty() {
        warnings.push(format!("the control plane mounts {}; backups and new control planes get the files there that a flag names, so list any others under `files`", paths.join(", ")));
    }
    for setting in record.adoption.iter().flat_map(|it| &it.unread) {
        let (what, next) = adopted::describe_unread(*setting, &record.name);
        warnings.push(format!("{what}; {next}"));
    }
    if record.isolation.generation > 0 {
        warnings.push("fencing is switched off until the file has deadNodes again".to_owned());
    }
    let agents = found
        .machines
        .iter()
        .map(|(name, it)| (name.clone(), it.agent.clone()));
    if certificates::due(record, &agents.collect(), Time(now_ms)).is_some() {
        warnings.push("certificates are due for renewal, which restarts the control planes in turn; it starts by itself after 24 hours".to_owned());
    }
    warnings
}

//! Decides what a changed cluster file means for the running nodes: whether it can be rolled out, and how.

use super::{containerd, etcd, skew};
use crate::observe::versions::{self, Running, Versions};
use crate::operations::admission::Admission;
use crate::operations::refusals::wrong_version;
use quorate_planner::model::{DesiredUpdate, Facts, NodeName};
use quorate_proto::releases::{Minor, parse_version};
use quorate_proto::v1::{Code, Problem};
use quorate_spec::{Spec, SpecNode};
use quorate_state::artifacts::choose;
use quorate_state::{ClusterRecord, UpdateRecord, desired, pending_settings, updates};
use std::collections::BTreeSet;

/// Sets up the rollout in `record`, whose settings in effect are up to date. Returns the refusals.
pub fn begin(
    admission: &Admission<'_>,
    old: &ClusterRecord,
    record: &mut ClusterRecord,
    facts: &Facts,
    warnings: &mut Vec<String>,
) -> Vec<Problem> {
    let target = record.spec.cluster.version.clone();
    let objects = old
        .update
        .objects_version
        .as_ref()
        .unwrap_or(&old.spec.cluster.version);
    record.update = UpdateRecord {
        objects_version: (record.spec.has_kubernetes() && *objects != target)
            .then(|| objects.clone()),
        halted: false,
        ..old.update.restarted()
    };
    keep_documents(old, record);
    let work = updates::desired(record);
    let agents = admission.shared.agents_of(record);
    // The earlier record knows which of the running versions quorate has installed.
    let mut running = versions::of(old, &agents);
    let has_joined = |node: &SpecNode| {
        old.spec.node(&node.config.name).is_some()
            && pending_settings::may_have_joined(facts, &node.config)
    };
    let is_joined = |it: &Running| record.spec.node(&it.node).is_some_and(has_joined);
    running.servers.retain(is_joined);
    running.kubelets.retain(is_joined);
    let changes_version = old.spec.cluster.version != target;
    let mut refusals = Vec::new();
    if changes_version && !record.spec.members().any(has_joined) {
        let what = "the version cannot be changed before the first member has finished starting";
        let next = "apply the file with the earlier version first, or start over: quorate cluster forget NAME --reset";
        refusals.push(wrong_version(what).next(next));
    }
    if work.is_empty() {
        return refusals;
    }
    // A node that does not report its version has the one of the earlier file.
    for node in record.spec.members().filter(|it| has_joined(it)) {
        let node = node.config.name.clone();
        let version = old.spec.cluster.version.clone();
        if parse_version(&version).is_some() && running.servers.iter().all(|it| it.node != node) {
            running.servers.push(Running {
                node,
                version,
                by_hand: false,
            });
        }
    }
    let from = skew::lowest(&running.servers)
        .map_or(&target, |it| &it.version)
        .clone();
    refusals.extend(
        match changes_version {
            true => None,
            false => changed_by_hand(&running, &target),
        }
        .or_else(|| skew::refusal(&running, &target, old.update.snapshot.as_ref())),
    );
    refusals.extend(new_balancers(&old.spec, &record.spec, &work));
    if changes_version {
        refusals.extend(missing_artifacts(
            admission,
            &old.spec,
            &record.spec,
            &running,
        ));
    }
    if Minor::parse(&from) < Minor::parse(&target) {
        refusals.extend(etcd::external_too_old(&record.spec, &agents));
    }
    let etcd_patch = etcd::patch(&record.spec, &agents, &work.servers, &from).unwrap_or_default();
    warnings.extend(consequences(&record.spec, &work, &from));

    let mut new_containerd = containerd::major_changes(&old.spec, &record.spec, &agents);
    new_containerd.retain(|node| work.nodes.contains(&NodeName(node.clone())));
    let drains = drains(old, &record.spec, &running, &new_containerd);
    let new = record.spec.nodes.iter().filter(|it| !has_joined(it));
    let update = &mut record.update;
    update.joining = new.map(|it| it.config.name.clone()).collect();
    update.drains = drains;
    update.run.etcd_patch = etcd_patch;
    // A broken member may not allow a snapshot, and one was taken before it broke.
    let runs_etcd = |node| facts.node(node).etcd_running.is(&true);
    update.run.snapshot_due = work.uncertain.iter().all(runs_etcd)
        && !work.servers.is_empty()
        && (!work.restarts_etcd.is_empty()
            || !update.run.etcd_patch.is_empty()
            || update.objects_version.is_some());
    // While all servers still run one version, a newer snapshot of it is the better way back.
    if update.run.snapshot_due
        && work.uncertain.is_empty()
        && running.servers.iter().all(|it| it.version == from)
    {
        update.snapshot = None;
    }
    update.behind.clear();
    update.from_version = from;
    update.run.active = true;
    refusals
}

/// Keeps the earlier documents for as long as a control plane runs with them.
fn keep_documents(old: &ClusterRecord, record: &mut ClusterRecord) {
    let documents = old.spec.cluster.kubeadm_documents.clone();
    record.update.earlier_documents.push(documents);
    let members = record.spec.members();
    let used = members.filter_map(|it| updates::documents_of(record, &it.config));
    let used = used.filter(|it| **it != record.spec.cluster.kubeadm_documents);
    record.update.earlier_documents = BTreeSet::from_iter(used.cloned()).into_iter().collect();
}

/// The nodes whose kubelet changes its minor version, and those that get a `new_containerd`. The pods of the only node have nowhere to go.
fn drains(
    old: &ClusterRecord,
    spec: &Spec,
    running: &Versions,
    new_containerd: &BTreeSet<String>,
) -> BTreeSet<String> {
    let wanted = Minor::parse(&spec.cluster.version);
    let reported = running.kubelets.iter().map(|it| (&it.node, &it.version));
    let reported: std::collections::BTreeMap<_, _> = reported.collect();
    let nodes = old.spec.nodes.iter().map(|it| &it.config);
    let nodes: Vec<_> = nodes.filter(|it| spec.has_kubelet(it)).collect();
    let changes = |name: &&String| {
        let interrupted =
            old.update.uncertain_nodes.contains(*name) && old.update.drains.contains(*name);
        let version = reported
            .get(*name)
            .copied()
            .unwrap_or(&old.spec.cluster.version);
        nodes.len() > 1
            && (interrupted || new_containerd.contains(*name) || Minor::parse(version) != wanted)
    };
    nodes
        .iter()
        .map(|it| &it.name)
        .filter(changes)
        .cloned()
        .collect()
}

/// Any update installs the file's version, which would undo an upgrade that was made by hand.
fn changed_by_hand(running: &Versions, target: &str) -> Option<Problem> {
    let mut all = running.servers.iter().chain(&running.kubelets);
    let Running { node, version, .. } = all.find(|it| it.by_hand)?;
    let what = format!("{node} runs {version}, and the cluster file says {target}");
    Some(
        wrong_version(what)
            .because("the node was changed by hand, and rolling the file out would undo that")
            .next(format!("set the version to {version} in the file")),
    )
}

/// A node becomes a load balancer through an installation, which would update it out of turn.
fn new_balancers(old: &Spec, new: &Spec, work: &DesiredUpdate) -> Vec<Problem> {
    let nodes = new.nodes.central().map(|it| &it.config);
    let added = nodes.filter(|node| {
        let name = NodeName(node.name.clone());
        new.has_balancer_role(node)
            && old
                .node(&node.name)
                .is_some_and(|it| !it.config.load_balancer)
            && (work.servers.contains(&name) || work.nodes.contains(&name))
    });
    let refusal = |name: &String| {
        let what = format!("{name} cannot become a load balancer while it is being updated");
        let next = "apply the other changes first, and then add the role";
        Problem::new(Code::RefusedChange, what).at(name).next(next)
    };
    added.map(|it| refusal(&it.name)).collect()
}

/// Without an apt source, a program that came from the artifacts must be there in the new version too.
fn missing_artifacts(
    admission: &Admission<'_>,
    old: &Spec,
    new: &Spec,
    running: &Versions,
) -> Option<Problem> {
    let target = &new.cluster.version;
    let (names, running): (&[&str], _) = match new.has_kubernetes() {
        true => (&desired::PROGRAMS, &running.kubelets),
        false => (&["etcd-server", "etcd-client"], &running.servers),
    };
    let outdated = running
        .iter()
        .filter(|it| parse_version(&it.version) != parse_version(target));
    let mut seen = BTreeSet::new();
    for Running { node, .. } in outdated.filter(|_| new.apt.is_none()) {
        let agent = admission.shared.agents.get(node);
        let platform = agent.map(|it| it.platform()).unwrap_or_default();
        if !seen.insert(platform.clone()) {
            continue;
        }
        let provides = |spec: &Spec, name: &str| {
            let needs = spec
                .node(node)
                .map(|it| desired::needs(spec, it, platform.clone()))
                .unwrap_or_default();
            let mut chosen = admission.shared.artifacts.choose(&needs);
            chosen.extend(choose(admission.staged.to_vec(), &needs));
            chosen
                .iter()
                .any(|it| it.package == name || it.name == name)
        };
        let missing = names
            .iter()
            .filter(|it| provides(old, it) && !provides(new, it));
        let missing = Vec::from_iter(missing.copied()).join(", ");
        if !missing.is_empty() {
            let what = format!("the artifacts lack {target} of {missing} for {node}");
            let next = "add them with quorate artifacts add PATH, or set install.apt";
            return Some(wrong_version(what).next(next));
        }
    }
    None
}

/// What the operator should know beforehand.
fn consequences(spec: &Spec, work: &DesiredUpdate, from: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    let target = &spec.cluster.version;
    if Minor::parse(from).is_some() && Minor::parse(from) < Minor::parse(target) {
        warnings.push(format!(
            "once the last server runs {target}, applying the earlier file no longer leads back to {from}; only the snapshot that is taken first has the earlier data"
        ));
        warnings.extend(etcd::new_minor(spec));
    }
    if !work.restarts_etcd.is_empty() && spec.etcd_members().count() < 3 {
        warnings.push(
            "with fewer than three etcd members, the cluster does not serve while one restarts"
                .to_owned(),
        );
    } else if !work.servers.is_empty() && spec.members().count() == 1 {
        warnings.push("the only API server does not serve while it restarts".to_owned());
    }
    warnings
}

//! Derives from a cluster's record what a rollout has left to do, and records its steps (pure).

use super::in_effect::Groups;
use super::records::{ClusterRecord, OrderRecord};
use quorate_planner::model::{DesiredUpdate, Digest, NodeName, Step, StepKind};
use quorate_proto::v1::NodeConfig;
use quorate_proto::v1::order::Action;
use quorate_spec::Spec;
use quorate_spec::files::SpecFile;
use quorate_spec::reach::{self, Reach};
use quorate_spec::security::VERIFIES_KUBELETS;
use quorate_spec::settings::{self, Settings};
use std::collections::BTreeSet;

/// The steps of an update that change something.
const CHANGES: [StepKind; 6] = [
    StepKind::TakeSnapshot,
    StepKind::UpdateEtcd,
    StepKind::UpdateControlPlane,
    StepKind::UpdateCluster,
    StepKind::UpdateNode,
    StepKind::Drain,
];

/// What the file wants, in the order of [`groups`].
fn wanted(spec: &Spec) -> [Settings; 3] {
    [
        settings::of_install(spec),
        settings::of_documents(&spec.cluster.kubeadm_documents),
        settings::of_release(spec),
    ]
}

fn groups(record: &ClusterRecord) -> [&Groups; 3] {
    let it = &record.in_effect;
    [&it.install, &it.kubeadm, &it.release]
}

/// Calls `visit` for each setting that a joined node lacks.
pub fn each_lacking<'a>(
    record: &'a ClusterRecord,
    mut visit: impl FnMut(&str, &'a NodeConfig, Reach),
) {
    let spec = &record.spec;
    if groups(record).iter().all(|it| it.0.is_empty()) {
        return;
    }
    for (groups, wanted) in groups(record).into_iter().zip(wanted(spec)) {
        for (has, nodes) in &groups.0 {
            for setting in settings::differences(has, &wanted) {
                for node in nodes.iter().filter_map(|name| spec.node(name)) {
                    let reach = reach::of(spec, setting, &node.config);
                    visit(setting, &node.config, reach);
                }
            }
        }
    }
}

pub fn desired(record: &ClusterRecord) -> DesiredUpdate {
    let spec = &record.spec;
    let stored = &record.update;
    let names = |names: &BTreeSet<String>| -> BTreeSet<NodeName> {
        let known = names.iter().filter(|it| spec.node(it).is_some());
        known.cloned().map(NodeName).collect()
    };
    let nodes = || spec.nodes.iter().map(|it| &it.config);
    let workers = nodes().filter(|it| it.worker && !it.member).count();
    let grouped = groups(record).into_iter().flat_map(|it| &it.0);
    let mut update = DesiredUpdate {
        active: stored.run.active,
        begun: stored.run.begun,
        halted: stored.halted,
        snapshot: stored.run.snapshot_due,
        servers: names(&stored.uncertain_servers),
        restarts_etcd: names(&stored.uncertain_servers),
        etcd_patch: names(&stored.run.etcd_patch),
        uncertain: names(&stored.uncertain_servers),
        cluster: objects_are_outdated(record),
        nodes: names(&stored.uncertain_nodes),
        kubelets_first: verifies_kubelets_soon(record) && stored.objects_version.is_none(),
        to_drain: names(&(&stored.drains - &stored.cordons.drained)),
        cordoned: names(&stored.cordons.nodes),
        joining: names(&stored.joining),
        installed_earlier: grouped.flat_map(|(_, nodes)| names(nodes)).collect(),
        files: Default::default(),
        max_unavailable: spec.rollout.max_unavailable.of(workers),
    };
    each_lacking(record, |setting, node, reach| {
        let name = NodeName(node.name.clone());
        if reach::restarts(spec, setting, node).contains(&reach::ETCD) {
            update.restarts_etcd.insert(name.clone());
        }
        match reach {
            Reach::Server => drop(update.servers.insert(name)),
            Reach::Node => drop(update.nodes.insert(name)),
            Reach::Nothing | Reach::Join => {}
        }
    });
    if spec.has_external_etcd() {
        update.restarts_etcd.clear();
    }
    if stored.run.active && !stored.run.only.is_empty() {
        update.nodes.retain(|it| stored.run.only.contains(&it.0));
        (update.servers, update.cluster) = (BTreeSet::new(), false);
    }
    // There are three combinations of roles, and the files may be large.
    let mut digests = std::collections::BTreeMap::new();
    for node in nodes().filter(|it| files(spec, it).next().is_some()) {
        let digest = digests.entry((node.member, node.worker));
        let digest = digest.or_insert_with(|| Digest(files_digest(record, node)));
        update
            .files
            .insert(NodeName(node.name.clone()), digest.clone());
    }
    update
}

/// Whether a server lacks this setting of the file, or has it although the file does not.
pub fn is_lacking(record: &ClusterRecord, wanted: &str) -> bool {
    let mut found = false;
    each_lacking(record, |setting, _, reach| {
        found |= setting == wanted && reach == Reach::Server
    });
    found
}

/// Whether the rollout makes a server verify the kubelets' certificates.
pub fn verifies_kubelets_soon(record: &ClusterRecord) -> bool {
    is_lacking(record, VERIFIES_KUBELETS)
        && settings::of_documents(&record.spec.cluster.kubeadm_documents)
            .contains_key(VERIFIES_KUBELETS)
}

pub fn files<'a>(spec: &'a Spec, node: &NodeConfig) -> impl Iterator<Item = &'a SpecFile> {
    spec.files.iter().filter(|it| it.is_for(node))
}

pub fn files_digest(record: &ClusterRecord, node: &NodeConfig) -> String {
    let files = files(&record.spec, node).map(|it| (&it.path, it.mode, &it.content));
    settings::digest(&(&record.id, Vec::from_iter(files)))
}

/// The settings that kubeadm's ConfigMaps, kube-proxy and CoreDNS lack.
pub fn lacking_in_objects(record: &ClusterRecord) -> Vec<String> {
    let current = &record.spec.cluster.kubeadm_documents;
    let uploaded = record
        .uploaded_documents
        .as_ref()
        .filter(|it| *it != current);
    let Some(uploaded) = uploaded.map(|it| settings::of_documents(it)) else {
        return Vec::new();
    };
    let current = settings::of_documents(current);
    let lacking = settings::differences(&uploaded, &current).into_iter();
    let is_uploaded = |it: &&str| !it.starts_with("Init") && !it.starts_with("Join");
    lacking.filter(is_uploaded).map(str::to_owned).collect()
}

fn objects_are_outdated(record: &ClusterRecord) -> bool {
    let update = &record.update;
    record.bootstrap_node.is_some()
        && (update.objects_version.is_some()
            || update.attempted_objects.is_some()
            || !lacking_in_objects(record).is_empty())
}

/// The current or earlier kubeadm documents that the control plane's static pods were made from, if that is known.
pub fn documents_of<'a>(record: &'a ClusterRecord, node: &NodeConfig) -> Option<&'a Vec<String>> {
    let current = &record.spec.cluster.kubeadm_documents;
    let Some(has) = record.in_effect.kubeadm.of(&node.name) else {
        return Some(current);
    };
    let earlier = record.update.earlier_documents.iter().rev();
    earlier.chain([current]).find(|documents| {
        let settings = settings::of_documents(documents);
        let mut differing = settings::differences(has, &settings).into_iter();
        differing.all(|it| reach::of(&record.spec, it, node) != Reach::Server)
    })
}

/// Whether the step is a change that [`before_step`] must record.
pub fn is_change(record: &ClusterRecord, step: &Step) -> bool {
    record.update.run.active && record.active.current().is_none() && CHANGES.contains(&step.kind())
}

/// Records what the step may leave behind. This is stored with its order, because the order may never have a result.
pub fn before_step(record: &mut ClusterRecord, step: &Step) {
    let update = &mut record.update;
    let node = step.subject().0.clone();
    update.run.begun = true;
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "other steps leave nothing behind"
    )]
    match step.kind() {
        StepKind::UpdateEtcd | StepKind::UpdateControlPlane => {
            update.uncertain_servers.insert(node);
        }
        StepKind::UpdateNode => drop(update.uncertain_nodes.insert(node)),
        StepKind::Drain => drop(update.cordons.nodes.insert(node)),
        StepKind::UpdateCluster => {
            update.attempted_objects = Some(record.spec.cluster.kubeadm_documents.clone());
            update.objects_version.iter_mut().for_each(String::clear);
        }
        _ => {}
    }
}

/// Whether [`after_step`] may change the record for this order.
pub fn is_recorded(record: &ClusterRecord, done: &OrderRecord) -> bool {
    let properties = done.step.properties();
    let is_drain = [StepKind::Drain, StepKind::Uncordon].contains(&done.step);
    (CHANGES.contains(&done.step) && !is_drain)
        || (is_drain && record.update.cordons.nodes.contains(&done.subject))
        || (properties.completes_join && record.in_effect.release.of(&done.subject).is_some())
}

/// Records that the order has succeeded. One that was made from an earlier file leaves its node to be updated again.
pub fn after_step(record: &mut ClusterRecord, done: &OrderRecord) {
    let node = &done.subject;
    let is_current = done.order.generation == record.revision;
    let update = &mut record.update;
    match (done.step, &done.order.action) {
        (StepKind::Drain, _) => drop(update.cordons.drained.insert(node.clone())),
        (StepKind::Uncordon, _) => {
            update.cordons.nodes.remove(node);
            update.cordons.unremoved.remove(node);
            update.cordons.drained.remove(node);
        }
        (StepKind::UpdateCluster, _) => {
            let cluster = done.order.cluster.clone().unwrap_or_default();
            let version = Some(cluster.version);
            update.objects_version = version.filter(|it| *it != record.spec.cluster.version);
            update.attempted_objects = None;
            record.uploaded_documents = Some(cluster.kubeadm_documents);
        }
        _ if !is_current => {}
        (_, Some(Action::TakeSnapshot(order))) => {
            update.run.snapshot_due = false;
            // The first snapshot of a version is the one that no later version has touched.
            let earlier = update.snapshot.as_ref();
            if earlier.is_none_or(|it| it.0 != update.from_version) {
                update.snapshot = Some((update.from_version.clone(), order.snapshot.clone()));
            }
        }
        (StepKind::UpdateEtcd, _) => {
            update.uncertain_servers.remove(node);
            update.run.etcd_patch.remove(node);
        }
        (StepKind::UpdateControlPlane, _) => {
            update.uncertain_servers.remove(node);
            catch_up(record, node, Reach::Server);
        }
        (StepKind::UpdateNode, _) => {
            update.uncertain_nodes.remove(node);
            update.drains.remove(node);
            catch_up(record, node, Reach::Node);
        }
        // The node has joined.
        _ => record.in_effect.release.remove(node),
    }
}

/// Records that the node runs as it did before the order.
pub fn after_rollback(record: &mut ClusterRecord, failed: &OrderRecord) {
    if [StepKind::UpdateEtcd, StepKind::UpdateControlPlane].contains(&failed.step) {
        record.update.uncertain_servers.remove(&failed.subject);
    } else if failed.step == StepKind::UpdateNode {
        record.update.uncertain_nodes.remove(&failed.subject);
    }
}

/// Records that the node has the file's settings of this reach.
fn catch_up(record: &mut ClusterRecord, name: &str, reached: Reach) {
    let spec = &record.spec;
    let it = &mut record.in_effect;
    let Some(node) = spec.node(name) else {
        return;
    };
    let is_reached =
        |setting: &str| [reached, Reach::Nothing].contains(&reach::of(spec, setting, &node.config));
    let groups = [&mut it.install, &mut it.kubeadm, &mut it.release];
    for (groups, wanted) in groups.into_iter().zip(wanted(spec)) {
        let Some(mut has) = groups.of(name).cloned() else {
            continue;
        };
        has.retain(|setting, _| !is_reached(setting));
        let all = wanted.clone().into_iter();
        has.extend(all.filter(|(setting, _)| is_reached(setting)));
        groups.remove(name);
        if has != wanted {
            groups.add(name, &has);
        }
    }
}

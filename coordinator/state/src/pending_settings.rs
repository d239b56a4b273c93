//! Settings of the cluster file that have not reached the running cluster (pure).
//!
//! When `apply` changes a setting, the cluster's record keeps what each joined node still has. The rollout works the difference off. What
//! it cannot carry to a node is reported until the file changes back or the node joins again.

use super::in_effect::{Groups, InEffect};
use super::records::{ClusterRecord, OrderRecord};
use super::updates;
use quorate_planner::model::{DesiredState, Facts, NodeName, StepKind};
use quorate_proto::v1::Reason;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{CheckLine, CheckName, NodeConfig, PendingSettings};
use quorate_spec::Spec;
use quorate_spec::reach::{self, Reach};
use quorate_spec::settings::{self, Settings};
use quorate_text::names::at_most;
use std::collections::BTreeMap;

/// The limit on node or setting names in one message.
const MAX_NAMES: usize = 20;
/// The limit on nodes in an operation's record, because hundreds of these records are kept.
const NODES_KEPT: usize = 100;
const KUBELET: &str = "KubeletConfiguration.";
const BOOTSTRAP_TOKENS: &str = "InitConfiguration.bootstrapTokens";
/// An upload installs an add-on that has been enabled, but never deletes one that has been disabled. Each setting comes with the name of
/// the agents' finding about its add-on.
const ADDONS_DISABLED: [(&str, CheckName); 2] = [
    ("ClusterConfiguration.dns.disabled", CheckName::DNS),
    ("ClusterConfiguration.proxy.disabled", CheckName::KubeProxy),
];

/// What is in effect once `new` has replaced the desired state of `old`.
pub fn after_apply(old: &ClusterRecord, new: &Spec, facts: &Facts) -> InEffect {
    let Some(bootstrap_node) = &old.bootstrap_node else {
        return InEffect::default();
    };
    let before = &old.in_effect;
    let nodes = old.spec.nodes.iter().map(|node| &node.config);
    let joined = nodes.filter(|node| may_have_joined(facts, node));
    let joined: Vec<&str> = joined.map(|node| node.name.as_str()).collect();
    let documents = |spec: &Spec| settings::of_documents(&spec.cluster.kubeadm_documents);
    let old_documents = documents(&old.spec);
    let new_documents = documents(new);
    let known = facts.node(&NodeName(bootstrap_node.clone()));
    let bootstrapping = known.is_marked(|it| {
        !it.finished && !it.prepared && (!old.formation.is_formed() || it.bootstrapped)
    });
    let bootstrap = before.bootstrap.as_ref().unwrap_or(&old_documents);
    let differs = *bootstrap != new_documents;
    let changed = |groups: &Groups, of: fn(&Spec) -> Settings| {
        groups.changed(&joined, &of(&old.spec), &of(new))
    };
    InEffect {
        install: changed(&before.install, settings::of_install),
        release: changed(&before.release, settings::of_release),
        kubeadm: (before.kubeadm).changed(&joined, &old_documents, &new_documents),
        bootstrap: (differs && !bootstrapping).then(|| bootstrap.clone()),
        bootstrapping: bootstrapping && (differs || before.bootstrapping),
    }
}

/// A node that has not reported counts as joined. If it joins later, [`after_step`] corrects that.
pub fn may_have_joined(facts: &Facts, node: &NodeConfig) -> bool {
    let name = NodeName(node.name.clone());
    let joins = facts.is_running_any(&[StepKind::Finish, StepKind::JoinWorker], &name);
    let markers = facts.node(&name).markers.known();
    let balancer_only = !node.member && !node.worker;
    joins
        || facts.unadopted.contains(&name)
        || markers.is_none_or(|it| it.finished || it.worker || (balancer_only && it.claimed))
}

/// What is in effect after `done` has succeeded, if that changes it.
pub fn after_step(
    record: &ClusterRecord,
    desired: &DesiredState,
    done: &OrderRecord,
) -> Option<InEffect> {
    let joins = done.step.properties().completes_join;
    let others = [
        StepKind::Install,
        StepKind::Bootstrap,
        StepKind::UploadConfig,
        StepKind::UpdateCluster,
    ];
    if !(joins || others.contains(&done.step)) || record.in_effect == InEffect::default() {
        return None;
    }
    let node = &done.subject;
    let mut after = record.in_effect.clone();
    if let Some(Action::Install(install)) = &done.order.action {
        let wanted = &desired.node(&NodeName(node.clone()))?.markers.install;
        if install.digest == wanted.0 && !install.images_only {
            after.install.remove(node);
        }
    } else if [StepKind::UploadConfig, StepKind::UpdateCluster].contains(&done.step) {
        let uploaded = settings::of_documents(&done.order.cluster.as_ref()?.kubeadm_documents);
        let current = settings::of_documents(&record.spec.cluster.kubeadm_documents);
        let before = after.bootstrap.as_ref().unwrap_or(&current);
        let mut objects = keeping(BOOTSTRAP_TOKENS, before, uploaded);
        for (setting, _) in ADDONS_DISABLED {
            if settings::is_true(&objects, setting) {
                objects = keeping(setting, before, objects);
            }
        }
        after.bootstrap = (objects != current).then_some(objects);
    } else if done.step == StepKind::JoinWorker {
        // A worker takes its kubelet settings from the ConfigMap.
        let used = settings::of_documents(&done.order.cluster.as_ref()?.kubeadm_documents);
        let current = settings::of_documents(&record.spec.cluster.kubeadm_documents);
        let has = keeping(KUBELET, after.bootstrap.as_ref().unwrap_or(&current), used);
        after.kubeadm.remove(node);
        if has != current {
            after.kubeadm.add(node, &has);
        }
    } else if joins {
        // The order may be older than the file.
        let used = &done.order.cluster.as_ref()?.kubeadm_documents;
        let outdated = *used != record.spec.cluster.kubeadm_documents;
        let outdated = outdated.then(|| settings::of_documents(used));
        after.kubeadm.remove(node);
        if let Some(used) = &outdated {
            after.kubeadm.add(node, used);
        }
        if after.bootstrapping && record.bootstrap_node.as_ref() == Some(node) {
            after.bootstrapping = false;
            after.bootstrap = outdated;
        }
    } else {
        after.bootstrap = None;
        after.bootstrapping = true;
    }
    (after != record.in_effect).then_some(after)
}

/// `new`, except that the settings whose names start with `prefix` are those of `old`.
fn keeping(prefix: &str, old: &Settings, mut new: Settings) -> Settings {
    new.retain(|name, _| !name.starts_with(prefix));
    let kept = old.iter().filter(|(name, _)| name.starts_with(prefix));
    new.extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    new
}

/// How a setting can still reach the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remedy {
    ReplaceNodes,
    ClusterObjects,
    AwaitNodes,
}

/// The settings of the record's file that the cluster lacks, one entry for each set of nodes.
pub fn of(record: &ClusterRecord, facts: &Facts, components: &[CheckLine]) -> Vec<PendingSettings> {
    let spec = &record.spec;
    let in_effect = &record.in_effect;
    let documents = settings::of_documents(&spec.cluster.kubeadm_documents);
    let mut lacking: BTreeMap<(Remedy, String), Vec<&str>> = BTreeMap::new();
    updates::each_lacking(record, |setting, node, reach| {
        let is_away = !node.member && !facts.node(&NodeName(node.name.clone())).connected;
        let remedy = match reach {
            Reach::Join => Remedy::ReplaceNodes,
            Reach::Node if is_away => Remedy::AwaitNodes,
            Reach::Nothing | Reach::Server | Reach::Node => return,
        };
        lacking
            .entry((remedy, setting.to_owned()))
            .or_default()
            .push(&node.name);
    });
    let bootstrap = in_effect.bootstrap.as_ref().unwrap_or(&documents);
    for setting in settings::differences(bootstrap, &documents) {
        let done_by_hand =
            settings::is_true(&documents, setting) && is_deleted(setting, components);
        let disables = ADDONS_DISABLED.iter().any(|it| it.0 == setting)
            && settings::is_true(&documents, setting);
        let is_out_of_reach = disables || setting.starts_with(BOOTSTRAP_TOKENS);
        if is_out_of_reach && reach::is_cluster_wide(setting) && !done_by_hand {
            let key = (Remedy::ClusterObjects, setting.to_owned());
            lacking.entry(key).or_default();
        }
    }
    let mut by_nodes: BTreeMap<(Remedy, Vec<&str>), Vec<&str>> = BTreeMap::new();
    for ((remedy, setting), nodes) in &mut lacking {
        nodes.sort_unstable();
        by_nodes
            .entry((*remedy, nodes.clone()))
            .or_default()
            .push(setting);
    }
    let entries = by_nodes.into_iter();
    let entries = entries.map(|((remedy, nodes), settings)| entry(remedy, &settings, &nodes));
    entries.collect()
}

/// Whether this setting disables an add-on that the agents no longer find in the cluster.
fn is_deleted(setting: &str, components: &[CheckLine]) -> bool {
    let mut findings = components.iter().filter_map(|line| line.finding.as_ref());
    findings.any(|finding| {
        let mut addons = ADDONS_DISABLED.iter();
        addons.any(|it| it.0 == setting && finding.name == it.1)
            && finding.reason() == Some(Reason::NotInstalled)
    })
}

/// Like [`of`], with the node lists truncated for an operation's record.
pub fn abridged(
    record: &ClusterRecord,
    facts: &Facts,
    components: &[CheckLine],
) -> Vec<PendingSettings> {
    let mut pending = of(record, facts, components);
    for entry in &mut pending {
        entry.nodes.truncate(NODES_KEPT);
    }
    pending
}

fn entry(remedy: Remedy, settings: &[&str], nodes: &[&str]) -> PendingSettings {
    let location = match nodes {
        [] => "any node".to_owned(),
        _ => at_most(MAX_NAMES, nodes),
    };
    let next = match remedy {
        Remedy::ReplaceNodes => {
            "A node takes these settings only when it joins. Replace these nodes one at a time (quorate node replace NODE), or change the \
             file back"
        }
        Remedy::ClusterObjects => {
            "quorate never deletes kube-proxy or CoreDNS, and creates bootstrap tokens only at bootstrap. Change them with kubectl"
        }
        Remedy::AwaitNodes => {
            "These workers are unreachable. The coordinator updates them when they return"
        }
    };
    let listed = at_most(MAX_NAMES, settings);
    let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect();
    PendingSettings {
        message: format!("not in effect on {location}: {listed}. {next}"),
        settings: owned(settings),
        nodes: owned(nodes),
    }
}

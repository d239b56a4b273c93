//! Says how the model differs from the cluster that the operator wants. It looks at the true state, not at what the coordinator reports.

use super::cluster::{BROKEN, Cluster, Topology, address_of};
use super::goals::Goal;
use super::host::Machine;
use super::site::Site;
use super::{State, World};
use quorate_model::keys::FIRST;
use quorate_model::kubernetes::StaticPod;
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::v1::{ClusterKey, RotationIntent};
use std::collections::BTreeSet;

/// The first difference.
pub type Verdict = Result<(), String>;

macro_rules! require {
    ($holds:expr, $($otherwise:tt)*) => {
        if !$holds {
            return Err(format!($($otherwise)*));
        }
    };
}

/// For a goal that leaves the cluster as it was: a value for each of its nodes that must have changed once the goal is met.
pub fn evidence(goal: &Goal, cluster: &Cluster, world: &World) -> BTreeSet<String> {
    let of = |nodes: &[String], value: fn(&Machine) -> String| {
        let line = |name: &String| format!("{name} has {}", world.machine(name, |it| value(it)));
        nodes.iter().map(line).collect()
    };
    if let Goal::Reboot(nodes) = goal {
        // The coordinator may not know yet that a node has just booted, and then takes that boot for the reboot.
        let now = world.now_ms();
        let mut nodes = nodes.clone();
        nodes.retain(|name| world.machine(name, |it| now >= it.excused_until));
        of(&nodes, |it| format!("boot {}", it.boots))
    } else if let Goal::Drill(_, node) = goal {
        of(std::slice::from_ref(node), |it| {
            format!("drill {:?}", it.drill)
        })
    } else if *goal == Goal::Renewal {
        let nodes = [cluster.members(), cluster.servers()].concat();
        of(&nodes, |it| format!("certificates from {}", it.issued_unix))
    } else {
        BTreeSet::new()
    }
}

/// What must hold when an operation is reported as done. Workers that were away may be left behind.
pub fn is_met(cluster: &Cluster, world: &World) -> Verdict {
    world.settle();
    let state = world.lock();
    let wanted = BTreeSet::from_iter(cluster.members());
    let voters = state.own_members().filter(|it| !it.learner);
    let voters: BTreeSet<String> = voters.map(|it| it.name.clone()).collect();
    require!(
        voters == wanted,
        "the voters are {voters:?}, not {wanted:?}"
    );
    for name in cluster.servers() {
        server_is_current(cluster, &state.model.nodes[&name])?;
    }
    for name in &cluster.removed {
        let machine = &state.model.nodes[name];
        let is_clean = machine.etcd.data.is_none() && machine.markers.cluster_id.is_empty();
        require!(machine.gone || is_clean, "{name} was not reset");
    }
    for name in &cluster.nodes {
        let machine = &state.model.nodes[name];
        let wear = &state.model.nodes[name].wear;
        let is_patched = wear.updates.is_none() && wear.outdated_boot != Some(machine.boots);
        require!(is_patched && !wear.needs_repair(), "{name} has {wear:?}");
    }
    if let Some(name) = &cluster.drained {
        let object = state.model.kubernetes.nodes.get(name);
        let is_drained = object.is_some_and(|it| it.node.unschedulable && it.pods == 0);
        require!(is_drained, "{name} is not drained");
    }
    keys_are_rotated(
        cluster,
        &state,
        &[cluster.members(), cluster.servers()].concat(),
    )
}

/// These nodes accept the keys that the last request has left, and each other's.
fn keys_are_rotated(cluster: &Cluster, state: &State, nodes: &[String]) -> Verdict {
    let (model, (intent, keys)) = (&state.model, &cluster.rotated);
    let takes_part = |it: &Machine| nodes.contains(&it.name);
    for key in keys {
        let mut accepted = model.accepted_keys(*key, takes_part);
        let mut has_old = accepted.remove(FIRST);
        if *key == ClusterKey::Encryption {
            // The section has added a key. All old keys stay, but no Secret is under them.
            let old = accepted.pop_first();
            has_old = old == Some(model.kubernetes.keys.used(*key));
        }
        let wanted = (
            *intent != RotationIntent::Complete,
            usize::from(*intent != RotationIntent::RollBack),
        );
        require!(
            (has_old, accepted.len()) == wanted,
            "the new {key:?} are {accepted:?}, and the old one is in use: {has_old}"
        );
    }
    let refused = keys.first().and_then(|_| model.refused_key(takes_part));
    refused.map_or(Ok(()), Err)
}

fn server_is_current(cluster: &Cluster, machine: &Machine) -> Verdict {
    let name = &machine.name;
    let serves_endpoint = !machine.etcd.runs() || machine.serving.contains(&cluster.host());
    require!(serves_endpoint, "{name} does not serve the endpoint");
    let pod = machine.kubeadm.static_pods.get(&StaticPod::ApiServer);
    let version = pod.map_or(&machine.etcd.version, |it| &it.version);
    require!(version == cluster.version, "{name} runs {version:?}");
    if cluster.has_kubernetes() && !cluster.broken {
        let config = pod.map(|it| it.config.as_str());
        let flag = cluster.flag.as_deref().unwrap_or_default();
        let has_flag = config.is_some_and(|it| it.contains(flag) && !it.contains(BROKEN));
        require!(has_flag, "the API server of {name} has {config:?}");
    }
    Ok(())
}

/// What must hold after the faults: a cluster that was shut down is stopped entirely, and any other runs entirely.
pub fn is_settled(cluster: &Cluster, world: &World) -> Verdict {
    is_met(cluster, world)?;
    let (state, runs) = (world.lock(), !cluster.stopped);
    // Nothing removes orphaned members while the cluster is shut down.
    let mut listed = state.model.members().iter();
    let has_orphan = runs && listed.any(|it| state.orphans.contains(&it.id));
    require!(
        !has_orphan,
        "a member that was added by hand is still there"
    );
    let epoch = world.active_site().map(Site::epoch).unwrap_or_default();
    let members = cluster.members();
    let others = cluster.kubernetes_nodes();
    for name in members.iter().chain(&others) {
        let machine = &state.model.nodes[name];
        let follows = machine.epoch >> EPOCH_RESTORE_SHIFT == epoch >> EPOCH_RESTORE_SHIFT;
        require!(follows, "{name} has not found the coordinator");
        let marked = !machine.markers.stopped.is_empty();
        require!(marked != runs, "{name} is marked as stopped: {marked}");
        let etcd = machine.etcd.runs();
        let kubelet = machine.kubeadm.kubelet_runs();
        let wanted = (
            runs && members.contains(name),
            runs && others.contains(name),
        );
        require!(
            (etcd, kubelet) == wanted,
            "{name} runs etcd: {etcd}, and a kubelet: {kubelet}"
        );
    }
    keys_are_rotated(cluster, &state, &cluster.nodes)?;
    let leads = state.model.etcd().is_some_and(|it| it.leader.is_some());
    require!(leads == runs, "etcd has a leader: {leads}");
    if runs && cluster.has_kubernetes() {
        api_is_whole(cluster, &state)?;
        nodes_are_in_service(cluster, &state)?;
    }
    Ok(())
}

/// Every API server serves, knows every external etcd member, and is in every load balancer.
fn api_is_whole(cluster: &Cluster, state: &State) -> Verdict {
    let servers = BTreeSet::from_iter(cluster.servers());
    let url = |name: &String| format!("https://{}:2379", address_of(name));
    let urls = BTreeSet::from_iter(cluster.members().iter().map(url));
    for name in &servers {
        require!(
            state.model.api_ready(name),
            "the API server of {name} does not serve"
        );
        // An order that has failed between the manifest and the marker is repeated.
        let machine = &state.model.nodes[name];
        for used in [&machine.kubeadm.etcd_servers, &machine.markers.etcd_servers] {
            let follows =
                cluster.topology == Topology::Stacked || urls == BTreeSet::from_iter(used.clone());
            require!(follows, "the API server of {name} uses {used:?}");
        }
    }
    for name in &cluster.nodes {
        let machine = &state.model.nodes[name];
        for view in machine.balancer.iter().chain(&machine.local_proxy) {
            let listed = BTreeSet::from_iter(view.backends.iter().map(|it| it.name.clone()));
            require!(
                view.running && listed == servers,
                "{name} forwards to {listed:?}"
            );
        }
    }
    Ok(())
}

fn nodes_are_in_service(cluster: &Cluster, state: &State) -> Verdict {
    let objects = &state.model.kubernetes.nodes;
    let wanted = cluster.kubernetes_nodes();
    let names = BTreeSet::from_iter(objects.keys());
    require!(
        names == BTreeSet::from_iter(&wanted),
        "the Nodes are {names:?}"
    );
    for (name, object) in objects {
        let machine = &state.model.nodes[name];
        let version = &object.node.kubelet_version;
        let takes_pods = object.takes_pods() && !machine.fence.is_frozen();
        require!(takes_pods, "{name} takes no pods");
        require!(
            version == cluster.version,
            "the kubelet of {name} runs {version}"
        );
        require!(
            !machine.markers.cluster_id.is_empty(),
            "{name} is not adopted"
        );
        for used in [&machine.kubeadm.endpoint, &machine.kubeadm.proxy_endpoint] {
            let host = used.split(':').next().unwrap_or_default();
            require!(
                host == cluster.host() || host == LOCAL_PROXY.0,
                "{name} uses {used}"
            );
        }
    }
    require!(!state.pod_runs_on().is_empty(), "the pod runs nowhere");
    Ok(())
}

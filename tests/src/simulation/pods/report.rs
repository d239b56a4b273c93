//! What the agent of a control plane reports about the other nodes.

use super::api::Api;
use super::machine::Machine;
use quorate_proto::v1::*;

const ETCD_CLUSTER: u64 = 7;

/// `api` is `None` if it is unreachable. `suspects` are the nodes that the coordinator has asked about.
pub fn of(
    at: usize,
    now: u64,
    machines: &[Machine],
    api: Option<&Api>,
    members: &[EtcdMember],
    suspects: &[String],
) -> NodeReport {
    let connected = |other: &Machine| machines[at].reaches_others(now) && other.reaches_others(now);
    let others = machines.iter().zip(members);
    let away = others.filter(|(machine, _)| machine.at != at && !connected(machine));
    NodeReport {
        etcd: Some(EtcdView {
            running: true,
            cluster_id: ETCD_CLUSTER,
            member_id: members[at].id,
            applied_index: now,
            linearizable: api.is_some(),
            members: api.map(|_| members.to_vec()).unwrap_or_default(),
            alarms_known: true,
            peers_known: !suspects.is_empty(),
            peers_away: away.map(|(_, member)| member.id).collect(),
            ..EtcdView::default()
        }),
        kube: api.map(|api| kube(now, machines, api, suspects)),
        ..NodeReport::default()
    }
}

fn kube(now: u64, machines: &[Machine], api: &Api, suspects: &[String]) -> KubeView {
    let nodes = machines.iter().map(|machine| KubeNode {
        name: machine.name.clone(),
        ready: api.is_ready(machine.at, now),
        ..KubeNode::default()
    });
    let suspected = machines.iter().filter(|it| suspects.contains(&it.name));
    let lives = suspected.map(|machine| {
        let tainted = api.nodes[machine.at].tainted;
        let to_free = tainted && api.pod.node == Some(machine.at);
        NodeLife {
            name: machine.name.clone(),
            lease_unix_us: api.lease_us(machine.at),
            ready: api.is_ready(machine.at, now),
            tainted,
            terminating: 0,
            to_free: u32::from(to_free),
        }
    });
    KubeView {
        api_ready: true,
        nodes_known: true,
        nodes: nodes.collect(),
        lives: lives.collect(),
        ..KubeView::default()
    }
}

//! What orders do to the world's etcd.

use super::{Node, State};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::collections::BTreeSet;

pub fn change(
    state: &mut State,
    name: &str,
    action: &Action,
    order: &Order,
) -> Result<(), Problem> {
    match action {
        Action::Init(_) => {
            state.next_id = 1;
            state.members = vec![EtcdMember {
                id: 1,
                name: name.to_owned(),
                peer_urls: vec![peer_url(order)],
                ..EtcdMember::default()
            }];
        }
        Action::AddMember(a) => {
            let there = |m: &EtcdMember| m.peer_urls.contains(&a.peer_url);
            if !state.members.iter().any(there) {
                state.next_id += 1;
                state.members.push(EtcdMember {
                    id: state.next_id,
                    peer_urls: vec![a.peer_url.clone()],
                    learner: true,
                    ..EtcdMember::default()
                });
            }
        }
        Action::StartMember(a) => {
            if let Some(member) = state.members.iter_mut().find(|m| m.id == a.member_id) {
                member.name = name.to_owned();
            }
        }
        Action::PromoteMember(a) => {
            let member = state.members.iter_mut().find(|m| m.id == a.member_id);
            match member.filter(|m| !m.name.is_empty()) {
                Some(member) => member.learner = false,
                None => return Err(Problem::new("learner-not-ready", "not started")),
            }
        }
        Action::RemoveMember(a) => {
            remove(state, name, a)?;
        }
        Action::Preflight(_)
        | Action::Install(_)
        | Action::CreateAuthority(_)
        | Action::ExportJoinMaterial(_)
        | Action::PrepareMember(_)
        | Action::FinishMember(_)
        | Action::JoinWorker(_)
        | Action::ConfigureLoadBalancer(_)
        | Action::ApplyManifests(_)
        | Action::ConfigureNode(_)
        | Action::DeleteNode(_)
        | Action::Reset(_)
        | Action::SignClient(_)
        | Action::Check(_)
        | Action::SetServingNames(_)
        | Action::ProbeEndpoint(_)
        | Action::SetClusterEndpoint(_)
        | Action::SetNodeEndpoint(_)
        | Action::RestartKubeProxy(_)
        | Action::RenewCertificates(_)
        | Action::DrainNode(_)
        | Action::StopServing(_)
        | Action::TakeSnapshot(_)
        | Action::SendSnapshot(_)
        | Action::TaintNode(_)
        | Action::UntaintNode(_)
        | Action::CheckStorage(_)
        | Action::TakeDown(_)
        | Action::Measure(_)
        | Action::ReplacePod(_)
        | Action::TryPorts(_)
        | Action::StopNode(_)
        | Action::StartNode(_)
        | Action::UploadConfig(_)
        | Action::ApproveServing(_) => {}
        Action::RecoverMember(a) => recover(state, name, a),
        Action::HandOver(a) => drop(state.handed_over.insert(a.leader)),
    }
    Ok(())
}

/// As etcd and the agent before it: never below a quorum of those that run, never by the member itself.
fn remove(state: &mut State, via: &str, order: &RemoveMember) -> Result<(), Problem> {
    let Some(target) = state.members.iter().find(|m| m.id == order.member_id) else {
        return Ok(());
    };
    assert!(target.peer_urls.contains(&order.peer_url));
    if !target.learner {
        assert!(!order.learner_only && target.name != via);
        let voters = || state.members.iter().filter(|m| !m.learner);
        let listed: BTreeSet<u64> = voters().map(|m| m.id).collect();
        assert_eq!(listed, order.expected_voters.iter().copied().collect());
        let lives = |m: &&EtcdMember| {
            let node = state.nodes.get(&m.name);
            m.id != order.member_id && node.is_some_and(|it| it.alive && it.etcd_started)
        };
        assert!(
            voters().filter(lives).count() > (listed.len() - 1) / 2,
            "no quorum"
        );
    }
    state.members.retain(|m| m.id != order.member_id);
    Ok(())
}

/// As the agent: once for each recovery. Whoever else runs then would form the old quorum again, or has joined already.
fn recover(state: &mut State, name: &str, order: &RecoverMember) {
    if !state.recovered.insert(order.recovery.clone()) {
        return;
    }
    if !order.snapshot.is_empty() {
        state.restored.push(order.snapshot.clone());
    }
    let runs = |(other, node): (&String, &Node)| node.alive && node.etcd_started && other != name;
    assert!(!state.nodes.iter().any(runs), "another member runs");
    state.members.retain(|m| m.name == name && !m.learner);
    assert_eq!(state.members.len(), 1, "{name} was a member");
}

fn peer_url(order: &Order) -> String {
    let address = order.node.as_ref().map(|n| n.address.clone());
    format!("https://{}:2380", address.unwrap_or_default())
}

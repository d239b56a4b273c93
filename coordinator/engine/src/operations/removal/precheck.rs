//! The reasons to refuse a removal before anything changes.

use super::command;
use quorate_planner::health::{self, Presence, presence};
use quorate_planner::model::{DesiredState, Facts, NodeName, Publishing, Rejoin, Removal};
use quorate_planner::safety;
use quorate_planner::safety::quorum;
use quorate_planner::safety::quorum::Replacement;
use quorate_proto::coordinators::agent_status;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::SpecNode;
use quorate_spec::file::Mode;
use quorate_state::ClusterRecord;

pub struct Case<'a> {
    pub record: &'a ClusterRecord,
    pub desired: &'a DesiredState,
    pub facts: &'a Facts,
    pub removal: &'a Removal,
    pub node: &'a SpecNode,
}

pub fn refusals(case: &Case<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(reachability(case));
    match case.removal.rebuilds_member() {
        true => problems.extend(not_installed(case)),
        false => problems.extend(endpoint(case)),
    }
    problems.extend(balancer(case));
    problems.extend(quorum(case));
    problems.extend(last_control_plane(case));
    problems.extend(coordinators(case));
    problems.extend(halted_rollout(case));
    problems
}

pub fn name<'a>(case: &'a Case<'_>) -> &'a str {
    &case.node.config.name
}

fn coordinators(case: &Case<'_>) -> Option<Problem> {
    let reason = safety::outage::removal_costs_coordinators(case.facts, &case.removal.node)
        .filter(|_| case.removal.removes_coordinator(case.facts))?;
    let (code, next) = match reason.is_quorum_loss() {
        true => (
            Code::RefusedQuorumLoss,
            "bring back or remove the lost coordinators first: quorate coordinator list",
        ),
        false => (
            Code::RefusedCoordinators,
            "as an admin, add another first: quorate coordinator add NODE",
        ),
    };
    Some(
        Problem::new(code, reason.to_string())
            .at(name(case))
            .next(next),
    )
}

/// A replacement would join with the version and the settings that the rollout has failed to bring to the others.
fn halted_rollout(case: &Case<'_>) -> Option<Problem> {
    (case.removal.replacement.is_some() && case.desired.update.is_halted()).then(|| {
        let what = "no node can be replaced while the cluster file has not reached the control planes";
        Problem::new(Code::RefusedChange, what)
            .because("the last apply ended early, and the new node would join with its version and settings")
            .next(format!(
                "apply that file again or apply the earlier one; if this node blocks that, remove it first: quorate node remove {}",
                name(case)
            ))
    })
}

/// A node that joins again is first brought to the cluster file's installation, which its preflight checks refuse while it runs.
fn not_installed(case: &Case<'_>) -> Option<Problem> {
    let name = name(case);
    let node = case.desired.node(&case.removal.node)?;
    (!health::can_rejoin(case.facts, node)).then(|| {
        Problem::new(
            Code::RefusedRepair,
            format!("the etcd member of {name} cannot be rebuilt in place"),
        )
        .at(name)
        .because("the node has been reset, lacks a change of the cluster file, or has not reported")
        .next(format!("quorate node replace {name}"))
    })
}

/// Checks that `--dead` matches the node's actual state.
fn reachability(case: &Case<'_>) -> Option<Problem> {
    let name = name(case);
    let node = case.desired.node(&case.removal.node)?;
    match (presence(case.facts, node), case.removal.dead) {
        (Presence::Present | Presence::Unknown, true) => Some(
            Problem::new(
                Code::RefusedAlive,
                format!("{name} is not dead: its agent is responding"),
            )
            .at(name)
            .next(format!(
                "remove it gracefully, without --dead: {}",
                command::resume(case.removal)
            )),
        ),
        (Presence::Unreachable, false) => Some(
            Problem::new(Code::RefusedAway, format!("{name} cannot be reached"))
                .at(name)
                .because("its agent is not connected, so it can be neither drained nor reset")
                .next(format!(
                    "{}; if the machine will not come back: {} --dead",
                    agent_status(name),
                    command::resume(case.removal)
                )),
        ),
        (Presence::Present | Presence::Unknown, false)
        | (Presence::Unreachable, true)
        | (Presence::Clean, _) => None,
    }
}

/// Refuses to remove the node that the cluster's endpoint points to.
fn endpoint(case: &Case<'_>) -> Option<Problem> {
    let config = &case.node.config;
    let endpoint = case.record.spec.cluster.endpoint.as_ref()?;
    [&config.name, &config.address]
        .contains(&&endpoint.host)
        .then(|| {
            let cluster = &case.record.name;
            Problem::new(
                Code::RefusedEndpoint,
                format!("the cluster's endpoint is {}'s own address", config.name),
            )
            .at(endpoint.host.clone())
            .because("every client would lose access to the cluster")
            .next(format!(
                "move the endpoint first: quorate endpoint rotate --cluster {cluster} HOST:PORT"
            ))
        })
}

fn balancer(case: &Case<'_>) -> Option<Problem> {
    let spec = &case.record.spec;
    let last = case.node.config.load_balancer && spec.balancers().count() == 1;
    let is_used = spec.mode == Mode::Managed || spec.publishing != Publishing::Off;
    (is_used && last && case.removal.replacement.is_none()).then(|| {
        Problem::new(
            Code::RefusedLoadBalancer,
            format!("{} is the last load balancer", name(case)),
        )
        .at(name(case))
        .next("add another node with the role load-balancer to the cluster file, and apply it")
    })
}

fn quorum(case: &Case<'_>) -> Option<Problem> {
    if !case.record.spec.holds_etcd(&case.node.config) {
        return None;
    }
    let Ok(members) = case.facts.member_list() else {
        return Some(no_quorum(case));
    };
    let peer_url = case.node.peer_url();
    let target = members.iter().find(|it| it.peer_url == peer_url)?;
    if target.learner {
        return None;
    }
    let voters = members.iter().filter(|it| !it.learner).count();
    let others = safety::other_live_voters(members, target.id);
    let another = case.removal.replacement.as_ref() != Some(&case.removal.node);
    let successor = case.removal.replacement.is_some() && another;
    let joins_first =
        quorum::replacement(voters, others, safety::can_vote(target)) == Replacement::JoinFirst;
    let joins = successor && joins_first && quorum::can_add(voters, others + 1);
    if quorum::can_remove(voters, others) || joins {
        return None;
    }
    Some(quorum_loss(case, voters, others))
}

fn quorum_loss(case: &Case<'_>, voters: usize, healthy: usize) -> Problem {
    let name = name(case);
    let cluster = &case.record.name;
    let remaining = voters - 1;
    let needed = quorum::quorum(voters - 1);
    let (what, next) = match remaining {
        0 => (
            format!("{name} is the last voter, and removing it would destroy the cluster's data"),
            match &case.removal.rejoin {
                Some(Rejoin::AtAddress(address)) => {
                    format!("move it with its data: quorate cluster recover --address {address}")
                }
                Some(Rejoin::Member) | None => {
                    format!("replace it instead: quorate node replace {name} NEW")
                }
            },
        ),
        _ => (
            format!(
                "without {name}, {healthy} of {remaining} voters would be healthy; {needed} are needed"
            ),
            format!("restore the other members first: quorate status {cluster}"),
        ),
    };
    Problem::new(Code::RefusedQuorumLoss, what)
        .at(name)
        .next(next)
}

/// The refusal when no member returns a member list that a majority agrees on.
fn no_quorum(case: &Case<'_>) -> Problem {
    let members: Vec<&SpecNode> = case.record.spec.etcd_members().collect();
    let answers = |node: &&&SpecNode| {
        let name = NodeName(node.config.name.clone());
        case.facts.node(&name).etcd_running.is(&true)
    };
    let answering = members.iter().filter(answers).count();
    Problem::new(
        Code::RefusedQuorumLoss,
        format!(
            "{answering} of {} voters respond; {} are needed to remove a member",
            members.len(),
            quorum::quorum(members.len())
        ),
    )
    .at(case.record.name.clone())
    .because("etcd cannot change its membership without a quorum")
    .next(format!(
        "restore the failed members: quorate status {0}; if they will not come back: quorate cluster recover {0} --without NODE,NODE",
        case.record.name
    ))
}

/// With external etcd, the quorum does not protect the last control plane, which has the only copy of the Kubernetes CAs.
fn last_control_plane(case: &Case<'_>) -> Option<Problem> {
    let spec = &case.record.spec;
    let removal = case.removal;
    let stays = |it: &NodeName| {
        *it != removal.node && !(removal.dead && removal.replacement.as_ref() == Some(it))
    };
    let last = !case.desired.control_planes().any(|it| stays(&it.name));
    (spec.has_external_etcd() && case.node.config.member && last).then(|| {
        let name = name(case);
        Problem::new(
            Code::RefusedLastControlPlane,
            format!("{name} is the last control plane"),
        )
        .at(name)
        .because("it has the only copy of the Kubernetes CAs")
        .next(format!(
            "while it runs, replace it with another machine: quorate node replace {name} NEW"
        ))
    })
}

//! Fixtures and helpers for tests. Node `n` is named "n{n}" and has the address 10.0.0.n.

use crate::model::*;
use crate::{controllers, operations, round};
use std::collections::BTreeSet;

pub const NOW: Time = Time(1_000_000);

pub const SOAK_MS: u64 = 5_000;

/// What one test case changes in the fixture.
pub type Edit = fn(&mut Facts, &mut DesiredState);

pub fn ago(ms: u64) -> Time {
    Time(NOW.0 - ms)
}

pub fn names(nodes: &[&str]) -> BTreeSet<NodeName> {
    nodes.iter().copied().map(name).collect()
}

pub fn name(text: &str) -> NodeName {
    NodeName(text.to_owned())
}

pub fn peer_url(n: usize) -> String {
    format!("https://10.0.0.{n}:2380")
}

pub fn desired_node(n: usize) -> DesiredNode {
    DesiredNode {
        name: name(&format!("n{n}")),
        address: format!("10.0.0.{n}"),
        control_plane: true,
        worker: false,
        balancer: false,
        peer_url: peer_url(n),
        zone: None,
        etcd: EtcdPlacement::Stacked,
        markers: DesiredMarkers {
            preflight: Digest("p".into()),
            install: Digest("i".into()),
            ..DesiredMarkers::default()
        },
    }
}

pub fn joiner() -> DesiredNode {
    desired_node(9)
}

pub fn desired(members: usize) -> DesiredState {
    DesiredState {
        distribution: Distribution::Etcd,
        balancing: Balancing::None,
        virtual_ip: None,
        node_local: false,
        switching_nodes: false,
        as_adopted: false,
        nodes: (1..=members).map(desired_node).collect(),
        manifests: None,
        endpoint: DesiredEndpoint::default(),
        operation: None,
        suspended_endpoint_rotation: None,
        dead_nodes: DeadNodeSettings::default(),
        storage: false,
        orphans_after_ms: crate::membership::orphans::DEFAULT_DELAY_MS,
        update: DesiredUpdate::default(),
        volumes: DesiredVolumes::default(),
        services: DesiredServices::default(),
    }
}

pub fn kubeadm(control_planes: usize) -> DesiredState {
    DesiredState {
        distribution: Distribution::Kubeadm,
        ..desired(control_planes)
    }
}

pub fn voter(n: usize) -> Member {
    Member {
        id: n as u64,
        name: Some(format!("n{n}")),
        peer_url: peer_url(n),
        learner: false,
        seen_since: Time(0),
        health: Observed::Known(MemberHealth {
            serving: true,
            leader: 1,
            term: 5,
            applied: 5_000,
            db_size: 1_000_000,
            db_quota: crate::safety::DEFAULT_DB_QUOTA,
            alarms: vec![],
        }),
    }
}

pub fn learner(n: usize, started: bool) -> Member {
    Member {
        name: started.then(|| format!("n{n}")),
        learner: true,
        health: Observed::Unknown,
        ..voter(n)
    }
}

pub fn fresh_node() -> NodeFacts {
    NodeFacts {
        enrolled: true,
        connected: true,
        // The node counts as unreachable as soon as a test disconnects it.
        last_seen: Time(0),
        seen_since_start: true,
        markers: Observed::Known(Markers::default()),
        etcd_running: Observed::Known(false),
        ..NodeFacts::default()
    }
}

/// A node whose agent has not yet reconnected to a coordinator that has just restarted.
pub fn reconnecting_node() -> NodeFacts {
    NodeFacts {
        enrolled: true,
        last_seen: NOW,
        ..NodeFacts::default()
    }
}

/// An installed machine that holds nothing of the cluster.
pub fn installed_node() -> NodeFacts {
    let mut node = fresh_node();
    let markers = markers_mut(&mut node);
    (markers.preflight, markers.install) = (Digest("p".into()), Digest("i".into()));
    node
}

pub fn prepared_node() -> NodeFacts {
    let mut node = installed_node();
    let markers = markers_mut(&mut node);
    (markers.claimed, markers.prepared) = (true, true);
    node
}

pub fn as_worker(mut node: NodeFacts) -> NodeFacts {
    markers_mut(&mut node).worker = true;
    node
}

/// A running HAProxy that has the desired configuration, with the backends that it lists and those that are up.
pub fn haproxy(listed: &[&str], up: &[&str]) -> Observed<BalancerFacts> {
    Observed::Known(BalancerFacts {
        running: true,
        current: true,
        members: names(listed),
        up: names(up),
        ..BalancerFacts::default()
    })
}

/// A running load balancer with these backends.
pub fn balancer_node(backends: &[&str]) -> NodeFacts {
    NodeFacts {
        balancer: haproxy(backends, &[]),
        ..prepared_node()
    }
}

pub fn member_node(bootstrap_node: bool) -> NodeFacts {
    let mut node = prepared_node();
    node.etcd_running = Observed::Known(true);
    node.api_ready = Observed::Known(true);
    let markers = markers_mut(&mut node);
    (markers.ca, markers.bootstrapped) = (bootstrap_node, bootstrap_node);
    markers.finished = true;
    node
}

/// A cluster of healthy voters that has long been stable.
pub fn healthy(voters: usize) -> Facts {
    let node = |n| (desired_node(n).name, member_node(n == 1));
    Facts {
        nodes: (1..=voters).map(node).collect(),
        bootstrap_node: Some(name("n1")),
        etcd: EtcdFacts {
            list: MemberList::Known((1..=voters).map(voter).collect()),
            stable_since: Some(Time(0)),
            ..EtcdFacts::default()
        },
        ..Facts::default()
    }
}

pub fn worker(n: usize) -> DesiredNode {
    DesiredNode {
        control_plane: false,
        worker: true,
        ..desired_node(n)
    }
}

pub fn balancer(n: usize) -> DesiredNode {
    DesiredNode {
        control_plane: false,
        balancer: true,
        ..desired_node(n)
    }
}

pub fn address(host: &str, port: u16) -> Address {
    Address {
        host: host.into(),
        port,
    }
}

/// A rotation to an external load balancer.
pub fn rotation(from: Address, to: Address, stage: EndpointRotationStage) -> EndpointRotation {
    EndpointRotation {
        target: to,
        previous: Some(from),
        stage,
        soak_ms: SOAK_MS,
        external: true,
        ..EndpointRotation::default()
    }
}

/// A removal that has just begun.
pub fn removal(node: &str) -> Removal {
    Removal::new(name(node), "id".into())
}

/// The reboot of one node, whose boot ID was "boot" at the request.
pub fn reboot(node: &str, stage: MaintenanceStage) -> ActiveOperation {
    let node = MaintainedNode {
        name: name(node),
        boot_id: "boot".into(),
        stage,
    };
    ActiveOperation::Maintenance(NodeMaintenance::new(Maintenance::Reboot, vec![vec![node]]))
}

/// The membership lock, taken just now for node `n`.
pub fn lock(kind: ChangeKind, n: usize) -> MembershipChange {
    MembershipChange::new(kind, &name(&format!("n{n}")), &peer_url(n), NOW)
}

/// The lock of a join that has started node `n`'s etcd.
pub fn started_join(n: usize, since: Time) -> MembershipChange {
    MembershipChange {
        since,
        started: true,
        ..lock(ChangeKind::Join, n)
    }
}

pub fn running(node: &str, kind: StepKind) -> RunningStep {
    running_via(node, kind, node)
}

pub fn running_via(on: &str, kind: StepKind, subject: &str) -> RunningStep {
    RunningStep {
        on: name(on),
        kind,
        subject: name(subject),
    }
}

/// A step failure whose backoff has just ended.
pub fn failure(node: &str, kind: StepKind, attempts: u32) -> StepFailure {
    StepFailure {
        subject: name(node),
        kind,
        attempts,
        last_error: "failed".into(),
        retry_at: NOW,
        permanent: false,
    }
}

/// Adds a node to the cluster file, and what is `known` of it to the facts.
pub fn add_node(
    facts: &mut Facts,
    desired: &mut DesiredState,
    node: DesiredNode,
    known: NodeFacts,
) {
    facts.nodes.insert(node.name.clone(), known);
    desired.nodes.push(node);
}

pub fn node_mut<'a>(facts: &'a mut Facts, node: &str) -> &'a mut NodeFacts {
    facts.nodes.get_mut(&name(node)).expect("a known node")
}

pub fn disconnect(facts: &mut Facts, node: &str) {
    node_mut(facts, node).connected = false;
}

/// Records a step failure whose backoff has just ended.
pub fn fail(facts: &mut Facts, node: &str, kind: StepKind, attempts: u32) {
    facts.failures.push(failure(node, kind, attempts));
}

pub fn known_mut<T>(observed: &mut Observed<T>) -> &mut T {
    let Observed::Known(value) = observed else {
        panic!("the value is unknown");
    };
    value
}

pub fn markers_mut(node: &mut NodeFacts) -> &mut Markers {
    known_mut(&mut node.markers)
}

pub fn members_mut(facts: &mut Facts) -> &mut Vec<Member> {
    let MemberList::Known(members) = &mut facts.etcd.list else {
        panic!("the member list is unknown");
    };
    members
}

pub fn health_mut(facts: &mut Facts, index: usize) -> &mut MemberHealth {
    known_mut(&mut members_mut(facts)[index].health)
}

pub fn set_leader(facts: &mut Facts, id: u64) {
    for member in members_mut(facts) {
        known_mut(&mut member.health).leader = id;
    }
}

pub fn kinds(steps: &[Step]) -> Vec<StepKind> {
    steps.iter().map(Step::kind).collect()
}

pub fn inputs<'a>(facts: &'a Facts, desired: &'a DesiredState, now: Time) -> Inputs<'a> {
    Inputs::new(facts, desired, now)
}

/// The decision of the active operation.
pub fn decide(facts: &Facts, desired: &DesiredState, now: Time) -> Decision {
    let cx = inputs(facts, desired, now);
    operations::active(cx).next(cx)
}

pub fn controller_steps(facts: &Facts, desired: &DesiredState) -> Vec<Step> {
    controllers::steps(inputs(facts, desired, NOW), &BTreeSet::new())
}

pub fn outcome(facts: &Facts, desired: &DesiredState) -> Outcome {
    round::next(facts, desired, NOW).outcome
}

pub fn stuck_on(node: &str) -> Outcome {
    Outcome::Stuck(vec![name(node)])
}

pub fn next_membership(facts: &Facts, desired: &DesiredState, now: Time) -> MembershipDecision {
    round::next(facts, desired, now).membership
}

/// The removal that begins: its kind, the member, whether the member must be unstarted, and whether it votes.
pub fn begun_removal(
    facts: &Facts,
    desired: &DesiredState,
) -> Option<(ChangeKind, u64, bool, bool)> {
    let MembershipDecision::Begin(change, step) = next_membership(facts, desired, NOW) else {
        return None;
    };
    let MembershipStep::Remove {
        member,
        unstarted,
        voter,
        ..
    } = step
    else {
        return None;
    };
    Some((change.kind, member, unstarted, voter.is_some()))
}

/// The debug form of a reason with bare node names, such as "Offline(n1)".
pub fn brief(reason: &WaitReason) -> String {
    let text = format!("{reason:?}");
    text.replace("NodeName(\"", "").replace("\")", "")
}

/// The decision on one line, such as "out(n1) Drain(n1)".
pub fn brief_decision(decision: &Decision) -> String {
    let out = decision
        .out_of_balancers
        .iter()
        .map(|it| format!("out({it})"));
    let steps = decision
        .steps
        .iter()
        .map(|it| format!("{:?}({})", it.kind(), it.subject()));
    let waits = decision.waits.iter().map(brief);
    let complete = decision.is_complete().then(|| "complete".to_owned());
    Vec::from_iter(out.chain(steps).chain(waits).chain(complete)).join(" ")
}

#[track_caller]
pub fn assert_waits(decision: MembershipDecision) {
    assert!(
        matches!(decision, MembershipDecision::Wait(_)),
        "{decision:?}"
    );
}

/// The next step of the change that holds the lock. Any other decision fails the test.
#[track_caller]
pub fn continued(decision: MembershipDecision) -> MembershipStep {
    let MembershipDecision::Continue(step) = decision else {
        panic!("the change does not continue: {decision:?}");
    };
    step
}

/// Asserts that the decision starts no step, and waits for this reason alone.
#[track_caller]
pub fn assert_blocked(decision: Decision, reason: WaitReason) {
    assert_eq!((decision.steps, decision.waits), (vec![], vec![reason]));
}

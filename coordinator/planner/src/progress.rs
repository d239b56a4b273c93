//! The phase and the status line that are displayed for each node.

use crate::controllers::external_etcd;
use crate::controllers::nodes::{Gate, preflight_gate};
use crate::model::{
    BalancerFacts, ChangeKind, DesiredNode, DesiredState, Facts, Inputs, MembershipDecision,
    NodeName, Phase, StepKind, Time, WaitReason,
};
use crate::{etcd_servers, health};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use strum_macros::{Display, EnumString};

/// The steps that serve the cluster's users, and say nothing about the node that runs them.
const UNSHOWN: [StepKind; 6] = [
    StepKind::TendDirectories,
    StepKind::TendClaims,
    StepKind::PublishServices,
    StepKind::UpdateServices,
    StepKind::WriteCertificate,
    StepKind::FitTraefik,
];
const ROUTINE: [StepKind; 2] = [StepKind::ConfigureBalancer, StepKind::ConfigureLocalProxy];

/// Marks the details that are hidden, delayed or replaced when progress is shown. `NodeProgress` holds it as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Display, EnumString)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Reason {
    /// The node imports images in the background. Any other detail of a ready node is a wait of the whole operation.
    Importing,
    /// The wait that follows every step that changes a node.
    NextReport,
    NoEndpoint,
    /// A rollout repeats this step on all nodes before and after each node's turn.
    Routine,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    pub phase: Phase,
    pub detail: String,
    pub reason: Option<Reason>,
    /// The wait can end without the operator, for example when a node returns, etcd heals or a backoff ends.
    #[serde(rename = "may_pass")]
    pub transient: bool,
    /// No step is running on the node. This is often just the moment between two steps.
    pub idle: bool,
}

pub fn all(
    facts: &Facts,
    desired: &DesiredState,
    membership: &MembershipDecision,
    now: Time,
) -> BTreeMap<NodeName, Progress> {
    let gate = preflight_gate(facts, desired, now);
    desired
        .nodes
        .iter()
        .map(|node| {
            (
                node.name.clone(),
                of_node(facts, node, membership, gate, now),
            )
        })
        .collect()
}

fn of_node(
    facts: &Facts,
    node: &DesiredNode,
    membership: &MembershipDecision,
    gate: Gate,
    now: Time,
) -> Progress {
    let name = &node.name;
    let known = facts.node(name);
    // Outside an apply, a joined node imports images in the background and stays ready.
    let imports =
        |kind| kind == StepKind::Install && !facts.verify_balancer && health::joined(facts, node);
    // The step that changes the node is shown before one that runs beside it, such as a drill's measurement.
    let running = facts
        .running
        .by_name(&name.0)
        .filter(|run| &run.subject == name)
        .filter(|run| !UNSHOWN.contains(&run.kind))
        .min_by_key(|run| !run.kind.properties().occupies_node || imports(run.kind));
    if let Some(run) = running {
        if imports(run.kind) && known.connected {
            return Progress::new(Phase::Ready, "importing images").because(Reason::Importing);
        }
        let step = run.kind.properties();
        return Progress {
            reason: ROUTINE.contains(&run.kind).then_some(Reason::Routine),
            ..Progress::new(step.phase, step.description)
        };
    }
    if !known.preflight_fatal.is_empty() && !health::joined(facts, node) {
        return Progress::new(Phase::Failed, known.preflight_fatal.join("; "));
    }
    if let Some(failure) = facts.failed(name) {
        return Progress::new(Phase::Failed, failure.last_error.clone());
    }
    if !known.enrolled {
        return Progress::waiting("not enrolled");
    }
    if !known.connected {
        return Progress::waiting("its agent is not connected");
    }
    if known.is_other_version {
        return Progress::waiting("its agent has another version than the coordinator");
    }
    if let Some(failure) = facts
        .failures
        .by_name(&name.0)
        .find(|t| t.retry_at > now && !imports(t.kind))
    {
        let seconds = failure.retry_at.since(now).div_ceil(1_000);
        return Progress::waiting(format!(
            "waiting to retry {} in {seconds} s after: {}",
            failure.kind.properties().description,
            failure.last_error.lines().next().unwrap_or_default()
        ));
    }
    if facts.unadopted.contains(name) {
        return Progress::waiting("waiting to be adopted");
    }
    if known.is_marked(|markers| markers.stopped) {
        return Progress::new(Phase::Stopped, "");
    }
    if health::joined(facts, node) && !facts.dirty.contains(name) {
        let is_empty = |it: &BalancerFacts| it.members.is_empty() && !it.retired;
        if facts.verify_balancer && node.balancer && known.balancer.known().is_some_and(is_empty) {
            let mut blocked = Progress::waiting("waiting for a backend");
            blocked.transient = false;
            return blocked;
        }
        return Progress::new(Phase::Ready, "");
    }
    if gate == Gate::Closed {
        let mut blocked = Progress::waiting("another node's preflight has fatal findings");
        blocked.transient = false;
        return blocked;
    }
    if node.holds_etcd() {
        return of_control_plane(facts, node, membership);
    }
    own_wait(facts, node).unwrap_or_else(|| {
        Progress::waiting("waiting for the cluster's endpoint").because(Reason::NoEndpoint)
    })
}

/// Why a node does not count as joined, although it may have joined long ago.
fn own_wait(facts: &Facts, node: &DesiredNode) -> Option<Progress> {
    let Some(markers) = facts.node(&node.name).markers.known() else {
        return Some(Progress::waiting("waiting for its next report").because(Reason::NextReport));
    };
    let has_joined = markers.finished || markers.worker || !(node.is_server() || node.worker);
    let must_rejoin =
        node.holds_etcd() && facts.member_list().is_ok() && facts.member(&node.peer_url).is_none();
    (node.balancer && has_joined && !must_rejoin)
        .then(|| Progress::waiting("waiting for its load balancer to be configured"))
}

fn of_control_plane(
    facts: &Facts,
    node: &DesiredNode,
    membership: &MembershipDecision,
) -> Progress {
    let reasons = Some(membership.waits())
        .filter(|it| !it.is_empty())
        .map(join);
    if let Some(change) = facts
        .membership_lock
        .as_ref()
        .filter(|it| it.node == node.name)
    {
        let detail = reasons.unwrap_or_else(|| between_steps(change.kind).to_owned());
        return Progress::idle(Phase::Join, detail);
    }
    if let MembershipDecision::Running(kind, other) = membership
        && !facts.node(&node.name).is_marked(|markers| markers.finished)
    {
        return Progress::waiting(match *kind == StepKind::RemoveMember {
            true => format!("waiting for the removal of {other}"),
            false => format!("waiting for {other} to join"),
        });
    }
    let detail = reasons.unwrap_or("waiting for its turn to join etcd".to_owned());
    own_wait(facts, node).unwrap_or_else(|| Progress::waiting(detail))
}

/// The status of the node that holds the membership lock, while no step is running.
fn between_steps(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Bootstrap => "bootstrapping the cluster",
        ChangeKind::Join => "joining etcd",
        ChangeKind::RemoveStale => "cleaning up its failed join",
        ChangeKind::RemoveOrphan => "removing the orphaned member",
        ChangeKind::Remove => "removing its etcd member",
        ChangeKind::Recover => "recovering the cluster",
    }
}

/// The reasons for waiting, on one line. A running step is left out, because its node's own line names it. So is what may
/// only seem wrong with a node because its state is unknown.
pub fn join(reasons: &[WaitReason]) -> String {
    use WaitReason::{ApiNotReady, BalancerOutdated, StateUnknown, StepRunning};
    let mut seen = BTreeSet::new();
    let is_news = |reason: &&WaitReason| {
        if let ApiNotReady(node) | BalancerOutdated(node) = reason {
            return !reasons.contains(&StateUnknown(node.clone()));
        }
        !matches!(reason, StepRunning(_))
    };
    let news = || reasons.iter().filter(is_news);
    let balancers = BTreeSet::from_iter(news().filter_map(|reason| {
        let BalancerOutdated(node) = reason else {
            return None;
        };
        Some(node.0.as_str())
    }));
    let several = Vec::from_iter(balancers.iter().copied()).join(", ");
    let texts =
        news().map(
            |reason| match matches!(reason, BalancerOutdated(_)) && balancers.len() > 1 {
                true => format!(
                    "the load balancers on {several} do not have the desired configuration yet"
                ),
                false => reason.to_string(),
            },
        );
    Vec::from_iter(texts.filter(|it| seen.insert(it.clone()))).join("; ")
}

impl Progress {
    pub fn new(phase: Phase, detail: impl Into<String>) -> Self {
        Progress {
            phase,
            detail: detail.into(),
            reason: None,
            transient: true,
            idle: false,
        }
    }

    pub fn idle(phase: Phase, detail: impl Into<String>) -> Self {
        Progress {
            idle: true,
            ..Progress::new(phase, detail)
        }
    }

    pub fn waiting(detail: impl Into<String>) -> Self {
        Progress::idle(Phase::Waiting, detail)
    }

    pub fn because(mut self, reason: Reason) -> Self {
        self.reason = Some(reason);
        self
    }
}

/// Says what control planes with external etcd wait for. One whose API server has yet to follow the members is not ready.
pub fn report_external_etcd(cx: Inputs<'_>, progress: &mut BTreeMap<NodeName, Progress>) {
    for node in cx.desired.control_planes().filter(|it| !it.holds_etcd()) {
        if let Some(line) = progress
            .get_mut(&node.name)
            .filter(|it| it.reason == Some(Reason::NoEndpoint))
            && let Err(wait) = external_etcd::join_step(cx, node)
        {
            *line = Progress::waiting(wait.to_string());
        }
    }
    for node in etcd_servers::due(cx) {
        if let Some(line) = progress
            .get_mut(&node.name)
            .filter(|it| it.phase == Phase::Ready)
        {
            let mut waits = vec![WaitReason::EtcdServersOutdated(node.name.clone())];
            waits.extend(etcd_servers::next(cx).waits);
            *line = Progress {
                transient: cx.facts.failed_nodes().next().is_none(),
                ..Progress::waiting(join(&waits))
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::model::{Facts, MembershipDecision, StepKind};
    use crate::testing::{ago, desired, failure, healthy, name, running, running_via};

    fn detail(facts: &Facts) -> String {
        let nodes = super::all(facts, &desired(3), &MembershipDecision::Settled, ago(500));
        nodes[&name("n3")].detail.clone()
    }

    #[test]
    fn a_measurement_does_not_hide_the_outage() {
        let mut facts = healthy(3);
        let measure = running_via("n1", StepKind::Measure, "n3");
        facts.running = vec![measure, running("n3", StepKind::TakeDown)].into();
        assert_eq!(detail(&facts), "taking it down temporarily");
    }

    #[test]
    fn only_a_step_that_rollouts_repeat_is_routine() {
        for (kind, reason) in [
            (StepKind::ConfigureBalancer, Some(super::Reason::Routine)),
            (StepKind::Drain, None),
        ] {
            let mut facts = healthy(3);
            facts.running = vec![running("n3", kind)].into();
            let nodes = super::all(&facts, &desired(3), &MembershipDecision::Settled, ago(500));
            assert_eq!(nodes[&name("n3")].reason, reason);
        }
    }

    #[test]
    fn a_former_member_does_not_wait_for_its_load_balancer() {
        let mut facts = healthy(3);
        let mut node = crate::testing::desired_node(3);
        node.balancer = true;
        assert!(super::own_wait(&facts, &node).is_some());
        facts.etcd = healthy(1).etcd;
        assert_eq!(super::own_wait(&facts, &node), None);
    }

    #[test]
    fn nothing_is_claimed_about_a_node_whose_state_is_unknown() {
        use crate::model::WaitReason::{ApiNotReady, BalancerOutdated, StateUnknown};
        let reasons = [
            BalancerOutdated(name("n1")),
            StateUnknown(name("n1")),
            ApiNotReady(name("n1")),
            ApiNotReady(name("n2")),
        ];
        let expected = "the state of n1 is unknown; kube-apiserver on n2 is not ready";
        assert_eq!(super::join(&reasons), expected);
    }

    #[test]
    fn outdated_load_balancers_share_a_sentence() {
        let reasons = ["n1", "n2"].map(|it| crate::model::WaitReason::BalancerOutdated(name(it)));
        let expected = "the load balancers on n1, n2 do not have the desired configuration yet";
        assert_eq!(super::join(&reasons), expected);
    }

    #[test]
    fn a_retry_names_its_step() {
        let mut facts = healthy(3);
        facts.failures = vec![failure("n3", StepKind::Drain, 1)].into();
        let expected = "waiting to retry draining the node in 1 s after: failed";
        assert_eq!(detail(&facts), expected);
    }
}

//! The invariants. They are checked against the true state of the model, the orders on the wire and the effects of those orders.
//!
//! This module uses nothing of the planner, so that it cannot share the planner's mistakes.

use quorate_model::JOIN_SECRET;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{AddMember, Order, OrderResult, PromoteMember, RemoveMember};
use std::collections::{BTreeMap, BTreeSet};
use ulid::Ulid;

/// The coordinator may not know yet of a voter that stopped this recently: it trusts a report for 6 s, and reports and orders are delayed
/// on the wire.
const NOT_YET_KNOWN_MS: u64 = 12_000;
/// A violation repeats with every check, so only the first ones are kept.
const KEPT: usize = 5;

/// The true state of one voter.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    pub member: u64,
    pub up: bool,
    pub down_for_ms: u64,
    /// A fault keeps it down, not quorate.
    pub excused: bool,
}

impl Voter {
    /// The voter as it was this long ago, or in a better state.
    pub fn earlier(&self, ms: u64) -> Voter {
        let down_for_ms = self.down_for_ms.saturating_sub(ms);
        Voter {
            down_for_ms,
            ..*self
        }
    }
}

/// The true state of one API server.
#[derive(Clone, Debug)]
pub struct ApiServer {
    pub name: String,
    pub serves: bool,
    /// When it last served.
    pub served_ms: u64,
    /// When a fault last kept it from serving.
    pub failed_ms: u64,
    /// When it last did not serve, for any reason.
    pub down_ms: u64,
    /// An order keeps it down, not a fault.
    pub taken_down: bool,
    /// Its machine is lost permanently.
    pub gone: bool,
}

impl ApiServer {
    /// Whether it has served since the order was decided on. One that had just recovered from a fault may have been known as down.
    fn is_known_to_serve(&self, order: &Order) -> bool {
        let decided_ms = decided_ms(order);
        self.serves && self.down_ms < decided_ms && self.failed_ms + NOT_YET_KNOWN_MS < decided_ms
    }

    /// Whether the coordinator could count on this server when it decided on the order.
    fn could_take_over(&self, order: &Order) -> bool {
        !self.taken_down && self.served_ms + NOT_YET_KNOWN_MS >= decided_ms(order)
    }
}

/// The true membership when an order is sent. Learners are given by peer URL.
pub struct Membership<'a> {
    pub voters: &'a [Voter],
    pub learners: BTreeSet<String>,
    /// The sender is not the active coordinator, so it does not know what operators have asked for.
    pub stale: bool,
    pub now_ms: u64,
}

/// A membership order that is running on a node.
#[derive(Debug)]
pub struct RunningChange {
    pub node: String,
    /// The coordinator that has sent the order.
    pub coordinator: u64,
    pub subject: String,
}

#[derive(Default)]
pub struct Checks {
    violations: Vec<String>,
    /// The subject of each membership order that has no result yet, by coordinator and order ID.
    in_flight: BTreeMap<(usize, String), String>,
    running_changes: BTreeMap<u64, RunningChange>,
    /// The node of each update of a member, by coordinator and order ID.
    updates: BTreeMap<(usize, String), String>,
    /// What each order did to the membership.
    effects: BTreeMap<String, String>,
    /// Operations that were acknowledged to the operator.
    acknowledged: BTreeSet<String>,
    /// The final state of each operation that has ended.
    ended: BTreeMap<String, String>,
    /// The name and peer URL of the node that the operator is removing.
    removed: Option<(String, String)>,
    /// The snapshots that the operator has asked to recover from. An empty ID stands for a survivor's data.
    allowed_recoveries: BTreeSet<String>,
    /// The time and the verdict of each storage check, by node.
    storage: BTreeMap<String, Vec<(u64, bool)>>,
    /// The operator has shut the cluster down and has not started it since.
    shut_down: bool,
}

impl Checks {
    pub fn violated(&mut self, what: impl Into<String>) {
        let what = what.into();
        if self.violations.len() < KEPT && !self.violations.contains(&what) {
            self.violations.push(what);
        }
    }

    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    pub fn expect_shutdown(&mut self, shut_down: bool) {
        self.shut_down = shut_down;
    }

    pub fn expect_removal(&mut self, removed: Option<(String, String)>) {
        self.removed = removed;
    }

    /// The operator accepts the loss of all data that is not in this snapshot or, without one, on the best survivor.
    pub fn allow_recovery(&mut self, snapshot: &str) {
        self.allowed_recoveries.insert(snapshot.to_owned());
    }

    /// A recovery needs the operator's request, no other voter that could continue the old cluster, and the most complete data.
    pub fn recovered(&mut self, node: &str, from: &str, enabled: &[String], ahead: &[String]) {
        if !self.allowed_recoveries.contains(from) {
            self.violated(format!("{node} is recovered without a request"));
        }
        if !enabled.is_empty() {
            self.violated(format!(
                "{node} is recovered while {enabled:?} can still run"
            ));
        }
        if from.is_empty() && !ahead.is_empty() {
            self.violated(format!(
                "{node} is recovered although {ahead:?} have more data"
            ));
        }
    }

    pub fn storage_answered(&mut self, node: &str, at_ms: u64, may_go: bool) {
        let answers = self.storage.entry(node.to_owned()).or_default();
        answers.push((at_ms, may_go));
    }

    /// The last storage check before a node is stopped or removed must have passed.
    fn storage_agreed(&mut self, order: &Order, action: &Action) {
        let Some((name, peer_url)) = &self.removed else {
            return;
        };
        let stops = matches!(action, Action::StopServing(_))
            && order.node.as_ref().is_some_and(|it| &it.name == name);
        let removes = matches!(action, Action::RemoveMember(it)
            if !it.learner_only && &it.peer_url == peer_url);
        let decided_ms = decided_ms(order);
        let mut answers = self.storage.get(name).into_iter().flatten();
        let last = answers.rfind(|(at, _)| *at <= decided_ms);
        if (stops || removes) && !last.is_some_and(|(_, may_go)| *may_go) {
            let verdict = last.map_or("was not asked", |_| "said no");
            self.violated(format!("{name} is taken down, and storage {verdict}"));
        }
    }

    pub fn stopped_member_runs(&mut self, running: &str) {
        if self.shut_down {
            self.violated(format!("{running} runs in a cluster that was stopped"));
        }
    }

    /// At most one member is joining, and only faults may cost the quorum.
    pub fn membership(&mut self, voters: &[Voter], joining: usize) {
        if joining > 1 {
            self.violated(format!("{joining} members are learners or not started"));
        }
        let needed = voters.len() / 2 + 1;
        let up = voters.iter().filter(|it| it.up).count();
        let not_excused = voters.iter().filter(|it| !it.excused).count();
        if !voters.is_empty() && up < needed && not_excused >= needed {
            self.violated(format!(
                "quorum lost: {up} of {} voters are up, although {not_excused} have no fault",
                voters.len()
            ));
        }
    }

    /// Checks an order that coordinator `by` sends, possibly again. `on_record` lists the orders in its store; it has abandoned all others.
    pub fn sent(
        &mut self,
        order: &Order,
        by: usize,
        truth: &Membership<'_>,
        on_record: &BTreeSet<String>,
    ) {
        let Some(action) = &order.action else {
            return self.violated("an order without an action");
        };
        self.storage_agreed(order, action);
        if matches!(
            action,
            Action::UpdateControlPlane(_) | Action::InstallKeys(_)
        ) || matches!(action, Action::Repair(repair) if repair.kind.parse() == Ok(quorate_proto::v1::RepairKind::Defragment))
        {
            self.updates
                .retain(|(at, id), _| *at != by || on_record.contains(id));
            let node = order.node.as_ref().map(|it| it.name.clone());
            self.updates
                .insert((by, order.id.clone()), node.unwrap_or_default());
            let own = self.updates.iter().filter(|((at, _), _)| *at == by);
            let nodes: BTreeSet<&String> = own.map(|it| it.1).collect();
            if nodes.len() > 1 {
                self.violated(format!("{nodes:?} are updated at once"));
            }
        }
        let subject = membership_subject(action);
        let starts = matches!(action, Action::StartNode(_) | Action::StartMember(_));
        if self.shut_down && !truth.stale && (starts || subject.is_some()) {
            self.violated(format!(
                "{} is ordered in a cluster that is shut down",
                action.kind()
            ));
        }
        let Some(subject) = subject else {
            return;
        };
        if !on_record.contains(&order.id) {
            self.violated(format!(
                "the order {} was sent before it was written",
                order.id
            ));
        }
        self.in_flight
            .retain(|(at, id), _| *at != by || on_record.contains(id));
        let other = self
            .in_flight
            .iter()
            .find(|((at, id), about)| *at == by && *id != order.id && **about != subject);
        if let Some((_, about)) = other {
            let about = about.clone();
            self.violated(format!(
                "two membership changes in flight: {about} and {subject}"
            ));
        }
        let key = (by, order.id.clone());
        if self.in_flight.insert(key, subject).is_some() {
            return;
        }
        // A crash between storing and sending an order delays it, as a cut link does. The decision is judged as of the time at which it was
        // made. A removal is judged again when it takes effect.
        let age_ms = truth.now_ms.saturating_sub(decided_ms(order));
        let voters: Vec<Voter> = truth.voters.iter().map(|it| it.earlier(age_ms)).collect();
        if let Action::AddMember(add) = action {
            self.addition(&add.peer_url, &truth.learners, &voters);
        }
        // A member that never started is also removed at rest, when reports may be 45 s old. It has no vote to lose.
        if let Action::RemoveMember(remove) = action
            && !remove.learner_only
            && !remove.unstarted_only
        {
            self.removal(remove.member_id, &voters, "is to be removed");
        }
    }

    fn addition(&mut self, peer_url: &str, learners: &BTreeSet<String>, voters: &[Voter]) {
        if let Some(other) = learners.iter().find(|url| *url != peer_url) {
            self.violated(format!("{peer_url} is added while {other} is a learner"));
        }
        let alive = voters.iter().filter(|it| it.down_for_ms < NOT_YET_KNOWN_MS);
        let alive = alive.count();
        let target = voters.len() + 1;
        // From one voter to two, the promotion itself proves that the new member runs.
        if voters.len() > 1 && alive < target / 2 + 1 {
            self.violated(format!(
                "a member is added to {} voters of which {alive} are up",
                voters.len()
            ));
        }
    }

    pub fn result_stored(&mut self, by: usize, id: &str) {
        self.in_flight.remove(&(by, id.to_owned()));
    }

    /// Two coordinators never change the membership at once: each must wait for a change that the other has begun.
    pub fn change_began(&mut self, number: u64, change: RunningChange) {
        let conflicts = |it: &&RunningChange| {
            it.coordinator != change.coordinator && it.subject != change.subject
        };
        if let Some(other) = self.running_changes.values().find(conflicts) {
            let both = format!("{other:?}, {change:?}");
            self.violated(format!("two coordinators change the membership: {both}"));
        }
        self.running_changes.insert(number, change);
    }

    pub fn change_ended(&mut self, number: u64) {
        self.running_changes.remove(&number);
    }

    pub fn node_died(&mut self, node: &str) {
        self.running_changes.retain(|_, change| change.node != node);
    }

    /// Records what an order did to etcd. A second run must do the same or nothing.
    pub fn effect(&mut self, order: &str, what: String) {
        let first = self
            .effects
            .entry(order.to_owned())
            .or_insert_with(|| what.clone());
        if *first != what {
            let line = format!("the order {order} took effect twice: {first}, then {what}");
            self.violated(line);
        }
    }

    /// A voter is never reset.
    pub fn reset(&mut self, node: &str, is_voter: bool) {
        if is_voter {
            self.violated(format!("{node} is reset while it is a voter"));
        }
    }

    /// The voters that remain after a removal must have a quorum.
    pub fn removal(&mut self, member: u64, voters: &[Voter], how: &str) {
        let rest = voters.len().saturating_sub(1);
        let alive = others_alive(voters, member);
        if voters.iter().any(|it| it.member == member) && alive < rest / 2 + 1 {
            self.violated(format!(
                "a voter {how}, and {alive} of the {rest} others are up"
            ));
        }
    }

    /// A voter that an order stops is still on the list, so the others must be a quorum of the whole list.
    pub fn stop(&mut self, member: u64, voters: &[Voter]) {
        let alive = others_alive(voters, member);
        if voters.iter().any(|it| it.member == member) && alive < voters.len() / 2 + 1 {
            self.violated(format!(
                "a voter of {} stops, and {alive} others are up",
                voters.len()
            ));
        }
    }

    /// An order stops an API server that serves only if another one takes over. The only control plane has no choice.
    pub fn api_server_stops(&mut self, order: &Order, node: &str, servers: &[ApiServer]) {
        let (own, others): (Vec<_>, Vec<_>) = servers.iter().partition(|it| it.name == node);
        let is_last =
            others.iter().any(|it| !it.gone) && !others.iter().any(|it| it.could_take_over(order));
        if is_last && own.iter().any(|it| it.is_known_to_serve(order)) {
            self.violated(format!("the last API server, on {node}, is taken down"));
        }
    }

    /// A load balancer drops an API server that serves only if it keeps another one that does.
    pub fn backends_change(
        &mut self,
        order: &Order,
        before: &[&str],
        after: &[&str],
        servers: &[ApiServer],
    ) {
        let is_in = |list: &[&str], it: &ApiServer| list.contains(&it.name.as_str());
        let dropped = (servers.iter())
            .find(|it| it.is_known_to_serve(order) && is_in(before, it) && !is_in(after, it));
        let keeps_one = (servers.iter()).any(|it| is_in(after, it) && it.could_take_over(order));
        if let Some(ApiServer { name, .. }) = dropped.filter(|_| !keeps_one) {
            self.violated(format!(
                "the last API server, on {name}, is taken out of a load balancer"
            ));
        }
    }

    /// The pod of a StatefulSet never runs twice.
    pub fn pod(&mut self, runs_on: &[String]) {
        if runs_on.len() > 1 {
            self.violated(format!("the pod runs on {runs_on:?} at once"));
        }
    }

    pub fn acknowledged(&mut self, operation: &str) {
        self.acknowledged.insert(operation.to_owned());
    }

    pub fn operation_ended(&mut self, operation: &str, how: &str) {
        let known = self
            .ended
            .entry(operation.to_owned())
            .or_insert_with(|| how.to_owned());
        if known != how {
            let line = format!("the operation {operation} was {known} and is {how}");
            self.violated(line);
        }
    }

    /// A coordinator's disk holds no secret. That of the active coordinator holds every acknowledged operation.
    pub fn disk(&mut self, contents: &[(String, Vec<u8>)], active: bool) {
        let has = |id: &String| {
            let key = format!("/{id}");
            contents.iter().any(|(at, _)| at.ends_with(&key))
        };
        let lost: Vec<String> = self
            .acknowledged
            .iter()
            .filter(|id| active && !has(id))
            .cloned()
            .collect();
        for id in lost {
            self.violated(format!("the acknowledged operation {id} is lost"));
        }
        for (key, value) in contents {
            self.no_secret_in(key, value);
        }
    }

    pub fn result(&mut self, result: &OrderResult) {
        let shown = format!("{result:?}");
        self.no_secret_in("a result", shown.as_bytes());
    }

    /// No secret is stored, logged or shown.
    pub fn no_secret_in(&mut self, location: &str, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        // JSON encodes bytes as numbers.
        let numbers = serde_json::to_string(&JOIN_SECRET.as_bytes()[..8]).unwrap_or_default();
        if text.contains(JOIN_SECRET) || text.contains(numbers.trim_matches(['[', ']'])) {
            self.violated(format!("a secret is in {location}"));
        }
    }
}

/// An order's ULID holds the time of the decision.
pub fn decided_ms(order: &Order) -> u64 {
    Ulid::from_string(&order.id).map_or(0, |id| id.timestamp_ms())
}

/// Whether a fault has held the order back for so long that the coordinator has gone on without its node.
pub fn is_overdue(order: &Order, now_ms: u64) -> bool {
    now_ms > decided_ms(order) + NOT_YET_KNOWN_MS
}

fn others_alive(voters: &[Voter], member: u64) -> usize {
    let alive = |it: &&Voter| it.member != member && it.down_for_ms < NOT_YET_KNOWN_MS;
    voters.iter().filter(alive).count()
}

/// The member that a membership order is about, or `None` for any other order.
pub fn membership_subject(action: &Action) -> Option<String> {
    if let Action::AddMember(AddMember { peer_url, .. })
    | Action::PromoteMember(PromoteMember { peer_url, .. })
    | Action::RemoveMember(RemoveMember { peer_url, .. }) = action
    {
        return Some(peer_url.clone());
    }
    let bootstraps = matches!(action, Action::Init(_)).then_some("the first member");
    let recovers = matches!(action, Action::RecoverMember(_)).then_some("the only member");
    bootstraps.or(recovers).map(str::to_owned)
}

//! What must hold, whatever happens: checked on the truth of the world, on the orders that cross the wire and on what they do.
//!
//! Knows nothing of the planner, of facts or of steps, so that no error of theirs can be one of its own.

use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Order, OrderResult};
use std::collections::{BTreeMap, BTreeSet};
use ulid::Ulid;

/// A voter that stopped this recently may not be known to have stopped: reports are believed for 6 s, sent before that, and an
/// order waits on the wire.
const NOT_YET_KNOWN_MS: u64 = 12_000;
/// Planted in everything that is secret.
pub const SECRET: &str = "s3cr3t-join-material";
/// A violation repeats with every look; the first ones tell it.
const KEPT: usize = 5;

/// One voter as it is, not as somebody knows it.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    pub member: u64,
    pub up: bool,
    pub down_for_ms: u64,
    /// Something outside of our doing keeps it down.
    pub excused: bool,
}

/// Members that are neither voters nor gone, by peer URL, and voters.
pub struct Membership<'a> {
    pub voters: &'a [Voter],
    pub learners: BTreeSet<String>,
    /// Whoever orders does not know what operators wish, as they ask another one.
    pub stale: bool,
    pub now_ms: u64,
}

/// An order that changes the membership, on its node.
#[derive(Debug)]
pub struct AtWork {
    pub on: String,
    /// Of the coordinator that has ordered it.
    pub tenure: u64,
    pub about: String,
}

#[derive(Default)]
pub struct Checks {
    violations: Vec<String>,
    /// Orders on the wire without a result, by the coordinator that has sent them and by id: whom they are about.
    in_flight: BTreeMap<(usize, String), String>,
    /// Orders that change the membership while they are carried out.
    at_work: BTreeMap<u64, AtWork>,
    /// What each order did to the membership.
    effects: BTreeMap<String, String>,
    /// Operations that were acknowledged to the operator.
    acknowledged: BTreeSet<String>,
    /// Ended operations, and how.
    ended: BTreeMap<String, String>,
    /// Who leaves on an operator's word, by name and peer URL.
    leaver: Option<(String, String)>,
    /// What a cluster may be made anew from, on an operator's word: a snapshot, or what a survivor holds (empty).
    words: BTreeSet<String>,
    /// When storage said last that a node may go, or that it may not.
    storage: BTreeMap<String, Vec<(u64, bool)>>,
    /// The cluster is to stand still: an operator has said so, and nobody has said otherwise since.
    stands: bool,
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

    pub fn stands(&mut self, stands: bool) {
        self.stands = stands;
    }

    pub fn leaves(&mut self, leaver: Option<(String, String)>) {
        self.leaver = leaver;
    }

    /// An operator gives up what is neither in this snapshot nor, without one, on the best survivor.
    pub fn gives_up(&mut self, snapshot: &str) {
        self.words.insert(snapshot.to_owned());
    }

    /// A cluster is made anew from one member: on an operator's word, with nobody beside it who could go on with the old one, and from
    /// the best of what there is.
    pub fn made_anew(&mut self, node: &str, from: &str, beside: &[String], better: &[String]) {
        if !self.words.contains(from) {
            self.violated(format!("{node} forms a cluster of one without a word"));
        }
        if !beside.is_empty() {
            self.violated(format!("{node} forms a cluster of one beside {beside:?}"));
        }
        if from.is_empty() && !better.is_empty() {
            self.violated(format!(
                "{node} is recovered from, and {better:?} hold more"
            ));
        }
    }

    pub fn storage_said(&mut self, node: &str, at_ms: u64, may_go: bool) {
        let said = self.storage.entry(node.to_owned()).or_default();
        said.push((at_ms, may_go));
    }

    /// Before a node is taken down or given up storage has said yes, and not no after that.
    fn held_by_storage(&mut self, order: &Order, action: &Action) {
        let Some((name, peer_url)) = &self.leaver else {
            return;
        };
        let stops = matches!(action, Action::StopServing(_))
            && order.node.as_ref().is_some_and(|it| &it.name == name);
        let removes = matches!(action, Action::RemoveMember(it)
            if !it.learner_only && &it.peer_url == peer_url);
        let decided_ms = decided_ms(order);
        let mut said = self.storage.get(name).into_iter().flatten();
        let last = said.rfind(|(at, _)| *at <= decided_ms);
        if (stops || removes) && !last.is_some_and(|(_, may_go)| *may_go) {
            let said = if last.is_some() {
                "said no"
            } else {
                "was not asked"
            };
            self.violated(format!("{name} is taken down, and storage {said}"));
        }
    }

    /// A member runs that was stopped.
    pub fn standstill(&mut self, running: &str) {
        if self.stands {
            self.violated(format!("{running} runs in a cluster that was stopped"));
        }
    }

    /// At most one member on its way, and no quorum lost but by the environment.
    pub fn truth(&mut self, voters: &[Voter], unsettled: usize) {
        if unsettled > 1 {
            self.violated(format!("{unsettled} members are learners or not started"));
        }
        let needed = voters.len() / 2 + 1;
        let up = voters.iter().filter(|it| it.up).count();
        let not_excused = voters.iter().filter(|it| !it.excused).count();
        if !voters.is_empty() && up < needed && not_excused >= needed {
            self.violated(format!(
                "quorum lost: {up} of {} voters are up, and nothing keeps {not_excused} of them down",
                voters.len()
            ));
        }
    }

    /// An order leaves the coordinator at this place, perhaps once more. `on_record`: the orders on its disk; others were given up.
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
        self.held_by_storage(order, action);
        let subject = membership_subject(action);
        let starts = matches!(action, Action::StartNode(_) | Action::StartMember(_));
        if self.stands && !truth.stale && (starts || subject.is_some()) {
            self.violated(format!(
                "{} is ordered in a cluster that is to stand still",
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
        // A crash between writing an order and sending it delays it, as a cut line does. The decision is judged as of when it was
        // made; a removal is judged again when it takes effect.
        let age_ms = truth.now_ms.saturating_sub(decided_ms(order));
        let then = |voter: &Voter| Voter {
            down_for_ms: voter.down_for_ms.saturating_sub(age_ms),
            ..*voter
        };
        let voters: Vec<Voter> = truth.voters.iter().map(then).collect();
        if let Action::AddMember(add) = action {
            self.addition(&add.peer_url, &truth.learners, &voters);
        }
        if let Action::RemoveMember(remove) = action
            && !remove.learner_only
        {
            self.removal(remove.member_id, &voters, "is to be removed");
        }
    }

    fn addition(&mut self, peer_url: &str, learners: &BTreeSet<String>, voters: &[Voter]) {
        if let Some(other) = learners.iter().find(|url| *url != peer_url) {
            self.violated(format!("{peer_url} is added while {other} is a learner"));
        }
        let alive = voters.iter().filter(|it| it.down_for_ms < NOT_YET_KNOWN_MS);
        let (alive, target) = (alive.count(), voters.len() + 1);
        // From one voter to two the promotion is the proof.
        if voters.len() > 1 && alive < target / 2 + 1 {
            self.violated(format!(
                "a member is added to {} voters of which {alive} are up",
                voters.len()
            ));
        }
    }

    /// Its result is stored.
    pub fn ended(&mut self, by: usize, id: &str) {
        self.in_flight.remove(&(by, id.to_owned()));
    }

    /// A node begins to carry out a change. Coordinators know nothing of each other: what one has begun the other waits for.
    pub fn begins(&mut self, number: u64, work: AtWork) {
        let anothers = |it: &&AtWork| it.tenure != work.tenure && it.about != work.about;
        if let Some(other) = self.at_work.values().find(anothers) {
            let both = format!("{other:?}, {work:?}");
            self.violated(format!("two coordinators change the membership: {both}"));
        }
        self.at_work.insert(number, work);
    }

    /// It is done with, or has died.
    pub fn rests(&mut self, number: u64) {
        self.at_work.remove(&number);
    }

    /// All that this node does has ended.
    pub fn dies(&mut self, node: &str) {
        self.at_work.retain(|_, work| work.on != node);
    }

    /// What an order did to etcd: a second run of it does the same or nothing.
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

    /// A node is taken apart.
    pub fn reset(&mut self, node: &str, is_voter: bool) {
        if is_voter {
            self.violated(format!("{node} is reset while it is a voter"));
        }
    }

    /// A voter is removed from etcd, or is ordered to be: those that stay decide without it.
    pub fn removal(&mut self, member: u64, voters: &[Voter], how: &str) {
        let rest = voters.len().saturating_sub(1);
        let alive = others_alive(voters, member);
        if voters.iter().any(|it| it.member == member) && alive < rest / 2 + 1 {
            self.violated(format!(
                "a voter {how}, and {alive} of the {rest} others are up"
            ));
        }
    }

    /// A voter stops ahead of its removal: it is still on the list, so the others are a quorum with it.
    pub fn stop(&mut self, member: u64, voters: &[Voter]) {
        let alive = others_alive(voters, member);
        if voters.iter().any(|it| it.member == member) && alive < voters.len() / 2 + 1 {
            self.violated(format!(
                "a voter of {} stops, and {alive} others are up",
                voters.len()
            ));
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

    /// What is on a coordinator's disk: no secret, and, where it is the one in charge, everything that was acknowledged.
    pub fn disk(&mut self, contents: &[(String, Vec<u8>)], in_charge: bool) {
        let has = |id: &String| {
            let key = format!("/{id}");
            contents.iter().any(|(at, _)| at.ends_with(&key))
        };
        let lost: Vec<String> = self
            .acknowledged
            .iter()
            .filter(|id| in_charge && !has(id))
            .cloned()
            .collect();
        for id in lost {
            self.violated(format!("the acknowledged operation {id} is lost"));
        }
        for (key, value) in contents {
            self.public(key, value);
        }
    }

    pub fn result(&mut self, result: &OrderResult) {
        let shown = format!("{result:?}");
        self.public("a result", shown.as_bytes());
    }

    /// Nothing secret is in what is stored, logged or shown.
    pub fn public(&mut self, place: &str, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        // JSON shows bytes as numbers.
        let numbers = serde_json::to_string(&SECRET.as_bytes()[..8]).unwrap_or_default();
        if text.contains(SECRET) || text.contains(numbers.trim_matches(['[', ']'])) {
            self.violated(format!("a secret is in {place}"));
        }
    }
}

/// An order's id tells when it was decided.
fn decided_ms(order: &Order) -> u64 {
    Ulid::from_string(&order.id).map_or(0, |id| id.timestamp_ms())
}

fn others_alive(voters: &[Voter], member: u64) -> usize {
    let alive = |it: &&Voter| it.member != member && it.down_for_ms < NOT_YET_KNOWN_MS;
    voters.iter().filter(alive).count()
}

/// Whom a membership order is about; none for all others.
pub fn membership_subject(action: &Action) -> Option<String> {
    match action {
        Action::Init(_) => Some("the first member".to_owned()),
        Action::AddMember(order) => Some(order.peer_url.clone()),
        Action::StartMember(_) => None,
        Action::PromoteMember(order) => Some(order.peer_url.clone()),
        Action::RemoveMember(order) => Some(order.peer_url.clone()),
        Action::RecoverMember(_) => Some("the only member".to_owned()),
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
        | Action::DrainNode(_)
        | Action::TaintNode(_)
        | Action::UntaintNode(_)
        | Action::StopNode(_)
        | Action::StartNode(_)
        | Action::CheckStorage(_)
        | Action::TakeDown(_)
        | Action::Measure(_)
        | Action::ReplacePod(_)
        | Action::HandOver(_)
        | Action::StopServing(_)
        | Action::TakeSnapshot(_)
        | Action::SendSnapshot(_)
        | Action::Reset(_)
        | Action::SignClient(_)
        | Action::Check(_)
        | Action::TryPorts(_)
        | Action::SetServingNames(_)
        | Action::ProbeEndpoint(_)
        | Action::SetClusterEndpoint(_)
        | Action::SetNodeEndpoint(_)
        | Action::RestartKubeProxy(_)
        | Action::RenewCertificates(_)
        | Action::UploadConfig(_)
        | Action::ApproveServing(_) => None,
    }
}

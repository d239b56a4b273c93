//! Fixtures and helpers for tests. Node `n` is named "n{n}" and has the address 10.0.0.n.

use crate::model::*;
use crate::{controllers, operations};
use std::collections::BTreeSet;

pub const NOW: Time = Time(1_000_000);

pub const SOAK_MS: u64 = 5_000;

pub fn name(text: &str) -> NodeName {
    NodeName(text.to_owned())
}

pub fn peer_url(n: usize) -> String {
    format!("https://10.0.0.{n}:2380")
}

pub fn node_intent(n: usize) -> NodeIntent {
    NodeIntent {
        name: name(&format!("n{n}")),
        address: format!("10.0.0.{n}"),
        member: true,
        worker: false,
        balancer: false,
        peer_url: peer_url(n),
        zone: None,
        wants: Wants {
            preflight: Digest("p".into()),
            install: Digest("i".into()),
            ..Wants::default()
        },
    }
}

pub fn joiner() -> NodeIntent {
    node_intent(9)
}

pub fn intent(members: usize) -> Intent {
    Intent {
        distribution: Distribution::Etcd,
        balancing: Balancing::None,
        nodes: (1..=members).map(node_intent).collect(),
        manifests: None,
        endpoint: EndpointIntent::default(),
        operation: None,
        suspended_rotation: None,
        dead_nodes: DeadNodes::default(),

        storage: false,

        orphans_after_ms: crate::membership::orphans::AFTER_MS,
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
        // Away as soon as it is not connected any more.
        heard: Time(0),
        met: true,
        marks: Observed::Known(Marks::default()),
        etcd_running: Observed::Known(false),
        ..NodeFacts::default()
    }
}

/// As every node looks to a coordinator that was restarted just now, until its agent comes.
pub fn unheard_node() -> NodeFacts {
    NodeFacts {
        enrolled: true,
        heard: NOW,
        ..NodeFacts::default()
    }
}

pub fn prepared_node() -> NodeFacts {
    NodeFacts {
        marks: Observed::Known(Marks {
            preflight: Digest("p".into()),
            install: Digest("i".into()),
            claimed: true,
            prepared: true,
            ..Marks::default()
        }),
        ..fresh_node()
    }
}

pub fn member_node(founder: bool) -> NodeFacts {
    let mut node = prepared_node();
    node.etcd_running = Observed::Known(true);
    node.api_ready = Observed::Known(true);
    if let Observed::Known(marks) = &mut node.marks {
        marks.authority = founder;
        marks.founded = founder;
        marks.finished = true;
    }
    node
}

/// A cluster of n healthy voters n1..., stable for long.
pub fn healthy(voters: usize) -> Facts {
    let mut facts = Facts {
        founder: Some(name("n1")),
        etcd: EtcdFacts {
            list: MemberList::Known((1..=voters).map(voter).collect()),
            stable_since: Some(Time(0)),
            unknown_since: None,
        },
        ..Facts::default()
    };
    for n in 1..=voters {
        facts
            .nodes
            .insert(name(&format!("n{n}")), member_node(n == 1));
    }
    facts
}

pub fn worker(n: usize) -> NodeIntent {
    NodeIntent {
        member: false,
        worker: true,
        ..node_intent(n)
    }
}

pub fn balancer(n: usize) -> NodeIntent {
    NodeIntent {
        member: false,
        balancer: true,
        ..node_intent(n)
    }
}

pub fn address(host: &str, port: u16) -> Address {
    Address {
        host: host.into(),
        port,
    }
}

/// A rotation to an external load balancer.
pub fn rotation(from: Address, to: Address, stage: Stage) -> Rotation {
    Rotation {
        target: to,
        other: Some(from),
        stage,
        drop: BTreeSet::new(),
        soak_ms: SOAK_MS,
        without_absent: false,
        hurry: false,
        rolling_back: false,
        external: true,
        other_external: false,
    }
}

/// A removal that has just begun.
pub fn removal(node: &str) -> Leaving {
    Leaving {
        node: name(node),
        identity: "id".into(),
        dead: false,
        successor: None,
        without_storage: false,
        drained: false,
        removed: false,
        stopped: false,
        reset: false,
        deleted: false,
    }
}

/// The membership lock, taken just now for node `n`.
pub fn lock(kind: ChangeKind, n: usize) -> Change {
    Change::new(kind, &name(&format!("n{n}")), &peer_url(n), NOW)
}

pub fn running(node: &str, kind: StepKind) -> Running {
    running_via(node, kind, node)
}

pub fn running_via(on: &str, kind: StepKind, subject: &str) -> Running {
    Running {
        on: name(on),
        kind,
        subject: name(subject),
    }
}

/// A step failure whose backoff has just ended.
pub fn failure(node: &str, kind: StepKind, attempts: u32) -> Trouble {
    Trouble {
        subject: name(node),
        kind,
        attempts,
        last_error: "failed".into(),
        retry_at: NOW,
        permanent: false,
    }
}

pub fn node_mut<'a>(facts: &'a mut Facts, node: &str) -> &'a mut NodeFacts {
    facts.nodes.get_mut(&name(node)).expect("a known node")
}

pub fn known_mut<T>(observed: &mut Observed<T>) -> &mut T {
    let Observed::Known(value) = observed else {
        panic!("the value is unknown");
    };
    value
}

pub fn markers_mut(node: &mut NodeFacts) -> &mut Marks {
    known_mut(&mut node.marks)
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

pub fn kinds(steps: &[SideStep]) -> Vec<StepKind> {
    steps.iter().map(SideStep::kind).collect()
}

pub fn context<'a>(facts: &'a Facts, intent: &'a Intent, now: Time) -> Context<'a> {
    Context { facts, intent, now }
}

/// The decision of the active operation.
pub fn decide(facts: &Facts, intent: &Intent, now: Time) -> Decision {
    operations::active(intent).next(context(facts, intent, now))
}

pub fn controller_steps(facts: &Facts, intent: &Intent, now: Time) -> Vec<SideStep> {
    controllers::steps(context(facts, intent, now), &BTreeSet::new())
}

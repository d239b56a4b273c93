use super::limits::*;
use super::nodes::{Gate, preflight_gate};
use crate::model::*;
use crate::round;
use crate::testing::*;

const WORKERS: usize = MAX_PARALLEL_INSTALLS + 1;

/// A member, and workers that are installed or joined and lack their labels.
fn many(joined: bool) -> (Facts, Intent) {
    let (mut facts, mut intent) = (healthy(1), intent(1));
    intent.distribution = Distribution::Kubeadm;
    for n in 2..WORKERS + 2 {
        let mut node = node_intent(n);
        (node.member, node.worker) = (false, true);
        node.wants = Wants {
            configure: Some(Digest("labels".into())),
            ..node.wants
        };
        let mut known = fresh_node();
        let marks = Marks {
            preflight: node.wants.preflight.clone(),
            install: node.wants.install.clone(),
            worker: joined,
            ..Default::default()
        };
        known.marks = Observed::Known(marks);
        facts.nodes.insert(node.name.clone(), known);
        intent.nodes.push(node);
    }
    (facts, intent)
}

/// Carries out all steps that come, until none does; the most at once, and how many in all.
fn most_at_once(facts: &mut Facts, intent: &Intent, kind: StepKind) -> (usize, usize) {
    let now = controller_steps(facts, intent, NOW);
    facts.running = now
        .iter()
        .map(|step| Running {
            on: step.nodes().0.clone(),
            kind: step.kind(),
            subject: step.subject().clone(),
        })
        .collect();
    let again = controller_steps(facts, intent, NOW);
    assert!(again.iter().all(|step| step.kind() != kind), "{again:?}");
    let of_kind = now.iter().filter(|step| step.kind() == kind).count();
    (of_kind, now.len())
}

#[test]
fn a_member_gets_a_few_orders_at_a_time() {
    let (mut facts, intent) = many(true);
    let (labels, all) = most_at_once(&mut facts, &intent, StepKind::ConfigureNode);
    assert_eq!((labels, all), (MAX_ORDERS_PER_NODE, MAX_ORDERS_PER_NODE));
    facts.running.truncate(MAX_ORDERS_PER_NODE - 1);
    assert_eq!(controller_steps(&facts, &intent, NOW).len(), 1);
}

#[test]
fn workers_join_side_by_side_up_to_a_bound() {
    let (mut facts, intent) = many(false);
    let (joins, _) = most_at_once(&mut facts, &intent, StepKind::JoinWorker);
    assert_eq!(joins, MAX_PARALLEL_JOINS);
    facts.running.truncate(MAX_PARALLEL_JOINS - 3);
    assert_eq!(controller_steps(&facts, &intent, NOW).len(), 3);
    let others = (facts.nodes.len()..2_000).map(|n| (name(&format!("other{n}")), fresh_node()));
    facts.nodes.extend(others);
    assert_eq!(
        controller_steps(&facts, &intent, NOW).len(),
        103,
        "a tenth of a large cluster"
    );
}

#[test]
fn nodes_install_side_by_side_up_to_a_bound() {
    let (mut facts, mut intent) = many(false);
    for node in intent.nodes.iter_mut().filter(|it| !it.member) {
        node.wants.install = Digest("other".into());
    }
    let (installs, _) = most_at_once(&mut facts, &intent, StepKind::Install);
    assert_eq!(installs, MAX_PARALLEL_INSTALLS);
}

#[test]
fn the_founder_is_not_prepared_to_join_while_the_list_is_unknown() {
    let (mut facts, intent) = (healthy(2), intent(2));
    facts.formed = true;
    facts.etcd.list = MemberList::Unknown;
    let marks = Marks {
        authority: true,
        founded: true,
        finished: true,
        ..Marks::default()
    };
    node_mut(&mut facts, "n1").marks = Observed::Known(marks);
    assert_eq!(controller_steps(&facts, &intent, NOW), []);
}

/// What an earlier cluster has left installed says nothing of what this one needs.
#[test]
fn installed_machines_are_examined_before_a_cluster_is_formed_of_them() {
    let intent = intent(2);
    let machine = |preflight: &str, claimed: bool| {
        let marks = Marks {
            preflight: Digest(preflight.into()),
            install: Digest("i".into()),
            claimed,
            ..Default::default()
        };
        let mut known = fresh_node();
        known.marks = Observed::Known(marks);
        known
    };
    let now = |other| {
        let nodes = [(name("n1"), machine("p", false)), (name("n2"), other)];
        let facts = Facts {
            nodes: nodes.into(),
            ..Facts::default()
        };
        controller_steps(&facts, &intent, NOW)
    };
    let examine = [SideStep::Preflight { node: name("n2") }];
    let form = [SideStep::CreateAuthority { node: name("n1") }];
    assert_eq!(now(machine("another", false)), examine);
    let mut unfit = machine("another", false);
    unfit.preflight_fatal.push("Port-2379: in use".into());
    assert_eq!(now(unfit), []);
    assert_eq!(now(machine("p", false)), form);
    assert_eq!(now(machine("another", true)), form, "it joins already");
}

#[test]
fn only_what_the_cluster_has_made_is_reset() {
    let (mut facts, intent) = (healthy(2), intent(3));
    facts.dirty = [name("n3")].into();
    let reset = SideStep::Reset { node: name("n3") };
    for (found, resets) in [
        (prepared_node(), true),
        (fresh_node(), false),
        (unheard_node(), false),
    ] {
        facts.nodes.insert(name("n3"), found);
        assert_eq!(
            controller_steps(&facts, &intent, NOW).contains(&reset),
            resets
        );
    }
}

/// It was formed after the backup that the coordinator was restored from.
#[test]
fn who_has_formed_a_cluster_is_put_on_record_again() {
    let intent = intent(3);
    let mut facts = Facts {
        founder: None,
        ..healthy(2)
    };
    facts.nodes.insert(name("n3"), fresh_node());
    let forms = |facts: &Facts| -> Vec<NodeName> {
        let steps = controller_steps(facts, &intent, NOW);
        let forming = steps
            .iter()
            .filter(|it| it.kind() == StepKind::CreateAuthority);
        forming.map(|it| it.subject().clone()).collect()
    };
    assert_eq!(forms(&facts), [name("n1")]);
    let mut away = facts.clone();
    away.nodes.insert(name("n1"), unheard_node());
    assert_eq!(forms(&away), [], "n1 is waited for");
    facts.founder = Some(name("n1"));
    assert_eq!(forms(&facts), [], "it is on record");
}

#[test]
fn a_request_for_a_certificate_is_no_reason_to_apply() {
    let (mut facts, mut intent) = many(true);
    intent
        .nodes
        .iter_mut()
        .for_each(|node| node.wants.configure = None);
    let objects = ObjectFacts {
        serving_requests: [intent.nodes[0].name.clone()].into(),
        ..Default::default()
    };
    facts.objects = Observed::Known(objects);
    let now = controller_steps(&facts, &intent, NOW);
    assert!(
        matches!(now[..], [SideStep::ApproveServing { .. }]),
        "{now:?}"
    );
    let round = round::next(&facts, &intent, NOW);
    assert_eq!(round.outcome, Outcome::Settled);
    assert_eq!(crate::predict::unroll(&facts, &intent, NOW), []);
}

#[test]
fn an_operation_does_not_end_before_the_foreign_balancer_is_proven() {
    let outcome = |facts: &Facts, intent: &Intent| round::next(facts, intent, NOW).outcome;
    let (mut facts, mut intent) = (healthy(3), intent(3));
    intent.balancing = Balancing::External;
    assert_eq!(outcome(&facts, &intent), Outcome::Settled);
    facts.verify = true;
    assert_eq!(outcome(&facts, &intent), Outcome::Working);
    // A member that was just promoted is not known to serve yet.
    if let MemberList::Known(members) = &mut facts.etcd.list {
        members[2].health = Observed::Unknown;
    }
    assert_eq!(controller_steps(&facts, &intent, NOW), []);
    assert_eq!(outcome(&facts, &intent), Outcome::Working);
    facts.proven = intent.members().map(|node| node.name.clone()).collect();
    assert_eq!(outcome(&facts, &intent), Outcome::Settled);
}

/// The marks of two control planes, what is wanted, and through whom it is brought about.
#[test]
fn labels_are_changed_back_and_taken_away() {
    let rows = [
        ([None, None], Some("a"), Some("n1")),
        ([Some("a"), None], Some("a"), None),
        ([Some("a"), None], Some("b"), Some("n1")),
        ([Some("a"), Some("b")], Some("a"), Some("n2")),
        ([None, Some("a")], None, Some("n2")),
        ([None, Some("")], None, None),
        ([None, None], None, None),
    ];
    for (marks, wanted, through) in rows {
        let (mut facts, mut intent) = (healthy(2), intent(2));
        intent.distribution = Distribution::Kubeadm;
        let digest = |it: &str| Digest(it.to_owned());
        intent.nodes[1].wants.configure = wanted.map(digest);
        let of = intent.nodes[1].name.clone();
        for (node, mark) in intent.nodes.iter().zip(marks) {
            let known = facts.nodes.get_mut(&node.name).expect("a node");
            if let (Observed::Known(marks), Some(mark)) = (&mut known.marks, mark) {
                marks.configured.insert(of.clone(), digest(mark));
            }
        }
        let now = controller_steps(&facts, &intent, NOW);
        let expected = through.map(|via| SideStep::ConfigureNode {
            node: of.clone(),
            via: name(via),
        });
        assert_eq!(now, Vec::from_iter(expected), "{marks:?}, {wanted:?}");
    }
}

/// What was found on one of them may be that nothing is to be touched.
#[test]
fn nothing_is_installed_while_a_node_may_yet_return() {
    let (mut facts, intent) = (Facts::default(), intent(2));
    let mut passed = fresh_node();
    if let Observed::Known(marks) = &mut passed.marks {
        marks.preflight = Digest("p".into());
    }
    facts.nodes.insert(name("n1"), passed);
    facts.nodes.insert(name("n2"), unheard_node());
    let gate = |facts: &Facts, ms: u64| preflight_gate(facts, &intent, NOW.plus(ms));
    assert_eq!(gate(&facts, 0), Gate::Pending);
    assert_eq!(gate(&facts, RECONNECT_WITHIN_MS), Gate::Open);
    let found = &mut node_mut(&mut facts, "n2").preflight_fatal;
    found.push("Port-2379: in use".into());
    assert_eq!(gate(&facts, 0), Gate::Closed);
}

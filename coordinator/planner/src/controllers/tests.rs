use super::limits::*;
use super::nodes::{Gate, preflight_gate};
use crate::model::*;
use crate::testing::*;

const WORKERS: usize = MAX_PARALLEL_INSTALLS + 1;

/// One control plane, and many unlabelled workers that are either installed or joined.
fn large_cluster(joined: bool) -> (Facts, DesiredState) {
    let mut facts = healthy(1);
    let mut desired = kubeadm(1);
    for n in 2..WORKERS + 2 {
        let mut node = worker(n);
        node.markers.configure = Some(Digest("labels".into()));
        let mut known = installed_node();
        markers_mut(&mut known).worker = joined;
        add_node(&mut facts, &mut desired, node, known);
    }
    (facts, desired)
}

/// Starts one round's steps and checks that no more of this kind follow. Returns the number of this kind, and the total.
fn start_round(facts: &mut Facts, desired: &DesiredState, kind: StepKind) -> (usize, usize) {
    let now = controller_steps(facts, desired);
    facts.running = now
        .iter()
        .map(|step| RunningStep {
            on: step.nodes().0.clone(),
            kind: step.kind(),
            subject: step.subject().clone(),
        })
        .collect();
    let again = controller_steps(facts, desired);
    assert!(again.iter().all(|step| step.kind() != kind), "{again:?}");
    let of_kind = now.iter().filter(|step| step.kind() == kind).count();
    (of_kind, now.len())
}

#[test]
fn orders_per_node_are_limited() {
    let (mut facts, desired) = large_cluster(true);
    let (labels, all) = start_round(&mut facts, &desired, StepKind::ConfigureNode);
    assert_eq!((labels, all), (MAX_ORDERS_PER_NODE, MAX_ORDERS_PER_NODE));
    facts.running.truncate(MAX_ORDERS_PER_NODE - 1);
    assert_eq!(controller_steps(&facts, &desired).len(), 1);
}

#[test]
fn parallel_joins_are_limited() {
    let (mut facts, desired) = large_cluster(false);
    let (joins, _) = start_round(&mut facts, &desired, StepKind::JoinWorker);
    assert_eq!(joins, MAX_PARALLEL_JOINS);
    facts.running.truncate(MAX_PARALLEL_JOINS - 3);
    assert_eq!(controller_steps(&facts, &desired).len(), 3);
    let others = (facts.nodes.len()..2_000).map(|n| (name(&format!("other{n}")), fresh_node()));
    facts.nodes.extend(others);
    let steps = controller_steps(&facts, &desired);
    assert_eq!(steps.len(), 103, "a tenth of a large cluster");
}

#[test]
fn parallel_installs_are_limited() {
    let (mut facts, mut desired) = large_cluster(false);
    for node in desired.nodes.iter_mut().filter(|it| !it.control_plane) {
        node.markers.install = Digest("other".into());
    }
    let (installs, _) = start_round(&mut facts, &desired, StepKind::Install);
    assert_eq!(installs, MAX_PARALLEL_INSTALLS);
}

#[test]
fn the_bootstrap_node_is_not_prepared_to_join_while_the_list_is_unknown() {
    let mut facts = healthy(2);
    let desired = desired(2);
    facts.formation = Formation::Formed;
    facts.etcd.list = MemberList::Unknown;
    let markers = Markers {
        ca: true,
        bootstrapped: true,
        finished: true,
        ..Markers::default()
    };
    node_mut(&mut facts, "n1").markers = Observed::Known(markers);
    assert_eq!(controller_steps(&facts, &desired), []);
}

/// An installation left by an earlier cluster does not show that the machine suits this one.
#[test]
fn installed_machines_pass_preflight_before_the_bootstrap() {
    let desired = desired(2);
    let machine = |preflight: &str, claimed: bool| {
        let mut known = installed_node();
        let markers = markers_mut(&mut known);
        (markers.preflight, markers.claimed) = (Digest(preflight.into()), claimed);
        known
    };
    let now = |other| {
        let nodes = [(name("n1"), machine("p", false)), (name("n2"), other)];
        let facts = Facts {
            nodes: nodes.into(),
            ..Facts::default()
        };
        controller_steps(&facts, &desired)
    };
    let examine = [Step::Preflight { node: name("n2") }];
    let form = [Step::CreateCa { node: name("n1") }];
    assert_eq!(now(machine("another", false)), examine);
    let mut unfit = machine("another", false);
    unfit.preflight_fatal.push("Port-2379: in use".into());
    assert_eq!(now(unfit), []);
    assert_eq!(now(machine("p", false)), form);
    assert_eq!(now(machine("another", true)), form, "it is already joining");
}

#[test]
fn only_the_virtual_ip_of_a_new_cluster_waits_for_a_late_nodes_checks() {
    for (formation, has_virtual_ip, waits) in [
        (Formation::New, true, true),
        (Formation::New, false, false),
        (Formation::Bootstrapped, true, false),
    ] {
        let (mut facts, mut desired) = (healthy(1), desired(1));
        facts.formation = formation;
        desired.virtual_ip = has_virtual_ip.then(|| "10.0.0.100".into());
        let mut stopped = balancer_node(&[]);
        known_mut(&mut stopped.balancer).running = false;
        add_node(&mut facts, &mut desired, balancer(2), stopped);
        add_node(&mut facts, &mut desired, worker(3), fresh_node());
        let kinds = kinds(&controller_steps(&facts, &desired));
        let is_configured = kinds.contains(&StepKind::ConfigureBalancer);
        assert_eq!(is_configured, !waits, "{formation:?}, {has_virtual_ip}");
    }
}

#[test]
fn a_failed_node_that_was_reinstalled_does_not_hold_up_the_others() {
    let mut facts = healthy(2);
    let desired = desired(3);
    facts.nodes.insert(name("n3"), fresh_node());
    assert_eq!(preflight_gate(&facts, &desired, NOW), Gate::Pending);
    fail(&mut facts, "n3", StepKind::Prepare, MAX_ATTEMPTS);
    assert_eq!(preflight_gate(&facts, &desired, NOW), Gate::Open);
    fail(&mut facts, "n3", StepKind::Preflight, MAX_ATTEMPTS);
    assert_eq!(preflight_gate(&facts, &desired, NOW), Gate::Closed);
}

#[test]
fn only_a_node_with_state_of_this_cluster_is_reset() {
    let mut facts = healthy(2);
    let desired = desired(3);
    facts.dirty = [name("n3")].into();
    let reset = Step::Reset { node: name("n3") };
    for (found, resets) in [
        (prepared_node(), true),
        (fresh_node(), false),
        (reconnecting_node(), false),
    ] {
        facts.nodes.insert(name("n3"), found);
        let steps = controller_steps(&facts, &desired);
        assert_eq!(steps.contains(&reset), resets, "{steps:?}");
    }
}

/// The cluster was bootstrapped after the backup from which the coordinator was restored.
#[test]
fn a_bootstrap_node_that_is_missing_from_the_record_is_recorded_again() {
    let desired = desired(3);
    let mut facts = Facts {
        bootstrap_node: None,
        ..healthy(2)
    };
    facts.nodes.insert(name("n3"), fresh_node());
    let forms = |facts: &Facts| -> Vec<NodeName> {
        let steps = controller_steps(facts, &desired);
        let bootstrap_lock = steps.iter().filter(|it| it.kind() == StepKind::CreateCa);
        bootstrap_lock.map(|it| it.subject().clone()).collect()
    };
    assert_eq!(forms(&facts), [name("n1")]);
    let mut away = facts.clone();
    away.nodes.insert(name("n1"), reconnecting_node());
    assert_eq!(forms(&away), [], "n1 is waited for");
    facts.bootstrap_node = Some(name("n1"));
    assert_eq!(forms(&facts), [], "it is on record");
}

#[test]
fn a_control_plane_of_another_version_holds_up_no_csr() {
    let (mut facts, desired) = (healthy(3), kubeadm(3));
    facts.objects = Observed::Known(ObjectFacts {
        serving_requests: [name("n2")].into(),
        ..Default::default()
    });
    for is_other_version in [false, true] {
        *node_mut(&mut facts, "n3") = NodeFacts {
            enrolled: true,
            connected: true,
            is_other_version,
            ..NodeFacts::default()
        };
        let steps = super::objects::steps(inputs(&facts, &desired, NOW));
        assert_eq!(
            kinds(&steps).contains(&StepKind::ApproveServing),
            is_other_version
        );
    }
}

#[test]
fn a_pending_csr_does_not_unsettle_the_cluster() {
    let (mut facts, mut desired) = large_cluster(true);
    for node in desired.nodes.iter_mut() {
        node.markers.configure = None;
    }
    let objects = ObjectFacts {
        serving_requests: [desired.nodes[0].name.clone()].into(),
        ..Default::default()
    };
    facts.objects = Observed::Known(objects);
    let now = controller_steps(&facts, &desired);
    assert!(matches!(now[..], [Step::ApproveServing { .. }]), "{now:?}");
    assert_eq!(outcome(&facts, &desired), Outcome::Settled);
    assert_eq!(crate::predict::unroll(&facts, &desired, NOW), []);
}

#[test]
fn an_apply_waits_until_the_external_balancer_is_verified() {
    let mut facts = healthy(3);
    let mut desired = desired(3);
    desired.balancing = Balancing::External;
    assert_eq!(outcome(&facts, &desired), Outcome::Settled);
    facts.verify_balancer = true;
    assert_eq!(outcome(&facts, &desired), Outcome::Working);
    let steps = crate::round::next(&facts, &desired, NOW).steps;
    assert_eq!(kinds(&steps), [StepKind::Probe; 3]);
    // The probe is retried for as long as health checks may take to admit a new backend, but not forever.
    let all = ["n1", "n2", "n3"];
    for (attempts, expected) in [
        (MAX_PROBES - 1, Outcome::Working),
        (MAX_PROBES, Outcome::Stuck(all.map(name).into())),
    ] {
        let failed = all.map(|node| failure(node, StepKind::Probe, attempts));
        facts.failures = failed.into_iter().collect();
        assert_eq!(outcome(&facts, &desired), expected);
    }
    facts.failures.clear();
    // No probe runs while a control plane is still joining, since the probe would not reach it.
    let mut growing = desired.clone();
    growing.nodes.push(desired_node(4));
    let round = crate::round::next(&facts, &growing, NOW);
    assert!(!kinds(&round.steps).contains(&StepKind::Probe));
    // A member that was just promoted is not known to serve yet.
    members_mut(&mut facts)[2].health = Observed::Unknown;
    assert_eq!(controller_steps(&facts, &desired), []);
    assert_eq!(outcome(&facts, &desired), Outcome::Working);
    facts.probed = names(&["n1", "n2", "n3"]);
    assert_eq!(outcome(&facts, &desired), Outcome::Settled);
}

#[test]
fn one_worker_probes_a_load_balancer_that_its_backends_cannot_verify() {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    (desired.balancing, facts.verify_balancer) = (Balancing::External, true);
    facts.probed = names(&["n1", "n2", "n3"]);
    for node in [worker(4), worker(5)] {
        add_node(&mut facts, &mut desired, node, as_worker(installed_node()));
    }
    let left = |facts: &Facts| super::balancer::unproven(facts, &desired).count();
    assert_eq!(left(&facts), 0);
    facts.probe_was_blind = true;
    assert_eq!(left(&facts), 1);
    facts.probed.insert(worker(4).name);
    assert_eq!(left(&facts), 0);
}

/// Each row has the markers of two control planes, the desired digest, and the control plane that runs the step.
#[test]
fn labels_can_be_reverted_and_removed() {
    let rows = [
        ([None, None], Some("a"), Some("n1")),
        ([Some("a"), None], Some("a"), None),
        ([Some("a"), None], Some("b"), Some("n1")),
        ([Some("a"), Some("b")], Some("a"), Some("n2")),
        ([None, Some("a")], None, Some("n2")),
        ([None, Some("")], None, None),
        ([None, None], None, None),
    ];
    for (markers, wanted, through) in rows {
        let mut facts = healthy(2);
        let mut desired = kubeadm(2);
        let digest = |it: &str| Digest(it.to_owned());
        desired.nodes[1].markers.configure = wanted.map(digest);
        let of = desired.nodes[1].name.clone();
        for (node, marker) in desired.nodes.iter().zip(markers) {
            let configured = &mut markers_mut(node_mut(&mut facts, &node.name.0)).configured;
            configured.extend(marker.map(|it| (of.clone(), digest(it))));
        }
        let now = controller_steps(&facts, &desired);
        let expected = through.map(|via| Step::ConfigureNode {
            node: of.clone(),
            via: name(via),
        });
        assert_eq!(now, Vec::from_iter(expected), "{markers:?}, {wanted:?}");
    }
}

/// That node may have a fatal finding, which would forbid any change.
#[test]
fn nothing_is_installed_while_a_node_may_reconnect() {
    let mut facts = Facts::default();
    let desired = desired(2);
    let mut passed = fresh_node();
    known_mut(&mut passed.markers).preflight = Digest("p".into());
    facts.nodes.insert(name("n1"), passed);
    facts.nodes.insert(name("n2"), reconnecting_node());
    let gate = |facts: &Facts, ms: u64| preflight_gate(facts, &desired, NOW.plus(ms));
    assert_eq!(gate(&facts, 0), Gate::Pending);
    assert_eq!(gate(&facts, RECONNECT_WITHIN_MS), Gate::Open);
    let found = &mut node_mut(&mut facts, "n2").preflight_fatal;
    found.push("Port-2379: in use".into());
    assert_eq!(gate(&facts, 0), Gate::Closed);
}

#[test]
fn add_ons_move_to_another_control_plane_only_once_the_first_is_unreachable() {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    desired.manifests = Some(Digest("add-ons".into()));
    facts.running = vec![running("n1", StepKind::ApplyManifests)].into();
    node_mut(&mut facts, "n1").api_ready = Observed::Known(false);
    assert_eq!(controller_steps(&facts, &desired), []);

    let n1 = node_mut(&mut facts, "n1");
    (n1.connected, n1.last_seen) = (false, ago(UNREACHABLE_AFTER_MS + 1));
    let moved = Step::ApplyManifests { via: name("n2") };
    assert_eq!(controller_steps(&facts, &desired), [moved]);
}

#[test]
fn an_apply_waits_for_an_api_server_that_can_take_its_add_ons() {
    let mut facts = healthy(1);
    let mut desired = kubeadm(1);
    node_mut(&mut facts, "n1").api_ready = Observed::Known(false);
    let outcome = |desired: &DesiredState| crate::round::next(&facts, desired, NOW).outcome;
    assert_eq!(outcome(&desired), Outcome::Settled);

    desired.manifests = Some(Digest("add-ons".into()));
    assert_eq!(controller_steps(&facts, &desired), []);
    assert_eq!(outcome(&desired), Outcome::Working);
}

#[test]
fn a_survivor_of_a_recovery_is_reset_only_if_it_cannot_rejoin_as_it_is() {
    let step = |desired: DesiredState, change: fn(&mut Facts)| {
        let mut facts = healthy(1);
        facts.nodes.insert(name("n2"), member_node(false));
        (facts.dirty, facts.survivors) = (names(&["n2"]), names(&["n2"]));
        change(&mut facts);
        let steps = controller_steps(&facts, &desired);
        steps
            .iter()
            .find(|step| step.subject().0 == "n2")
            .map(Step::kind)
    };
    assert_eq!(step(kubeadm(2), |_| ()), Some(StepKind::DiscardMember));
    assert_eq!(step(desired(2), |_| ()), Some(StepKind::Reset));
    let obstacles: [fn(&mut Facts); 3] = [
        |facts| facts.survivors.clear(),
        |facts| markers_mut(node_mut(facts, "n2")).finished = false,
        |facts| fail(facts, "n2", StepKind::DiscardMember, MAX_ATTEMPTS - 1),
    ];
    for obstacle in obstacles {
        assert_eq!(step(kubeadm(2), obstacle), Some(StepKind::Reset));
    }
}

//! The stages are tested with a reboot, and the admission with each operation.

mod admission;

use super::*;
use crate::model::*;
use crate::testing::*;

#[derive(Default)]
struct Reboot {
    drained: BTreeSet<NodeName>,
    rebooted: BTreeSet<NodeName>,
}

impl Rollout for Reboot {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        one_at_a_time(cx.desired.control_planes())
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let known = cx.facts.node(&node.name);
        if !known.connected {
            return NodeState::Blocked(WaitReason::Offline(node.name.clone()));
        }
        let rebooted = self.rebooted.contains(&node.name);
        NodeState::of(node, known.markers.known().map(|_| rebooted))
    }

    fn leaves_balancers(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        true
    }

    fn needs_drain(&self, _: Inputs<'_>, node: &DesiredNode) -> bool {
        !self.drained.contains(&node.name)
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let node = node.name.clone();
        Some(attempt(cx, vec![Step::StopServing { node }]))
    }

    fn health_blockers(&self, cx: Inputs<'_>, batch: &[&DesiredNode]) -> Vec<WaitReason> {
        let not_ready = batch
            .iter()
            .filter(|it| !cx.facts.node(&it.name).node_ready.is(&true));
        not_ready
            .map(|it| WaitReason::NodeNotReady(it.name.clone()))
            .collect()
    }

    fn put_back(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        wait_for_balancers(cx, node, Backend::Listed)
    }
}

/// The control planes n1 to n3, behind the load balancer n8.
fn cluster() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    let known = balancer_node(&["n1", "n2", "n3"]);
    add_node(&mut facts, &mut desired, balancer(8), known);
    for node in facts.nodes.values_mut() {
        node.node_ready = Observed::Known(true);
    }

    (facts, desired)
}

fn set_backends(facts: &mut Facts, nodes: &[&str]) {
    node_mut(facts, "n8").balancer = haproxy(nodes, &[]);
}

fn summary(reboot: &Reboot, facts: &Facts, desired: &DesiredState) -> String {
    brief_decision(&next(reboot, inputs(facts, desired, NOW)))
}

#[test]
fn a_node_goes_through_every_stage_before_the_next_one_begins() {
    let ((mut facts, desired), mut reboot) = (cluster(), Reboot::default());
    let mut round = |expected: &str, change: fn(&mut Facts, &mut Reboot)| {
        change(&mut facts, &mut reboot);
        assert_eq!(summary(&reboot, &facts, &desired), expected);
    };
    round("out(n1) BalancerOutdated(n8)", |_, _| {});
    round("out(n1) Drain(n1)", |f, _| set_backends(f, &["n2", "n3"]));
    round("out(n1) StopServing(n1)", |_, r| {
        r.drained = [name("n1")].into()
    });
    round("NodeNotReady(n1)", |f, r| {
        r.rebooted = [name("n1")].into();
        node_mut(f, "n1").node_ready = Observed::Known(false);
    });
    round("BalancerOutdated(n8)", |f, _| {
        node_mut(f, "n1").node_ready = Observed::Known(true)
    });
    round("out(n2) BalancerOutdated(n8)", |f, _| {
        set_backends(f, &["n1", "n2", "n3"])
    });
    round("complete", |_, r| {
        r.rebooted = ["n1", "n2", "n3"].map(name).into()
    });
}

#[test]
fn each_rule_holds_back_the_drain() {
    let reboot = Reboot {
        rebooted: [name("n1")].into(),
        ..Reboot::default()
    };
    let check = |expected: &str, change: Edit| {
        let (mut facts, mut desired) = cluster();
        set_backends(&mut facts, &["n1", "n3"]);
        change(&mut facts, &mut desired);
        assert_eq!(summary(&reboot, &facts, &desired), expected);
    };
    check("out(n2) Drain(n2)", |_, _| {});
    check("OneAtATime(n3)", |f, _| {
        f.running.push(running("n3", StepKind::Renew))
    });
    check("ApiNotReady(n3)", |f, _| {
        node_mut(f, "n3").api_ready = Observed::Known(false)
    });
    check("out(n2) ApiNotReady(n3)", |f, _| {
        node_mut(f, "n3").api_ready = Observed::Unknown
    });
    check("Offline(n1)", |f, _| disconnect(f, "n1"));
    check("out(n2) Drain(n2) StateUnknown(n1)", |f, _| {
        node_mut(f, "n1").markers = Observed::Unknown
    });
    check("BalancerOutdated(n8)", |f, _| {
        node_mut(f, "n8").balancer = Observed::Unknown
    });
    check(
        "out(n2) CheckStorage(n2) StorageCheckPending(n2)",
        |_, i| i.storage = true,
    );
    check("out(n2)", |f, _| {
        f.running.push(running_via("n1", StepKind::Drain, "n2"))
    });
    check("out(n2)", |f, _| {
        fail(f, "n2", StepKind::Install, MAX_ATTEMPTS)
    });
}

#[test]
fn a_skipped_node_keeps_the_rollout_from_completing() {
    let (mut facts, desired) = cluster();
    node_mut(&mut facts, "n1").markers = Observed::Unknown;
    let reboot = Reboot {
        rebooted: ["n2", "n3"].map(name).into(),
        ..Reboot::default()
    };
    assert_eq!(summary(&reboot, &facts, &desired), "StateUnknown(n1)");
}

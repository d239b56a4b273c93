//! Each case breaks one rule for an otherwise dead node, and expects that rule's reason.

use super::*;
use crate::model::*;
use crate::testing::*;

const AFTER: u64 = 15_000;

/// A healthy cluster with control planes n1 to n3 and workers n4 and n5.
fn cluster() -> (Facts, DesiredState) {
    let mut desired = kubeadm(3);
    desired.dead_nodes.policy = DeadNodePolicy::Taint;
    desired.dead_nodes.after_ms = AFTER;
    let mut facts = healthy(3);
    for n in 4..=5 {
        add_node(&mut facts, &mut desired, worker(n), prepared_node());
    }
    for known in facts.nodes.values_mut() {
        known.node_ready = Observed::Known(true);
        known.liveness.silent_since = Observed::Known(None);
    }
    (facts, desired)
}

fn life<'a>(facts: &'a mut Facts, node: &str) -> &'a mut Liveness {
    &mut node_mut(facts, node).liveness
}

fn lease(renewed_us: i64, unchanged_since: Time) -> Observed<Lease> {
    Observed::Known(Lease {
        renewed_us,
        unchanged_since,
    })
}

/// The node's Node object, which must be known.
fn object<'a>(facts: &'a mut Facts, node: &str) -> &'a mut NodeObject {
    known_mut(&mut life(facts, node).object)
}

fn dies(facts: &mut Facts, node: &str) {
    let long_ago = ago(AFTER);
    let known = node_mut(facts, node);
    known.connected = false;
    known.node_ready = Observed::Known(false);
    known.liveness = Liveness {
        silent_since: Observed::Known(Some(long_ago)),
        lease: lease(7, long_ago),
        peer_disconnected_since: Observed::Known(Some(long_ago)),
        object: Observed::Known(NodeObject::default()),
        unheard_since: vec![long_ago; 2],
        ..Liveness::default()
    };
}

fn taint(node: &str) -> Step {
    Step::TaintNode {
        node: name(node),
        via: name("n1"),
    }
}

#[test]
fn nothing_is_done_while_no_node_is_silent() {
    let (facts, desired) = cluster();
    assert_eq!(next(&facts, &desired, NOW), Dead::default());
    assert!(watched(&facts, &desired).is_empty());
}

#[test]
fn a_node_that_quorate_reboots_has_five_more_minutes() {
    let (mut facts, mut desired) = cluster();
    dies(&mut facts, "n5");
    for (stage, later_ms, is_dead) in [
        (MaintenanceStage::Pending, 0, true),
        (MaintenanceStage::Rebooting, 299_000, false),
        (MaintenanceStage::Rebooting, 300_000, true),
    ] {
        desired.operation = Some(reboot("n5", stage));
        let steps = next(&facts, &desired, NOW.plus(later_ms)).steps;
        assert_eq!(steps == [taint("n5")], is_dead, "{stage:?} {later_ms}");
    }
}

#[test]
fn a_dead_node_is_tainted() {
    for node in ["n3", "n5"] {
        let (mut facts, desired) = cluster();
        dies(&mut facts, node);
        let dead = next(&facts, &desired, NOW);
        assert_eq!(dead.steps, [taint(node)], "{dead:?}");
        assert_eq!(dead.states, [(name(node), NodeLiveness::Dead)]);
        assert!(dead.waits.is_empty(), "{dead:?}");
        assert_eq!(watched(&facts, &desired), [name(node)]);
    }
}

#[test]
fn each_rule_blocks_the_taint() {
    let blocks = |rule: &str, reason: &str, change: Edit| {
        let (mut facts, mut desired) = cluster();
        dies(&mut facts, "n3");
        change(&mut facts, &mut desired);
        let dead = next(&facts, &desired, NOW);
        assert!(dead.steps.is_empty(), "{rule}: {dead:?}");
        let actual: Vec<String> = dead.waits.iter().map(ToString::to_string).collect();
        let matches =
            reason.is_empty() && actual.is_empty() || actual.iter().any(|it| it.contains(reason));
        assert!(matches, "{rule}: {actual:?}");
    };
    blocks("the policy is off", "", |_, i| {
        i.dead_nodes.policy = DeadNodePolicy::Off
    });
    blocks("another distribution", "", |_, i| {
        i.distribution = Distribution::Etcd
    });
    blocks("its agent is not enrolled", "", |f, _| {
        life(f, "n3").silent_since = Observed::Unknown;
    });
    blocks("its agent answers", "", |f, _| {
        life(f, "n3").silent_since = Observed::Known(None);
    });
    blocks(
        "its agent has not been silent for long",
        "in 1 s",
        |f, _| life(f, "n3").silent_since = Observed::Known(Some(ago(AFTER - 1))),
    );
    blocks("its agent may still reconnect", "in 1 s", |f, _| {
        let node = node_mut(f, "n3");
        (node.seen_since_start, node.last_seen) = (false, ago(RECONNECT_WITHIN_MS - 1));
    });
    blocks(
        "its lease is unknown",
        "no control plane reports",
        |f, _| life(f, "n3").lease = Observed::Unknown,
    );
    blocks("it has no Node", "no control plane reports", |f, _| {
        life(f, "n3").object = Observed::Unknown;
    });
    blocks("its lease was renewed just now", "in 15 s", |f, _| {
        life(f, "n3").lease = lease(8, NOW);
    });
    blocks("its peer is unknown", "no etcd member reports", |f, _| {
        life(f, "n3").peer_disconnected_since = Observed::Unknown;
    });
    blocks(
        "its peer is connected",
        "its etcd member responds to the leader",
        |f, _| life(f, "n3").peer_disconnected_since = Observed::Known(None),
    );
    blocks(
        "the member list is unknown",
        "no etcd member reports",
        |f, _| f.etcd.list = MemberList::Unknown,
    );
    blocks("a majority is silent", "3 of 5 nodes are silent", |f, _| {
        dies(f, "n4");
        dies(f, "n5");
    });
    blocks(
        "too few control planes",
        "1 healthy control planes, 2",
        |f, _| node_mut(f, "n2").node_ready = Observed::Known(false),
    );
    blocks("too few workers", "2 healthy workers, 3", |_, i| {
        i.dead_nodes.min_healthy_workers = Some(3);
    });
    blocks("it may run its pods", "fences itself", |_, i| {
        i.dead_nodes.policy = DeadNodePolicy::Fence;
    });
    blocks("no API server", "no control plane with", |f, _| {
        for node in f.nodes.values_mut() {
            node.api_ready = Observed::Known(false);
        }
    });
}

#[test]
fn several_are_tainted_as_long_as_they_are_a_minority() {
    let (mut facts, desired) = cluster();
    dies(&mut facts, "n3");
    dies(&mut facts, "n5");
    assert_eq!(next(&facts, &desired, NOW).steps, [taint("n3")]);
    let tainting = running_via("n1", taint("n3").kind(), "n3");
    facts.running.push(tainting);
    facts.out_of_service.insert(name("n3"), out());
    assert_eq!(next(&facts, &desired, NOW).steps, [taint("n5")]);
    // A node that is out of service counts only while it is silent.
    facts.out_of_service.insert(name("n2"), out());
    assert_eq!(next(&facts, &desired, NOW).steps, [taint("n5")]);
    dies(&mut facts, "n2");
    let dead = next(&facts, &desired, NOW);
    assert!(dead.steps.is_empty(), "{dead:?}");
}

fn out() -> OutOfService {
    OutOfService {
        since: NOW,
        lease_us: 7,
    }
}

/// A recent report from a control plane does not prove that it can still run a step.
#[test]
fn a_silent_control_plane_does_not_run_the_step() {
    let (mut facts, desired) = cluster();
    dies(&mut facts, "n5");
    life(&mut facts, "n1").silent_since = Observed::Known(Some(NOW));
    let steps = next(&facts, &desired, NOW).steps;
    let node = name("n5");
    let via = name("n2");
    assert_eq!(steps, [Step::TaintNode { node, via }]);
}

#[test]
fn the_taint_is_repeated_only_while_it_is_incomplete() {
    let (mut facts, desired) = cluster();
    dies(&mut facts, "n5");
    let tainting = running_via("n1", taint("n5").kind(), "n5");
    facts.running.push(tainting);
    assert!(next(&facts, &desired, NOW).steps.is_empty());
    facts.running.clear();
    facts.out_of_service.insert(name("n5"), out());
    assert_eq!(next(&facts, &desired, NOW).steps, [taint("n5")]);
    object(&mut facts, "n5").tainted = true;
    object(&mut facts, "n5").to_force_delete = 1;
    let steps = next(&facts, &desired, NOW).steps;
    assert_eq!(steps, [taint("n5")], "its pods are not freed yet");
    object(&mut facts, "n5").to_force_delete = 0;
    assert!(next(&facts, &desired, NOW).steps.is_empty());
}

#[test]
fn the_taint_is_removed_when_every_signal_has_returned() {
    let back = |change: Edit| {
        let (mut facts, mut desired) = cluster();
        facts.out_of_service.insert(name("n5"), out());
        *life(&mut facts, "n5") = Liveness {
            silent_since: Observed::Known(None),
            lease: lease(8, NOW),
            object: Observed::Known(NodeObject {
                ready: true,
                tainted: true,
                ..NodeObject::default()
            }),
            ..Liveness::default()
        };
        change(&mut facts, &mut desired);
        next(&facts, &desired, NOW)
    };
    let untaint = [Step::UntaintNode {
        node: name("n5"),
        via: name("n1"),
    }];
    assert_eq!(back(|_, _| {}).steps, untaint);
    let off = back(|_, i| i.dead_nodes.policy = DeadNodePolicy::Off);
    assert_eq!(off.steps, untaint, "the policy was turned off meanwhile");
    let alone = back(|f, i| {
        f.out_of_service = [(name("n1"), out())].into();
        *life(f, "n1") = life(f, "n5").clone();
        i.nodes.truncate(1);
    });
    let node = name("n1");
    let via = name("n1");
    assert_eq!(alone.steps, [Step::UntaintNode { node, via }]);
    let rows: [(&str, Edit); 8] = [
        ("old mounts", |f, _| object(f, "n5").needs_reboot = true),
        ("old processes", |f, _| life(f, "n5").has_old_pods = true),
        ("its pods are still being freed", |f, _| {
            f.running.push(running_via("n1", StepKind::TaintNode, "n5"));
        }),
        ("silent", |f, _| {
            life(f, "n5").silent_since = Observed::Known(Some(NOW));
        }),
        ("its lease was not renewed", |f, _| {
            life(f, "n5").lease = lease(7, NOW);
        }),
        ("not ready", |f, _| object(f, "n5").ready = false),
        ("its Node object is unknown", |f, _| {
            life(f, "n5").object = Observed::Unknown
        }),
        ("old pods", |f, _| object(f, "n5").terminating = 2),
    ];
    for (what, change) in rows {
        let dead = back(change);
        assert!(dead.steps.is_empty(), "{what}: {dead:?}");
    }
}

#[test]
fn a_fenced_node_is_tainted_after_it_has_stopped_its_pods() {
    for policy in [DeadNodePolicy::Fence, DeadNodePolicy::Purge] {
        let (mut facts, mut desired) = cluster();
        desired.dead_nodes.policy = policy;
        dies(&mut facts, "n5");
        facts.fencing_armed.insert(name("n5"));
        assert_eq!(next(&facts, &desired, NOW).steps, [taint("n5")]);
        let ahead = fence_ms(&desired).map(|it| AFTER - it);
        assert_eq!(ahead, Some(FENCE_MARGIN_MS), "the node fences itself first");
    }
    let (_, desired) = cluster();
    assert_eq!(
        fence_ms(&desired),
        None,
        "the taint policy needs no fencing"
    );
}

#[test]
fn a_node_that_may_have_reached_enough_witnesses_is_not_dead() {
    let (mut facts, mut desired) = cluster();
    desired.dead_nodes.policy = DeadNodePolicy::Fence;
    dies(&mut facts, "n5");
    facts.fencing_armed.insert(name("n5"));
    assert_eq!(witnesses_of_life(&desired), 2);
    for reports in [vec![ago(AFTER)], vec![ago(AFTER), ago(AFTER - 1)]] {
        life(&mut facts, "n5").unheard_since = reports;
        assert_eq!(next(&facts, &desired, NOW).steps, []);
    }
    desired.dead_nodes.min_healthy_control_planes = Some(0);
    assert_eq!(witnesses_of_life(&desired), 3);
    desired.nodes.truncate(2);
    assert_eq!(fence_ms(&desired), None, "one of two is no minority");
}

#[test]
fn each_rule_blocks_a_purge() {
    const LATER: u64 = 600_000;
    let purged = |change: Edit| {
        let (mut facts, mut desired) = cluster();
        desired.dead_nodes.policy = DeadNodePolicy::Purge;
        desired.dead_nodes.purge_after_ms = LATER;
        dies(&mut facts, "n5");
        facts.fencing_armed.insert(name("n5"));
        facts.out_of_service.insert(name("n5"), out());
        let long_ago = ago(AFTER + LATER);
        life(&mut facts, "n5").silent_since = Observed::Known(Some(long_ago));
        object(&mut facts, "n5").tainted = true;
        change(&mut facts, &mut desired);
        next(&facts, &desired, NOW).purge
    };
    let agreed: Edit = |f, i| {
        i.storage = true;
        f.storage = Some(StorageCheck {
            purpose: StoragePurpose::Ask,
            node: name("n5"),
            at: NOW,
            since: NOW,
            verdict: StorageVerdict::Approved,
        });
    };
    fn delete_object(facts: &mut Facts, _: &mut DesiredState) {
        let life = life(facts, "n5");
        *life = Liveness {
            silent_since: life.silent_since.clone(),
            has_no_object: true,
            ..Liveness::default()
        };
    }
    let free: [Edit; 3] = [|_, _| {}, agreed, delete_object];
    for change in free {
        assert_eq!(purged(change), Some(name("n5")));
    }
    let rows: [(&str, Edit); 14] = [
        ("its Node was deleted before it was dead", |f, i| {
            delete_object(f, i);
            f.out_of_service.clear()
        }),
        ("its fencing was stopped", |f, _| {
            object(f, "n5").fencing_stopped = true
        }),
        ("the storage check has not run", |_, i| i.storage = true),
        ("another policy", |_, i| {
            i.dead_nodes.policy = DeadNodePolicy::Fence
        }),
        ("not for long enough", |_, i| {
            i.dead_nodes.purge_after_ms = LATER + 1;
        }),
        ("not out of service", |f, _| f.out_of_service.clear()),
        ("its pods are not freed", |f, _| {
            object(f, "n5").to_force_delete = 1
        }),
        ("its Node object is unknown", |f, _| {
            life(f, "n5").object = Observed::Unknown;
        }),
        ("its agent reports", |f, _| {
            life(f, "n5").silent_since = Observed::Known(None);
        }),
        ("its lease was renewed", |f, _| {
            life(f, "n5").lease = lease(8, NOW);
        }),
        ("it never stopped its pods", |f, _| f.fencing_armed.clear()),
        ("too few workers", |_, i| {
            i.dead_nodes.min_healthy_workers = Some(2);
        }),
        ("too few control planes", |f, i| {
            i.dead_nodes.min_healthy_control_planes = Some(3);
            node_mut(f, "n2").node_ready = Observed::Known(false);
        }),
        ("many are silent", |f, _| {
            dies(f, "n4");
            dies(f, "n3");
        }),
    ];
    for (rule, change) in rows {
        assert_eq!(purged(change), None, "{rule}");
    }
}

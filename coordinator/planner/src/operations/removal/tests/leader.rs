//! The node that leaves leads etcd.

use super::*;

/// Every voter's clients are held while the leadership moves; nobody is stopped before it has.
#[test]
fn the_leader_hands_over_first_with_the_clients_of_all_voters_held() {
    for distribution in [Distribution::Etcd, Distribution::Kubeadm] {
        let (mut facts, mut wish) = cluster(distribution, &["n1", "n2"]);
        removal_mut(&mut wish).drained = true;
        for member in members_mut(&mut facts) {
            if let Observed::Known(health) = &mut member.health {
                health.leader = 3;
            }
        }
        if let Observed::Known(health) = &mut members_mut(&mut facts)[1].health {
            health.applied += 1;
        }
        let expected: Vec<SideStep> = ["n1", "n2", "n3"]
            .map(|node| SideStep::HandOver {
                node: name(node),
                leader: 3,
                heir: 2,
            })
            .into();
        assert_eq!(decide(&facts, &wish, NOW).steps, expected);
        // One that is still under way: the others are not held again meanwhile.
        facts.running = vec![running("n1", StepKind::HandOver)].into();
        assert_eq!(steps(&facts, &wish), []);
        facts.running.clear();
        facts.troubles = vec![Trouble {
            retry_at: NOW.plus(1),
            ..failure("n3", StepKind::HandOver, 1)
        }]
        .into();
        assert_eq!(steps(&facts, &wish), []);
        facts.troubles.clear();
        // Moved, as it says itself.
        for member in members_mut(&mut facts) {
            if let Observed::Known(health) = &mut member.health {
                health.leader = 1;
            }
        }
        assert_eq!(steps(&facts, &wish), [StepKind::StopServing]);
    }
}

/// All voters are held or none: one agent that does not know how keeps the removal waiting, and is named.
#[test]
fn an_agent_that_is_too_old_to_hand_over_is_named() {
    for (old, leads, waits) in [
        (None, true, false),
        (Some("n1"), true, true),
        (Some("n3"), true, true),
        (Some("n1"), false, false), // nothing is to be handed over
        (Some("n8"), true, false),  // no voter
    ] {
        let (mut facts, wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
        for member in members_mut(&mut facts).iter_mut().filter(|_| leads) {
            if let Observed::Known(health) = &mut member.health {
                health.leader = 3;
            }
        }
        if let Some(old) = old {
            let known = node_mut(&mut facts, old);
            known.lacks = [Skill::HandOver].into();
            known.agent_version = "0.0.9".into();
        }
        let decision = decide(&facts, &wish, NOW);
        let expected: Vec<WaitingOn> = old
            .filter(|_| waits)
            .map(|old| WaitingOn::AgentTooOld {
                node: name(old),
                version: "0.0.9".into(),
                skill: Skill::HandOver,
            })
            .into_iter()
            .collect();
        assert_eq!(decision.waits, expected, "{old:?}");
        assert_eq!(decision.steps.is_empty(), waits, "{old:?}");
    }
}

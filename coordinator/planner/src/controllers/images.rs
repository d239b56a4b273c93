//! Brings a node that is installed already up to date with the image archives.

use crate::health::{installed, joined};
use crate::model::{
    Facts, Intent, Membership, MembershipStep, NodeIntent, SideStep, Skill, WaitingOn,
};

/// Whether the node has imported another set of archives than the desired one.
pub fn are_outdated(facts: &Facts, node: &NodeIntent) -> bool {
    let marks = facts.node(&node.name).marks.known();
    node.runs_workloads()
        && marks.is_some_and(|marks| marks.images != node.wants.images)
        && (installed(facts, node) || joined(facts, node))
}

/// An older agent would repeat the whole installation on a running node, and import nothing.
pub(super) fn step(facts: &Facts, node: &NodeIntent) -> Option<SideStep> {
    let known = facts.node(&node.name);
    let able = known.connected && !known.lacks.contains(&Skill::Images);
    (able && are_outdated(facts, node)).then(|| SideStep::Install {
        node: node.name.clone(),
        images_only: true,
    })
}

/// An import goes ahead when another step of the node has failed for good, since a broken image may be the cause.
pub(super) fn is_import(step: &SideStep) -> bool {
    matches!(
        step,
        SideStep::Install {
            images_only: true,
            ..
        }
    )
}

/// Whether a node has yet to get its images. Add-ons wait for that, since a corrected image may be what they need.
pub(super) fn are_pending(facts: &Facts, intent: &Intent) -> bool {
    intent.nodes.iter().any(|node| {
        step(facts, node).is_some()
            && !intent.is_leaving(&node.name)
            && facts.failed(&node.name).is_none()
    })
}

/// A node gets its images before its etcd is started from them.
pub fn first(membership: Membership, side: &[SideStep]) -> Membership {
    let (Membership::Begin(_, MembershipStep::Found { node } | MembershipStep::Add { node, .. })
    | Membership::Continue(MembershipStep::Found { node })) = &membership
    else {
        return membership;
    };
    let import = SideStep::Install {
        node: node.clone(),
        images_only: true,
    };
    match side.contains(&import) {
        true => Membership::Wait(vec![WaitingOn::NotPrepared(node.clone())]),
        false => membership,
    }
}

#[cfg(test)]
mod tests {
    use crate::model::*;
    use crate::predict::unroll;
    use crate::round;
    use crate::testing::*;

    fn with_new_images(members: usize) -> Intent {
        let mut intent = intent(members);
        for node in intent.nodes.iter_mut() {
            node.wants.images = Digest("new".into());
        }
        intent
    }

    fn import(node: &str) -> SideStep {
        SideStep::Install {
            node: name(node),
            images_only: true,
        }
    }

    #[test]
    fn running_nodes_import_new_archives_once_unless_their_agent_is_too_old() {
        let (mut facts, intent) = (healthy(3), with_new_images(3));
        facts.nodes.get_mut(&name("n3")).expect("n3").lacks = [Skill::Images].into();
        assert_eq!(round::next(&facts, &intent, NOW).outcome, Outcome::Working);
        let stages = unroll(&facts, &intent, NOW).into_iter();
        let steps = Vec::from_iter(stages.map(|stage| stage.side));
        assert_eq!(steps, [[import("n1"), import("n2")]]);
    }

    #[test]
    fn a_bootstrap_that_failed_gets_the_images_before_it_is_tried_again() {
        let (mut facts, intent) = (healthy(1), with_new_images(1));
        facts.formed = false;
        facts.etcd.list = MemberList::Unknown;
        facts.change = Some(Change {
            kind: ChangeKind::Found,
            node: name("n1"),
            peer_url: peer_url(1),
            since: NOW,
            started: false,
        });
        let node = facts.nodes.get_mut(&name("n1")).expect("n1");
        if let Observed::Known(marks) = &mut node.marks {
            (marks.founded, marks.finished) = (false, false);
        }
        let stages = unroll(&facts, &intent, NOW);
        assert_eq!(stages[0].side, [import("n1")]);
        assert_eq!(stages[0].membership, None);
        let again = MembershipStep::Found { node: name("n1") };
        assert_eq!(stages[1].membership, Some(again));
    }
}

//! Imports changed image archives on nodes that are already installed.

use crate::health::{installed, joined};
use crate::model::{
    DesiredNode, DesiredState, Facts, MembershipDecision, MembershipStep, Step, StepKind,
    WaitReason,
};

/// Whether the node has imported another set of archives than the desired one.
fn are_outdated(facts: &Facts, node: &DesiredNode) -> bool {
    node.runs_workloads()
        && facts
            .node(&node.name)
            .is_marked(|markers| markers.images != node.markers.images)
        && (installed(facts, node) || joined(facts, node))
}

/// Whether the node lacks images that it is able to import.
pub fn are_due(facts: &Facts, node: &DesiredNode) -> bool {
    facts.node(&node.name).connected && are_outdated(facts, node)
}

/// A joined node waits for the end of an operation, so that a broken archive cannot make that fail.
pub(super) fn step(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<Step> {
    let known = facts.node(&node.name);
    if desired.operation.is_some() && known.is_marked(|it| it.finished || it.worker) {
        return None;
    }
    are_due(facts, node).then(|| Step::Install {
        node: node.name.clone(),
        images_only: true,
    })
}

/// An import runs even if another step of the node has failed permanently, since a broken image may be the cause.
pub fn is_import(step: &Step) -> bool {
    matches!(step, Step::Install { images_only, .. } if *images_only)
}

/// An import keeps the disk busy enough to slow etcd down. On several running members at once, that fails clients' requests. The
/// preparation of an update imports images too.
pub fn one_control_plane_at_a_time(facts: &Facts, desired: &DesiredState, steps: &mut Vec<Step>) {
    let serving = |it: &&DesiredNode| facts.node(&it.name).is_marked(|it| it.finished);
    let serving: Vec<_> = desired
        .control_planes()
        .filter(serving)
        .map(|it| &it.name)
        .collect();
    let kinds = [StepKind::Install, StepKind::PrepareUpdate];
    let is_importing = |node: &DesiredNode| facts.is_running_any(&kinds, &node.name);
    let mut taken = desired.control_planes().any(is_importing);
    steps.retain(|step| {
        !((is_import(step) || step.kind() == StepKind::PrepareUpdate)
            && serving.contains(&step.subject())
            && std::mem::replace(&mut taken, true))
    });
}

/// Whether a node has yet to get its images. Add-ons wait for that, since a corrected image may be what they need.
pub(super) fn are_pending(facts: &Facts, desired: &DesiredState) -> bool {
    desired.nodes.iter().any(|node| {
        step(facts, desired, node).is_some()
            && !desired.is_being_removed(&node.name)
            && facts.failed(&node.name).is_none()
    })
}

/// A node gets its images and files before its etcd is started from them.
pub fn before_membership_change(
    membership: MembershipDecision,
    side: &[Step],
) -> MembershipDecision {
    let (MembershipDecision::Begin(
        _,
        MembershipStep::Bootstrap { node } | MembershipStep::Add { node, .. },
    )
    | MembershipDecision::Continue(MembershipStep::Bootstrap { node })) = &membership
    else {
        return membership;
    };
    let import = Step::Install {
        node: node.clone(),
        images_only: true,
    };
    match side.contains(&import) || side.contains(&Step::WriteFiles { node: node.clone() }) {
        true => MembershipDecision::Wait(vec![WaitReason::NotPrepared(node.clone())]),
        false => membership,
    }
}

#[cfg(test)]
mod tests {
    use crate::model::*;
    use crate::predict::unroll;
    use crate::testing::*;

    fn with_new_images(members: usize) -> DesiredState {
        let mut desired = desired(members);
        for node in desired.nodes.iter_mut() {
            node.markers.images = Digest("new".into());
        }
        desired
    }

    fn import(node: &str) -> Step {
        Step::Install {
            node: name(node),
            images_only: true,
        }
    }

    #[test]
    fn running_control_planes_import_new_archives_in_turn() {
        let facts = healthy(3);
        let desired = with_new_images(3);
        assert_eq!(outcome(&facts, &desired), Outcome::Working);
        let stages = unroll(&facts, &desired, NOW).into_iter();
        let steps = Vec::from_iter(stages.map(|stage| stage.steps));
        assert_eq!(steps, [[import("n1")], [import("n2")], [import("n3")]]);
    }

    #[test]
    fn a_bootstrap_that_failed_gets_the_images_before_it_is_tried_again() {
        let mut facts = healthy(1);
        let desired = with_new_images(1);
        facts.formation = Formation::New;
        facts.etcd.list = MemberList::Unknown;
        facts.membership_lock = Some(lock(ChangeKind::Bootstrap, 1));
        let markers = markers_mut(node_mut(&mut facts, "n1"));
        (markers.bootstrapped, markers.finished) = (false, false);
        let stages = unroll(&facts, &desired, NOW);
        assert_eq!(stages[0].steps, [import("n1")]);
        assert_eq!(stages[0].membership, None);
        let again = MembershipStep::Bootstrap { node: name("n1") };
        assert_eq!(stages[1].membership, Some(again));
    }
}

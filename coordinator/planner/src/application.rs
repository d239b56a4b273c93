//! The order of the operations that install a vendor's application, update it, or make its cluster highly available.
//!
//! Each step is an ordinary request that is safe to repeat, so a new leader continues from the stored list.

use serde::{Deserialize, Serialize};

/// How long a step's request is repeated. A new leader refuses some until the agents have reported.
const REFUSED_FOR_MS: u64 = 45_000;
/// How long the standbys may take to copy the artifacts of an update.
const COPYING_FOR_MS: u64 = 30 * 60_000;
/// How long a step waits for someone else's operation, such as a maintenance window.
const BUSY_FOR_MS: u64 = 6 * 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Install,
    AddArtifacts,
    UpgradeQuorate,
    /// Applies the new cluster file with the old charts.
    UpdateCluster,
    UpdateApplication,
    JoinControlPlanes,
    AddStandbys,
    AddVirtualIp,
    MoveEndpoint,
    /// Lets the old images win again, where the new ones have the same tags.
    RestoreImages,
    RollBack,
}

impl Step {
    pub fn description(self) -> &'static str {
        match self {
            Step::Install => "Install Kubernetes and the application",
            Step::AddArtifacts => "Unpack the packages and images",
            Step::UpgradeQuorate => "Upgrade quorate",
            Step::UpdateCluster => "Update Kubernetes and its add-ons",
            Step::UpdateApplication => "Update the application, and wait until it is ready",
            Step::JoinControlPlanes => "Join the control planes",
            Step::AddStandbys => "Add standby coordinators",
            Step::AddVirtualIp => "Bring up the virtual IP",
            Step::MoveEndpoint => "Move the endpoint",
            Step::RestoreImages => "Put the last images back",
            Step::RollBack => "Put the last version and its settings back",
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Update {
    /// Otherwise it repeats an installation that has failed.
    pub is_installed: bool,
    pub has_file: bool,
    pub upgrades_quorate: bool,
    pub changes_cluster: bool,
    pub is_ready: bool,
}

pub fn update(update: Update) -> Vec<Step> {
    let steps = [
        update.has_file.then_some(Step::AddArtifacts),
        update.upgrades_quorate.then_some(Step::UpgradeQuorate),
        // That apply would wait for the broken application, which the new version may cure. The last one changes the cluster too.
        (update.changes_cluster && update.is_ready).then_some(Step::UpdateCluster),
        Some(if update.is_installed {
            Step::UpdateApplication
        } else {
            Step::Install
        }),
    ];
    steps.into_iter().flatten().collect()
}

/// The application goes last, so that its new pods find every machine.
pub fn high_availability(has_virtual_ip: bool) -> Vec<Step> {
    let mut steps = vec![Step::JoinControlPlanes, Step::AddStandbys];
    steps.extend(has_virtual_ip.then_some(Step::AddVirtualIp));
    steps.extend([Step::MoveEndpoint, Step::UpdateApplication]);
    steps
}

/// What has become of the current step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// It has no operation, or another apply has superseded that.
    None,
    Running,
    /// The charts are ready, and their apply has nothing left to do but wait for a machine that is down.
    AwaitsLostMachine,
    Done,
    /// Its operation has failed or was cancelled.
    Failed,
}

#[derive(Clone, Copy, Debug)]
pub struct Facts {
    pub attempt: Attempt,
    /// How long the cluster has had an operation.
    pub busy_ms: Option<u64>,
    /// How long the step's request has been refused.
    pub refused_ms: Option<u64>,
    /// It was refused because a standby lacks artifacts.
    pub is_copying: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Start,
    Wait,
    /// Cancel the operation, after which the step counts as done.
    StopWaiting,
    Proceed,
    Fail,
}

pub fn next(facts: Facts) -> Decision {
    let limit_ms = if facts.is_copying {
        COPYING_FOR_MS
    } else {
        REFUSED_FOR_MS
    };
    let is_overdue = facts.busy_ms > Some(BUSY_FOR_MS) || facts.refused_ms > Some(limit_ms);
    match facts.attempt {
        Attempt::Done => Decision::Proceed,
        Attempt::Running => Decision::Wait,
        Attempt::AwaitsLostMachine => Decision::StopWaiting,
        Attempt::Failed => Decision::Fail,
        Attempt::None if is_overdue => Decision::Fail,
        Attempt::None if facts.busy_ms.is_some() => Decision::Wait,
        Attempt::None => Decision::Start,
    }
}

/// Whether the machines that are `down` may be why new charts have failed. The application was `ready_without` some before the change,
/// but even those can keep a rollout from finishing, so only a definite failure, such as a crash, is then blamed on the charts.
pub fn may_blame_machines(down: &[String], ready_without: &[String], is_definite: bool) -> bool {
    down.iter()
        .any(|machine| !is_definite || !ready_without.contains(machine))
}

/// What follows the failure of the last step that has `begun`. `may_go_back`: an earlier version was ready, and the new one never was.
pub fn after_failure(begun: &[Step], may_go_back: bool) -> Vec<Step> {
    let undoing = [
        (Step::AddArtifacts, Step::RestoreImages),
        (Step::UpdateApplication, Step::RollBack),
    ];
    undoing
        .into_iter()
        .filter(|(step, undo)| may_go_back && begun.contains(step) && !begun.contains(undo))
        .map(|(_, undo)| undo)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::Step::*;
    use super::*;

    #[test]
    fn only_what_has_begun_is_undone_and_only_once() {
        let all = [
            AddArtifacts,
            UpdateCluster,
            UpdateApplication,
            RestoreImages,
            RollBack,
        ];
        assert_eq!(after_failure(&all[..2], true), [RestoreImages]);
        assert_eq!(after_failure(&all[..3], true), [RestoreImages, RollBack]);
        assert_eq!(after_failure(&all[..4], true), [RollBack]);
        assert_eq!(after_failure(&all, true), []);
        assert_eq!(after_failure(&all[..3], false), []);
    }

    #[test]
    fn a_step_waits_for_other_operations_but_not_for_ever() {
        let decide = |busy_ms, refused_ms| {
            next(Facts {
                attempt: Attempt::None,
                busy_ms,
                refused_ms,
                is_copying: true,
            })
        };
        assert_eq!(decide(Some(0), None), Decision::Wait);
        assert_eq!(decide(None, Some(2 * REFUSED_FOR_MS)), Decision::Start);
        assert_eq!(decide(Some(u64::MAX), None), Decision::Fail);
        assert_eq!(decide(None, Some(u64::MAX)), Decision::Fail);
    }

    #[test]
    fn a_failure_that_a_lost_machine_may_explain_is_not_blamed_on_the_charts() {
        let down = ["n1".to_owned()];
        assert!(may_blame_machines(&down, &[], true));
        assert!(may_blame_machines(&down, &down, false));
        assert!(!may_blame_machines(&down, &down, true));
        assert!(!may_blame_machines(&[], &[], false));
    }
}

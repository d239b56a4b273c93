//! The change in progress, and the form in which it is stored.

use quorate_planner::application::{Accepted, ChangeStep, EndedStep, Outcome, Progress};
use quorate_proto::v1::{Endpoint, Problem};
use serde::{Deserialize, Serialize};

/// The running or last change of the application. It is kept small, because each step writes it and each round reads it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Change {
    pub ordered_by: String,
    pub cluster: String,
    pub goal: Goal,
    pub progress: Progress,
    pub stopped_by: Option<String>,
    /// The problem of the first step that has failed.
    pub failure: Option<Problem>,
    /// In a change to high availability, the present and the new control planes.
    pub machines: Vec<String>,
    /// The machines that were down when the change began, if the application was ready nevertheless.
    pub ready_without: Vec<String>,
    /// The ID of the local copies. It is empty until the step `KeepData` has begun.
    pub copy_id: String,
    /// Why steps have failed that the change has done without. Its `progress` counts them as succeeded.
    pub waived: Vec<(ChangeStep, String)>,
}

#[derive(Clone, Default, PartialEq)]
pub enum Goal {
    #[default]
    DeployDraft,
    HighAvailability(Balancer),
}

/// What serves the endpoint of a highly available cluster.
#[derive(Clone, PartialEq)]
pub enum Balancer {
    VirtualIp(Endpoint),
    External(Endpoint),
}

impl Balancer {
    pub fn endpoint(&self) -> &Endpoint {
        let (Balancer::VirtualIp(endpoint) | Balancer::External(endpoint)) = self;
        endpoint
    }

    pub fn virtual_ip(&self) -> Option<&str> {
        match self {
            Balancer::VirtualIp(endpoint) => Some(&endpoint.host),
            Balancer::External(_) => None,
        }
    }
}

impl Change {
    pub fn balancer(&self) -> Option<&Balancer> {
        match &self.goal {
            Goal::DeployDraft => None,
            Goal::HighAvailability(balancer) => Some(balancer),
        }
    }

    pub fn stop(&mut self, who: &str) {
        self.stopped_by = Some(who.to_owned());
        self.progress.is_stopped = true;
    }
}

/// An update may upgrade quorate, so the next release continues a change that this one has stored.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    ordered_by: String,
    cluster: String,
    steps: Vec<ChangeStep>,
    /// The operation of each step that has ended, and whether it has succeeded. An empty ID stands for none.
    ended: Vec<(String, bool)>,
    operation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stopped_by: Option<String>,
    failure: Option<Problem>,
    machines: Vec<String>,
    endpoint: Option<Endpoint>,
    has_virtual_ip: bool,
    ready_without: Vec<String>,
    copy_id: String,
    #[serde(skip_serializing_if = "accepts_nothing")]
    accepted: Accepted,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waived: Vec<(ChangeStep, String)>,
}

fn accepts_nothing(accepted: &Accepted) -> bool {
    *accepted == Accepted::default()
}

impl From<Stored> for Change {
    fn from(stored: Stored) -> Self {
        let id = |id: String| Some(id).filter(|id| !id.is_empty());
        let mut steps = stored.steps.into_iter();
        let ended = stored.ended.into_iter().zip(&mut steps);
        let ended = ended.map(|((operation, has_succeeded), step)| EndedStep {
            step,
            operation: id(operation),
            outcome: match has_succeeded {
                true => Outcome::Succeeded,
                false => Outcome::Failed,
            },
        });
        let ended = ended.collect();
        let progress = Progress {
            ended,
            remaining: steps.collect(),
            operation: id(stored.operation),
            is_stopped: stored.stopped_by.is_some(),
            accepted: stored.accepted,
        };
        Change {
            copy_id: stored.copy_id,
            waived: stored.waived,
            ordered_by: stored.ordered_by,
            cluster: stored.cluster,
            goal: match (stored.endpoint, stored.has_virtual_ip) {
                (None, _) => Goal::DeployDraft,
                (Some(endpoint), true) => Goal::HighAvailability(Balancer::VirtualIp(endpoint)),
                (Some(endpoint), false) => Goal::HighAvailability(Balancer::External(endpoint)),
            },
            progress,
            stopped_by: stored.stopped_by,
            failure: stored.failure,
            machines: stored.machines,
            ready_without: stored.ready_without,
        }
    }
}

impl From<Change> for Stored {
    fn from(change: Change) -> Self {
        let endpoint = change.balancer().map(Balancer::endpoint).cloned();
        let has_virtual_ip = change.balancer().and_then(Balancer::virtual_ip).is_some();
        let progress = change.progress;
        let ended_steps = progress.ended.iter().map(|ended| ended.step);
        let steps = ended_steps.chain(progress.remaining).collect();
        let ended = progress.ended.into_iter().map(|ended| {
            let has_succeeded = ended.outcome == Outcome::Succeeded;
            (ended.operation.unwrap_or_default(), has_succeeded)
        });
        Stored {
            ordered_by: change.ordered_by,
            cluster: change.cluster,
            steps,
            ended: ended.collect(),
            operation: progress.operation.unwrap_or_default(),
            stopped_by: change.stopped_by,
            failure: change.failure,
            machines: change.machines,
            endpoint,
            has_virtual_ip,
            ready_without: change.ready_without,
            copy_id: change.copy_id,
            accepted: progress.accepted,
            waived: change.waived,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::application::{Applied, Cause, Failure, State};
    use serde_json::json;

    #[test]
    fn a_change_keeps_its_stored_form() {
        let stored = json!({
            "ordered_by": "admin/a",
            "cluster": "c",
            "steps": ["JoinControlPlanes", "AddStandbys", "MoveEndpoint"],
            "ended": [["first", true], ["", true]],
            "operation": "third",
            "failure": null,
            "machines": ["n1"],
            "endpoint": {"host": "10.0.0.9", "port": 8443},
            "has_virtual_ip": true,
            "ready_without": [],
            "copy_id": "",
        });
        let change: Change = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(
            change.progress.state(),
            State::Advancing(ChangeStep::MoveEndpoint)
        );
        assert_eq!(json!(change), stored);
    }

    #[test]
    fn a_failed_copy_and_what_was_accepted_are_read_back() {
        let mut progress = Progress::new(vec![
            ChangeStep::AddArtifacts,
            ChangeStep::KeepData,
            ChangeStep::UpdateApplication,
        ]);
        progress.accepted.no_backup = true;
        progress.succeed();
        progress.fail(Failure {
            applied: Applied::Old,
            cause: Cause::Other,
            down: &[],
            ready_without: &[],
        });
        for state in [State::RollingBack(ChangeStep::RestoreImages), State::Failed] {
            let change = Change {
                progress: progress.clone(),
                ..Change::default()
            };
            let read: Change = serde_json::from_value(json!(change)).unwrap();
            assert_eq!((read.progress.state(), &read.progress), (state, &progress));
            progress.succeed();
        }
    }
}

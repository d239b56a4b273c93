//! What a decision is based on, and what it consists of.

use super::{
    DesiredState, EndpointRotationStage, Facts, MembershipChange, MembershipStep, NodeName, Step,
    StepKind, Time, WaitReason,
};
use std::collections::BTreeSet;

/// Everything that a decision may depend on.
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    pub facts: &'a Facts,
    pub desired: &'a DesiredState,
    pub now: Time,
}

impl<'a> Inputs<'a> {
    pub fn new(facts: &'a Facts, desired: &'a DesiredState, now: Time) -> Self {
        Inputs {
            facts,
            desired,
            now,
        }
    }

    /// Whether the step is neither running nor in backoff, and its node has not failed permanently.
    pub fn can_start(&self, step: &Step) -> bool {
        let kind = step.kind();
        let subject = step.subject();
        self.facts.may_try(kind, subject, self.now) && self.facts.failed(subject).is_none()
    }
}

/// What an operation, or one part of it, does in this round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub steps: Vec<Step>,
    pub waits: Vec<WaitReason>,
    pub advance: Option<Advance>,
    /// The membership change that the operation requests, if that is its next action.
    pub membership: Option<MembershipDecision>,
    /// Nodes that the load balancers must not forward to.
    pub out_of_balancers: BTreeSet<NodeName>,
}

/// A change of the operation's stored state, which the engine persists before the next round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advance {
    /// A rotation enters this stage.
    To(EndpointRotationStage),
    /// The operation has nothing left to do.
    Complete,
}

impl Decision {
    pub fn run(steps: impl IntoIterator<Item = Step>) -> Self {
        Decision {
            steps: steps.into_iter().collect(),
            ..Decision::default()
        }
    }

    pub fn has_step(&self, kind: StepKind) -> bool {
        self.steps.iter().any(|step| step.kind() == kind)
    }

    pub fn wait(waits: impl IntoIterator<Item = WaitReason>) -> Self {
        Decision {
            waits: waits.into_iter().collect(),
            ..Decision::default()
        }
    }

    /// Waits if there is any reason to.
    pub fn blocked_by(waits: impl IntoIterator<Item = WaitReason>) -> Option<Self> {
        Some(Decision::wait(waits)).filter(|it| !it.is_idle())
    }

    pub fn change(membership: MembershipDecision) -> Self {
        Decision {
            membership: Some(membership),
            ..Decision::default()
        }
    }

    /// Decides with the control plane that will run the step, or waits while there is none.
    pub fn through(via: Option<NodeName>, decide: impl FnOnce(NodeName) -> Self) -> Self {
        via.map_or_else(|| Decision::wait([WaitReason::NoReadyControlPlane]), decide)
    }

    /// Whether there is nothing to do and nothing to wait for.
    pub fn is_idle(&self) -> bool {
        self.steps.is_empty() && self.waits.is_empty() && self.membership.is_none()
    }

    pub fn is_complete(&self) -> bool {
        self.advance == Some(Advance::Complete)
    }

    /// Goes on to the `next` part of the operation if this one is idle.
    pub fn then(self, next: impl FnOnce() -> Decision) -> Self {
        if self.is_idle() { next() } else { self }
    }

    /// Advances the operation if this decision is idle, and otherwise does not.
    pub fn advance_if_idle(self, advance: Advance) -> Self {
        Decision {
            advance: self.is_idle().then_some(advance),
            ..self
        }
    }

    /// Adds the work of another part of the operation. That part's `advance` does not apply to the whole, and is dropped.
    pub fn merge(&mut self, other: Decision) {
        self.steps.extend(other.steps);
        self.waits.extend(other.waits);
        self.membership = other.membership.or(self.membership.take());
        self.out_of_balancers.extend(other.out_of_balancers);
    }
}

/// A round's membership decision. There is exactly one, so at most one change is in flight.
#[derive(Clone, Debug, PartialEq)]
pub enum MembershipDecision {
    /// The members match the cluster file.
    Settled,
    /// Persist the membership lock, then run the change's first step.
    Begin(MembershipChange, MembershipStep),
    /// Run the next step of the change that holds the lock.
    Continue(MembershipStep),
    /// A step of the change is running.
    Running(StepKind, NodeName),
    /// Nothing may be done now, for these reasons.
    Wait(Vec<WaitReason>),
    /// Release the lock: the change was observed to be complete.
    Complete(NodeName),
    /// Release the lock and reset the node: nothing of its join is left in etcd.
    Abandon(NodeName),
    /// Release the lock: the change cannot be made, and the members are unchanged.
    Release(NodeName),
}

impl MembershipDecision {
    /// The reasons for waiting, if any.
    pub fn waits(&self) -> &[WaitReason] {
        let MembershipDecision::Wait(waits) = self else {
            return &[];
        };
        waits
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The cluster is in its desired state.
    Settled,
    Working,
    /// Nothing more can be done without the operator.
    Stuck(Vec<NodeName>),
}

//! What a decision is based on, and what it consists of.

use super::{
    Change, Facts, Intent, MembershipStep, NodeName, SideStep, Stage, StepKind, Time, WaitingOn,
};
use std::collections::BTreeSet;

/// Everything that a decision may depend on.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    pub facts: &'a Facts,
    pub intent: &'a Intent,
    pub now: Time,
}

impl Context<'_> {
    /// Whether the step is neither running nor in backoff, and its node has not failed permanently.
    pub fn can_start(&self, step: &SideStep) -> bool {
        let (kind, subject) = (step.kind(), step.subject());
        !self.facts.is_running(kind, subject)
            && self.facts.backoff(kind, subject, self.now).is_none()
            && self.facts.failed(subject).is_none()
    }
}

/// What an operation, or one part of it, does in this round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub steps: Vec<SideStep>,
    pub waits: Vec<WaitingOn>,
    pub advance: Option<Advance>,
    /// The membership change that the operation requests, if that is its next action.
    pub membership: Option<Membership>,
    /// Nodes that the load balancers must not forward to.
    pub out_of_balancers: BTreeSet<NodeName>,
}

/// A change of the operation's stored state, which the engine persists before the next round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advance {
    /// A rotation enters this stage.
    To(Stage),
    /// The operation has nothing left to do.
    Complete,
}

impl Decision {
    pub fn run(steps: impl IntoIterator<Item = SideStep>) -> Self {
        Decision {
            steps: steps.into_iter().collect(),
            ..Decision::default()
        }
    }

    pub fn wait(waits: impl IntoIterator<Item = WaitingOn>) -> Self {
        Decision {
            waits: waits.into_iter().collect(),
            ..Decision::default()
        }
    }

    /// Waits if there is any reason to.
    pub fn blocked_by(waits: impl IntoIterator<Item = WaitingOn>) -> Option<Self> {
        Some(Decision::wait(waits)).filter(|it| !it.is_idle())
    }

    pub fn change(membership: Membership) -> Self {
        Decision {
            membership: Some(membership),
            ..Decision::default()
        }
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

/// Exactly one of these a round: at most one membership change in flight is what this type says.
#[derive(Clone, Debug, PartialEq)]
pub enum Membership {
    /// The members are those of the file.
    Settled,
    /// Take the slot durably, then carry out its first step.
    Begin(Change, MembershipStep),
    /// The next step of the change that holds the slot.
    Continue(MembershipStep),
    /// An order of the change is under way.
    Underway(StepKind, NodeName),
    /// Nothing may be done now; every reason.
    Wait(Vec<WaitingOn>),
    /// Give the slot back: observed to be complete.
    Complete(NodeName),
    /// Give the slot back: nothing of the join is left in etcd. The node is to be reset.
    Abandon(NodeName),
    /// Give the slot back: the change cannot be made, and etcd's members are as before.
    Release(NodeName),
}

impl Membership {
    /// The reasons for waiting, if any.
    pub fn waits(&self) -> &[WaitingOn] {
        let Membership::Wait(waits) = self else {
            return &[];
        };
        waits
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The cluster is as the file says.
    Settled,
    Working,
    /// Nothing more can be done without the operator.
    Stuck(Vec<NodeName>),
}

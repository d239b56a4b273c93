//! The states that messages hold as text. `docs/json.md` says what each one means.
//!
//! A state from another release stays in its message, and is shown as it is.

use serde::{Deserialize, Serialize};
use strum_macros::{Display, EnumString, IntoStaticStr, VariantNames};

/// The health of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Health {
    Healthy,
    Degraded,
    Unavailable,
    Unknown,
    Forming,
    Stopping,
    Stopped,
    Starting,
    #[strum(serialize = "being forgotten")]
    BeingForgotten,
}

/// The state of a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum CoordinatorState {
    Leader,
    /// It can take over.
    Standby,
    Joining,
    Leaving,
    Lost,
}

/// The state of an operation.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Display,
    EnumString,
    VariantNames,
    IntoStaticStr,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum OperationState {
    Running,
    Done,
    Failed,
    /// A later apply of the same cluster took over.
    Superseded,
    /// An operator cancelled it.
    Cancelled,
}

impl OperationState {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Why data that no pod uses is on a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum KeptReason {
    /// A restore or a return to a copy has given the claim other data.
    Replaced,
    BeforeUpdate,
    /// A restore or a move has brought it, and has not finished.
    Imported,
    ClaimDeleted,
}

/// The state of a volume claim, or of data that has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum VolumeState {
    Pending,
    Bound,
    /// Its pods wait while its data is moved or restored.
    Held,
    /// Its pods wait until a person restores its data, or accepts an empty volume.
    Missing,
    Deleted,
    Retained,
    /// No volume points to the directory, and quorate does not know why.
    Unclaimed,
}

/// The outcome of one attempt of a step.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum StepOutcome {
    Running,
    Succeeded,
    /// The step asked whether something is ready, and is repeated until it is.
    NotReady,
    Failed,
    Refused,
    Interrupted,
    /// No result arrived.
    Lost,
}

impl StepOutcome {
    pub fn is_failure(self) -> bool {
        !matches!(self, Self::Running | Self::Succeeded | Self::NotReady)
    }
}

/// The state of a node's agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum AgentConnection {
    Connected,
    Lost,
    Revoked,
}

/// The state of a join token, or of a certificate that the coordinator has issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum CredentialState {
    Live,
    Used,
    Expired,
    Revoked,
}

impl CredentialState {
    pub fn of(revoked: bool, expired: bool) -> Self {
        match (revoked, expired) {
            (true, _) => Self::Revoked,
            (false, true) => Self::Expired,
            (false, false) => Self::Live,
        }
    }
}

/// The state of a certificate on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum CertificateState {
    Ok,
    EndsSoon,
    Ended,
    Unreadable,
}

/// How a reference on a node or in the cluster relates to the cluster's endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum ReferenceState {
    InLine,
    Local,
    Earlier,
    Stray,
    Outside,
    Unknown,
}

/// What a line of `quorate check` is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum Category {
    Cluster,
    Node,
}

/// The state of a vendor's application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum ApplicationState {
    NotInstalled,
    Installing,
    Updating,
    RollingBack,
    Restoring,
    Ready,
    Degraded,
    Unknown,
    Failed,
}

/// The state of a workload of that application, or of one of its pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum WorkloadState {
    Ready,
    Starting,
    Degraded,
    /// It is scaled to zero or suspended, or the pod is being deleted.
    Stopped,
    /// A Job has not finished yet.
    Running,
    Completed,
    Failed,
    /// A CronJob waits for its next run.
    Scheduled,
    Unknown,
}

/// The state of a container in such a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum RunState {
    Waiting,
    Running,
    Exited,
    Unknown,
}

/// What a change of that application does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum ApplicationChangeKind {
    Install,
    Update,
    /// The version stays, and the settings, the licence or the host name change.
    Settings,
    HighAvailability,
}

/// What has become of a change of that application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum ApplicationChangeOutcome {
    Running,
    Succeeded,
    Failed,
    /// It has failed, and what ran before has been put back.
    RolledBack,
}

/// What an argument of one of that application's commands takes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Display, EnumString, VariantNames, Deserialize,
)]
#[strum(serialize_all = "kebab-case")]
#[serde(rename_all = "kebab-case")]
pub enum ArgumentKind {
    #[default]
    Text,
    Integer,
    Boolean,
    Choice,
    Secret,
}

/// The state of a step in a change of that application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum StepState {
    Waiting,
    Running,
    Done,
    Failed,
}

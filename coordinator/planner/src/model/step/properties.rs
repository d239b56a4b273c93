//! The columns of the table of steps, and their defaults.

use super::phase::Phase;

/// Enough attempts to get past a transient error. A wrong configuration fails all of them.
pub const MAX_ATTEMPTS: u32 = 3;

/// How the planner and the engine treat one kind of step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Properties {
    /// The name of the step in a plan.
    pub action: &'static str,
    /// The progress line while the step runs.
    pub description: &'static str,
    pub phase: Phase,
    pub timeout_seconds: u32,
    pub max_attempts: u32,
    pub lost_when: LostWhen,
    pub at_rest: AtRest,
    /// The node does nothing else meanwhile. The other steps are short calls, usually on behalf of another node.
    pub occupies_node: bool,
    /// It is part of an etcd membership change.
    pub changes_membership: bool,
    /// It brings up or updates a node or an add-on, and a permanent failure ends the operation at once.
    pub fails_fast: bool,
    /// It changes the facts that a rotation decides on.
    pub moves_endpoint: bool,
    /// It interrupts a serving control plane, so it runs on one at a time.
    pub disrupts_control_plane: bool,
    /// A controller may start it while a rotation is under way.
    pub during_endpoint_rotation: bool,
    /// No operation waits for it.
    pub background: bool,
    /// It starts a control plane, possibly at rest. A permanent failure outlasts its operation, so that it is not retried at rest.
    pub starts_control_plane: bool,
    /// Its order carries `kubernetes.config`, and is outdated when that changes.
    pub uses_kubeadm_config: bool,
    /// It changes the API objects that refer to the endpoint.
    pub writes_endpoint_objects: bool,
    /// It is the last step of a node's join.
    pub completes_join: bool,
}

/// When the engine stops waiting for the result of an order. Unless noted, it also stops once the order is overdue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostWhen {
    /// Only once the order is overdue, and only while its agent is connected.
    OverdueWhileConnected,
    /// As soon as the agent is silent, because a late run is harmless.
    Silent,
    /// Once the agent has been silent for longer than a busy machine would be. The step is safe to repeat at any time.
    SilentForLong,
    /// Once the agent is silent and the timeout has passed. Until then the order may still take effect.
    SilentPastTimeout,
    /// While the agent is disconnected, only once the operator has declared the node lost.
    NodeGivenUp,
}

/// Whether a step may start while no operation is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AtRest {
    Never,
    Always,
    /// Only in a Kubernetes cluster.
    WithKubernetes,
    /// Only for an orphaned Node object.
    ForOrphans,
    /// Only to import image archives.
    ForImports,
}

/// A row of the table, with defaults in the remaining columns.
pub(super) const fn row(action: &'static str, phase: Phase, timeout_seconds: u32) -> Properties {
    Properties {
        action,
        description: "",
        phase,
        timeout_seconds,
        max_attempts: MAX_ATTEMPTS,
        lost_when: LostWhen::OverdueWhileConnected,
        at_rest: AtRest::Never,
        occupies_node: false,
        changes_membership: false,
        fails_fast: false,
        moves_endpoint: false,
        disrupts_control_plane: false,
        during_endpoint_rotation: false,
        background: false,
        starts_control_plane: false,
        uses_kubeadm_config: false,
        writes_endpoint_objects: false,
        completes_join: false,
    }
}

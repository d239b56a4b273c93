//! The records that the engine stores, and everything that is derived from them without looking at a node.

mod active;
pub mod adoption;
pub mod artifacts;
pub mod backups;
pub mod cache;
pub mod desired;
pub mod disclosure;
pub mod errors;
pub mod history;
pub mod images;
mod in_effect;
pub mod kind;
pub mod load_balancer;
pub mod migrations;
pub mod node_index;
pub mod pending_settings;
pub mod records;
pub mod services;
pub mod updates;

pub use adoption::AdoptionRecord;
pub use artifacts::ArtifactChoice;
pub use errors::{retry_on_conflict, store_error, unknown_cluster, unknown_operation};
pub use in_effect::UpdateRecord;
pub use kind::OperationKind;
pub use quorate_proto::v1::OperationState;
pub use records::{
    COORDINATOR, ClusterRecord, FindingsRecord, IsolationRecord, MembershipLockRecord,
    OperationRecord, OrderRecord,
};

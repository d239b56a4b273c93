//! Turns the agents' reports and the stored records into the planner's facts. This is the only layer that converts
//! incoming wire types to planner types.

pub mod availability;
pub mod balancers;
pub mod certificates;
pub mod claims;
pub mod components;
pub mod current;
pub mod dual_stack;
pub mod endpoint;
mod etcd;
pub mod facts;
pub mod isolation;
pub mod join_tokens;
pub mod liveness;
pub mod missing;
pub mod node_ports;
pub mod observer;
pub mod old_agents;
mod orphans;
pub mod pace;
pub mod services;
pub mod sources;
pub mod storage;
pub mod tracker;
pub mod versions;
pub mod view;
pub mod volumes;

pub use current::{Observation, facts_from};
pub use facts::facts;
pub use sources::Sources;
pub use view::{StoredView, View};

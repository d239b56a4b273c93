//! The planner's inputs and outputs: observed facts, the desired state, steps and decisions. This layer contains no policy.

mod address;
mod clock;
mod decision;
mod desired;
mod etcd;
mod facts;
mod formation;
mod named;
mod node;
mod observed;
mod operation;
mod services;
mod step;
mod time;
mod update;
mod volumes;
mod waiting;

pub use address::*;
pub use clock::*;
pub use decision::*;
pub use desired::*;
pub use etcd::*;
pub use facts::*;
pub use formation::*;
pub use named::*;
pub use node::*;
pub use observed::*;
pub use operation::*;
pub use services::*;
pub use step::*;
pub use time::*;
pub use update::*;
pub use volumes::*;
pub use waiting::*;

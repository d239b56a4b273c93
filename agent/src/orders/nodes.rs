//! Orders that run on a control plane and change the Node object or the pods of any node.

mod budgets;
pub mod cordon;
pub mod drain;
mod evicted;
pub mod labels;
pub mod object;
pub mod out_of_service;
pub mod recreate;
pub mod restart;
#[cfg(test)]
mod tests;

//! Orders that run on a control plane and change the Node object or the pods of any node.

pub mod cordon;
pub mod drain;
pub mod labels;
pub mod object;
pub mod out_of_service;
#[cfg(test)]
mod tests;

use quorate_proto::v1::Problem;

/// The kubelet and controllers also write to a Node. Each conflict costs one attempt.
const ATTEMPTS: usize = 10;

fn conflict(path: &str) -> Problem {
    let what = "every attempt to update the Node conflicted with another write";
    Problem::new("api-refused", what).at(path)
}

//! The model that the simulated agents share.

use super::cluster::Role;
use super::report;
use quorate_agent::host::clock::now_ms;
use quorate_model::Model;
use quorate_proto::v1::{JoinMaterial, NodeReport, Order, OrderResult, Pace};
use std::sync::{Mutex, MutexGuard};

#[derive(Default)]
pub struct World(Mutex<Model<Role>>);

impl World {
    pub fn add(&self, name: &str, address: &str, role: Role) {
        self.model().add_node(name, address, role);
    }

    pub fn report(&self, name: &str, sequence: u64, pace: &Pace) -> NodeReport {
        let model = self.model();
        let mut report = model.report(name, pace);
        report.sequence = sequence;
        if let Some(node) = model.nodes.get(name) {
            report::fill(&mut report, name, &node.address, node.extra);
        }
        report
    }

    /// Returns the order's result and the secret that goes with it.
    pub fn execute(
        &self,
        name: &str,
        order: &Order,
        material: Option<JoinMaterial>,
    ) -> (OrderResult, Option<JoinMaterial>) {
        self.model().execute(name, order, material)
    }

    /// Locks the model and advances its clock.
    fn model(&self) -> MutexGuard<'_, Model<Role>> {
        let mut model = quorate_tests::locked(&self.0);
        model.now_ms = now_ms().unsigned_abs();
        model
    }
}

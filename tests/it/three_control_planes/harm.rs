//! Faults and operations in which quorate must do no harm that plain Kubernetes would not do. Each step can also run alone.

mod coordinators;
mod window;
mod withdrawal;

use crate::support::production::production_steps;
use anyhow::Result;

#[test]
#[ignore = "runs in tests/run full"]
fn quorate_does_no_harm() -> Result<()> {
    production_steps![
        withdrawal::closed_ports_move_no_traffic,
        withdrawal::a_stopped_kubelet_moves_no_traffic,
        withdrawal::one_cut_link_moves_no_traffic,
        withdrawal::traffic_leaves_and_returns_without_a_coordinator,
        coordinators::a_reboot_keeps_their_quorum,
        window::waits_while_a_node_is_down,
        // One step a line, such as `module::step,`.
    ]
}

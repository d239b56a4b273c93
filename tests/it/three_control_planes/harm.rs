//! Faults and operations in which quorate must do no harm that plain Kubernetes would not do.

mod coordinator_ca;
pub mod coordinators;
pub mod fencing;
mod rollouts;
mod window;
mod withdrawal;

use crate::support::production::Production;
use quorate_tests::{runner::Steps, steps};

pub fn quorate_does_no_harm() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![
        fencing::an_agent_is_stopped,
        fencing::etcd_crashes_without_a_coordinator,
        fencing::two_machines_lose_power,
        fencing::a_hung_node_is_cut_off,
        fencing::a_finalizer_keeps_no_node_out_of_service,
        fencing::a_pod_of_a_crowded_node_is_replaced_once,
        fencing::check_names_what_hinders_fencing,
        withdrawal::closed_ports_move_no_traffic,
        withdrawal::a_stopped_kubelet_moves_no_traffic,
        withdrawal::one_cut_link_moves_no_traffic,
        withdrawal::a_holder_that_is_cut_off_draws_no_visitors,
        withdrawal::traffic_leaves_and_returns_without_a_coordinator,
        coordinators::a_reboot_keeps_their_quorum,
        coordinator_ca::rotates_with_standbys,
        window::waits_while_a_node_is_down,
        window::stops_after_a_failed_patch,
        rollouts::a_refusal_after_the_drain_ends_the_reboot,
        rollouts::all_nodes_reboot_unnoticed,
        rollouts::a_key_rotation_drains_and_spares_a_workflow,
    ])
}

//! Every host test, with its suite, its estimated minutes on two cores, and how many of the machine's three labs it takes.
//!
//! The tests start in this order, each as soon as it fits beside the running ones. The minutes balance the parts of `tests/run full`.

use crate::{
    cloud_server, etcd, etcd_under_load, many_machines, one_control_plane, opentofu, smoke,
    support, three_control_planes, with_arm64,
};
use quorate_tests::catalog;
use quorate_tests::runner::Test;

pub fn tests() -> Vec<Test> {
    catalog! {
        Full,     10, 2, cloud_server::joins_by_cloud_init_and_reboots_with_swap_in_fstab;
        Ci,        4, 3, one_control_plane::adoption::a_plain_cluster_is_adopted_and_outlives_its_coordinator;
        Ci,        5, 2, one_control_plane::installer::an_application_is_installed_updated_and_rolled_back;
        Full,     20, 3, one_control_plane::restore_points::a_restore_brings_the_right_data;
        Released,  6, 2, one_control_plane::restore_points::a_site_of_an_earlier_release_is_restored;
        Full,     10, 2, one_control_plane::installer::migrations::no_migration_is_interrupted_unasked;
        Full,     15, 2, one_control_plane::safe_defaults::an_application_is_safe_by_default;
        Full,     45, 2, one_control_plane::day_two::an_application_is_run_without_kubectl;
        Full,     20, 2, one_control_plane::keys::the_keys_of_an_adopted_cluster_are_rotated_in_spite_of_faults;
        Full,      4, 1, etcd::formation::three_then_five_behind_a_load_balancer;
        Full,      3, 1, etcd::coordinators::an_external_etcd_holds_the_state;
        Full,      3, 1, etcd::coordinators::coordinators_are_replaced_and_removed_down_to_one;
        Full,      3, 1, etcd::coordinators::an_uninstall_removes_the_standbys_and_the_data;
        Ci,        3, 1, etcd::coordinators::standbys_take_over_and_one_survivor_recovers;
        Ci,        2, 1, etcd::backups::a_cluster_and_its_coordinator_return_from_a_bucket;
        Ci,        2, 1, etcd::coordinator::a_coordinator_moves_while_the_old_one_runs;
        Full,      2, 1, etcd::coordinator::two_members_take_valid_snapshots_and_agents_find_another_coordinator;
        Ci,        2, 1, etcd::coordinator_ca::the_coordinators_ca_is_rotated_without_enrolling_again;
        Full,      2, 1, etcd::ipv6::forms_serves_and_moves_on_ipv6_alone;
        Full,      2, 1, etcd::joins::a_coordinator_dies_at_its_writes_and_orders_are_mangled;
        Full,      2, 1, etcd::joins::two_clients_apply_at_once_and_a_joiner_dies;
        Full,      2, 1, etcd::other_versions::a_wrong_apt_key_is_explained_on_debian_13;
        Full,      2, 1, etcd::other_versions::etcd_3_3_is_refused_until_it_is_replaced;
        Full,      3, 1, etcd::other_versions::the_manuals_commands_work_with_sudo_rs_and_uutils;
        Full,      2, 1, etcd::other_versions::needrestart_leaves_etcd_and_haproxy_running;
        Ci,        2, 1, etcd::portability::a_program_that_needs_a_newer_glibc_is_refused;
        Full,      2, 1, etcd::portability::debian_13_builds_for_older_releases_with_the_sysroot;
        Ci,        2, 1, etcd::release::apt_installs_and_upgrades_a_release;
        Full,      2, 1, etcd::virtual_ip::a_virtual_ip_has_one_holder_or_the_cause_is_named;
        Full,      1, 1, etcd_under_load::apt_source::an_expired_key_is_renewed_from_a_later_release;
        Ci,        1, 1, smoke::commands_and_files_of_a_host;
        Ci,        1, 1, smoke::hosts_boot_reach_each_other_and_survive_a_power_cut;
        Ci,        0, 1, support::production::ledger::a_write_after_the_successors_is_noticed;
        Ci,        0, 1, three_control_planes::faults::schedule::three_seeds_have_every_operation_and_each_fault_alone_and_during_one;
        Full,     18, 1, one_control_plane::fresh_machines::pasted_lines_and_a_bundle_make_a_cluster;
        Full,     30, 1, one_control_plane::console::every_action_runs_from_the_browser;
        Ci,        1, 1, one_control_plane::console::a_new_coordinator_shows_no_clusters;
        Full,     15, 1, one_control_plane::bring_up::each_failed_start_is_explained_and_corrected;
        Full,     19, 1, three_control_planes::site_loss::a_cluster_returns_at_the_second_attempt;
        Full,     19, 1, three_control_planes::site_loss::an_adopted_cluster_returns_with_its_own_encryption_file;
        Full,     12, 1, one_control_plane::purge::a_worker_that_stays_dead_is_removed_automatically;
        Full,     16, 1, one_control_plane::upgrade_packages::a_patch_release_and_back_without_a_drain;
        Full,      6, 1, one_control_plane::upgrade_packages::debians_containerd_stays_until_the_file_asks_for_the_pinned_one;
        Full,     35, 3, one_control_plane::stateful::a_database_on_ceph_survives_the_loss_of_its_node;
        Full,     12, 1, one_control_plane::incremental::backups_send_only_what_has_changed;
        Full,     22, 3, one_control_plane::volumes::data_outlives_machines_and_the_site;
        Full,      9, 1, one_control_plane::adoption_faults::a_neglected_cluster_is_adopted_and_mended;
        Full,      9, 1, one_control_plane::adoption_faults::a_new_coordinator_reads_back_load_balancers_labels_and_proxies;
        Full,      5, 1, one_control_plane::closed_network::a_forming_apply_ends_with_the_trial;
        Full,      9, 1, one_control_plane::cloud_controller::nodes_wait_for_a_cloud_controller;
        Full,      9, 1, one_control_plane::ordinary_machines::users_machines_and_files_are_accepted_and_kept;
        Full,      9, 1, one_control_plane::own_encryption::a_control_plane_joins_only_once_it_can_read_secrets;
        Released,  9, 1, one_control_plane::released::a_cluster_of_an_earlier_release_goes_on;
        Released,  9, 1, one_control_plane::released::a_site_returns_from_the_backup_of_an_earlier_release;
        Full,      5, 1, one_control_plane::tutorial::the_vendors_tutorial_word_for_word;
        Released,  5, 1, one_control_plane::tutorial::an_application_of_an_earlier_release_is_updated;
        Full,      3, 1, opentofu::the_examples_are_valid_and_the_module_keeps_its_order;
        Full,      6, 3, etcd_under_load::lifecycle::an_etcd_cluster_through_its_life;
        Full,      1, 3, etcd_under_load::apt_source::packages_come_from_the_source_that_the_file_names;
        Full,      1, 3, etcd_under_load::external::an_external_load_balancer_is_verified_before_use;
        Full,     11, 3, many_machines::ten_lines_at_once_and_agent_upgrades;
        Full,     22, 3, three_control_planes::any_machine::settings_roll_out_and_only_a_lost_machine_becomes_not_ready;
        Full,     23, 3, three_control_planes::coordinators::the_leader_and_then_the_site_are_lost;
        Full,     10, 3, three_control_planes::dead_nodes::pods_of_a_dead_node_run_elsewhere_and_a_lost_quorum_is_recovered;
        Full,     25, 3, three_control_planes::external_balancers::a_cluster_lives_behind_three_kinds_of_load_balancers;
        Full,     12, 3, three_control_planes::external_etcd::a_cluster_with_external_etcd_through_its_life;
        Full,     12, 3, three_control_planes::faults::random_operations_and_faults;
        Full,      5, 3, three_control_planes::formation::control_planes_form_on_ipv6_behind_an_external_load_balancer;
        Full,     14, 3, three_control_planes::formed::a_formed_cluster_is_as_its_file_says_and_takes_ordinary_inputs;
        Full,     29, 3, three_control_planes::harm::quorate_does_no_harm;
        Full,     12, 3, three_control_planes::health::healthy_is_true;
        Full,     12, 3, three_control_planes::health::put_back::what_the_file_asks_for_is_put_back;
        Full,     12, 3, three_control_planes::host_changes::hardened_hosts_are_changed_and_repaired;
        Full,     14, 2, three_control_planes::installer::data::data_outlasts_a_migration_and_the_site;
        Full,     18, 3, three_control_planes::installer::flags::an_application_needs_no_console;
        Full,     25, 3, three_control_planes::installer::replicas::acknowledged_notes_outlast_machines;
        Full,     15, 3, three_control_planes::installer::visitors::an_ordinary_chart_lets_visitors_in;
        Full,     21, 3, three_control_planes::installer::an_application_ships_as_one_file;
        Full,     25, 3, three_control_planes::keys::a_running_cluster_is_secured_and_all_keys_are_rotated;
        Full,      9, 3, three_control_planes::lifecycle::a_restore_runs_no_pod_twice_and_replacements_keep_a_coordinator;
        Full,     14, 3, three_control_planes::lifecycle::a_cluster_through_its_life;
        Ci,        7, 3, three_control_planes::lifecycle::bare::control_planes_change_and_lose_no_request;
        Full,      4, 3, three_control_planes::notifications::a_new_leader_repeats_nothing;
        Full,     10, 3, three_control_planes::quick_start::the_quick_start_word_for_word;
        Full,      4, 3, three_control_planes::registry::images_are_pushed_and_always_pulled;
        Released,  7, 3, three_control_planes::released::one_command_upgrades_quorate;
        Released,  5, 3, three_control_planes::released::the_installed_command_line_upgrades_quorate;
        Full,      7, 3, three_control_planes::released::an_upgrade_stops_at_a_broken_package;
        Full,      8, 3, three_control_planes::removal::control_planes_and_workers_are_removed_and_replaced;
        Full,     20, 3, three_control_planes::repair::members::etcd_is_kept_well;
        Full,     20, 3, three_control_planes::repair::nodes::nodes_are_kept_well;
        Full,     12, 3, three_control_planes::rotation::an_endpoint_moves_despite_faults_and_nodes_join_at_the_new_one;
        Full,     25, 3, three_control_planes::upgrade::an_adopted_cluster_grows_is_upgraded_and_rolls_back;
        Full,     13, 3, three_control_planes::zones::opentofu_grows_a_cluster_to_three_zones_and_back;
        Full,      2, 3, with_arm64::an_arm64_agent_enrolls_and_forms_an_etcd_member;
    }
}

//! Visitors reach an ordinary chart through its LoadBalancer Service and its Ingress, on one machine and then on three.
//!
//! `QUORATE_WIKI` may name a directory with another `installer.yaml` and `chart/` than those in `visitors/wiki`. Like them, it must make
//! Wiki 1.0.0 in the namespace `wiki` from the image `docker.io/library/busybox:lab`, and take the values `title` and `adminPassword`.
//! The Deployment `web` has the label `app: web` and three replicas on three machines. It shows the title on port 8080 of the link, and
//! behind an Ingress for `wiki.lab.test`.

mod certificates;
mod checks;
mod customer;
mod entrances;
mod growth;
mod installation;
mod losses;
mod services;
mod traefik;
mod vendor;

use crate::support::fleets::MEMBERS;
use quorate_tests::lab::Lab;
use quorate_tests::product::Fleet;
use quorate_tests::{runner::Steps, steps};

/// They form one chain, so that the steps after a failed one go on with the same hosts.
pub fn an_ordinary_chart_lets_visitors_in() -> Steps<Fleet> {
    Steps::on(|| Fleet::of_hosts(Lab::open()?, &MEMBERS)).chain(steps![
        installation::the_link_answers_when_ready,
        installation::https_has_an_issued_certificate,
        services::a_port_passes_to_the_next_service,
        services::taken_ports_are_refused,
        services::source_ranges_are_enforced,
        services::services_of_others_are_left_alone,
        services::pods_see_the_visitors_address,
        certificates::bad_certificates_change_nothing,
        certificates::certificates_are_replaced_under_visits,
        certificates::the_console_takes_a_certificate,
        checks::check_names_missing_pods,
        traefik::a_mistyped_object_is_refused,
        traefik::a_new_pod_preempts_nothing,
        traefik::a_broken_probe_only_delays_a_new_pod,
        growth::grows_under_visits,
        growth::all_is_at_the_virtual_ip,
        checks::check_names_a_firewall,
        losses::visits_need_no_coordinator,
        losses::the_holder_reboots_under_visits,
        losses::visits_outlast_each_machine,
    ])
}

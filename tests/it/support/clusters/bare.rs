//! n1 to n3 have every role and a virtual IP. The only coordinator is on n1.

use super::saved;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON};
use anyhow::Result;
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};

pub fn bare() -> Result<Fleet> {
    saved("bare", &[include_str!("bare.rs")], form)
}

fn form() -> Result<Fleet> {
    let fleet = Fleet::on_first_node(Lab::open()?, &MEMBERS)?;
    kubernetes::add_artifacts(&fleet)?;
    kubernetes::install_etcdctl(&fleet)?;
    virtual_ip::add_artifacts(&fleet)?;
    let text = virtual_ip::file_all_roles(&fleet, CLUSTER, &MEMBERS)?;
    fleet.apply(&text, FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}

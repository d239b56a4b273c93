//! Forms the production cluster as a user would.

use super::firewall;
use crate::support::coordinators;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, edit, sh, with_lab_settings};
use crate::support::timing::timed;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Lab, each, eventually, hardening};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::packages::{Packages, packages};
use quorate_tests::product::visitors::APPLICATIONS;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};

/// The saved cluster is formed again when one of these changes.
pub const SOURCES: [&str; 4] = [
    include_str!("form.rs"),
    include_str!("firewall.rs"),
    hardening::SCRIPT,
    APPLICATIONS,
];
/// The same two ports, for an earlier release that publishes no Services.
const FRONTENDS: &str = "loadBalancer:
  statsPort: 7441
  frontends:
    - {name: shop, port: 80, backendPort: 30080, to: workers}
    - {name: service, port: 8080, backendPort: 30080, to: workers}
";
const INGRESS: &str = "---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  rules:
    - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 8080}}}}]}
";
/// Its private key was discarded. The tests that read backups make their own.
const RECIPIENT: &str = "age1gda4tfrsnyr8rjkc9f75tu6ncq5lht70kl8vgrn2xal6k2hkzaqqghw7am";

pub fn form(packages: &Packages) -> Result<Fleet> {
    let lab = Lab::open()?;
    let hosts = lab.hosts(&MEMBERS)?;
    if is_todays(packages)? {
        timed("the hardening", || {
            each(&hosts, |host| hardening::harden(&lab, host))
        })?;
    }
    let fleet = Fleet::on_first_host(lab, hosts, packages.clone())?;
    timed("the artifacts", || add_artifacts(&fleet))?;
    timed("the cluster", || apply_the_starter(&fleet))?;
    timed("the standbys", || coordinators::add(&fleet, "n2 n3"))?;
    learn_coordinators(&fleet)?;
    timed("the applications", || await_applications_and_backup(&fleet))?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}

fn is_todays(given: &Packages) -> Result<bool> {
    Ok(given.agent == packages()?.agent)
}

fn add_artifacts(fleet: &Fleet) -> Result<()> {
    fleet.add_artifacts(&kit::nftables()?)?;
    kubernetes::add_artifacts(fleet)?;
    kubernetes::install_etcdctl(fleet)?;
    virtual_ip::add_artifacts(fleet)?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server"])?)?;
    coordinators::add_package(fleet)
}

fn apply_the_starter(fleet: &Fleet) -> Result<()> {
    let n1 = &fleet.coordinator;
    let address = virtual_ip::ADDRESS;
    sh(
        n1,
        &format!(
            "cd /root; quorate cluster init {CLUSTER} --virtual-ip {address} --network cni.yaml"
        ),
    )?;
    let starter = with_lab_settings(&fleet.applied()?)?;
    let (text, applications) = if starter.contains("\ningress: traefik") {
        let image = match is_todays(&fleet.packages)? {
            true => kit::traefik::image()?,
            false => kit::traefik::released_image()?,
        };
        fleet.add_artifacts(&image)?;
        (starter, published_applications()?)
    } else {
        ensure!(!is_todays(&fleet.packages)?, "no ingress in {starter}");
        (
            edit(&starter, "loadBalancer:\n", FRONTENDS)?,
            APPLICATIONS.to_owned(),
        )
    };
    let location = format!("{}/backups", Lab::STORAGE);
    n1.ok(["install", "--directory", "--owner=quorate", &location])?;
    // The lab's shared storage is a directory of the same disk, and no network share.
    let copied = match is_todays(&fleet.packages)? {
        true => ", copiedElsewhere: true",
        false => "",
    };
    let backups = format!("backups: {{location: {location}, recipients: [{RECIPIENT}]{copied}}}\n");
    if is_todays(&fleet.packages)? {
        firewall::print_rules(fleet, &text)?;
        each(&fleet.nodes, firewall::turn_on)?;
    }
    fleet.apply(&(text + &backups), FORM)?;
    kubernetes::apply(n1, &applications)
}

/// The shop gets a LoadBalancer Service and an Ingress.
pub fn published_applications() -> Result<String> {
    let published = edit(APPLICATIONS, "type: NodePort", "type: LoadBalancer")?;
    Ok(edit(&published, "{port: 80,", "{port: 8080,")? + INGRESS)
}

/// With its first call, each command line learns the addresses of all coordinators.
pub fn learn_coordinators(fleet: &Fleet) -> Result<()> {
    fleet
        .nodes
        .iter()
        .try_for_each(|host| host.ok(["quorate", "nodes"]).map(drop))
}

pub fn await_applications_and_backup(fleet: &Fleet) -> Result<()> {
    for application in ["deployment/shop", "statefulset/ledger"] {
        let status = ["rollout", "status", "--timeout=9s", application];
        eventually(SOON, application, || {
            kubectl(&fleet.coordinator, &status).map(Some)
        })?;
    }
    eventually(FORM, "the first backup", || {
        let backups = &fleet.status(CLUSTER)?["backups"];
        ensure!(backups["newest"]["id"].is_string(), "{backups}");
        Ok(Some(()))
    })
}

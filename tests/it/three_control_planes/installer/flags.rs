//! A customer who uses no console.

use super::{Customer, FIRST_NOTE, HEADING};
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::timing::timed;
use crate::support::vendor::{PASSWORD, Release, SECRET_PART, installer};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Lab, each, eventually};
use quorate_tests::product::cloud_balancer::{Balancer, Check, Kind};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::{runner::Steps, steps};
use std::net::Ipv4Addr;

pub fn an_application_needs_no_console() -> Steps<Customer> {
    Steps::on(Customer::with_bare_machines)
        .prepare(steps![installs_by_flags, updates_by_flags])
        .each(steps![settings_by_flags])
        .chain(steps![backs_up, restores_elsewhere, own_load_balancer])
}

/// Types a line that prints the application's link, and adds a note there.
fn deploys(customer: &Customer, line: &str, version: &str, note: &str) -> Result<()> {
    let printed = customer.types("n1", line)?.or_fail(line)?;
    customer.writes(printed.lines().last().unwrap_or_default(), version, note)
}

fn status_says(customer: &Customer, texts: &[&str]) -> Result<()> {
    let n1 = customer.host("n1")?;
    eventually(SOON, "the application's status", || {
        ensure_says(&n1.run(["quorate", "application", "status"])?, 0, texts).map(Some)
    })
}

fn installs_by_flags(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::First)?;
    let values = format!("heading: {HEADING}\ndatabase:\n  password: {PASSWORD}\n");
    customer
        .host("n1")?
        .write("/root/settings.yaml", values, 0o600)?;
    let line = format!("./{file} --licence vendor.licence --values /root/settings.yaml --yes");
    timed("from a bare machine to the first note", || {
        deploys(customer, &line, "1.0.0", FIRST_NOTE)
    })
}

fn updates_by_flags(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::NewerKubernetes)?;
    let line = format!("./{file} --yes --ignore-requirements");
    deploys(customer, &line, "2.0.0", "Written on a newer Kubernetes")?;
    status_says(customer, &["9.0.0", kit::NEWEST])
}

fn settings_by_flags(customer: &Customer) -> Result<()> {
    let apply = "quorate application apply --discard --values new.yaml --yes";
    let change = format!("echo 'database: {{password: new-s{SECRET_PART}}}' >new.yaml; {apply}");
    deploys(customer, &change, "2.0.0", "Written with a new password")?;
    let get = ["get", "secrets", "-n=notes", "-l=!owner", "-o=name"];
    let secrets = kubectl(&customer.host("n1")?, &get)?;
    ensure!(secrets.trim() == "secret/database", "{secrets}");
    Ok(())
}

fn backs_up(customer: &Customer) -> Result<()> {
    let n1 = customer.host("n1")?;
    n1.install_folder(&customer.lab().debs(&["age"])?)?;
    let line = r#"mkdir -m 777 backups; age-keygen -o key.txt; quorate cluster export notes >cluster.yaml
        echo "backups: {location: $PWD/backups, copiedElsewhere: true, recipient: $(age-keygen -y key.txt)}" >>cluster.yaml
        quorate apply -f cluster.yaml --yes"#;
    ensure_says(&customer.types("n1", line)?, 0, &[])?;
    let finished = format!("ls {}/backups/notes/sites/*/points/*.json", Lab::STORAGE);
    eventually(FORM, "a backup", || sh(&n1, &finished).map(Some))?;
    ensure_says(&customer.types("n1", "quorate volume backup")?, 0, &[])
}

/// The new machine gets the notes from the volume's backup.
fn restores_elsewhere(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::NewerKubernetes)?;
    customer.host("n1")?.down()?;
    let at = customer
        .lab()
        .host_at("n1", Ipv4Addr::new(10, 77, 0, 21))?
        .ip();
    let restore = "quorate cluster restore notes --from $PWD/backups --identity key.txt --yes";
    let line = format!("./{file}; {restore}");
    ensure_says(&customer.types("n1", &line)?, 0, &[])?;
    let link = format!("http://{at}:30080/");
    customer.awaits_notes(at)?;
    status_says(customer, &["Smith & <Sons>", &link])?;
    customer.writes(&link, "2.0.0", "Written after the restore")
}

/// The chart is rendered again, so the page's heading and licence now come from the new coordinator, and not from etcd's snapshot.
fn own_load_balancer(customer: &Customer) -> Result<()> {
    let n1 = customer.host("n1")?;
    let spare = customer.host("spare")?;
    let others = [customer.host("n2")?, customer.host("n3")?];
    let enroll = sh(&n1, "quorate token create --count 2 --install")?;
    let enroll = format!("test -e /var/lib/quorate-agent/identity || {enroll}");
    each(&others, |host| sh(host, &enroll).map(drop))?;
    let balancer = Balancer {
        host: &spare,
        kind: Kind::Proxy,
    };
    balancer.start(customer.lab(), Check::FAST)?;
    let web = format!(
        "listen web\n bind :30080\n server n2 {}:30080 no-check\n",
        others[0].ip()
    );
    sh(&spare, &format!("echo '{web}' >>/etc/balancer-Proxy"))?;
    balancer.set_backends(&[&n1, &others[0], &others[1]])?;
    let at = balancer.target().at;
    let line = format!("quorate application ha --load-balancer {at} --yes");
    eventually(SOON, "the new machines to be checked", || {
        customer
            .is_refused("n1", &line, "needs 4096 CPUs")
            .map(Some)
    })?;
    let line = format!("{line} --ignore-requirements");
    customer.under_visits(n1.ip(), || {
        deploys(customer, &line, "2.0.0", "Written behind a load balancer")
    })?;
    status_says(customer, &["available: yes", &format!("//{at}:30080")])
}

//! The example's replicated database keeps every acknowledged note through the loss of each machine, and a backup's through that of the site.

use super::data::{KEY, chooses_the_directory, location};
use super::{Customer, adds_two_machines};
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::vendor::{Release, database, installer};
use anyhow::{Context, Result};
use quorate_tests::lab::{Host, Lab, each, eventually};
use quorate_tests::product::writer::{Rows, Writer, post_note};
use quorate_tests::product::{Fleet, virtual_ip};
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;

const FIRST_MACHINES: [&str; 3] = ["n1", "n2", "n3"];

pub fn acknowledged_notes_outlast_machines() -> Steps<Customer> {
    Steps::on(|| Customer::on(Fleet::of_hosts(Lab::open()?, &FIRST_MACHINES)?))
        .prepare(steps![chooses_the_directory, adds_two_machines])
        .each(steps![loses_each_machine, reboots_all, undoes_a_migration])
        .chain(steps![replaces_a_machine, loses_the_site])
}

fn start_writer(customer: &Customer) -> Result<Writer> {
    let address = (virtual_ip::ADDRESS, 30080).into();
    let writer = Writer::start(customer.lab(), address, post_note)?;
    writer.await_write(2 * SOON)?;
    Ok(writer)
}

fn ensure_intact(host: &Host, rows: &Rows) -> Result<()> {
    let notes = eventually(FORM, "the notes", || database::notes(host).map(Some))?;
    rows.ensure_among(notes.iter().map(String::as_str))?;
    database::check(host)
}

/// Waits until the database and the cluster would survive the next loss.
fn await_recovery(host: &Host) -> Result<()> {
    eventually(FORM, "the recovery", || {
        host.ok(["quorate", "status"])?;
        database::await_standbys(host, 2).map(Some)
    })
}

/// The primary's machine goes first, and the others follow.
fn loses_each_machine(customer: &Customer) -> Result<()> {
    let mut hosts = customer.lab().all();
    let first = database::primary(&hosts[0])?.node;
    hosts.sort_by_key(|host| host.name() != first);
    for (lost, survivor) in hosts.iter().zip(hosts.iter().cycle().skip(1)) {
        let writer = start_writer(customer)?;
        let primary = database::primary(survivor)?;
        lost.power_cut()?;
        writer.await_write(4 * SOON)?;
        println!(
            "{lost} was lost with the primary on {}, and writes paused for {:.0?}",
            primary.node,
            writer.longest_gap()
        );
        ensure_intact(survivor, &writer.rows())?;
        lost.boot()?;
        await_recovery(survivor)?;
        ensure_intact(survivor, &writer.rows())?;
    }
    Ok(())
}

fn reboots_all(customer: &Customer) -> Result<()> {
    let hosts = customer.lab().all();
    let writer = start_writer(customer)?;
    each(&hosts, Host::power_cut)?;
    each(&hosts, Host::boot)?;
    writer.await_write(FORM)?;
    println!("writes paused for {:.0?}", writer.longest_gap());
    await_recovery(&hosts[0])?;
    ensure_intact(&hosts[0], &writer.rows())
}

/// The three members return to copies from three instants. Only what was written before the first is promised.
fn undoes_a_migration(customer: &Customer) -> Result<()> {
    let n1 = customer.host("n1")?;
    let writer = start_writer(customer)?;
    let file = installer(customer.lab(), Release::Damaging)?;
    let rows = writer.rows();
    customer.is_refused("n1", &format!("./{file} --yes"), "revert-data")?;
    std::fs::remove_file(customer.lab().storage().join(file))?;
    let reverted = customer.types("n1", "quorate application revert-data --yes")?;
    ensure_says(&reverted, 0, &[])?;
    writer.await_write(FORM)?;
    await_recovery(&n1)?;
    ensure_intact(&n1, &rows)
}

fn replaces_a_machine(customer: &Customer) -> Result<()> {
    let n1 = customer.host("n1")?;
    let writer = start_writer(customer)?;
    let line = sh(&n1, "quorate token create --install")?;
    sh(&customer.lab().host("n4")?, enrolling(&line)?)?;
    let replaced = customer.types("n1", "quorate node replace n3 n4 --yes --progress plain")?;
    ensure_says(&replaced, 0, &["moves to n4"])?;
    customer.host("n3")?.down()?;
    await_recovery(&n1)?;
    println!("writes paused for {:.0?}", writer.longest_gap());
    ensure_intact(&n1, &writer.rows())
}

/// The line to paste on a further machine.
fn enrolling(printed: &str) -> Result<&str> {
    let line = printed.lines().find(|line| line.contains(" enroll "));
    line.with_context(|| format!("there is no line to paste in {printed}"))
}

fn loses_the_site(customer: &Customer) -> Result<()> {
    let lab = customer.lab();
    let location = location();
    let writer = start_writer(customer)?;
    let notes = database::notes(&customer.host("n1")?)?;
    let line = format!(
        "mkdir -m 777 {location}; quorate application backups {location} --copied-elsewhere --key {KEY} --yes; quorate volume backup"
    );
    ensure_says(&customer.types("n1", &line)?, 0, &[])?;
    println!("writes paused for {:.0?}", writer.longest_gap());
    each(&lab.all(), Host::down)?;

    let hosts = lab.hosts(&["m1", "m2", "m3"])?;
    let file = installer(lab, Release::First)?;
    let line = format!(
        "cd {}; ./{file} --restore-from {location} --identity {KEY} --yes",
        Lab::STORAGE
    );
    let mut restore = hosts[0].spawn(["sh", "-ec", &line])?;
    let line = eventually(FORM, "the line to paste", || {
        Ok(Some(enrolling(&restore.printed()?)?.to_owned()))
    })?;
    each(&hosts[1..], |host| sh(host, &line).map(drop))?;
    let code = restore.wait(2 * FORM);
    println!("{}", restore.printed()?);
    anyhow::ensure!(code? == 0, "the restore has failed");
    writer.await_write(FORM)?;
    await_recovery(&hosts[0])?;
    let back = database::notes(&hosts[0])?;
    let lost = Vec::from_iter(notes.iter().filter(|note| !back.contains(note)));
    anyhow::ensure!(lost.is_empty(), "these notes are lost: {lost:?}");
    database::check(&hosts[0])
}

//! The vendor's tutorial, with today's quorate and from an earlier release.

use crate::support::expect::ensure_says;
use crate::support::fleets::{SOON, released_packages, sh};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::tutorial::{CUSTOMER, REPLACEMENT, Tutorial, VENDOR};
use quorate_tests::{runner::Steps, steps};

pub fn the_vendors_tutorial_word_for_word() -> Steps<Fleet> {
    Steps::on(bare_machines).chain(steps![builds, installs, updates, backs_up, restores])
}

pub fn an_application_of_an_earlier_release_is_updated() -> Steps<Fleet> {
    Steps::on(bare_machines).chain(steps![
        builds_with_the_release,
        installs,
        takes_todays_quorate,
        updates,
        runs_todays_quorate,
    ])
}

fn bare_machines() -> Result<Fleet> {
    Fleet::of_hosts(Lab::open()?, &[CUSTOMER, REPLACEMENT, VENDOR])
}

fn builds(fleet: &Fleet) -> Result<()> {
    Tutorial(&fleet.lab).build(&fleet.packages)
}

fn builds_with_the_release(fleet: &Fleet) -> Result<()> {
    Tutorial(&fleet.lab).build(&released_packages()?)
}

fn takes_todays_quorate(fleet: &Fleet) -> Result<()> {
    Tutorial(&fleet.lab).replace_quorate(&released_packages()?, &fleet.packages)
}

fn installs(fleet: &Fleet) -> Result<()> {
    Tutorial(&fleet.lab).follow(CUSTOMER, 3, 0)?;
    ensure_page(fleet, CUSTOMER, "1.0.0")
}

fn updates(fleet: &Fleet) -> Result<()> {
    let tutorial = Tutorial(&fleet.lab);
    tutorial.build_update()?;
    tutorial.follow(CUSTOMER, 5, 0)?;
    ensure_page(fleet, CUSTOMER, "1.1.0")
}

fn runs_todays_quorate(fleet: &Fleet) -> Result<()> {
    let host = fleet.node(CUSTOMER)?;
    for (package, _) in fleet.packages.by_name() {
        let installed = host.package_version(package)?;
        ensure!(
            installed == Some(fleet.packages.version()?),
            "{package} is {installed:?}"
        );
    }
    eventually(SOON, "the application's status", || {
        let status = host.run(["quorate", "application", "status"])?;
        ensure_says(&status, 0, &["1.1.0", "ready"]).map(Some)
    })
}

fn backs_up(fleet: &Fleet) -> Result<()> {
    let share = format!("{}/share", Lab::STORAGE);
    let mount = format!("mkdir -p {share} /mnt/backups; mount --bind {share} /mnt/backups");
    for name in [CUSTOMER, REPLACEMENT] {
        sh(fleet.node(name)?, &mount)?;
    }
    let tutorial = Tutorial(&fleet.lab);
    // The lab has no network share, and its stand-in is on the machine's own disk.
    tutorial.follow_with(CUSTOMER, 6, 0, |line| {
        line.replace("--key", "--copied-elsewhere --key")
    })?;
    tutorial.follow(CUSTOMER, 6, 1)
}

fn restores(fleet: &Fleet) -> Result<()> {
    fleet.node(CUSTOMER)?.down()?;
    Tutorial(&fleet.lab).follow(REPLACEMENT, 7, 0)?;
    ensure_page(fleet, REPLACEMENT, "1.1.0")
}

/// The page has the tutorial's note and customer.
fn ensure_page(fleet: &Fleet, name: &str, version: &str) -> Result<()> {
    let host = fleet.node(name)?;
    let page = host.ok([
        "curl",
        "--fail",
        "--silent",
        &format!("http://{}:30080/", host.ip()),
    ])?;
    for text in ["Hello", "ACME", version] {
        ensure!(page.contains(text), "the page lacks {text}: {page}");
    }
    Ok(())
}

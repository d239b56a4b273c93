//! The customer brings their own certificates.

use super::customer::{CLUSTER, PROMPTLY, types};
use super::entrances::{CONSOLE_PORT, HOSTNAME, ISSUED_CA, OWN_CA, get, secure, under_visits};
use crate::support::expect::ensure_says;
use crate::support::fleets::SOON;
use crate::support::timing::timed;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, Output, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::web::{Site, der};
use std::fs;

const MAKE: &str = include_str!("certificates.sh");

fn make(fleet: &Fleet) -> Result<()> {
    if !fleet.lab.storage().join(OWN_CA).exists() {
        let script = format!("cd {}\n{MAKE}", Lab::STORAGE);
        fleet
            .node("n1")?
            .ok(["sh", "-c", &script, "sh", HOSTNAME])?;
    }
    Ok(())
}

fn gives(fleet: &Fleet, files: &[&str], more: &str) -> Result<Output> {
    let flags = files.join(" --certificate ");
    let line = format!(
        "cd certificates; quorate application apply --discard --certificate {flags} {more} --yes"
    );
    types(fleet.node("n1")?, &line)
}

pub fn bad_certificates_change_nothing(fleet: &Fleet) -> Result<()> {
    let lab = &fleet.lab;
    let n1 = fleet.node("n1")?;
    make(fleet)?;
    let state = || {
        let secret = [
            "get",
            "secret/quorate-tls",
            "-n=wiki",
            r"-o=jsonpath={.data.tls\.crt}",
        ];
        let served = get(lab, &secure(lab, n1.ip(), 443)?, "/")?.certificate;
        anyhow::Ok((fleet.newest_operation()?, kubectl(n1, &secret)?, served))
    };
    let before = state()?;
    for (files, cause) in [
        (["loose.crt", "middle.crt", "other.private"], "key"),
        (["other.crt", "middle.crt", "other.private"], HOSTNAME),
        (["old.crt", "middle.crt", "old.private"], "expire"),
    ] {
        let output = gives(fleet, &files, "")?;
        ensure!(
            !output.success() && output.printed().contains(cause),
            "{files:?} must be refused with {cause:?}"
        );
        ensure!(state()? == before, "{files:?} have changed something");
    }
    Ok(())
}

/// Waits until Traefik and the console serve this certificate, with a chain up to the customer's CA.
fn await_served(fleet: &Fleet, name: &str) -> Result<()> {
    let lab = &fleet.lab;
    let n1 = fleet.node("n1")?;
    let read = |file: &str| fs::read_to_string(lab.storage().join(file));
    let expected = Some(der(&read(&format!("certificates/{name}.crt"))?)?);
    for port in [443, CONSOLE_PORT] {
        let site = Site::secure(HOSTNAME, (n1.ip(), port), &read(OWN_CA)?)?;
        eventually(SOON, &format!("port {port} to serve {name}.crt"), || {
            Ok((get(lab, &site, "/")?.certificate == expected).then_some(()))
        })?;
    }
    Ok(())
}

pub fn certificates_are_replaced_under_visits(fleet: &Fleet) -> Result<()> {
    make(fleet)?;
    fleet.node("n1")?.ok(["quorate", "console"])?;
    let replaces = |name: &str, files: &[&str], more: &str| {
        timed(&format!("the change to {name}.crt"), || {
            ensure_says(&gives(fleet, files, more)?, 0, &[])?;
            await_served(fleet, name)
        })
    };
    let await_warning = |expected: bool| {
        eventually(
            PROMPTLY,
            &format!("the warning HTTPS to be {expected}"),
            || {
                let status = fleet.status(CLUSTER)?;
                let problems = status["entrance_problems"].to_string();
                ensure!(
                    problems.contains("https-expiring") == expected,
                    "{problems}"
                );
                Ok(Some(()))
            },
        )
    };
    under_visits(&fleet.lab, fleet.node("n1")?.ip(), || {
        replaces(
            "bundled",
            &["bundled.p12"],
            "--certificate-password-file password",
        )?;
        await_warning(false)?;
        replaces("brief", &["brief.pem"], "")?;
        await_warning(true)?;
        replaces("loose", &["root.crt", "loose.private", "reversed.pem"], "")?;
        await_warning(false)
    })
}

pub fn the_console_takes_a_certificate(fleet: &Fleet) -> Result<()> {
    make(fleet)?;
    let browser = Browser::start(&fleet.lab)?;
    let storage = fleet.lab.storage();
    browser.open(&fleet.quorate(&["console"])?)?;
    let offers = |files: &[&str], password: &str| {
        browser.open("/application/https")?;
        let paths = files.iter().map(|it| storage.join("certificates").join(it));
        browser.choose_files("certificate", &Vec::from_iter(paths))?;
        browser.fill("password", password)?;
        browser.click("Continue")
    };
    let confirms = |shown: &str| {
        browser.shows("#confirm", "", SOON)?;
        browser.screenshot("https-review")?;
        browser.script("document.querySelector('#confirm .primary').click()", "")?;
        browser.shows("#https", shown, SOON)
    };
    offers(&["other.crt", "other.private"], "")?;
    browser.shows("form [role=alert]", "other.lab.test", SOON)?;
    browser.screenshot("https-refused")?;
    offers(&["bundled.p12"], "open sesame")?;
    confirms("Your certificate from middle")?;
    await_served(fleet, "bundled")?;

    browser.shows("#https", "Change", SOON)?;
    browser.open("/application/https")?;
    browser.click("Have one issued")?;
    browser.click("Continue")?;
    confirms("issued for you")?;
    browser.shows("#https", "Change", SOON)?;
    browser.screenshot("https")?;
    browser.click("Download the CA")?;
    let ca = String::from_utf8(browser.downloaded(".crt")?)?;
    ensure!(
        der(&ca)? == der(&fs::read_to_string(storage.join(ISSUED_CA))?)?,
        "the browsers' CA has changed"
    );
    browser.ensure_no_errors()
}

//! Renews certificates and changes their SANs on an etcd cluster under load.

use crate::formation::{FORM, hosts};
use crate::rotation::{ANSWERED, CLUSTER, MEMBERS, SOME};
use anyhow::{Context, Result, ensure};
use quorate_pki::{Ca, inspect_pem};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures, serves_as};
use quorate_tests::product::{Fleet, endpoint};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

const NAME: &str = "api.lab";

/// Serial numbers of the renewable certificates, by node and path. Fails unless all certificates are ok.
pub fn serials(fleet: &Fleet, cluster: &str) -> Result<BTreeMap<(String, String), String>> {
    let shown = fleet.json(&["certificates", cluster])?;
    let all = shown["certificates"].as_array().context("none")?;
    let mut serials = BTreeMap::new();
    for one in all {
        ensure!(one["state"] == "ok", "{one}");
        let certificate = &one["certificate"];
        if certificate["renewable"] == true {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let key = (text(&one["node"]), text(&certificate["place"]));
            serials.insert(key, text(&certificate["serial"]));
        }
    }
    ensure!(!serials.is_empty(), "nothing can be renewed: {shown}");
    Ok(serials)
}

/// Checks that every serial number has changed.
pub fn ensure_all_renewed(
    before: &BTreeMap<(String, String), String>,
    after: &BTreeMap<(String, String), String>,
) -> Result<()> {
    for (location, serial) in before {
        let now = after
            .get(location)
            .with_context(|| format!("{location:?} is gone"))?;
        ensure!(now != serial, "{location:?} was not renewed");
    }
    Ok(())
}

pub fn change(fleet: &Fleet, words: &[&str]) -> Result<()> {
    let mut command = vec!["certificates"];
    command.extend(words);
    command.extend(["--cluster", CLUSTER, "--yes"]);
    let output = fleet.quorate_output(&command, FORM)?;
    ensure!(
        output.success(),
        "{command:?}: {}{}\n{}",
        output.stdout,
        output.stderr,
        fleet.journals()
    );
    Ok(())
}

fn ensure_san(fleet: &Fleet, access: &Access, name: &str, wanted: bool) -> Result<()> {
    for member in hosts(fleet, &MEMBERS)? {
        let at = SocketAddr::from((member.ip(), 2379));
        ensure!(
            serves_as(&fleet.lab, access, at, name)? == wanted,
            "{member} serves {name}: expected {wanted}"
        );
    }
    Ok(())
}

/// The remaining lifetime. It is less than the third of `LIFETIME` at which renewal starts, but long enough that the
/// certificate does not expire on a busy machine.
const REMAINING: Duration = Duration::from_secs(540);
const LIFETIME: Duration = Duration::from_secs(1800);
/// Three idle report intervals, plus the renewal.
const AUTO_RENEWAL: Duration = Duration::from_secs(120);
const PKI: &str = "/etc/quorate/etcd/pki";

/// Installs a serving certificate that expires in minutes, and returns its serial number.
fn install_expiring_certificate(member: &Host) -> Result<String> {
    let text = |file: &str| member.read_text(&format!("{PKI}/{file}"));
    let ca = Ca::load(&text("ca.crt")?, &text("ca.key")?)?.of_cluster();
    let (certificate, key) = (text("server.crt")?, text("server.key")?);
    let names = inspect_pem(&certificate)?.remove(0).names;
    let begun = SystemTime::now() + REMAINING - LIFETIME;
    let short = ca.reissue(&certificate, &key, &names, LIFETIME, begun)?;
    // The key is kept, so that no handshake sees a mismatched pair.
    let path = format!("{PKI}/server.crt");
    member.write(&path, short.issued.cert_pem, 0o644)?;
    Ok(short.issued.serial)
}

/// Only the member with the expiring certificate is renewed, without a command.
fn renews_automatically(fleet: &Fleet) -> Result<()> {
    let before = serials(fleet, CLUSTER)?;
    let short = install_expiring_certificate(fleet.node("n2")?)?;
    let location = ("n2".to_owned(), format!("{PKI}/server.crt"));
    let old = before.get(&location).context("no such certificate")?;
    let what = "the certificate to be renewed automatically";
    let after = eventually(AUTO_RENEWAL, what, || {
        let now = serials(fleet, CLUSTER)?;
        let serial = now.get(&location).context("it is gone")?;
        ensure!(serial != old && serial != &short, "it is {serial}");
        Ok(Some(now))
    })?;
    for (location, serial) in &before {
        let kept = after.get(location) == Some(serial);
        ensure!(kept == (location.0 != "n2"), "{location:?}: kept: {kept}");
    }
    Ok(())
}

/// Requires three members behind the endpoint `one`.
pub fn change_under_load(fleet: &Fleet, access: &Access, one: &Target) -> Result<()> {
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(one))?;

    let before = serials(fleet, CLUSTER)?;
    ensure!(
        before.len() == 9,
        "server, peer and client of three: {before:?}"
    );
    change(fleet, &["renew"])?;
    ensure_all_renewed(&before, &serials(fleet, CLUSTER)?)?;
    load.answered(SOME, ANSWERED)?;

    ensure_san(fleet, access, NAME, false)?;
    change(fleet, &["set-names", "--add", NAME])?;
    ensure_san(fleet, access, NAME, true)?;
    change(fleet, &["set-names", "--drop", NAME])?;
    ensure_san(fleet, access, NAME, false)?;
    endpoint::wait_converged(fleet, CLUSTER, one)?;

    renews_automatically(fleet)?;
    load.answered(SOME, ANSWERED)?;

    let counts = load.finish()?;
    println!("{counts}");
    ensure_no_failures(&counts, SOME)?;

    // Restore an old certificate by hand. The write is not atomic, so the load has been stopped.
    let n2 = fleet.node("n2")?;
    let folder = PKI;
    let old = n2.read(&format!("{folder}/server.crt"))?;
    change(fleet, &["set-names", "--add", NAME])?;
    n2.write(&format!("{folder}/server.crt"), old, 0o644)?;
    eventually(ANSWERED, "the stale certificate to be detected", || {
        let shown = endpoint::show(fleet, CLUSTER)?;
        Ok((endpoint::is_converged(&shown, one).is_err()).then_some(()))
    })?;
    endpoint::change(fleet, CLUSTER, &["repair"])?;
    ensure_san(fleet, access, NAME, true)
}

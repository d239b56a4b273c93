//! Renews certificates and changes their SANs on an etcd cluster under load.

use crate::support::certificates::{
    certificate_serials, change_certificates, ensure_all_renewed, ensure_san,
};
use crate::support::fleets::CLUSTER;
use crate::support::traffic::{ANSWERED, SOME, ensure_undisturbed};
use anyhow::{Context, Result, ensure};
use quorate_pki::{Ca, inspect_pem};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::{Access, Load, Target};
use quorate_tests::product::{Fleet, endpoint};
use std::time::{Duration, SystemTime};

const NAME: &str = "api.lab";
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
    let certificate = text("server.crt")?;
    let key = text("server.key")?;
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
    let before = certificate_serials(fleet, CLUSTER)?;
    let short = install_expiring_certificate(fleet.node("n2")?)?;
    let location = ("n2".to_owned(), format!("{PKI}/server.crt"));
    let old = before.get(&location).context("no such certificate")?;
    let what = "the certificate to be renewed automatically";
    let after = eventually(AUTO_RENEWAL, what, || {
        let now = certificate_serials(fleet, CLUSTER)?;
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

/// Requires three members behind the load balancer lb.
pub fn change_under_load(fleet: &Fleet) -> Result<()> {
    let access = &Access::etcd(fleet, CLUSTER)?;
    let one = &Target::ip(fleet.node("lb")?, 2379);
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(one))?;

    let before = certificate_serials(fleet, CLUSTER)?;
    ensure!(
        before.len() == 9,
        "server, peer and client of three: {before:?}"
    );
    change_certificates(fleet, &["renew"])?;
    ensure_all_renewed(&before, &certificate_serials(fleet, CLUSTER)?)?;
    load.answered(SOME, ANSWERED)?;

    ensure_san(fleet, access, NAME, false)?;
    change_certificates(fleet, &["set-names", "--add", NAME])?;
    ensure_san(fleet, access, NAME, true)?;
    change_certificates(fleet, &["set-names", "--drop", NAME])?;
    ensure_san(fleet, access, NAME, false)?;
    endpoint::wait_converged(fleet, CLUSTER, one)?;

    renews_automatically(fleet)?;
    ensure_undisturbed(load)?;

    // Restore an old certificate by hand. The write is not atomic, so the load has been stopped.
    let n2 = fleet.node("n2")?;
    let folder = PKI;
    let old = n2.read(&format!("{folder}/server.crt"))?;
    change_certificates(fleet, &["set-names", "--add", NAME])?;
    n2.write(&format!("{folder}/server.crt"), old, 0o644)?;
    eventually(ANSWERED, "the stale certificate to be detected", || {
        let shown = endpoint::show(fleet, CLUSTER)?;
        Ok((endpoint::is_converged(&shown, one).is_err()).then_some(()))
    })?;
    endpoint::change(fleet, CLUSTER, &["repair"])?;
    ensure_san(fleet, access, NAME, true)?;
    change_certificates(fleet, &["set-names", "--drop", NAME])
}

//! All machines are off for 13 months. Hosts share the kernel's clock, so this ages every certificate and the coordinator's records of
//! them instead. Other stored times, such as those of leases and tokens, stay as they are.

use crate::support::certificates::certificate_serials;
use crate::support::coordinators::settled;
use crate::support::expect::{ensure_serves, says};
use crate::support::fleets::{CLUSTER, FORM, sh};
use crate::support::production::Production;
use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::civil::DateTime;
use quorate_access::auth::NodeRecord;
use quorate_pki::signed_by;
use quorate_setup::context_file::ContextFile;
use quorate_store::{Key, Kind, Prefix, Store, Transaction};
use quorate_tests::lab::{Host, each, eventually};

const DAYS: i64 = 396;
/// Without their suffixes. n1 is a control plane and the coordinator's machine, so it has them all.
const CAS: [&str; 4] = [
    "/var/lib/quorate/ca/ca",
    "/etc/kubernetes/pki/ca",
    "/etc/kubernetes/pki/etcd/ca",
    "/etc/kubernetes/pki/front-proxy-ca",
];
const FILES: &str = "grep -rlsE 'BEGIN CERTIFICATE|client-certificate-data' /etc/kubernetes/pki /etc/kubernetes/*.conf /root/.kube \
    /var/lib/kubelet/pki /var/lib/quorate/tls /var/lib/quorate-agent/identity | grep -v 'ca[.]'";

pub fn thirteen_months_off(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    // The records can be aged only in the store of a single coordinator.
    cluster.quorate(&["coordinator", "remove", "n2", "n3", "--yes"])?;
    settled(fleet, 1)?;
    cluster.may_restart(&["/"], "all machines are off");
    cluster.may_fail_visits(2 * FORM, "all machines are off");
    sh(&fleet.coordinator, "systemctl stop quorate-coordinator")?;
    age_coordinator(&fleet.coordinator)?;
    fleet
        .nodes
        .iter()
        .try_for_each(|it| age_files(it, &fleet.coordinator))?;
    each(&fleet.nodes, Host::power_cut)?;
    each(&fleet.nodes, Host::boot)?;

    says(
        fleet,
        "status",
        1,
        &["your certificate expired", "quorate-recovery(7)"],
    )?;
    sh(
        &fleet.coordinator,
        "systemctl stop quorate-coordinator; quorate backup --offline /root/quorate.backup; quorate restore --force /root/quorate.backup",
    )?;
    eventually(FORM, "every certificate to be renewed", || {
        certificate_serials(fleet, CLUSTER).map(Some)
    })?;
    fleet.wait_health(CLUSTER, "healthy", FORM)?;
    ensure_serves(fleet, "n1")
}

fn age_coordinator(host: &Host) -> Result<()> {
    const CONTEXT: &str = "/etc/quorate/context.yaml";
    let mut context: ContextFile = quorate_proto::yaml::from_str(&host.read_text(CONTEXT)?)?;
    context.cert_pem = aged(&context.cert_pem, host)?;
    host.write(CONTEXT, context.to_file_text().as_bytes(), 0o600)?;

    let store = Store::open(&host.disk().join("var/lib/quorate/store"))?;
    for (id, mut node) in store.scan::<NodeRecord>(&Prefix::all(Kind::Node))? {
        node.certificate_expires_unix -= DAYS * 86_400;
        store.commit_blocking(Transaction::new().put(Key::node(&id), &node))?;
    }
    tokio::runtime::Runtime::new()?.block_on(store.close());
    sh(host, "chown -R quorate: /var/lib/quorate").map(drop)
}

fn age_files(host: &Host, signer: &Host) -> Result<()> {
    for path in sh(host, FILES)?.lines() {
        let text = host.read_text(path)?;
        let embedded = text
            .lines()
            .find_map(|it| it.trim().strip_prefix("client-certificate-data: "));
        let text = match embedded {
            Some(old) => text.replace(
                old,
                &STANDARD.encode(aged(&String::from_utf8(STANDARD.decode(old)?)?, signer)?),
            ),
            None => aged(&text, signer).with_context(|| format!("{path} on {host}"))?,
        };
        // This keeps the owner and the mode.
        host.ok_with(["tee", path], text.as_bytes())?;
    }
    Ok(())
}

/// The text, with its first certificate signed again for earlier dates.
fn aged(text: &str, signer: &Host) -> Result<String> {
    /// The header of the validity in DER, and of the first of its two times.
    const VALIDITY: [u8; 4] = [0x30, 0x1e, 0x17, 0x0d];
    const TIME: &str = "%y%m%d%H%M%SZ";
    let body = |pem: &str| {
        Some(
            pem.split_once("-----BEGIN CERTIFICATE-----")?
                .1
                .split_once("-----END")?
                .0
                .to_owned(),
        )
    };
    let old = body(text).context("no certificate")?;
    let mut der = STANDARD.decode(old.replace('\n', ""))?;
    let validity = der
        .windows(4)
        .position(|it| it == VALIDITY)
        .context("no validity")?;
    for at in [validity + 4, validity + 19] {
        let time = DateTime::strptime(TIME, &der[at..at + 13])? - jiff::Span::new().days(DAYS);
        der[at..at + 13].copy_from_slice(time.strftime(TIME).to_string().as_bytes());
    }
    let is_issuer = |ca: &&&str| {
        signer
            .read_text(&format!("{ca}.crt"))
            .is_ok_and(|ca| signed_by(text, &ca).unwrap_or(false))
    };
    let ca = CAS.iter().find(is_issuer).context("another CA")?;
    // A certificate is its signed part, the algorithm and the signature. The first two lengths take two bytes, and the third one.
    let signed_end = 8 + usize::from(u16::from_be_bytes([der[6], der[7]]));
    let algorithm_end = signed_end + 2 + usize::from(der[signed_end + 1]);
    signer.write("/var/tmp/signed", &der[4..signed_end], 0o600)?;
    let signature = sh(
        signer,
        &format!("openssl dgst -sha256 -sign {ca}.key /var/tmp/signed | base64 -w0"),
    )?;
    let signature = element(0x03, &[&[0], &STANDARD.decode(signature)?[..]].concat())?;
    let new = STANDARD.encode(element(
        0x30,
        &[&der[4..algorithm_end], &signature].concat(),
    )?);
    let lines = new
        .as_bytes()
        .chunks(64)
        .map(|it| String::from_utf8_lossy(it) + "\n");
    Ok(text.replace(&old, &format!("\n{}", String::from_iter(lines))))
}

fn element(tag: u8, content: &[u8]) -> Result<Vec<u8>> {
    let length = match u16::try_from(content.len())?.to_be_bytes() {
        [0, low @ ..0x80] => vec![low],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    Ok([&[tag], &length[..], content].concat())
}

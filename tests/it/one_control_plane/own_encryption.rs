//! Encryption at rest was turned on by an edit of the manifest, and a second control plane is to join.

use crate::support::adoption::MANIFEST;
use crate::support::clusters::with_a_spare_machine;
use crate::support::encryption::{CONFIG, PATH, encrypted};
use crate::support::expect::{ask_api_server, ensure_apply_fails, ensure_voters};
use crate::support::fleets::{CLUSTER, FORM, api_on, sh};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, etcd, kubernetes};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

pub fn a_control_plane_joins_only_once_it_can_read_secrets() -> Steps<Fleet> {
    Steps::on(with_a_spare_machine)
        .chain(steps![
            encrypt_by_hand,
            a_join_without_the_key_is_refused,
            a_join_with_the_key_reads_secrets,
        ])
        .with_checkpoints()
}

fn file_with_n2(fleet: &Fleet) -> Result<String> {
    let endpoint = api_on(fleet, "n1")?.to_string();
    let text = kubernetes::file_at(fleet, CLUSTER, Some(&endpoint), &["n1", "n2"], &[], &[])?;
    Ok(text + "security: false\n")
}

fn encrypt_by_hand(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    n1.write(PATH, CONFIG, 0o600)?;
    sh(
        n1,
        &format!(
            "sed '/^    - kube-apiserver$/a\\    - --encryption-provider-config={PATH}' {MANIFEST} >/root/edited; cat /root/edited >{MANIFEST}"
        ),
    )?;
    eventually(FORM, "a Secret to be encrypted", || {
        n1.ok(["pgrep", "--full", "^kube-apiserver --encryption"])?;
        kubernetes::kubectl(
            n1,
            &[
                "create",
                "secret",
                "generic",
                "hidden",
                "--from-literal=a=b",
            ],
        )
        .map(Some)
    })?;
    fleet.wait_health(CLUSTER, "healthy", FORM).map(drop)
}

fn a_join_without_the_key_is_refused(fleet: &Fleet) -> Result<()> {
    ensure_apply_fails(
        fleet,
        &file_with_n2(fleet)?,
        &[
            "n2 could not read the cluster's Secrets",
            "--encryption-provider-config",
        ],
    )?;
    ensure_voters(fleet.node("n1")?, &["n1"])
}

fn a_join_with_the_key_reads_secrets(fleet: &Fleet) -> Result<()> {
    let n2 = fleet.node("n2")?;
    fleet.apply(&encrypted(fleet, &file_with_n2(fleet)?)?, FORM)?;
    ask_api_server(n2, "/api/v1/namespaces/default/secrets/hidden")?;
    ensure!(etcd::get(n2, None, "/registry/secrets/default/hidden")?.starts_with("k8s:enc:aescbc"));
    Ok(())
}

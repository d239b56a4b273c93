//! Encryption at rest was turned on by an edit of the manifest, and a second control plane is to join.

use crate::support::adoption::MANIFEST;
use crate::support::encryption::{CONFIG, PATH, encrypted};
use crate::support::expect::{ask_api_server, ensure_apply_fails, ensure_voters};
use crate::support::fleets::{CLUSTER, FORM, api_on, kubernetes_fleet, sh};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::{etcd, kubernetes};

#[test]
#[ignore = "runs in tests/run full"]
fn a_control_plane_joins_only_once_it_can_read_secrets() -> Result<()> {
    let fleet = &kubernetes_fleet(&["n1", "n2"])?;
    let (n1, n2, endpoint) = (
        fleet.node("n1")?,
        fleet.node("n2")?,
        api_on(fleet, "n1")?.to_string(),
    );
    let file = |members| kubernetes::file_at(fleet, CLUSTER, Some(&endpoint), members, &[], &[]);
    fleet.apply(&file(&["n1"])?, FORM)?;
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
    fleet.wait_health(CLUSTER, "healthy", FORM)?;

    let both = file(&["n1", "n2"])?;
    ensure_apply_fails(
        fleet,
        &both,
        &[
            "n2 could not read the cluster's Secrets",
            "--encryption-provider-config",
        ],
    )?;
    ensure_voters(n1, &["n1"])?;

    fleet.apply(&encrypted(fleet, &both)?, FORM)?;
    ask_api_server(n2, "/api/v1/namespaces/default/secrets/hidden")?;
    ensure!(etcd::get(n2, None, "/registry/secrets/default/hidden")?.starts_with("k8s:enc:aescbc"));
    Ok(())
}

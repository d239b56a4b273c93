//! Encryption of Secrets at rest.

use crate::support::expect::ensure_says;
use crate::support::fleets::{SOON, edit, sh};
use crate::support::updates::UPGRADED;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;

/// The API server's pod mounts this directory.
pub const PATH: &str = "/etc/kubernetes/pki/encryption.yaml";
pub const CONFIG: &str = "---\n{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [{resources: [secrets], \
    providers: [{aescbc: {keys: [{name: first, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}, {identity: {}}]}]}";

/// The cluster file with the flag, and with the configuration in a file that it references.
pub fn encrypted(fleet: &Fleet, text: &str) -> Result<String> {
    fleet.write_file("encryption.yaml", CONFIG)?;
    let flag = format!("extraArgs: [{{name: encryption-provider-config, value: {PATH}}}, ");
    Ok(edit(text, "extraArgs: [", &flag)?
        + &format!("files: [{{path: {PATH}, source: encryption.yaml, roles: [control-plane]}}]\n"))
}

/// Writes a Secret, and looks for it in etcd and in the audit log. `host` is a control plane.
pub fn ensure_encrypted_and_audited(host: &Host) -> Result<()> {
    const NAME: &str = "by-default";
    const KUBECTL: &str = "kubectl --kubeconfig /etc/kubernetes/admin.conf --namespace default";
    let server = format!("--server https://{}:6443", host.ip());
    sh(
        host,
        &format!(
            "{KUBECTL} {server} create secret generic {NAME} --from-literal=word=plain-as-day"
        ),
    )?;
    let stored = "cat /var/lib/etcd/member/wal/*.wal | grep -ac";
    let found = eventually(SOON, "the Secret's traces", || {
        sh(
            host,
            &format!("grep -q secrets.*{NAME} /var/log/quorate-audit/audit.log"),
        )?;
        sh(host, &format!("{stored} {NAME}")).map(Some)
    });
    let in_clear = sh(host, &format!("{stored} plain-as-day || true"))?;
    sh(host, &format!("{KUBECTL} delete secret {NAME}"))?;
    found?;
    ensure!(in_clear.trim() == "0", "etcd has the Secret in clear");
    Ok(())
}

/// Applies a file with a new `security` section, and waits for the encryption that follows. The cluster sets `audit-log-maxage` itself.
pub fn add_security(fleet: &Fleet, text: &str) -> Result<()> {
    let applied = fleet.apply(text, UPGRADED)?;
    println!("{}", applied.printed());
    ensure_says(&applied, 0, &["audit-log-maxage"])?;
    let encryption = eventually(SOON, "the encryption to begin", || {
        let newest = fleet.newest()?;
        Ok(newest["id"]
            .as_str()
            .filter(|_| newest["kind"] != "apply")
            .map(str::to_owned))
    })?;
    fleet.wait_operation(&encryption, UPGRADED)
}

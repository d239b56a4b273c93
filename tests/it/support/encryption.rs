//! Encryption of Secrets at rest.

use crate::support::expect::ensure_says;
use crate::support::fleets::SOON;
use crate::support::fleets::edit;
use crate::support::updates::UPGRADED;
use anyhow::Result;
use quorate_tests::lab::eventually;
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

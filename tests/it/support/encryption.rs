//! Encryption of Secrets at rest.

use crate::support::fleets::edit;
use anyhow::Result;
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

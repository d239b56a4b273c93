//! Carries the CAs in the pki directory to the places that have a copy of them: kubeconfigs, the controller manager and API objects.

use crate::context::Context;
use crate::host::{bundle, files, flags};
use crate::kubernetes::kubeconfig::with_ca;
use crate::kubernetes::objects::cluster_info;
use crate::kubernetes::objects::config_value;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::kubeadm::ours::CERTIFICATES;
use quorate_proto::v1::Problem;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use zeroize::Zeroizing;

/// The CA that signs, alone. The controller manager exits if it is given a bundle for that.
pub const SIGNER: &str = "quorate-ca-signer.crt";
/// Aggregated API servers take their client CAs from it. The API servers add to it, and remove only CAs that have expired.
const AUTHENTICATION: &str = "extension-apiserver-authentication";

fn signing_flag(file: &str) -> String {
    format!("--cluster-signing-cert-file={CERTIFICATES}/{file}")
}

/// A manifest as kubeadm writes it, which signs with `ca.crt`.
pub fn without_signer(manifest: &str) -> String {
    manifest.replace(&signing_flag(SIGNER), &signing_flag("ca.crt"))
}

/// Returns the manifest with [`SIGNER`] while `ca.crt` is a bundle, and writes that file.
pub fn with_signer(paths: &Paths, manifest: &str) -> Result<String, Problem> {
    let manifest = without_signer(manifest);
    if !manifest.contains(&signing_flag("ca.crt")) {
        return Ok(manifest);
    }
    let [first, _, ..] = &bundle::read(&paths.pki().join("ca.crt"))?[..] else {
        return Ok(manifest);
    };
    files::write_if_changed(&paths.pki().join(SIGNER), first.as_bytes(), 0o644)?;
    Ok(manifest.replace(&signing_flag("ca.crt"), &signing_flag(SIGNER)))
}

/// Makes a kubeconfig trust the CAs in `ca.crt`.
pub fn embed(paths: &Paths, kubeconfig: &Path) -> Result<(), Problem> {
    let text = Zeroizing::new(files::read_text(kubeconfig)?);
    let changed = Zeroizing::new(with_ca(
        &text,
        &files::read_text(&paths.pki().join("ca.crt"))?,
    ));
    match changed == text {
        true => Ok(()),
        false => files::write_like(kubeconfig, kubeconfig, changed.as_bytes()),
    }
}

/// Makes joining nodes and aggregated API servers trust this node's CAs, and no others.
pub async fn publish(context: &Context, client: &Client) -> Result<(), Problem> {
    let paths = &context.paths;
    let cas = files::read_text(&paths.pki().join("ca.crt"))?;
    cluster_info::api(client)
        .update(cluster_info::NAME, |it| {
            Ok(cluster_info::ca_patch(it, &cas))
        })
        .await?;

    let manifest = files::read_text(&paths.manifest("kube-apiserver.yaml"))?;
    // The keys are named like the flags.
    for key in ["client-ca-file", "requestheader-client-ca-file"] {
        let file = flags::value(&manifest, &[&format!("--{key}")])
            .filter(|it| it.starts_with(CERTIFICATES));
        let Some(cas) = file
            .map(|it| bundle::read(&context.paths.at(it)))
            .transpose()?
        else {
            continue;
        };
        let patch = |it: &ConfigMap| {
            let differs = !is_same(config_value(it, key).unwrap_or_default(), &cas);
            Ok(differs.then(|| it.unless_changed(json!({"data": {key: cas.concat()}}))))
        };
        in_system(client).update(AUTHENTICATION, patch).await?;
    }
    Ok(())
}

/// Whether a PEM text has these CAs, in any order.
fn is_same(pem: &str, cas: &[String]) -> bool {
    BTreeSet::from_iter(&bundle::blocks(pem)) == BTreeSet::from_iter(cas)
}

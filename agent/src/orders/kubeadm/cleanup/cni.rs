//! Removes the pod network's configuration and address leases, which a later cluster would otherwise use.
//!
//! Add-ons write these files, so quorate has no list of them. A file that is older than the node's copy of the cluster CA cannot be an
//! add-on's. Of the newer ones, those of well-known plugins are deleted. Any other is left in place, except the one that containerd was
//! using, which is renamed.

use crate::context::Context;
use crate::host::files;
use crate::kubeadm::ownership::written_since_join;
use crate::orders::preflight::leftovers::{CNI, networks};
use quorate_proto::v1::Problem;
use serde_json::Value;
use std::path::Path;

const STATE: &str = "/var/lib/cni";
const RETIRED: &str = ".quorate-removed";
const ADDON_FILES: [&str; 16] = [
    "00-multus.conf",
    "00-multus.conflist",
    "01-kube-ovn.conflist",
    "05-cilium.conf",
    "05-cilium.conflist",
    "10-antrea.conflist",
    "10-calico.conflist",
    "10-canal.conflist",
    "10-flannel.conflist",
    "10-kindnet.conflist",
    "10-kuberouter.conflist",
    "10-weave.conflist",
    "calico-kubeconfig",
    "calico-tls",
    "multus.d/multus.kubeconfig",
    "whereabouts.d/whereabouts.kubeconfig",
];

/// Must run before the CA is removed. Returns the text of each network configuration that stays.
pub fn retire(context: &Context) -> Result<Vec<String>, Problem> {
    let folder = context.paths.at(CNI);
    let is_new = |name: &str| written_since_join(context, &folder.join(name));
    // containerd uses the first by name.
    let first = networks(&folder)?.into_iter().next();
    if let Some(name) = first.filter(|name| is_new(name) && !ADDON_FILES.contains(&name.as_str())) {
        let file = folder.join(&name);
        let retired = folder.join(name + RETIRED);
        release_addresses(context, &file)?;
        files::rename(&file, &retired)?;
        context.say(format!(
            "moved the pod network's configuration to {}",
            retired.display()
        ));
    }
    for name in ADDON_FILES.into_iter().filter(|name| is_new(name)) {
        release_addresses(context, &folder.join(name))?;
        files::remove_tree(&folder.join(name))?;
    }
    let kept = networks(&folder)?.into_iter().map(|name| folder.join(name));
    let kept = kept.map(|file| {
        context.say(format!(
            "keeping {}: it is not known to belong to this cluster",
            file.display()
        ));
        files::text_or_empty(&file)
    });
    Ok(kept.collect())
}

/// Removes the leases and cached results of the network that a configuration file defines.
fn release_addresses(context: &Context, file: &Path) -> Result<(), Problem> {
    let text = files::text_or_empty(file);
    let configuration: Value = serde_json::from_str(&text).unwrap_or_default();
    let Some(network) = configuration["name"].as_str() else {
        return Ok(());
    };
    let state = context.paths.at(STATE);
    files::remove_entries(&state.join("networks"), |name| name == network)?;
    // Results are named NETWORK-CONTAINER-INTERFACE.
    files::remove_entries(&state.join("results"), |name| {
        name.rsplitn(3, '-').nth(2) == Some(network)
    })?;
    files::remove_entries(&state, |name| name == "flannel" && text.contains("flannel"))
}

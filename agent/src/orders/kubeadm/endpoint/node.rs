//! Points this node's kubeconfigs to an endpoint, and restarts the components that read them only at startup.
//!
//! The pending restarts are recorded before the first file changes, so the next run completes them after a kill.

use super::{host_port, kubeconfigs as rules, required};
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::kubeadm::layout::{BOOTSTRAP_KUBELET, KUBELET_CONF};
use crate::kubeadm::{ownership, pending_restarts, root_kubeconfig};
use crate::kubernetes::endpoint::{HostPort, KUBECONFIGS, ROOT_KUBECONFIG};
use crate::kubernetes::kubeconfig::{Kubeconfig, not_updated};
use crate::kubernetes::local_api_server;
use quorate_proto::kubeadm::API_PORT;
use quorate_proto::v1::{Problem, SetNodeEndpoint};
use std::path::PathBuf;
use zeroize::Zeroizing;

/// A file and its new text. `None` deletes the file.
type Change = (PathBuf, Option<Zeroizing<String>>);

pub async fn run(context: &Context, order: &SetNodeEndpoint) -> Done {
    ownership::require(context)?;
    let endpoint = required(order.endpoint.as_ref())?;
    let from = host_port(order.from.as_ref())?;
    let changes = plan(context, &endpoint, from.as_ref())?;
    let due = pending_restarts::record(context, changes.iter().map(|(file, _)| file.as_path()))?;
    for (file, text) in &changes {
        context.say(format!("updating {} for the new endpoint", file.display()));
        match text {
            Some(text) => files::write_like(file, file, text.as_bytes())?,
            None => files::remove(file)?,
        }
    }
    if context.node()?.member {
        root_kubeconfig::refresh(context);
    }
    pending_restarts::restart_and_wait(context, &due).await?;
    Ok(Outcome::done())
}

fn plan(
    context: &Context,
    endpoint: &HostPort,
    from: Option<&HostPort>,
) -> Result<Vec<Change>, Problem> {
    let paths = &context.paths;
    let own = local_api_server::api_server(&context.paths).or_else(|| {
        let node = context.node().ok().filter(|node| node.member)?;
        Some((node.address.clone(), API_PORT))
    });
    let joined = Kubeconfig::read(&paths.kubernetes(KUBELET_CONF)).is_ok();
    let mut changes: Vec<Change> = Vec::new();
    for name in KUBECONFIGS {
        let file = paths.kubernetes(name);
        let Some(text) = files::read_secret(&file)? else {
            continue;
        };
        // After a completed join, the kubelet has its own kubeconfig and no longer needs this one.
        if name == BOOTSTRAP_KUBELET && joined {
            changes.push((file, None));
            continue;
        }
        let changed =
            rules::rewrite_kubeadm(name, &text, endpoint, own.as_ref()).map_err(|reason| {
                not_updated(&file, reason)
                    .because("kubeadm did not write the file, or it was edited by hand")
                    .next("correct the file, or restore it with `kubeadm init phase kubeconfig`")
            })?;
        changes.extend(changed.map(|text| (file, Some(Zeroizing::new(text)))));
    }
    let file = context.paths.at(ROOT_KUBECONFIG);
    if let Some(text) = files::read_secret(&file)?.filter(|_| !root_kubeconfig::is_managed(&file)) {
        let changed = rules::rewrite_user(&text, endpoint, from);
        // If root's kubeconfig is a symbolic link, keep the link.
        let file = file.canonicalize().unwrap_or(file);
        changes.extend(changed.map(|text| (file, Some(Zeroizing::new(text)))));
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::kubeconfig_for;
    use crate::orders::testing::{context_on, member, write_file};
    use crate::testing::temp_root::{mode, temp_paths};
    use std::path::Path;

    #[test]
    fn updates_kubeconfigs_and_keeps_their_modes() {
        let (_root, paths) = temp_paths();
        let context = context_on(&paths, member());
        let own = "https://10.0.0.1:6443";
        for name in ["admin.conf", "kubelet.conf", "scheduler.conf"] {
            write_file(&context.paths.kubernetes(name), &kubeconfig_for(own), 0o600);
        }
        let user = context.paths.at(ROOT_KUBECONFIG);
        write_file(&user, &kubeconfig_for(own), 0o640);
        let endpoint = ("lb".to_owned(), 6443);
        let from = ("10.0.0.1".to_owned(), 6443);
        let changes = plan(&context, &endpoint, Some(&from)).unwrap();
        let names: Vec<&Path> = changes.iter().map(|(file, _)| file.as_path()).collect();
        assert_eq!(
            names,
            [context.paths.kubernetes("admin.conf"), user.clone()]
        );
        for (file, text) in &changes {
            files::write_like(file, file, text.as_ref().unwrap().as_bytes()).unwrap();
        }
        assert_eq!(
            (mode(&context.paths.kubernetes("admin.conf")), mode(&user)),
            (0o600, 0o640)
        );
        assert!(plan(&context, &endpoint, Some(&from)).unwrap().is_empty());
    }
}

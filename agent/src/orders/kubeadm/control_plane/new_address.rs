//! The parts of a recovery that give the only control plane its machine's new address. Each is safe to repeat.

use super::reconfigure::{self, Role};
use super::stop;
use crate::containerd::containers::{self, Stage};
use crate::context::{Context, malformed};
use crate::etcd::EtcdClient;
use crate::host::{backups, files, service};
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::{ADMINISTRATORS_KUBELET_FLAGS, KUBELET_FLAGS, STATIC_PODS};
use crate::kubeadm::{baseline, etcd_manifest, kubelet, root_kubeconfig};
use crate::kubernetes::endpoint::KUBECONFIGS;
use crate::kubernetes::kubeconfig::split_url;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::moves::{self, Moves};
use quorate_proto::v1::Problem;
use zeroize::Zeroizing;

/// The kubelet may have had no API server since its start, and would then leave the containers running with the old address.
pub async fn stop_control_plane(context: &Context) -> Result<(), Problem> {
    kubelet::stop().await?;
    for stage in [Stage::Controllers, Stage::ApiServer, Stage::Etcd] {
        containers::stop(context, stage).await?;
    }
    Ok(())
}

/// Runs while the static pods are stopped, and starts the kubelet. The address is replaced in the files as they are, so that local edits stay.
pub async fn change_files(
    context: &Context,
    config: &Config,
    previous: &str,
) -> Result<(), Problem> {
    let paths = &context.paths;
    let address = &context.node()?.address;
    context.say(format!("replacing {previous} with {address}"));
    let address = address
        .parse()
        .map_err(|_| malformed("the node has no IP address"))?;
    // The machine may have moved again before an earlier recovery had changed its files.
    let manifest = files::read_text(&stop::parked_path(paths, etcd_manifest::MANIFEST))?;
    let peer_url = etcd_manifest::local_member(&manifest)?.peer_url;
    let in_manifest = split_url(&peer_url).map(|(host, _)| host);
    let earlier = in_manifest.into_iter().chain([previous.to_owned()]);
    rewrite(
        context,
        &Moves::from_iter(earlier.map(|old| (old, address))),
    )?;
    root_kubeconfig::refresh(context);
    reconfigure::serving_certificates(context, config, Role::Bootstrap).await?;
    reconfigure::record(context, config)?;
    service::restart(kubelet::UNIT).await
}

/// etcd's manifest comes last, because it tells a later attempt which address is left.
fn rewrite(context: &Context, moves: &Moves) -> Result<(), Problem> {
    let paths = &context.paths;
    let mut generated = baseline::load(paths)?;
    for text in generated.values_mut() {
        *text = moves::apply(text, moves);
    }
    baseline::store(paths, generated)?;
    let mut all = Vec::from(KUBECONFIGS.map(|name| paths.kubernetes(name)));
    all.extend(KUBELET_FLAGS.map(|file| paths.at(file)));
    all.push(paths.kubelet("config.yaml"));
    all.extend(
        STATIC_PODS
            .iter()
            .rev()
            .map(|name| stop::parked_path(paths, name)),
    );
    for file in all {
        let Some(text) = files::read_secret(&file)? else {
            continue;
        };
        let moved = Zeroizing::new(moves::apply(&text, moves));
        if moved == text {
            continue;
        }
        if file == paths.at(ADMINISTRATORS_KUBELET_FLAGS) {
            backups::back_up(context, &file)?;
        }
        files::write_like(&file, &file, moved.as_bytes())?;
    }
    Ok(())
}

/// etcd keeps the peer URL in its data. The next member would dial the old one.
pub async fn change_member(client: &EtcdClient, peer_url: &str) -> Result<(), Problem> {
    let mut voters = client.member_list(true).await?;
    voters.retain(|member| !member.is_learner);
    match &voters[..] {
        [only] => Ok(client.set_peer_url(only.id, peer_url).await?),
        _ => Ok(()),
    }
}

/// Such pods have read the machine's address when they started, as Flannel does. Only those are deleted that a controller creates again.
pub async fn replace_host_network_pods(context: &Context) -> Result<(), Problem> {
    let client = &client::admin(&context.paths)?;
    let pods = pods::of_node(client, &context.node()?.name).await?;
    for pod in pods.iter().filter(|pod| is_replaced(pod)) {
        context.say(format!("replacing {}", pod.qualified_name()));
        pods::delete(client, pod).await?;
    }
    Ok(())
}

fn is_replaced(pod: &Pod) -> bool {
    const CONTROLLERS: [&str; 3] = ["DaemonSet", "ReplicaSet", "StatefulSet"];
    let mut owners = pod.owner_references().iter();
    pod.spec().host_network == Some(true)
        && owners.any(|owner| CONTROLLERS.contains(&owner.kind.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::orders::testing::{context_at, write_file};
    use crate::testing::temp_root::{mode, temp_paths};
    use serde_json::json;

    #[test]
    fn only_the_whole_address_changes_and_is_no_local_edit_afterwards() {
        let (_root, paths) = temp_paths();
        let flags = paths.at(KUBELET_FLAGS[0]);
        let text =
            |own| format!("KUBELET_KUBEADM_ARGS=\"--node-ip={own} --cluster-dns=10.0.0.10\"\n");
        write_file(&flags, &text("10.0.0.1"), 0o640);
        let administrators = paths.at(ADMINISTRATORS_KUBELET_FLAGS);
        write_file(&administrators, "10.0.0.1", 0o644);
        baseline::store_written(&paths, &["kubeadm-flags.env"]).unwrap();
        let moves = Moves::from([("10.0.0.1".to_owned(), [10, 0, 0, 12].into())]);
        for _ in 0..2 {
            rewrite(&context_at(&paths), &moves).unwrap();
            assert_eq!(files::read_text(&flags).unwrap(), text("10.0.0.12"));
        }
        assert_eq!(mode(&flags), 0o640);
        let copy = backups::BackupKind::Permanent.path(&administrators, 1);
        assert_eq!(files::read_text(&administrators).unwrap(), "10.0.0.12");
        assert_eq!(files::read_text(&copy).unwrap(), "10.0.0.1");
        let edits = baseline::edits(&paths, &baseline::load(&paths).unwrap());
        assert_eq!(edits, Ok(Vec::new()));
    }

    #[test]
    fn only_a_pod_in_the_hosts_network_that_comes_back_is_deleted() {
        for (host_network, owner, expected) in [
            (true, "DaemonSet", true),
            (false, "DaemonSet", false),
            (true, "Node", false),
            (true, "Job", false),
        ] {
            let pod = json!({"metadata": {"ownerReferences": [{"kind": owner}]}, "spec": {"hostNetwork": host_network}});
            assert_eq!(is_replaced(&testing::object(pod)), expected, "{owner}");
        }
    }
}

//! Points this node's API server to the members of an external etcd. Nothing else in its manifest changes.

use super::stop::{self, MANIFEST};
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::{files, service};
use crate::kubeadm::{baseline, kubelet, ownership, wait};
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::kubeadm_config;
use crate::kubernetes::prelude::*;
use crate::state::markers;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

const FLAG: &str = "--etcd-servers=";
/// An update of kubeadm-config fails only if it conflicts with another writer or etcd elects a leader.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(context: &Context) -> Done {
    ownership::require(context)?;
    let paths = &context.paths;
    let servers = &context.cluster()?.etcd_servers;
    if servers.is_empty() {
        return Err(malformed("the order has no etcd servers"));
    }
    markers::update(paths, |markers| markers.etcd_servers.clear())?;
    let live = paths.manifest(MANIFEST);
    let parked = stop::parked_path(paths, MANIFEST);
    if live.exists() {
        let text = files::read_text(&live)?;
        if with_servers(&text, servers)? == text {
            files::remove(&parked)?;
        } else {
            context.say(format!(
                "restarting kube-apiserver with {}",
                servers.join(", ")
            ));
            stop::close_api_server(context).await?;
            stop::end_api_server(context).await?;
        }
    }
    if !live.exists() {
        let text = with_servers(&files::read_text(&parked)?, servers)?;
        files::write_like(&parked, &parked, text.as_bytes())?;
    }
    if let Some(generated) = baseline::load(paths)?.get(MANIFEST) {
        baseline::store(
            paths,
            [(MANIFEST.to_owned(), with_servers(generated, servers)?)].into(),
        )?;
    }
    let was_recovered = stop::are_controllers_parked(paths);
    if was_recovered {
        // The kubelet's watches may be ahead of the recovered data.
        context.say("restarting the kubelet");
        service::restart(kubelet::UNIT).await?;
    }
    stop::restore_manifests(paths)?;
    wait::api_ready(context).await?;
    update_kubeadm_config(context, servers).await?;
    if was_recovered {
        super::recover::update_objects(context).await;
    }
    markers::update(paths, |markers| markers.etcd_servers.clone_from(servers))?;
    Ok(Outcome::done())
}

/// `kubeadm upgrade` writes the API server's manifest from kubeadm-config.
async fn update_kubeadm_config(context: &Context, servers: &[String]) -> Result<(), Problem> {
    let maps = in_system(&client::admin(&context.paths)?);
    wait::until(context, "kubeadm-config", UPDATE_TIMEOUT, async || {
        let patch = |object: &ConfigMap| kubeadm_config::etcd_patch(object, servers);
        maps.update(kubeadm_config::NAME, patch).await.map(drop)
    })
    .await
}

fn with_servers(manifest: &str, servers: &[String]) -> Result<String, Problem> {
    let Some((before, rest)) = manifest.rsplit_once(FLAG) else {
        return Err(Problem::new(
            Code::Manifest,
            "the API server's manifest has no --etcd-servers",
        )
        .at(MANIFEST)
        .because("the manifest was edited by hand")
        .next("restore the flag, then apply the cluster file again"));
    };
    let after =
        rest.trim_start_matches(|it: char| !it.is_whitespace() && !matches!(it, '"' | '\''));
    Ok(format!("{before}{FLAG}{}{after}", servers.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_change() {
        let servers = [
            "https://10.0.0.2:2379".to_owned(),
            "https://[fd00::3]:2379".to_owned(),
        ];
        for quote in ["", "\"", "'"] {
            let manifest = |list: &str| {
                format!("  - {quote}--etcd-servers={list}{quote}\n  - --etcd-servers-overrides=x\n")
            };
            let changed = with_servers(&manifest("https://10.0.0.1:2379"), &servers);
            assert_eq!(changed.unwrap(), manifest(&servers.join(",")));
        }
        assert!(with_servers("kind: Pod\n", &servers).is_err());
    }
}

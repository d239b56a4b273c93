//! Updates kubeadm's ConfigMaps after `kubernetes.config` has changed. A worker reads its kubelet configuration from them when it joins.
//! Only the objects whose documents changed are written, so edits that an administrator made to the others are kept.

use super::config::Config;
use super::documents::{self, Kind};
use super::phase::phase;
use super::{bootstrap, claim};
use crate::context::{Context, Done, Outcome};
use crate::kube::api::Api;
use crate::kube::objects::{kube_proxy, kubeadm_config};
use quorate_proto::v1::{Problem, UploadConfig};
use serde_json::{Value, json};

/// The fields of a ClusterConfiguration that kubeadm builds CoreDNS and kube-proxy from.
const ADDON_FIELDS: [&str; 3] = ["dns", "proxy", "imageRepository"];

pub async fn run(context: &Context, action: &UploadConfig) -> Done {
    claim::require(context)?;
    let mut cluster = context.cluster()?.clone();
    let changes = Changes::between(&action.previous_documents, &cluster.kubeadm_documents)?;
    // After `kubeadm upgrade` the cluster runs a newer version than the cluster file names.
    let stored = Api::new(&context.paths)?.get(kubeadm_config::PATH).await?;
    if let Some(version) = stored.as_ref().and_then(running_version) {
        cluster.version = version;
    }
    let config = Config::build(&cluster, context.node()?)?;
    if changes.cluster {
        phase(context, &["upload-config", "kubeadm"], &config.for_init()).await?;
    }
    if changes.kubelet {
        phase(context, &["upload-config", "kubelet"], &config.for_init()).await?;
    }
    if changes.addons {
        bootstrap::addons(context, &config.for_init()).await?;
        restart_kube_proxy(context).await?;
    }
    Ok(Outcome::done())
}

/// kube-proxy reads its ConfigMap only when it starts. A changed pod template replaces its pods one at a time.
async fn restart_kube_proxy(context: &Context) -> Result<(), Problem> {
    let mut api = Api::new(&context.paths)?;
    if api.get(kube_proxy::DAEMON_SET).await?.is_some() {
        let annotations =
            json!({"quorate.dev/config-revision": context.order.generation.to_string()});
        let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        api.merge(kube_proxy::DAEMON_SET, &patch).await?;
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
struct Changes {
    cluster: bool,
    kubelet: bool,
    addons: bool,
}

impl Changes {
    fn between(previous: &[String], current: &[String]) -> Result<Self, Problem> {
        // The previous documents may be the mistake that is being corrected.
        let previous = documents::parse(previous).unwrap_or_default();
        let current = documents::parse(current)?;
        let pair = |kind| (merged(&previous, kind), merged(&current, kind));
        let differs = |(before, after): (Value, Value)| before != after;
        let (before, after) = pair(Kind::Cluster);
        Ok(Changes {
            cluster: before != after,
            kubelet: differs(pair(Kind::Kubelet)),
            addons: differs(pair(Kind::KubeProxy))
                || ADDON_FIELDS.iter().any(|it| before[it] != after[it]),
        })
    }
}

fn merged(all: &[(Kind, Value)], kind: Kind) -> Value {
    let mut merged = kind.document();
    for (_, document) in all.iter().filter(|(it, _)| *it == kind) {
        documents::merge(&mut merged, document);
    }
    merged
}

fn running_version(config_map: &Value) -> Option<String> {
    let text = config_map["data"]["ClusterConfiguration"].as_str()?;
    let configuration: Value = serde_saphyr::from_str(text).ok()?;
    Some(configuration["kubernetesVersion"].as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(kind: Kind, body: &str) -> Vec<String> {
        let (api_version, kind) = (kind.api_version(), kind.name());
        vec![format!("apiVersion: {api_version}\nkind: {kind}\n{body}\n")]
    }

    #[test]
    fn only_objects_whose_documents_changed_are_written() {
        for (kind, body, cluster, kubelet, addons) in [
            (Kind::Cluster, "# a comment", false, false, false),
            (Kind::Cluster, "clusterName: a", true, false, false),
            (Kind::Cluster, "dns: {imageTag: v1}", true, false, true),
            (Kind::Kubelet, "maxPods: 50", false, true, false),
            (Kind::KubeProxy, "mode: ipvs", false, false, true),
            (Kind::Join, "skipPhases: []", false, false, false),
        ] {
            let expected = Changes {
                cluster,
                kubelet,
                addons,
            };
            let changed = document(kind, body);
            assert_eq!(Changes::between(&[], &changed).unwrap(), expected, "{body}");
            assert_eq!(Changes::between(&changed, &[]).unwrap(), expected, "{body}");
        }
    }

    #[test]
    fn the_version_of_an_upgraded_cluster_is_read() {
        let stored = json!({"data": {"ClusterConfiguration": "kubernetesVersion: v1.34.1\n"}});
        assert_eq!(running_version(&stored).as_deref(), Some("v1.34.1"));
        assert_eq!(running_version(&json!({})), None);
    }
}

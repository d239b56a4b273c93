//! Reads a cluster's configuration and nodes through the API server of this control plane or, failing that, from its files.

use super::{ca_hash, node, others, read_yaml, refusal};
use crate::kubeadm::control_plane_role::{CONTROL_PLANE, is_default_taint};
use crate::kubeadm::documents::Kind;
use crate::kubeadm::etcd_manifest::value as flag;
use crate::kubernetes::endpoint::format_host_port;
use crate::kubernetes::prelude::*;
use crate::yaml::parse_yaml;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};

use crate::kubernetes::kubeconfig::read_server;
use crate::kubernetes::objects::{config_value, in_system, kube_proxy, kubeadm_config};
use crate::orders::nodes::labels;
use crate::paths::Paths;
use quorate_proto::v1::{DiscoveredCluster, NodeConfig, Problem};
use serde_json::{Value, json};

pub async fn discover(paths: &Paths) -> Result<DiscoveredCluster, Problem> {
    let server: Pod = read_yaml(&paths.manifest("kube-apiserver.yaml"))?;
    let admin = read_server(&paths.kubernetes("admin.conf"))?;
    let Some(admin) = admin.filter(|_| server != Pod::default()) else {
        return Err(
            refusal("this machine is not a control plane that kubeadm has set up")
                .because("it lacks /etc/kubernetes/admin.conf or the static pod of kube-apiserver")
                .next("name a control plane with --from"),
        );
    };
    let mut found = DiscoveredCluster {
        ca_hash: ca_hash(paths)?,
        ..DiscoveredCluster::default()
    };
    let mut documents = match through_api(paths, &mut found).await {
        Ok(documents) => documents,
        Err(problem) => {
            (found.api_problem, found.nodes) = (Some(problem), Vec::new());
            from_files(paths, &server)?
        }
    };
    if let Some(cluster) = documents.first_mut().filter(|it| it.is_object()) {
        // The ConfigMap is ahead of a control plane that an upgrade has not reached.
        if let Some(version) = node::image_version(&server) {
            cluster["kubernetesVersion"] = json!(version);
        }
        let endpoint = cluster["controlPlaneEndpoint"]
            .as_str()
            .filter(|it| !it.is_empty());
        found.endpoint = endpoint.map_or_else(|| format_host_port(&admin), str::to_owned);
    } else {
        let problem = refusal("the cluster has no ClusterConfiguration")
            .at("ConfigMap kube-system/kubeadm-config");
        found
            .refusals
            .push(problem.next("restore it: kubeadm init phase upload-config all --config FILE"));
    }
    documents.extend(node::cloud_documents(paths));
    found.documents = documents
        .iter()
        .filter(|it| it.is_object())
        .map(Value::to_string)
        .collect();
    Ok(found)
}

/// Returns the documents, beginning with the ClusterConfiguration. A missing one is null.
async fn through_api(paths: &Paths, found: &mut DiscoveredCluster) -> Result<Vec<Value>, Problem> {
    let client = &client::admin(paths)?;
    let mut documents = Vec::new();
    let maps = in_system::<ConfigMap>(client);
    for (name, key) in [
        (kubeadm_config::NAME, "ClusterConfiguration"),
        ("kubelet-config", "kubelet"),
        (kube_proxy::NAME, "config.conf"),
    ] {
        let object = maps.find(name).await?;
        let yaml = object.as_ref().and_then(|it| config_value(it, key));
        let document = parse_yaml::<Value>(yaml.unwrap_or("null")).unwrap_or_else(|reason| {
            let problem =
                refusal(format!("cannot read the ConfigMap kube-system/{name}")).because(reason);
            found
                .refusals
                .push(problem.next("correct it, then adopt the cluster"));
            Value::Null
        });
        documents.push(document);
    }
    let has_proxy = in_system::<DaemonSet>(client)
        .exists(kube_proxy::NAME)
        .await?;
    let has_dns = in_system::<Deployment>(client).exists("coredns").await?;
    for (key, exists) in [("proxy", has_proxy), ("dns", has_dns)] {
        if !exists && documents[0].is_object() {
            documents[0][key] = json!({"disabled": true});
        }
    }
    for object in all_of::<Node>(client).await? {
        let node = node_of(&object);
        let info = object.status().node_info.as_ref();
        let runtime = info.map_or("", |it| &it.container_runtime_version);
        if !runtime.is_empty() && !runtime.starts_with("containerd://") {
            found
                .refusals
                .push(node::other_runtime(runtime).at(&node.name));
        }
        // No kubelet has ever reported for a Node without an address.
        found
            .nodes
            .extend((!node.address.is_empty()).then_some(node));
    }
    found.others = others::in_cluster(client).await?;
    Ok(documents)
}

pub(super) fn node_of(object: &Node) -> NodeConfig {
    let member = object.label(CONTROL_PLANE).is_some();
    NodeConfig {
        address: object.internal_ip().unwrap_or_default().to_owned(),
        member,
        worker: !member || !items(&object.spec().taints).iter().any(is_default_taint),
        ..labels::read(object)
    }
}

/// What the manifests and the kubelet's configuration show. Any other setting then counts as a local edit.
fn from_files(paths: &Paths, server: &Pod) -> Result<Vec<Value>, Problem> {
    let pod = |name: &str| read_yaml(&paths.manifests().join(name));
    let kubelet: Value = read_yaml(&paths.kubelet("config.yaml"))?;
    let image = server.image();
    let mut cluster = Kind::Cluster.document();
    cluster["imageRepository"] = json!(image.and_then(|it| it.rsplit_once('/')).map(|it| it.0));
    cluster["etcd"]["local"]["dataDir"] = json!(flag(&pod("etcd.yaml")?, "--data-dir="));
    cluster["networking"] = json!({
        "serviceSubnet": flag(server, "--service-cluster-ip-range="),
        "podSubnet": flag(&pod("kube-controller-manager.yaml")?, "--cluster-cidr="),
        "dnsDomain": kubelet["clusterDomain"],
    });
    Ok(vec![cluster, kubelet])
}

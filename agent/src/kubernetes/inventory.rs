//! Finds the objects of kubeadm and of the add-ons that have been deleted. The coordinator decides which of them the cluster file asks for.

pub mod copies;

use super::calls::{first_paths, path_exists, read_path};
use super::claims::holds;
use super::health::addons::{Addon, recorded_addons};
use super::objects::nodes::{APPLIED, CONTROL_PLANE};
use super::prelude::*;
use copies::Copies;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIGroup;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use quorate_proto::v1::ObjectOwner::{self, Dns, KubeProxy, Kubeadm};
use quorate_proto::v1::{MissingObject, Problem};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const APPS: &str = "apps";
const FORBIDDEN: u16 = 403;
/// A node that joins again has its role and labels by then.
const JOIN_SECONDS: i64 = 20;
/// From this many objects of one kind and namespace on, a list of them costs less than a request for each.
const LISTED_FROM: usize = 10;
/// It authorizes `admin.conf`, and so the agent.
pub const ADMINS: &str = "ClusterRoleBinding kubeadm:cluster-admins";
/// From kubeadm 1.35.5 and 1.36.1 on, it authorizes the API server's calls to kubelets.
pub const KUBELET_CLIENT: &str = "kubeadm:apiserver-kubelet-client";
/// Each workload comes before the other objects of its owner.
#[rustfmt::skip]
const BUILT_IN: &[(ObjectOwner, &[&str], &str)] = &[
    (Kubeadm, &["ClusterRoleBinding"], "kubeadm:cluster-admins"),
    (Kubeadm, &["ClusterRoleBinding"], KUBELET_CLIENT),
    (Kubeadm, &["ClusterRole", "ClusterRoleBinding"], "kubeadm:get-nodes"),
    (Kubeadm, &["ClusterRoleBinding"], "kubeadm:kubelet-bootstrap"),
    (Kubeadm, &["ClusterRoleBinding"], "kubeadm:node-autoapprove-bootstrap"),
    (Kubeadm, &["ClusterRoleBinding"], "kubeadm:node-autoapprove-certificate-rotation"),
    (Kubeadm, &["ConfigMap"], "kube-public/cluster-info"),
    (Kubeadm, &["Role", "RoleBinding"], "kube-public/kubeadm:bootstrap-signer-clusterinfo"),
    (Kubeadm, &["ConfigMap"], "kube-system/kubeadm-config"),
    (Kubeadm, &["Role", "RoleBinding"], "kube-system/kubeadm:nodes-kubeadm-config"),
    (Kubeadm, &["ConfigMap"], "kube-system/kubelet-config"),
    (Kubeadm, &["Role", "RoleBinding"], "kube-system/kubeadm:kubelet-config"),
    (Kubeadm, &["ConfigMap"], "kube-system/quorate-addons"),
    (KubeProxy, &["DaemonSet", "ConfigMap", "ServiceAccount", "Role", "RoleBinding"], "kube-system/kube-proxy"),
    (KubeProxy, &["ClusterRoleBinding"], "kubeadm:node-proxier"),
    (Dns, &["Deployment", "ConfigMap", "ServiceAccount"], "kube-system/coredns"),
    (Dns, &["Service"], "kube-system/kube-dns"),
    (Dns, &["ClusterRole", "ClusterRoleBinding"], "system:coredns"),
];

/// A Node with every field of its spec and its status, for its copy.
type WholeNode = Slim<Node, Value, Value>;

pub struct BuiltIn {
    pub owner: ObjectOwner,
    /// As [`name_of`] returns it.
    pub name: String,
    pub own_name: &'static str,
    /// Empty for an object of the cluster.
    namespace: &'static str,
    resource: ApiResource,
}

impl BuiltIn {
    pub fn api(&self, client: &Client) -> Api<DynamicObject> {
        Api::all_with(client.clone(), &self.resource).constrain(self.namespace)
    }
}

pub fn built_in() -> Vec<BuiltIn> {
    let mut all = Vec::new();
    for &(owner, kinds, qualified) in BUILT_IN {
        let (namespace, own_name) = qualified.split_once('/').unwrap_or(("", qualified));
        for &kind in kinds {
            let group = match kind {
                "DaemonSet" | "Deployment" => APPS,
                "ConfigMap" | "Service" | "ServiceAccount" => "",
                _ => "rbac.authorization.k8s.io",
            };
            all.push(BuiltIn {
                owner,
                name: format!("{kind} {qualified}"),
                own_name,
                namespace,
                resource: ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind)),
            });
        }
    }
    all
}

/// `KIND NAMESPACE/NAME`, or `KIND NAME`.
pub fn name_of(object: &Value, namespace: Option<&str>) -> String {
    let [kind, name] = [&object["kind"], &object["metadata"]["name"]]
        .map(|text| text.as_str().unwrap_or_default());
    match namespace {
        Some(namespace) => format!("{kind} {namespace}/{name}"),
        None => format!("{kind} {name}"),
    }
}

pub fn missing_object(owner: ObjectOwner, name: String, of: &str) -> MissingObject {
    MissingObject {
        owner: owner.into(),
        name,
        of: of.to_owned(),
        unseen: false,
    }
}

/// Where an order leaves what it has found missing, for the report that follows it.
pub fn newest_file(paths: &crate::paths::Paths) -> std::path::PathBuf {
    paths.runtime().join("missing-objects.json")
}

/// Also brings the copies up to date.
pub async fn missing(client: &Client, copies: &mut Copies) -> Result<Vec<MissingObject>, Problem> {
    let nodes = Api::<WholeNode>::all(client.clone());
    let trial = nodes.list_metadata(&everything().limit(1)).await;
    if client::unless(&[FORBIDDEN], trial)?.is_none() {
        return Ok(vec![missing_object(Kubeadm, ADMINS.to_owned(), "")]);
    }
    let mut found = Vec::new();
    let mut without_workload = BTreeSet::new();
    for wanted in built_in() {
        let object = wanted.api(client).find(wanted.own_name).await?;
        let BuiltIn { owner, name, .. } = wanted;
        if let Some(object) = object {
            copies.keep(name, json!(object));
            continue;
        }
        if wanted.resource.group == APPS {
            without_workload.insert(owner);
        }
        // Other installers leave some objects out, or give them other names.
        let unseen = copies.get(&name).is_none();
        let is_expected = !unseen || without_workload.contains(&owner);
        let owner = if is_expected {
            owner
        } else {
            ObjectOwner::Unspecified
        };
        found.push(MissingObject {
            unseen,
            ..missing_object(owner, name, "")
        });
    }
    let nodes = nodes.list_cached(&everything()).await?;
    for node in &nodes {
        found.extend(lost_marks(node, copies));
    }
    let whole =
        |it: WholeNode| json!({"metadata": it.metadata, "spec": it.spec, "status": it.status});
    copies.keep_nodes(nodes.into_iter().map(whole).collect());
    for addon in recorded_addons(client).await?.unwrap_or_default() {
        for (name, path) in unlisted(client, objects_of(&addon)).await {
            // A custom resource cannot be read while its conversion webhook is down, which must not hide the webhook's own objects.
            if exists(client, &path).await == Ok(false) && !is_held(client, &path).await? {
                found.push(missing_object(ObjectOwner::Addon, name, &addon.name));
            }
        }
    }
    Ok(found)
}

/// Leaves out the objects that a list shows to exist. The others may exist too, because a list can fail or be incomplete.
pub async fn unlisted(
    client: &Client,
    mut paths: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut sizes = BTreeMap::<String, usize>::new();
    for (collection, _) in paths.values().filter_map(|path| path.rsplit_once('/')) {
        *sizes.entry(collection.to_owned()).or_default() += 1;
    }
    sizes.retain(|_, size| *size >= LISTED_FROM);
    let mut listed = BTreeSet::new();
    for collection in sizes.keys() {
        listed.extend(first_paths(client, collection).await.unwrap_or_default());
    }
    paths.retain(|_, path| !listed.contains(path.as_str()));
    paths
}

/// A hold deletes a volume on purpose.
async fn is_held(client: &Client, path: &str) -> Result<bool, Problem> {
    let Some(name) = path.strip_prefix("/api/v1/persistentvolumes/") else {
        return Ok(false);
    };
    let holds = holds::all(client).await?;
    Ok(holds
        .iter()
        .any(|hold| hold.volume.metadata.name.as_deref() == Some(name)))
}

/// What a Node of this name once had. A kubelet that registers it again gives it neither.
fn lost_marks(node: &WholeNode, copies: &mut Copies) -> Vec<MissingObject> {
    let is_new = node
        .metadata
        .creation_timestamp
        .timestamp()
        .is_some_and(|time| jiff::Timestamp::now().duration_since(time).as_secs() < JOIN_SECONDS);
    let mut lost = Vec::new();
    for (owner, mark) in [
        (ObjectOwner::Role, node.label(CONTROL_PLANE)),
        (ObjectOwner::Labels, node.annotation(APPLIED)),
    ] {
        let object = missing_mark(owner, node.name());
        if mark.is_some() {
            copies.keep(object.name, Value::Null);
        } else if !is_new && copies.get(&object.name).is_some() {
            lost.push(object);
        }
    }
    lost
}

pub fn missing_mark(owner: ObjectOwner, node: &str) -> MissingObject {
    let what = if owner == ObjectOwner::Role {
        "role"
    } else {
        "labels and taints"
    };
    missing_object(owner, format!("the {what} of Node {node}"), node)
}

/// The paths by name. Releases before 0.4.0 recorded only the workloads.
pub fn objects_of(addon: &Addon) -> BTreeMap<String, String> {
    let workloads = addon
        .workloads
        .iter()
        .map(|workload| (workload.to_string(), workload.path()));
    workloads.chain(addon.objects.clone()).collect()
}

/// Also tries the other versions of the object's group, because an upgrade may have removed this one.
pub async fn exists(client: &Client, path: &str) -> Result<bool, Problem> {
    if path_exists(client, path).await? {
        return Ok(true);
    }
    let parts = Vec::from_iter(path.splitn(5, '/'));
    let ["", "apis", group, _, rest] = parts[..] else {
        return Ok(false);
    };
    let group = read_path::<APIGroup>(client, &format!("/apis/{group}")).await?;
    for version in group.map(|it| it.versions).unwrap_or_default() {
        if path_exists(client, &format!("/apis/{}/{rest}", version.group_version)).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    #[tokio::test]
    async fn of_many_objects_only_those_that_their_list_lacks_are_asked_for() {
        const INGRESSES: &str = "/apis/networking.k8s.io/v1/namespaces/a/ingresses";
        let fake = FakeApi::start().await;
        let client = fake.kube();
        let entry = |at: usize| (at.to_string(), format!("{INGRESSES}/web-{at}"));
        let paths = BTreeMap::from_iter((0..LISTED_FROM).map(entry));
        for path in paths.values().skip(1) {
            fake.put(path, json!({"metadata": {}}));
        }
        let left = unlisted(&client, paths.clone()).await;
        assert_eq!(left, BTreeMap::from([entry(0)]));

        fake.reply(INGRESSES, 500, "");
        assert_eq!(unlisted(&client, paths.clone()).await, paths);
    }
}

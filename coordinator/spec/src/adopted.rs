//! Writes the cluster file of a running cluster (pure).

mod documents;

use super::address::{host_port, parse_endpoint, parse_host};
use super::export::{field, node_item};
use super::file::{Mode, Role, Target};
use super::kubeadm::take;
use super::resolve::{API_PORT, STATS_PORT};
use super::subnets;
use super::syntax::{is_provider_id, items};
use quorate_proto::entrances::is_service_frontend;
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::kubeadm::{LOCAL_PROXY, first_service};
use quorate_proto::v1::{
    ConfigureLoadBalancer, DiscoveredCluster, DiscoveredNode, Endpoint, Frontend, NodeConfig,
    UnreadSetting,
};
use serde_json::{Value, json};

/// The frontend of quorate's load balancers that serves the API.
const API: &str = "api";

pub struct Running<'a> {
    pub name: &'a str,
    pub cluster: &'a DiscoveredCluster,
    pub nodes: &'a [NodeConfig],
    /// What those nodes that have an agent say of themselves.
    pub answers: Vec<&'a DiscoveredNode>,
    /// The names in the API server's certificate, which may have been reissued by hand.
    pub served_names: Vec<String>,
}

pub fn file(running: &Running<'_>) -> String {
    let [init, mut cluster, join, kubelet, proxy] =
        Kind::ALL.map(|it| documents::of(running.cluster, it));
    let version = take(&mut cluster, "/kubernetesVersion");
    let networking = take(&mut cluster, "/networking").unwrap_or_default();
    take(&mut cluster, "/controlPlaneEndpoint");
    let text = |name: &str| networking[name].as_str().filter(|it| !it.is_empty());
    let node_local = running.answers.iter().any(|it| it.local_proxy.is_some());
    let balancers = Vec::from_iter(
        running
            .answers
            .iter()
            .filter_map(|it| it.load_balancer.as_ref()),
    );
    let endpoint = endpoint(running, &cluster, &balancers, node_local);
    let mut implied = Vec::from_iter(endpoint.iter().map(|it| it.host.clone()));
    implied.extend(
        text("serviceSubnet")
            .and_then(first_service)
            .map(|it| it.to_string()),
    );
    implied.extend(node_local.then(|| LOCAL_PROXY.0.to_owned()));
    let names = certificate_names(&mut cluster, &running.served_names, &implied);
    let is_cgroupfs = kubelet["cgroupDriver"] == "cgroupfs";
    let restricts = running.answers.iter().any(|it| it.restrict_oom_score_adj);
    let kubernetes = json!({
        "podSubnet": text("podSubnet").unwrap_or(subnets::NONE),
        "serviceSubnet": text("serviceSubnet"),
        "dnsDomain": text("dnsDomain"),
        "containerd": {"systemdCgroup": is_cgroupfs.then_some(false), "restrictOomScoreAdj": restricts.then_some(true)},
        "config": Value::from_iter([cluster, kubelet, proxy, init, join].into_iter().filter_map(documents::without_defaults)),
    });
    let is_packaged = running.answers.iter().any(|it| it.packaged);
    let fields = |fields: &[(&str, Value)]| {
        let set = fields
            .iter()
            .filter_map(|(key, it)| Some(field(key, &documents::without_empty(it.clone())?)));
        String::from_iter(set)
    };
    let head = fields(&[
        ("name", json!(running.name)),
        ("distribution", json!("kubeadm")),
        ("version", json!(version)),
        (
            "endpoint",
            json!(
                endpoint
                    .as_ref()
                    .map_or(running.cluster.endpoint.clone(), host_port)
            ),
        ),
        ("certificateNames", json!(names)),
        (
            "loadBalancer",
            load_balancer(running.nodes, endpoint.as_ref(), &balancers, node_local),
        ),
        (
            "install",
            json!({"hostSources": is_packaged.then_some(true)}),
        ),
    ]);
    // A Node keeps a provider ID that the file cannot have.
    let item = |node: &NodeConfig| {
        let mut node = node.clone();
        let holders = running
            .nodes
            .iter()
            .filter(|other| other.provider_id == node.provider_id);
        if holders.count() > 1 || !is_provider_id(&node.provider_id) {
            node.provider_id.clear();
        }
        node_item(&node, Role::ControlPlane, "  ")
    };
    let nodes = String::from_iter(running.nodes.iter().map(item));
    let kubernetes = fields(&[("kubernetes", kubernetes)]);
    format!("# Written by `quorate adopt`.\n{head}nodes:\n{nodes}{kubernetes}")
}

/// With node-local proxies, kubeadm's endpoint is the proxy. The endpoint of other clients is then the first of its certificate names.
fn endpoint(
    running: &Running<'_>,
    cluster: &Value,
    balancers: &[&ConfigureLoadBalancer],
    node_local: bool,
) -> Option<Endpoint> {
    let recorded = parse_endpoint(&running.cluster.endpoint, API_PORT).ok()?;
    if !node_local || recorded.host != LOCAL_PROXY.0 {
        return Some(recorded);
    }
    let api = balancers
        .iter()
        .find_map(|it| Some((it, it.frontends.iter().find(|it| it.name == API)?)));
    let virtual_ip = api
        .and_then(|it| it.0.virtual_ip.as_ref())
        .map(|it| it.address.as_str());
    let names = Vec::from_iter(items(&cluster["apiServer"]["certSANs"]).filter_map(Value::as_str));
    let named = virtual_ip.filter(|it| names.contains(it) || names.is_empty());
    let named = named.or(names.into_iter().find(|it| *it != LOCAL_PROXY.0));
    Some(Endpoint::new(
        named
            .or(running.nodes.first().map(|it| it.address.as_str()))?
            .to_owned(),
        api.map_or(API_PORT.into(), |it| it.1.port),
    ))
}

/// Takes the names out of the ClusterConfiguration. Only wildcards, which `certificateNames` does not accept, stay there.
fn certificate_names(cluster: &mut Value, served: &[String], implied: &[String]) -> Vec<String> {
    let listed = take(cluster, "/apiServer/certSANs").unwrap_or_default();
    let listed = items(&listed).filter_map(Value::as_str);
    let is_service = |name: &&str| {
        ["kubernetes", "kubernetes.default"].contains(name)
            || name.starts_with("kubernetes.default.svc")
    };
    let mut names = Vec::new();
    let mut wildcards = Vec::new();
    for name in listed
        .chain(served.iter().map(String::as_str))
        .filter(|it| !is_service(it))
    {
        let (list, name) = match parse_host(name) {
            Ok(name) => (&mut names, name),
            Err(_) => (&mut wildcards, name.to_owned()),
        };
        if !list.contains(&name) && !implied.contains(&name) {
            list.push(name);
        }
    }
    if !wildcards.is_empty() {
        cluster["apiServer"]["certSANs"] = json!(wildcards);
    }
    names
}

fn load_balancer(
    nodes: &[NodeConfig],
    endpoint: Option<&Endpoint>,
    balancers: &[&ConfigureLoadBalancer],
    node_local: bool,
) -> Value {
    let node_local = node_local.then_some(true);
    let members = Vec::from_iter(nodes.iter().filter(|it| it.member));
    let is_endpoint = |node: &&NodeConfig| endpoint.is_some_and(|to| to.host == node.address);
    let is_direct = members.len() == 1 || members.iter().any(is_endpoint);
    let unmanaged = (!is_direct).then_some(Mode::External);
    let Some(first) = balancers.first() else {
        return json!({"mode": unmanaged, "nodeLocal": node_local});
    };
    let frontend = |it: &Frontend| {
        let leads_to = |is: fn(&NodeConfig) -> bool| {
            it.backends
                .iter()
                .map(|it| &it.name)
                .eq(nodes.iter().filter(|it| is(it)).map(|it| &it.name))
        };
        let to = match (leads_to(|it| it.worker), leads_to(|it| it.member)) {
            (true, _) => Target::Workers,
            (false, true) => Target::ControlPlanes,
            (false, false) => Target::All,
        };
        json!({"name": it.name, "port": it.port, "backendPort": it.backends.first().map(|it| it.port), "to": to})
    };
    let extra = first.frontends.iter().filter(|it| {
        it.name != API && !it.name.starts_with("api-") && !is_service_frontend(&it.name)
    });
    let publishes = first
        .frontends
        .iter()
        .any(|it| is_service_frontend(&it.name));
    let serves_api =
        |balancer: &&ConfigureLoadBalancer| balancer.frontends.iter().any(|it| it.name == API);
    let is_managed = !publishes || first.virtual_ip.is_some() || balancers.iter().any(serves_api);
    json!({
        "mode": if is_managed { Some(Mode::Managed) } else { unmanaged },
        "services": publishes.then_some(true),
        "virtualIP": first.virtual_ip.as_ref().map(|it| &it.address),
        "nodeLocal": node_local,
        "statsPort": Some(first.stats_port).filter(|it| *it != u32::from(STATS_PORT)),
        "statsAddress": Some(&first.stats_addresses).filter(|it| !it.is_empty()),
        "frontends": Value::from_iter(extra.map(frontend)),
    })
}

pub fn has_external_etcd(cluster: &DiscoveredCluster) -> bool {
    documents::of(cluster, Kind::Cluster)["etcd"]["external"].is_object()
}

/// The paths on the control planes that the ClusterConfiguration mounts, apart from those that the kubelet creates.
pub fn mounted_paths(cluster: &DiscoveredCluster) -> Vec<String> {
    let cluster = documents::of(cluster, Kind::Cluster);
    let components = ["apiServer", "controllerManager", "scheduler"].iter();
    let volumes = components.flat_map(|it| items(&cluster[it]["extraVolumes"]));
    let read = volumes.filter(|it| it["readOnly"] == true || it["pathType"] != "DirectoryOrCreate");
    read.filter_map(|it| Some(it["hostPath"].as_str()?.to_owned()))
        .collect()
}

/// What is missing from the written file, and the next step.
pub fn describe_unread(setting: UnreadSetting, cluster: &str) -> (String, String) {
    let fields = match setting {
        UnreadSetting::Files => "`files`",
        UnreadSetting::Proxy => "`proxy`",
        UnreadSetting::Containerd => "`registries` or `kubernetes.containerd.dropIns`",
        UnreadSetting::ConfigMaps | UnreadSetting::Unspecified => {
            return (
                "the API server did not answer, so the file lacks the settings in kubeadm's ConfigMaps".to_owned(),
                format!("once the certificates are renewed, adopt {cluster} again"),
            );
        }
    };
    (
        format!(
            "the nodes have settings from {fields} of an earlier cluster file, which cannot be read back"
        ),
        "copy them into the file before you change anything else".to_owned(),
    )
}

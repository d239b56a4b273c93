//! Kubernetes clusters on lab hosts: their artifacts, their cluster files, and kubectl.

use super::Fleet;
use crate::kit;
use crate::lab::{Host, Lab, each};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// A second frontend of the load balancer. Nothing listens behind it, so `quorate check` reports it.
const UNUSED_FRONTEND: &str =
    "  frontends:\n    - {name: web, port: 80, backendPort: 30080, to: workers}\n";

/// The settings that a lab host needs because it is a container: it sees the machine's swap and disk, and may not change the limits of
/// connection tracking.
const LAB_CONFIG: &str = r"
    apiVersion: kubelet.config.k8s.io/v1beta1
    kind: KubeletConfiguration
    serverTLSBootstrap: true
    failSwapOn: false
    evictionHard: {nodefs.available: 1%, imagefs.available: 1%, memory.available: 50Mi}
    imageGCHighThresholdPercent: 100
    ---
    apiVersion: kubeproxy.config.k8s.io/v1alpha1
    kind: KubeProxyConfiguration
    conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
";

/// A user's control plane settings, which are merged into quorate's document of the same kind.
pub const USERS_CONFIG: &str = r"    ---
    apiVersion: kubeadm.k8s.io/v1beta4
    kind: ClusterConfiguration
    apiServer:
      certSANs: [api.user.example]
      extraArgs: [{name: audit-log-maxage, value: '7'}]
";

/// [`LAB_CONFIG`] as standalone documents, for plain kubeadm.
pub fn lab_config() -> String {
    LAB_CONFIG
        .lines()
        .map(|line| format!("{}\n", line.trim_start_matches("    ")))
        .collect()
}

/// The part of a cluster file that lab hosts need. It ends within `kubernetes.config`.
pub fn lab_settings() -> String {
    // All hosts see the machine's network cards in /sys.
    format!(
        "ignorePreflightErrors: [SystemVerification, KernelModules, EtcdDiskLatency, UniqueMac]
kubernetes:
  containerd: {{restrictOomScoreAdj: true}}
  config: |{LAB_CONFIG}"
    )
}

/// Adds [`lab_settings`] to a file that has a `security` section, as one from `quorate cluster init` does.
pub fn with_lab_settings(starter: &str) -> Result<String> {
    const SECTION: &str = "kubernetes:\n";
    ensure!(starter.contains(SECTION), "no {SECTION:?} in: {starter}");
    // The `security` section turns this on.
    let settings = lab_settings().replacen("    serverTLSBootstrap: true\n", "", 1);
    Ok(starter.replacen(SECTION, &settings, 1))
}

/// Enrolled hosts, and a coordinator that has all the artifacts of [`kit::folder`].
pub fn fleet(lab: Lab, nodes: &[&str]) -> Result<Fleet> {
    fleet_of(lab, nodes, &kit::folder()?)
}

/// Like [`fleet`], with the artifacts of another Kubernetes.
pub fn fleet_of(lab: Lab, nodes: &[&str], folder: &Path) -> Result<Fleet> {
    let fleet = Fleet::new(lab, nodes)?;
    add_artifacts_of(&fleet, folder)?;
    install_etcdctl(&fleet)?;
    Ok(fleet)
}

/// Installs etcdctl, with which tests read the member list.
pub fn install_etcdctl(fleet: &Fleet) -> Result<()> {
    let debs = fleet.lab.debs(&["etcd-client"])?;
    each(&fleet.nodes, |node| node.install_folder(&debs))
}

pub fn add_artifacts(fleet: &Fleet) -> Result<()> {
    add_artifacts_of(fleet, &kit::folder()?)
}

fn add_artifacts_of(fleet: &Fleet, folder: &Path) -> Result<()> {
    fleet.add_artifacts(&fleet.lab.debs(&["haproxy"])?)?;
    add_parts(fleet, folder, &["bin", "images", "debs"])
}

/// Adds the programs and images that an upgrade to the folder's Kubernetes needs.
pub fn add_release(fleet: &Fleet, folder: &Path) -> Result<()> {
    fleet.add_artifacts(&folder.join("bin"))?;
    fleet.add_artifacts(&folder.join("images"))
}

/// The cluster file with the version of this folder.
pub fn with_version(text: &str, folder: &Path) -> Result<String> {
    let line = text.lines().find(|it| it.starts_with("version: "));
    let line = line.context("the cluster file has no version")?;
    Ok(text.replacen(line, &format!("version: {}", kit::version(folder)?), 1))
}

/// Some parts of the folder, the network add-on, and the image of test workloads.
pub fn add_parts(fleet: &Fleet, folder: &Path, parts: &[&str]) -> Result<()> {
    for part in parts {
        fleet.add_artifacts(&folder.join(part))?;
    }
    fleet.add_artifacts(&kit::busybox_image()?)?;
    let manifest = folder.join("manifests/cni.yaml");
    fleet.coordinator.push(&manifest, "/root/cni.yaml", 0o644)
}

/// An image that every node has, whose program does nothing until it is stopped.
pub fn sandbox_image() -> Result<String> {
    kit::image_name(&kit::folder()?, "pause")
}

/// A kubeadm cluster on these hosts, behind a managed load balancer if one is named.
pub fn file(
    fleet: &Fleet,
    name: &str,
    members: &[&str],
    workers: &[&str],
    balancer: Option<&str>,
) -> Result<String> {
    let host = balancer.map(|it| fleet.node(it)).transpose()?;
    let endpoint = host.map(|it| format!("{}:6443", it.ip()));
    let endpoint = endpoint.as_deref();
    let balancers = balancer.as_slice();
    file_at(fleet, name, endpoint, members, workers, balancers)
}

/// A kubeadm cluster with any endpoint, which need not be one of the load balancers.
pub fn file_at(
    fleet: &Fleet,
    name: &str,
    endpoint: Option<&str>,
    members: &[&str],
    workers: &[&str],
    balancers: &[&str],
) -> Result<String> {
    let mut text = format!(
        "name: {name}\ndistribution: kubeadm\nversion: {}\n",
        kit::version(&kit::folder()?)?
    );
    if let Some(endpoint) = endpoint {
        text.push_str(&format!("endpoint: {endpoint}\n"));
    }
    if !balancers.is_empty() {
        text.push_str("loadBalancer:\n  mode: managed\n");
        text.push_str(UNUSED_FRONTEND);
    }
    text.push_str(&format!(
        "{}{USERS_CONFIG}",
        lab_settings().replacen("kubernetes:\n", "kubernetes:\n  addons: [cni.yaml]\n", 1)
    ));
    text.push_str("nodes:\n");
    let zones = ["a", "b", "c"];
    for (at, member) in members.iter().enumerate() {
        text.push_str(&node(
            fleet.node(member)?,
            "control-plane",
            &format!(", zone: {}", zones[at % 3]),
        ));
    }
    for worker in workers {
        text.push_str(&node(
            fleet.node(worker)?,
            "worker",
            ", labels: {tier: app}, taints: [{key: tier, effect: PreferNoSchedule}]",
        ));
    }
    for balancer in balancers {
        text.push_str(&node(fleet.node(balancer)?, "load-balancer", ""));
    }
    Ok(text)
}

/// A kubeadm cluster behind an external load balancer.
pub fn file_external(
    fleet: &Fleet,
    name: &str,
    endpoint: &str,
    members: &[&str],
    workers: &[&str],
) -> Result<String> {
    let text = file_at(fleet, name, Some(endpoint), members, workers, &[])?;
    // Make a failing probe give up soon.
    Ok(text + "loadBalancer: {mode: external, proveWithin: 60s}\n")
}

fn node(host: &Host, role: &str, more: &str) -> String {
    format!(
        "  - {{name: {}, address: {}, roles: [{role}]{more}}}\n",
        host.name(),
        host.ip()
    )
}

/// Runs kubectl with admin.conf on a control plane.
pub fn kubectl(host: &Host, arguments: &[&str]) -> Result<String> {
    let mut command = vec![
        "kubectl",
        "--kubeconfig",
        "/etc/kubernetes/admin.conf",
        "--request-timeout",
        "10s",
    ];
    command.extend(arguments);
    let output = host.run_within(Duration::from_secs(60), command)?;
    output.or_fail(&format!("kubectl {arguments:?} on {host}"))
}

/// A field of an object in the default namespace, or of one without a namespace.
pub fn field(host: &Host, object: &str, path: &str) -> Result<String> {
    kubectl(host, &["get", object, &format!("-o=jsonpath={{{path}}}")])
}

/// The output of a JSONPath template for each object that `kubectl get` lists, by the object's name.
pub fn by_name(host: &Host, get: &[&str], template: &str) -> Result<BTreeMap<String, String>> {
    let format =
        format!(r#"-o=jsonpath={{range .items[*]}}{{.metadata.name}} {template}{{"\n"}}{{end}}"#);
    let text = kubectl(host, &[&["get", format.as_str()], get].concat())?;
    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Ok(pairs.collect())
}

pub fn apply(host: &Host, manifest: &str) -> Result<()> {
    host.write("/root/manifest.yaml", manifest, 0o644)?;
    kubectl(host, &["apply", "-f", "/root/manifest.yaml"]).map(drop)
}

fn is_ready(object: &Value) -> bool {
    let conditions = object["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}

/// The label `app`, the name and the node of each ready pod in `default` that is not being deleted.
pub fn ready_pods(host: &Host, selector: &str) -> Result<Vec<[String; 3]>> {
    let listed = kubectl(host, &["get", "pods", "-l", selector, "-o", "json"])?;
    let listed: Value = serde_json::from_str(&listed)?;
    let serves = |pod: &&Value| pod["metadata"]["deletionTimestamp"].is_null() && is_ready(pod);
    let describe = |pod: &Value| {
        let metadata = &pod["metadata"];
        let node = &pod["spec"]["nodeName"];
        [&metadata["labels"]["app"], &metadata["name"], node]
            .map(|value| value.as_str().unwrap_or_default().to_owned())
    };
    let pods = listed["items"].as_array().context("no pods")?;
    Ok(pods.iter().filter(serves).map(describe).collect())
}

/// Node objects: name, Ready, labels.
pub fn nodes(host: &Host) -> Result<Vec<(String, bool, Value)>> {
    let list: Value = serde_json::from_str(&kubectl(host, &["get", "nodes", "-o", "json"])?)?;
    let items = list["items"].as_array().context("no items")?;
    let node = |item: &Value| {
        let ready = is_ready(item);
        let name = item["metadata"]["name"].as_str().unwrap_or_default();
        (name.to_owned(), ready, item["metadata"]["labels"].clone())
    };
    Ok(items.iter().map(node).collect())
}

/// Each node's Ready status with the time of its last change. It differs if the node was NotReady in between.
pub fn readiness(host: &Host) -> Result<BTreeMap<String, String>> {
    let ready = r#".status.conditions[?(@.type=="Ready")]"#;
    let template = format!("{{{ready}.status}} since {{{ready}.lastTransitionTime}}");
    by_name(host, &["nodes"], &template)
}

/// Checks that these nodes of an earlier [`readiness`] have been Ready ever since.
pub fn ensure_stayed_ready(host: &Host, before: &BTreeMap<String, String>) -> Result<()> {
    let now = readiness(host)?;
    for (name, state) in before {
        let same = state.starts_with("True") && now.get(name) == Some(state);
        ensure!(
            same,
            "{name} did not stay Ready: it was {state}, and now the nodes are {now:?}"
        );
    }
    Ok(())
}

/// The nodes that have a ready endpoint of the cluster's DNS service.
pub fn dns_nodes(host: &Host) -> Result<BTreeSet<String>> {
    let get = [
        "get",
        "endpointslices",
        "--namespace=kube-system",
        "--selector=kubernetes.io/service-name=kube-dns",
        "--output=jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].nodeName}",
    ];
    let names = kubectl(host, &get)?;
    Ok(names.split_whitespace().map(str::to_owned).collect())
}

//! Reads what containerd's CNI library has kept of each pod's attachment to the pod network.

use crate::host::files;
use crate::paths::Paths;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt;
use std::net::IpAddr;

pub const PLUGIN: &str = "portmap";
const RESULTS: &str = "/var/lib/cni/results";

/// A pod whose host ports the plugin has forwarded.
pub struct Attachment {
    /// NAMESPACE/NAME
    pub name: String,
    pub sandbox: String,
    pub interface: String,
    pub network_namespace: String,
    pub addresses: Vec<IpAddr>,
    pub ports: Vec<HostPort>,
    /// What the plugin reads on its standard input.
    pub plugin_input: Value,
}

/// The plugin ignores the case of these names, and containerd begins them with a capital.
#[derive(Deserialize)]
pub struct HostPort {
    #[serde(rename = "hostPort", alias = "HostPort")]
    pub port: u16,
    #[serde(alias = "Protocol")]
    pub protocol: String,
    #[serde(default, rename = "hostIP", alias = "HostIP")]
    host_address: String,
}

impl HostPort {
    /// A port on one address of the node leads only to the pod's address of the same family.
    pub fn leads_to(&self, pod: &IpAddr) -> bool {
        let host = self.host_address.parse::<IpAddr>().ok();
        host.is_none_or(|host| host.is_ipv4() == pod.is_ipv4())
    }
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ports = self.ports.iter();
        let ports = Vec::from_iter(ports.map(|it| format!("{}/{}", it.port, it.protocol)));
        let (ports, name) = (ports.join(", "), &self.name);
        write!(f, "the hostPort {ports} of the pod {name}")
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Cached {
    container_id: String,
    /// The network's list of plugins, in base64.
    config: String,
    if_name: String,
    network_name: String,
    /// Only newer releases of the library keep it.
    netns: Option<String>,
    cni_args: Vec<(String, String)>,
    capability_args: Value,
    result: Value,
}

/// Sorted by name. It includes pods that have ended without a cleanup.
pub fn with_host_ports(paths: &Paths) -> Vec<Attachment> {
    let entries = files::readable_entries(&paths.at(RESULTS));
    let texts = entries.map(|entry| files::text_or_empty(&entry.path()));
    let mut pods = Vec::from_iter(texts.filter_map(|text| parse(&text)));
    pods.sort_by(|one, other| one.name.cmp(&other.name));
    pods
}

/// `None` unless the text is of a pod of Kubernetes, and the plugin has got host ports for it.
pub fn parse(text: &str) -> Option<Attachment> {
    let cached: Cached = serde_json::from_str(text).ok()?;
    let mappings = &cached.capability_args["portMappings"];
    let ports = Vec::<HostPort>::deserialize(mappings).ok();
    let ports = ports.filter(|ports| !ports.is_empty())?;

    let network: Value =
        serde_json::from_slice(&BASE64_STANDARD.decode(&cached.config).ok()?).ok()?;
    let is_plugin =
        |it: &&Value| it["type"] == PLUGIN && it["capabilities"]["portMappings"] == true;
    let mut plugin_input = network["plugins"]
        .as_array()?
        .iter()
        .find(is_plugin)?
        .clone();
    plugin_input["name"] = json!(cached.network_name);
    plugin_input["cniVersion"] = cached.result["cniVersion"].clone();
    plugin_input["runtimeConfig"] = json!({"portMappings": mappings});
    plugin_input["prevResult"] = cached.result.clone();

    let argument = |name: &str| {
        let found = cached.cni_args.iter().find(|it| it.0 == name);
        found.map(|it| it.1.clone())
    };
    let name = [argument("K8S_POD_NAMESPACE")?, argument("K8S_POD_NAME")?].join("/");
    let address = |it: &Value| {
        it["address"]
            .as_str()?
            .split('/')
            .next()?
            .parse::<IpAddr>()
            .ok()
    };
    let addresses = cached.result["ips"].as_array()?.iter().filter_map(address);
    Some(Attachment {
        name,
        addresses: addresses.collect(),
        sandbox: cached.container_id,
        interface: cached.if_name,
        // The plugin requires a value, but does not enter that namespace.
        network_namespace: cached.netns.unwrap_or_else(|| "unknown".to_owned()),
        ports,
        plugin_input,
    })
}

/// The file of a pod with the ID `0a1b` and the host port 2222, on a network with this last plugin.
#[cfg(test)]
pub fn example(plugin: &str, addresses: &[&str]) -> String {
    let plugins =
        json!([{"type": "flannel"}, {"type": plugin, "capabilities": {"portMappings": true}}]);
    let network = json!({"name": "pods", "cniVersion": "0.3.1", "plugins": plugins});
    let ips = Value::from_iter(addresses.iter().map(|it| json!({"address": it})));
    let port = json!({"HostPort": 2222, "ContainerPort": 22, "Protocol": "tcp", "HostIP": ""});
    let cached = json!({
        "containerId": "0a1b",
        "config": BASE64_STANDARD.encode(network.to_string()),
        "ifName": "eth0",
        "networkName": "pods",
        "cniArgs": [["K8S_POD_NAME", "git-0"], ["K8S_POD_NAMESPACE", "forge"]],
        "capabilityArgs": {"portMappings": [port]},
        "result": {"cniVersion": "0.3.1", "ips": ips},
    });
    cached.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_gets_what_it_got_when_the_pod_started() {
        let pod = parse(&example(PLUGIN, &["10.244.0.5/24"])).unwrap();
        assert_eq!(
            pod.to_string(),
            "the hostPort 2222/tcp of the pod forge/git-0"
        );
        let input = &pod.plugin_input;
        assert_eq!(
            [&input["type"], &input["name"], &input["cniVersion"]],
            [PLUGIN, "pods", "0.3.1"]
        );
        assert_eq!(
            input["runtimeConfig"]["portMappings"][0]["ContainerPort"],
            22
        );
        assert_eq!(input["prevResult"]["ips"][0]["address"], "10.244.0.5/24");
    }

    #[test]
    fn other_networks_and_containers_are_left_alone() {
        assert!(parse(&example("cilium-cni", &["10.244.0.5/24"])).is_none());
        let of_podman = example(PLUGIN, &["10.88.0.2/16"]).replace("K8S_POD_NAMESPACE", "OTHER");
        assert!(parse(&of_podman).is_none());
        assert!(parse("{").is_none());
    }
}

//! Values that tests of several modules need, with defaults for the fields that those tests do not read.

use crate::containerd::config::{Generation, Settings};
use crate::kubeadm::config::Config;
use quorate_pki::{Ca, IssuedWithKey, Leaf, Name, Usage};
use quorate_proto::v1::{
    Backend, ClusterConfig, ConfigureLoadBalancer, Frontend, HealthCheck, MemberAddress, NodeConfig,
};
use std::time::{Duration, SystemTime};

pub const DAY: Duration = Duration::from_secs(24 * 3600);

pub fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

pub fn leaf(common_name: &str, names: &[&str], usage: Usage, validity: Duration) -> Leaf {
    Leaf {
        names: names.iter().map(|it| Name::parse(it).unwrap()).collect(),
        ..Leaf::new(common_name, usage, validity)
    }
}

pub fn ca() -> Ca {
    Ca::create("kubernetes", 10 * DAY, SystemTime::now()).unwrap()
}

/// A certificate that is valid for a day, with its key.
pub fn issue(ca: &Ca, common_name: &str, names: &[&str], usage: Usage) -> IssuedWithKey {
    let leaf = leaf(common_name, names, usage, DAY);
    ca.issue(&leaf, SystemTime::now()).unwrap()
}

pub fn node_at(name: &str, address: &str) -> NodeConfig {
    NodeConfig {
        name: name.into(),
        address: address.into(),
        ..NodeConfig::default()
    }
}

pub fn node_named(name: &str) -> NodeConfig {
    node_at(name, "")
}

pub fn member_at(name: &str, peer_url: &str) -> MemberAddress {
    MemberAddress {
        name: name.into(),
        peer_url: peer_url.into(),
    }
}

/// kubeadm's configuration with one user document, given from the value of its `kind` on.
pub fn kubeadm_config(document: &str) -> Config {
    let document = format!("apiVersion: kubeadm.k8s.io/v1beta4\nkind: {document}\n");
    let cluster = ClusterConfig {
        version: "v1.33.13".into(),
        kubeadm_documents: vec![document],
        ..ClusterConfig::default()
    };
    Config::build(&cluster, &NodeConfig::default()).unwrap()
}

pub fn containerd_settings(generation: Generation) -> Settings {
    Settings {
        generation,
        systemd_cgroup: true,
        sandbox_image: "registry.k8s.io/pause:3.10".into(),
        restrict_oom_score_adj: false,
        fallback: None,
    }
}

/// Each backend has a name, an address and a port.
pub fn frontend_to(
    name: &str,
    port: u32,
    check: HealthCheck,
    backends: &[(&str, &str, u32)],
) -> Frontend {
    let backends = backends.iter().map(|&(name, address, port)| Backend {
        name: name.into(),
        address: address.into(),
        port,
    });
    Frontend {
        name: name.into(),
        port,
        backends: backends.collect(),
        check: check.into(),
        ..Frontend::default()
    }
}

pub fn balancer_with(frontends: Vec<Frontend>) -> ConfigureLoadBalancer {
    ConfigureLoadBalancer {
        digest: "sha256:0a".into(),
        frontends,
        stats_port: 8080,
        ..ConfigureLoadBalancer::default()
    }
}

pub fn cluster_with_id(id: &str) -> ClusterConfig {
    ClusterConfig {
        id: id.into(),
        ..ClusterConfig::default()
    }
}

pub fn order_id(number: u32) -> String {
    format!("01JD{number:022}")
}

//! Lists the serving certificates of each distribution, with their CA and the addresses where they are served.

use super::names::NodeSans;
use crate::context::{Context, Distro};
use crate::etcd::ports;
use crate::etcd::standalone::{certificates, ownership as etcd_claim};
use crate::host::files;
use crate::host::key_pair::Pair;
use crate::kubeadm::user_settings::DEFAULT_SERVICE_SUBNET;
use crate::kubeadm::{ownership as kubeadm_claim, pki};
use quorate_pki::{Ca, Name};
use quorate_proto::kubeadm::{API_PORT, first_service};
use quorate_proto::v1::{Code, Problem};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

/// A certificate and key pair, and the address that serves it.
pub struct ServingPair {
    pub pair: Pair,
    pub address: SocketAddr,
}

pub struct ServerSpec {
    pub ca: Ca,
    pub own: NodeSans,
    pub serving: Vec<ServingPair>,
    /// Gives the server read access to a new key.
    pub grant_key_access: fn(&Path) -> Result<(), Problem>,
    /// `None` keeps the lifetime of the current certificate.
    pub validity: Option<Duration>,
}

impl ServerSpec {
    pub fn of(context: &Context, distribution: Distro) -> Result<Self, Problem> {
        match distribution {
            Distro::Kubeadm => kubeadm(context),
            Distro::Etcd => etcd(context),
        }
    }
}

fn kubeadm(context: &Context) -> Result<ServerSpec, Problem> {
    kubeadm_claim::require(context)?;
    let paths = &context.paths;
    let (address, name) = node(context)?;
    let manifest = files::read_optional(&paths.manifest("kube-apiserver.yaml"))?;
    let ranges = service_ranges(&String::from_utf8_lossy(&manifest.unwrap_or_default()))
        .unwrap_or(context.cluster()?.service_subnet.clone());
    let service = first_service(&ranges).or_else(|| first_service(DEFAULT_SERVICE_SUBNET));
    Ok(ServerSpec {
        ca: pki::load_ca(paths, "ca")?,
        own: NodeSans {
            required: vec![name, Name::Ip(address)],
            kept: service.map(Name::Ip).into_iter().collect(),
        },
        serving: vec![ServingPair {
            pair: Pair::new(paths.pki(), "apiserver"),
            address: SocketAddr::new(address, API_PORT),
        }],
        grant_key_access: |_| Ok(()),
        validity: None,
    })
}

fn etcd(context: &Context) -> Result<ServerSpec, Problem> {
    etcd_claim::require(context)?;
    let (address, name) = node(context)?;
    let folder = context.paths.etcd_pki();
    let serving = |stem: &str, port| ServingPair {
        pair: Pair::new(&folder, stem),
        address: SocketAddr::new(address, port),
    };
    Ok(ServerSpec {
        ca: certificates::required(&context.paths, context.cluster()?)?,
        own: NodeSans {
            required: vec![
                name,
                Name::Ip(address),
                Name::Dns("localhost".to_owned()),
                Name::Ip(IpAddr::from([127, 0, 0, 1])),
                Name::Ip(std::net::Ipv6Addr::LOCALHOST.into()),
            ],
            kept: Vec::new(),
        },
        serving: vec![
            serving("server", ports().client),
            serving("peer", ports().peer),
        ],
        grant_key_access: certificates::let_etcd_read_key,
        validity: Some(certificates::LEAF_VALIDITY),
    })
}

fn node(context: &Context) -> Result<(IpAddr, Name), Problem> {
    let node = context.node()?;
    let address = context.node_address()?;
    let name = Name::parse(&node.name)
        .map_err(|error| Problem::new(Code::NameInvalid, error.to_string()))?;
    Ok((address, name))
}

fn service_ranges(manifest: &str) -> Option<String> {
    let line = manifest
        .lines()
        .find_map(|line| line.split_once("--service-cluster-ip-range="))?;
    let value = line.1.trim().trim_matches(['"', '\'']);
    (!value.is_empty()).then(|| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_service_cidr() {
        for (manifest, expected) in [
            (
                "    - --service-cluster-ip-range=10.96.0.0/12\n",
                Some("10.96.0.0/12"),
            ),
            (
                "    - \"--service-cluster-ip-range=fd00::/108\"\n",
                Some("fd00::/108"),
            ),
            ("kind: Pod", None),
        ] {
            assert_eq!(service_ranges(manifest).as_deref(), expected, "{manifest}");
        }
    }
}

//! The pod and service subnets: their defaults, allowed sizes and compatible address families.

use super::file;
use quorate_proto::cidr;
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// The defaults for IPv4 and IPv6. Both have room for 256 nodes.
const PODS: [&str; 2] = ["10.244.0.0/16", "fd00:10:244::/56"];
const SERVICES: [&str; 2] = ["10.96.0.0/12", "fd00:10:96::/112"];
/// As the pod subnet: Kubernetes gives the nodes no ranges, because the pod network assigns addresses itself.
pub const NONE: &str = "none";
/// kube-controller-manager arguments that change how the pod subnet is divided among nodes.
const NODE_CIDR_ARGUMENTS: [&str; 2] = ["node-cidr-mask-size", "allocate-node-cidrs"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum_macros::Display)]
enum Family {
    #[strum(to_string = "IPv4")]
    V4,
    #[strum(to_string = "IPv6")]
    V6,
}

impl Family {
    fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(_) => Family::V4,
            IpAddr::V6(_) => Family::V6,
        }
    }

    /// The length of an address in bits.
    fn width(self) -> u8 {
        match self {
            Family::V4 => 32,
            Family::V6 => 128,
        }
    }

    /// The service prefix lengths that kubeadm accepts. Kubernetes reserves ten addresses, and tracks every address in the subnet.
    fn of_services(self) -> RangeInclusive<u8> {
        self.width() - 20..=self.width() - 4
    }

    /// The pod prefix lengths that kubeadm accepts. The subnet must have room for 1 to 65536 nodes.
    fn of_pods(self) -> RangeInclusive<u8> {
        let part = match self {
            Family::V4 => 24,
            Family::V6 => 64,
        };
        part - 16..=part
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Subnets {
    pub pods: String,
    pub services: String,
}

impl Subnets {
    /// Unset subnets get the defaults for the address family of the control planes.
    pub fn new(spec: &file::Kubernetes, control_planes: &[IpAddr]) -> Self {
        let at = usize::from(control_planes.first().is_some_and(IpAddr::is_ipv6));
        let or = |given: &Option<String>, defaults: [&str; 2]| {
            given.clone().unwrap_or_else(|| defaults[at].to_owned())
        };
        Subnets {
            pods: Some(or(&spec.pod_subnet, PODS))
                .filter(|it| it != NONE)
                .unwrap_or_default(),
            services: or(&spec.service_subnet, SERVICES),
        }
    }

    /// Returns the field whose address family conflicts with the others, and a message.
    pub fn mismatch(&self, control_planes: &[IpAddr]) -> Option<(&'static str, String)> {
        let pods = families(&self.pods)?;
        let services = families(&self.services)?;
        let first = *services.first()?;
        let other = control_planes.iter().find(|it| Family::of(**it) != first);
        if let Some(address) = other {
            let what = format!(
                "the first subnet is {first}, but a control plane has the address {address}; kube-apiserver requires the same family for both"
            );
            return Some(("serviceSubnet", what));
        }
        (!pods.contains(&first)).then(|| {
            let what = format!(
                "there is no {first} pod subnet, so {first} Services could not reach any pod"
            );
            ("podSubnet", what)
        })
    }

    /// Returns the field whose subnet size kubeadm would reject, and a message. kubeadm itself would fail only after all machines are
    /// installed. `documents` are the user's kubeadm documents.
    pub fn invalid_size(&self, documents: &[String]) -> Option<(&'static str, String)> {
        if let Some(what) = outside(&self.services, Family::of_services) {
            return Some(("serviceSubnet", what));
        }
        let overrides = |text: &String| {
            NODE_CIDR_ARGUMENTS
                .iter()
                .any(|argument| text.contains(argument))
        };
        if documents.iter().any(overrides) {
            return None;
        }
        outside(&self.pods, Family::of_pods).map(|what| ("podSubnet", what))
    }
}

/// Describes the first subnet whose prefix length is outside the allowed range.
fn outside(text: &str, prefixes: fn(Family) -> RangeInclusive<u8>) -> Option<String> {
    let invalid = |(family, prefix): &(Family, u8)| !prefixes(*family).contains(prefix);
    let (family, prefix) = subnets(text)?.into_iter().find(invalid)?;
    let (from, to) = prefixes(family).into_inner();
    Some(format!(
        "the {family} subnet has prefix length /{prefix}, but kubeadm requires /{from} to /{to}"
    ))
}

/// Whether `text` is one subnet, or one subnet of each family.
pub fn is_subnets(text: &str) -> bool {
    families(text).is_some()
}

/// Whether both name the same subnets in the same order, however they are spelled.
pub fn are_same(one: &str, other: &str) -> bool {
    let same = |(one, other)| contains(one, other) && contains(other, one);
    one == other
        || (one.split(',').count() == other.split(',').count()
            && one.split(',').zip(other.split(',')).all(same))
}

/// Whether one of the comma-separated subnets in `outer` contains the subnet `inner`.
pub fn contains(outer: &str, inner: &str) -> bool {
    let mut subnets = outer.split(',').filter_map(cidr::parse);
    cidr::parse(inner).is_some_and(|inner| subnets.any(|it| it.contains(&inner)))
}

/// Whether two lists of subnets have an address in common.
pub fn overlap(one: &str, other: &str) -> bool {
    one.split(',').any(|it| contains(other, it)) || other.split(',').any(|it| contains(one, it))
}

/// Whether one of the comma-separated subnets contains this IP address.
pub fn has_address(subnets: &str, address: &str) -> bool {
    let mut subnets = subnets.split(',').filter_map(cidr::parse);
    let address = address.parse::<IpAddr>();
    address.is_ok_and(|address| subnets.any(|it| it.contains(&address)))
}

fn families(text: &str) -> Option<Vec<Family>> {
    let subnets = subnets(text)?.into_iter();
    Some(subnets.map(|(family, _)| family).collect())
}

/// Returns the family and prefix length of each subnet.
fn subnets(text: &str) -> Option<Vec<(Family, u8)>> {
    let subnet = |text: &str| {
        let subnet = cidr::parse(text)?;
        let plain = text == text.trim() && !text.contains('+');
        (plain && subnet.prefix_len() > 0).then(|| (Family::of(subnet.addr()), subnet.prefix_len()))
    };
    let subnets: Vec<(Family, u8)> = text.split(',').map(subnet).collect::<Option<_>>()?;
    let known = match subnets.as_slice() {
        [_] => true,
        [(one, _), (other, _)] => one != other,
        _ => false,
    };
    known.then_some(subnets)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(pods: &str, services: &str) -> file::Kubernetes {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        file::Kubernetes {
            pod_subnet: given(pods),
            service_subnet: given(services),
            ..file::Kubernetes::default()
        }
    }

    #[test]
    fn defaults_match_the_address_family_of_the_nodes() {
        for (address, at) in [("10.0.0.1", 0), ("fd77::1", 1)] {
            let nodes = [address.parse().unwrap()];
            let subnets = Subnets::new(&spec("", ""), &nodes);
            let expected = (PODS[at], SERVICES[at]);
            assert_eq!((&*subnets.pods, &*subnets.services), expected);
            assert_eq!(subnets.mismatch(&nodes), None, "{address}");
            assert_eq!(subnets.invalid_size(&[]), None, "{address}");
        }
    }

    #[test]
    fn rejects_sizes_that_kubeadm_rejects() {
        let services = "serviceSubnet";
        let pods = "podSubnet";
        let own =
            "controllerManager: {extraArgs: [{name: node-cidr-mask-size-ipv6, value: '120'}]}";
        for (subnets, document, field) in [
            (("fd00:1::/48", "fd00:2::/108"), "", None),
            (("fd00:1::/64", "fd00:2::/124"), "", None),
            (("fd00:1::/64", "fd00:2::/64"), "", Some(services)),
            (("fd00:1::/64", "fd00:2::/125"), "", Some(services)),
            (("fd00:1::/32", "fd00:2::/112"), "", Some(pods)),
            (("fd00:1::/112", "fd00:2::/112"), "", Some(pods)),
            (("fd00:1::/112", "fd00:2::/112"), own, None),
            (("fd00:1::/112", "fd00:2::/64"), own, Some(services)),
            (("10.0.0.0/8", "10.96.0.0/12"), "", None),
            (("10.244.0.0/25", "10.96.0.0/12"), "", Some(pods)),
            (("10.244.0.0/16", "10.0.0.0/8"), "", Some(services)),
            (
                ("10.244.0.0/16,fd00:1::/112", "10.96.0.0/12"),
                "",
                Some(pods),
            ),
        ] {
            let found = Subnets::new(&spec(subnets.0, subnets.1), &[]);
            let found = found.invalid_size(&[document.to_owned()]);
            assert_eq!(found.map(|it| it.0), field, "{subnets:?} {document}");
        }
    }

    #[test]
    fn rejects_mismatched_address_families() {
        const BOTH: &str = "10.244.0.0/16,fd00:1::/64";
        let services = "serviceSubnet";
        let pods = "podSubnet";
        for (nodes, subnets, field) in [
            (&["fd77::1"][..], ("", "10.96.0.0/12"), Some(services)),
            (&["10.0.0.1"], ("", "fd00:2::/112"), Some(services)),
            (&["10.0.0.1"], ("fd00:1::/64", ""), Some(pods)),
            (&["10.0.0.1", "fd77::1"], ("", ""), Some(services)),
            (&["fd77::1"], (BOTH, ""), None),
            (&["10.0.0.1"], (BOTH, "10.96.0.0/12,fd00:2::/112"), None),
            (
                &["fd77::1"],
                (BOTH, "10.96.0.0/12,fd00:2::/112"),
                Some(services),
            ),
        ] {
            let nodes: Vec<IpAddr> = nodes.iter().map(|it| it.parse().unwrap()).collect();
            let found = Subnets::new(&spec(subnets.0, subnets.1), &nodes).mismatch(&nodes);
            assert_eq!(found.map(|it| it.0), field, "{nodes:?} {subnets:?}");
        }
    }
}

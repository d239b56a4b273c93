//! Computes the SANs that a serving certificate should have.

use quorate_pki::Name;
use std::collections::BTreeSet;

/// The SANs that belong to the node itself.
#[derive(Clone, Debug, Default)]
pub struct NodeSans {
    /// Always included.
    pub required: Vec<Name>,
    /// Never dropped if the certificate already has them.
    pub kept: Vec<Name>,
}

impl NodeSans {
    fn keeps(&self, name: &Name) -> bool {
        let loopback = match name {
            Name::Ip(ip) => ip.is_loopback(),
            Name::Dns(host) => host == "localhost" || is_service(host),
        };
        loopback || self.required.contains(name) || self.kept.contains(name)
    }
}

/// Whether pods use this name for the API server, in any cluster domain.
fn is_service(host: &str) -> bool {
    matches!(
        host,
        "kubernetes" | "kubernetes.default" | "kubernetes.default.svc"
    ) || host.starts_with("kubernetes.default.svc.")
}

/// Returns the current SANs that stay, in their order, followed by the missing ones.
pub fn desired_sans(present: &[Name], add: &[Name], drop: &[Name], own: &NodeSans) -> Vec<Name> {
    let mut wanted: Vec<Name> = Vec::new();
    let present = present.iter().map(lower);
    let stays = present.filter(|name| !drop.contains(name) || own.keeps(name));
    let more = own.required.iter().chain(add).cloned();
    for name in stays.chain(more) {
        if !wanted.contains(&name) {
            wanted.push(name);
        }
    }
    wanted
}

/// Lowercases a DNS name, as parsing does.
fn lower(name: &Name) -> Name {
    match name {
        Name::Dns(host) => Name::Dns(host.to_ascii_lowercase()),
        Name::Ip(ip) => Name::Ip(*ip),
    }
}

pub fn same(present: &[Name], wanted: &[Name]) -> bool {
    let present: BTreeSet<Name> = present.iter().map(lower).collect();
    present == wanted.iter().cloned().collect()
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn names(texts: &[&str]) -> Vec<Name> {
        texts.iter().map(|it| Name::parse(it).unwrap()).collect()
    }

    #[test]
    fn adds_and_drops_sans_but_keeps_the_nodes_own() {
        let own = NodeSans {
            required: names(&["n1", "10.0.0.1"]),
            kept: names(&["10.96.0.1"]),
        };
        let kubeadm = [
            "kubernetes",
            "kubernetes.default.svc.cluster.local",
            "n1",
            "10.96.0.1",
            "10.0.0.1",
        ];
        let with = |more: &[&str]| names(&[&kubeadm[..], more].concat());
        let desired = |present: &[Name], add: &[&str], drop: &[&str]| {
            desired_sans(present, &names(add), &names(drop), &own)
        };
        let a = "a.example";
        let b = "b.example";
        // The SANs besides kubeadm's, those to add, those to drop, and the result besides kubeadm's.
        let table: [[&[&str]; 4]; 8] = [
            [&[a], &[b], &[], &[a, b]],
            [&[a, b], &[], &[a], &[b]],
            [&["10.0.0.10"], &[], &["10.0.0.1"], &["10.0.0.10"]],
            [&["10.0.0.10"], &[], &["10.0.0.10"], &[]],
            [&["127.0.0.1"], &[], &["127.0.0.1"], &["127.0.0.1"]],
            [&[], &[], &kubeadm, &[]],
            [&["a"], &["a"], &["a"], &["a"]],
            [&["fd00::1"], &["fd00:0::1"], &[], &["fd00::1"]],
        ];
        for [present, add, drop, expected] in table {
            let wanted = desired(&with(present), add, drop);
            assert_eq!(wanted, with(expected), "{add:?} {drop:?}");
        }
        let from_nothing = desired(&[], &["fd00:0::1"], &[]);
        assert_eq!(from_nothing, names(&["n1", "10.0.0.1", "fd00::1"]));
    }

    #[test]
    fn comparison_ignores_order_and_case() {
        let upper = [Name::Dns("N1".into()), Name::Dns("a".into())];
        assert!(same(&upper, &names(&["a", "n1"])));
        assert!(!same(&upper, &names(&["a"])));
        assert!(!same(&names(&["10.0.0.1"]), &names(&["10.0.0.10"])));
    }
}

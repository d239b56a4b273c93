//! What a machine is examined for, and what is installed on it.

use super::Ground;
use crate::clock;
use crate::engine::reach::{self, Peer};
use crate::engine::{balancer, images, wants};
use crate::spec::SpecNode;
use quorate_planner::intent::{NodeName, Wants};
use quorate_planner::side;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ArtifactRef, Install, NodeConfig, OwnPort, Preflight};
use std::collections::BTreeSet;

impl Ground<'_> {
    pub(super) fn preflight(&self, node: &SpecNode, digest: &str) -> Action {
        let spec = &self.record.spec;
        let founder = self
            .record
            .founder
            .clone()
            .or_else(|| spec.members().next().map(|n| n.config.name.clone()));
        let artifacts = (self.artifacts)(spec, node);
        Action::Preflight(Preflight {
            digest: digest.to_owned(),
            reach: reach::ports(spec, &node.config, |name| self.peer(name))
                .into_iter()
                // Whoever goes need not be reached, and may be dead.
                .filter(|peer| !self.intent.is_leaving(&NodeName(peer.node.clone())))
                .collect(),
            wanted_packages: self.packages(node, &artifacts),
            // The time of day, which the engine's own clock may have lost: it does not follow when that is set.
            coordinator_unix_ms: clock::unix_ms(),
            clock_ahead_ms: (self.clock_ahead_ms)(&node.config.name),
            first_member: !self.record.formed && founder.as_deref() == Some(&node.config.name),
            images: images::missing(spec, &node.config, &artifacts),
            registries: images::has_registries(spec),
            artifacts,
            apt: spec.apt.is_some(),
            own_ports: self.own_ports(&node.config),
            told: Vec::new(),
        })
    }

    fn peer(&self, name: &str) -> Peer {
        let name = NodeName(name.to_owned());
        let Some(facts) = self.facts else {
            return Peer::There;
        };
        let joined = |node| side::joined(facts, node);
        match facts.node(&name).connected {
            true if self.intent.node(&name).is_some_and(joined) => Peer::Joined,
            true => Peer::There,
            false => Peer::Away,
        }
    }

    /// On which its load balancer is to listen.
    fn own_ports(&self, node: &NodeConfig) -> Vec<OwnPort> {
        if !node.load_balancer {
            return Vec::new();
        }
        let listens = balancer::action(self.record, &node.name, &BTreeSet::new());
        let statistics = OwnPort {
            port: listens.stats_port,
            purpose: "statistics".into(),
        };
        let frontends = listens.frontends.into_iter();
        let frontends = frontends.map(|frontend| OwnPort {
            port: frontend.port,
            purpose: frontend.name,
        });
        frontends.chain([statistics]).collect()
    }

    /// Kubernetes' own too, where they come as packages and not as bare programs.
    fn packages(&self, node: &SpecNode, artifacts: &[ArtifactRef]) -> Vec<String> {
        let spec = &self.record.spec;
        let mut packages = wants::packages(spec, node);
        let packaged = |name: &str| artifacts.iter().any(|artifact| artifact.package == name);
        let kubernetes = spec.is_kubeadm() && (node.config.member || node.config.worker);
        if kubernetes && (spec.apt.is_some() || packaged(wants::PROGRAMS[0])) {
            packages.extend(wants::PROGRAMS);
        }
        packages.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn install(&self, node: &SpecNode, wants: &Wants, images_only: bool) -> Action {
        let spec = &self.record.spec;
        let container = node.config.member || node.config.worker;
        let artifacts = (self.artifacts)(spec, node);
        let mut containerd = spec.containerd.clone().filter(|_| container);
        if let Some(containerd) = containerd.as_mut().filter(|it| it.sandbox_image.is_empty()) {
            containerd.sandbox_image = images::pause_image(spec, &artifacts).unwrap_or_default();
        }
        Action::Install(Install {
            digest: wants.install.0.clone(),
            packages: self.packages(node, &artifacts),
            artifacts,
            apt: spec.apt.clone(),
            hold: spec.hold,
            containerd,
            images_digest: wants.images.0.clone(),
            images_only,
        })
    }
}

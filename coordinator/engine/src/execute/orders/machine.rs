//! Builds the orders that check, install and adopt a machine.

use super::OrderBuilder;
use super::ports::{self, Peer};
use crate::agents::AgentState;
use quorate_artifacts::Platform;
use quorate_planner::health;
use quorate_planner::model::{DesiredMarkers, DesiredNode, NodeName, StepKind};
use quorate_proto::coordinators::machine;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Adopt, ArtifactRef, Install, NodeConfig, OwnPort, Preflight};
use quorate_spec::{SpecNode, access, apt};
use quorate_state::desired::{self, PROGRAMS};
use quorate_state::{images, load_balancer};
use quorate_system::clock;
use std::collections::BTreeSet;

impl OrderBuilder<'_> {
    pub fn preflight(&self, node: &SpecNode, digest: &str) -> Action {
        let spec = &self.record.spec;
        let bootstrap_node = self
            .record
            .bootstrap_node
            .clone()
            .or_else(|| spec.etcd_members().next().map(|n| n.config.name.clone()));
        let installed = self.to_install(node);
        let artifacts = self.artifacts(&installed);
        Action::Preflight(Preflight {
            digest: digest.to_owned(),
            reach: ports::ports(spec, &node.config, |name| self.peer(name))
                .into_iter()
                // A node that is being removed need not be reachable, and may be dead.
                .filter(|peer| !self.desired.is_being_removed(&NodeName(peer.node.clone())))
                .collect(),
            wanted_packages: self.packages(&installed, &artifacts),
            // Use the wall clock, because the engine's clock does not follow changes of the system time.
            coordinator_unix_ms: clock::unix_ms(),
            clock_ahead_ms: self.agent(node).map_or(0, |it| it.clock_offset_ms.max(0)),
            first_member: !self.record.formation.is_formed()
                && bootstrap_node.as_deref() == Some(&node.config.name),
            external_etcd: spec.has_external_etcd() && spec.holds_etcd(&node.config),
            images: images::missing(spec, &installed.config, &artifacts),
            registries: images::has_registries(spec),
            needs_service_route: spec.manifests.iter().any(|it| {
                ["flannel", "calico"]
                    .iter()
                    .any(|name| it.name.contains(name) || it.yaml.contains(name))
            }),
            artifacts,
            apt: spec.apt.is_some(),
            own_ports: self.own_ports(&node.config),
            extra_findings: Vec::new(),
            unused_address: self.unused_address(&node.config),
        })
    }

    pub fn adopt(&self, node: &NodeName) -> Option<Action> {
        let adoption = self.record.adoption.as_ref()?;
        let markers = &self.desired.node(node)?.markers;
        // The labels and taints of the written file are those that the nodes have.
        let nodes = self.desired.nodes.iter().filter(|_| !adoption.changed);
        let configured =
            nodes.filter_map(|it| Some((it.name.0.clone(), it.markers.configure.clone()?.0)));
        Some(Action::Adopt(Adopt {
            found: Some(adoption.found.clone()),
            ca_hash: adoption.ca_hash.clone(),
            install: markers.install.0.clone(),
            images: markers.images.0.clone(),
            packages: match adoption.changed {
                true => String::new(),
                false => markers.packages.0.clone(),
            },
            joined: desired::once_marker(self.record, node),
            configured_nodes: configured.collect(),
        }))
    }

    /// A running node of an adopted cluster is installed only as a load balancer. The rest of its software changes with an update.
    fn to_install(&self, node: &SpecNode) -> SpecNode {
        let mut node = node.clone();
        let known = self.facts.node(&NodeName(node.config.name.clone()));
        if self.record.adoption.is_some() && known.is_marked(|it| it.finished || it.worker) {
            (node.config.member, node.config.worker) = (false, false);
        }
        node
    }

    /// The virtual IP, unless one of the cluster's own load balancers may hold it.
    fn unused_address(&self, node: &NodeConfig) -> String {
        let address = self.record.spec.virtual_ip.as_ref();
        let Some(address) = address.filter(|_| node.load_balancer) else {
            return String::new();
        };
        let may_hold = |other: &DesiredNode| {
            let agent = self.view.agents.get(&other.name.0);
            let report = agent.and_then(|it| it.report.as_ref());
            let configured = report.map(|it| it.load_balancer.as_ref()?.virtual_ip.as_ref());
            self.facts
                .is_running(StepKind::ConfigureBalancer, &other.name)
                || configured.is_none_or(|it| it.is_some_and(|it| it.address == *address))
        };
        match self.desired.balancers().any(may_hold) {
            true => String::new(),
            false => address.clone(),
        }
    }

    pub fn add_packages(&self, node: &SpecNode, markers: &DesiredMarkers) -> Action {
        let spec = &self.record.spec;
        let packages = desired::added_packages(spec, node).into_iter();
        Action::Install(Install {
            packages: packages.map(str::to_owned).collect(),
            artifacts: self.artifacts(node),
            apt: apt::source(spec),
            hold: spec.hold,
            unheld_packages: self.unheld_packages(node),
            optional_packages: desired::optional_packages(node),
            packages_digest: markers.packages.0.clone(),
            packages_only: true,
            sealed_access: access::for_node(spec, &node.config).is_some(),
            unused_address: self.unused_address(&node.config),
            ..Install::default()
        })
    }

    /// The cluster does not depend on their versions, so they keep getting security updates.
    fn unheld_packages(&self, node: &SpecNode) -> Vec<String> {
        let extra = desired::extra_packages(&self.record.spec, node);
        extra.into_iter().map(str::to_owned).collect()
    }

    fn agent(&self, node: &SpecNode) -> Option<&AgentState> {
        self.view.agents.get(&node.config.name)
    }

    fn platform(&self, node: &SpecNode) -> Platform {
        self.agent(node)
            .map(AgentState::platform)
            .unwrap_or_default()
    }

    pub fn helm(&self, node: &SpecNode) -> Option<ArtifactRef> {
        let needs = desired::needs_helm(self.platform(node));
        let helm = self.shared.artifacts.choose(&needs).pop();
        helm.filter(|_| self.record.spec.has_charts())
    }

    fn artifacts(&self, node: &SpecNode) -> Vec<ArtifactRef> {
        let needs = desired::needs(&self.record.spec, node, self.platform(node));
        let mut chosen = self.shared.artifacts.choose(&needs);
        // A node of the coordinators' etcd runs beside the CA's key.
        if node.config.coordinator && self.shared.cluster_of(machine(&node.config.name)).is_none() {
            chosen.retain(|artifact| artifact.operator.is_empty());
        }
        chosen
    }

    fn peer(&self, name: &str) -> Peer {
        let name = NodeName(name.to_owned());
        let facts = self.facts;
        let joined = |node| health::joined(facts, node);
        match facts.node(&name).connected {
            true if self.desired.node(&name).is_some_and(joined) => Peer::Joined,
            true => Peer::Connected,
            false => Peer::Unreachable,
        }
    }

    /// The ports on which the node's load balancer will listen.
    fn own_ports(&self, node: &NodeConfig) -> Vec<OwnPort> {
        if !node.load_balancer {
            return Vec::new();
        }
        let listens = load_balancer::action(self.record, &node.name, &BTreeSet::new());
        let statistics = OwnPort {
            port: listens.stats_port,
            purpose: "statistics".into(),
        };
        // A load balancer leaves out the port of a Service that it cannot have.
        let frontends = listens
            .frontends
            .into_iter()
            .filter(|it| it.service.is_none());
        let frontends = frontends.map(|frontend| OwnPort {
            port: frontend.port,
            purpose: frontend.name,
        });
        frontends.chain([statistics]).collect()
    }

    /// Includes the Kubernetes programs if they are installed as packages.
    fn packages(&self, node: &SpecNode, artifacts: &[ArtifactRef]) -> Vec<String> {
        let spec = &self.record.spec;
        let mut packages = desired::packages(spec, node);
        let packaged = |name: &str| artifacts.iter().any(|artifact| artifact.package == name);
        if spec.has_kubelet(&node.config) && (spec.apt.is_some() || packaged(PROGRAMS[0])) {
            packages.extend(PROGRAMS);
        }
        packages.into_iter().map(str::to_owned).collect()
    }

    pub fn install(&self, node: &SpecNode, markers: &DesiredMarkers, images_only: bool) -> Action {
        Action::Install(match images_only {
            true => self.installation(node, markers, true),
            false => self.installation(&self.to_install(node), markers, false),
        })
    }

    pub fn installation(
        &self,
        node: &SpecNode,
        markers: &DesiredMarkers,
        images_only: bool,
    ) -> Install {
        let spec = &self.record.spec;
        let container = node.config.member || node.config.worker;
        let artifacts = self.artifacts(node);
        let mut containerd = spec.containerd.clone().filter(|_| container);
        if let Some(containerd) = containerd.as_mut().filter(|it| it.sandbox_image.is_empty()) {
            containerd.sandbox_image = images::pause_image(spec, &artifacts).unwrap_or_default();
        }
        Install {
            digest: markers.install.0.clone(),
            packages: self.packages(node, &artifacts),
            artifacts,
            apt: apt::source(spec),
            hold: spec.hold,
            unheld_packages: self.unheld_packages(node),
            optional_packages: desired::optional_packages(node),
            containerd,
            images_digest: markers.images.0.clone(),
            images_only,
            sealed_access: !images_only && access::for_node(spec, &node.config).is_some(),
            packages_digest: markers.packages.0.clone(),
            ..Install::default()
        }
    }
}

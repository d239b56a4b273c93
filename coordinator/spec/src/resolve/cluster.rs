//! Resolves the cluster-wide settings: version, networking and certificate names.

use super::documents::Document;
use super::{Resolver, SpecNode};
use crate::address;
use crate::file::Kubernetes;
use crate::kubeadm::managed;
use crate::subnets::{self, Subnets, has_address, is_subnets, overlap};
use crate::syntax::is_word;
use quorate_proto::check::is_ignored;
use quorate_proto::releases::{self, Minor};
use quorate_proto::token::is_dns_name;
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Endpoint, Problem};
use std::net::IpAddr;

impl Resolver<'_> {
    pub(super) fn cluster(
        &mut self,
        nodes: &[SpecNode],
        endpoint: Endpoint,
        texts: &[String],
        documents: &[Document],
    ) -> ClusterConfig {
        let kubernetes = &self.with_networking(documents);
        self.check_kubernetes(kubernetes, documents);
        let subnets = self.subnets(kubernetes, nodes, texts, documents);

        let mut names = Vec::new();
        for name in &self.file.certificate_names {
            match address::parse_host(name) {
                Ok(name) => names.push(name),
                Err(error) => self.report("certificateNames", error),
            }
        }
        ClusterConfig {
            name: self.file.name.clone(),
            distribution: self.distribution() as i32,
            version: self.version(),
            endpoint: Some(endpoint),
            extra_names: names,
            pod_subnet: subnets.pods,
            service_subnet: subnets.services,
            dns_domain: kubernetes
                .dns_domain
                .clone()
                .unwrap_or_else(|| "cluster.local".into()),
            kubeadm_documents: texts.to_vec(),
            ignore_preflight_errors: self.file.ignore_preflight_errors.clone(),
            token_ttl: "15m".into(),

            node_local: self.node_local(),
            containerd_version: kubernetes.containerd.version.clone().unwrap_or_default(),
            ..ClusterConfig::default()
        }
    }

    /// The `kubernetes` section with the subnets and the DNS domain that kubeadm will use. A ClusterConfiguration can set them where the
    /// file does not. If both do and they differ, that is reported with the documents.
    fn with_networking(&self, documents: &[Document]) -> Kubernetes {
        let mut kubernetes = self.file.kubernetes.clone();
        for (field, value) in [
            ("podSubnet", &mut kubernetes.pod_subnet),
            ("serviceSubnet", &mut kubernetes.service_subnet),
            ("dnsDomain", &mut kubernetes.dns_domain),
        ] {
            let documents = documents.iter().map(|it| (it.kind, &it.value));
            let own = value.take().map(|it| it.replace(", ", ","));
            *value = managed::networking(documents, field).or(own);
        }
        kubernetes
    }

    /// Where a subnet or the DNS domain is set: in the last ClusterConfiguration that has it, or else in the `kubernetes` section.
    fn networking_place(&self, documents: &[Document], field: &str) -> String {
        let sets_it = |it: &&Document| {
            managed::networking(std::iter::once((it.kind, &it.value)), field).is_some()
        };
        match documents.iter().rfind(sets_it) {
            Some(Document { location, .. }) => {
                format!("{location}, ClusterConfiguration networking.{field}")
            }
            None => self.origin.place(&format!("kubernetes.{field}")),
        }
    }

    /// A standalone etcd cluster has no pods or services.
    fn subnets(
        &mut self,
        kubernetes: &Kubernetes,
        nodes: &[SpecNode],
        texts: &[String],
        documents: &[Document],
    ) -> Subnets {
        let has_api = self.file.distribution.has_kubernetes();
        let members = nodes.iter().filter(|node| has_api && node.config.member);
        let addresses: Vec<IpAddr> = members
            .filter_map(|node| node.config.address.parse().ok())
            .collect();
        let subnets = Subnets::new(kubernetes, &addresses);
        let wrong = subnets.mismatch(&addresses);
        if let Some((field, what)) = wrong.or_else(|| subnets.invalid_size(texts)) {
            self.report_at(self.networking_place(documents, field), what);
        }
        if has_api {
            self.check_overlaps(&subnets, nodes, documents);
        }
        subnets
    }

    /// Reports the preflight errors that are evident from the file alone. `ignorePreflightErrors` applies here too.
    fn check_overlaps(&mut self, subnets: &Subnets, nodes: &[SpecNode], documents: &[Document]) {
        let Subnets { pods, services } = subnets;
        let node_in = |subnet: &str| {
            let configs = nodes.iter().map(|node| &node.config);
            let mut configs = configs.filter(|node| node.member || node.worker);
            let node = configs.find(|node| has_address(subnet, &node.address))?;
            Some(format!(
                "{subnet} contains {}, the address of {}",
                node.address, node.name
            ))
        };
        let both = overlap(pods, services)
            .then(|| format!("{pods} overlaps the service subnet {services}"));
        for (check, field, what) in [
            (CheckName::Subnets, "podSubnet", both),
            (CheckName::PodSubnet, "podSubnet", node_in(pods)),
            (CheckName::ServiceSubnet, "serviceSubnet", node_in(services)),
        ] {
            if let Some(what) = what
                && !is_ignored(&self.file.ignore_preflight_errors, check)
            {
                let problem = Problem::new(Code::FileInvalid, what)
                    .at(self.networking_place(documents, field))
                    .next(format!(
                        "choose another subnet or address, or add {check} to ignorePreflightErrors"
                    ));
                self.findings.mistakes.push(problem);
            }
        }
    }

    fn check_kubernetes(&mut self, kubernetes: &Kubernetes, documents: &[Document]) {
        let subnets = [
            (
                "podSubnet",
                kubernetes
                    .pod_subnet
                    .as_ref()
                    .filter(|it| *it != subnets::NONE),
            ),
            ("serviceSubnet", kubernetes.service_subnet.as_ref()),
        ];
        for (field, text) in subnets {
            if let Some(text) = text.filter(|text| !is_subnets(text)) {
                let place = self.networking_place(documents, field);
                self.report_at(place, format!("{text:?} is not a CIDR such as 10.244.0.0/16, or an IPv4 and an IPv6 CIDR separated by a comma"));
            }
        }
        if let Some(domain) = kubernetes.dns_domain.as_ref().filter(|d| !is_dns_name(d)) {
            self.report_at(
                self.networking_place(documents, "dnsDomain"),
                format!("{domain:?} is not a lower-case DNS name"),
            );
        }
        if let Some(version) = &kubernetes.containerd.version
            && !(is_word(version, b".+~:-")
                && version.starts_with(|it: char| it.is_ascii_digit())
                && version.matches('.').count() >= 2)
        {
            self.report(
                "kubernetes.containerd.version",
                format!("{version:?} is not a full version such as 1.7.24"),
            );
        }
        if let Some(image) = &kubernetes.containerd.sandbox_image
            && !crate::images::is_name(image)
        {
            self.report(
                "kubernetes.containerd.sandboxImage",
                format!("{image:?} is not an image reference such as registry.k8s.io/pause:3.10"),
            );
        }
        for name in &self.file.ignore_preflight_errors {
            if !is_word(name, b"._-") {
                self.report(
                    "ignorePreflightErrors",
                    format!("{name:?} is not a valid preflight check name"),
                );
            }
        }
    }

    fn version(&mut self) -> String {
        let Some(version) = self.file.version.clone() else {
            if self.file.distribution.has_kubernetes() {
                self.report(
                    "version",
                    "the Kubernetes version is required, such as v1.33.13",
                );
            }
            return String::new();
        };
        if !self.file.distribution.has_kubernetes() {
            if !is_word(&version, b".+~:-") {
                self.report(
                    "version",
                    format!("{version:?} is not a version such as 3.5.21"),
                );
            }
            return version;
        }
        match releases::parse_exact(&version) {
            Some((minor @ Minor(1, _), Some(_)))
                if releases::known_minors().any(|it| it <= minor) => {}
            Some((Minor(1, _), Some(_))) => self.report(
                "version",
                format!("{version} is not supported: the minimum Kubernetes version is 1.31"),
            ),
            _ => self.report(
                "version",
                format!("{version:?} is not a full version such as v1.33.13"),
            ),
        }
        format!("v{}", version.trim_start_matches('v'))
    }

    pub(super) fn document_texts(&mut self) -> Vec<String> {
        let mut documents: Vec<String> = self.file.kubernetes.config.iter().cloned().collect();
        for path in &self.file.kubernetes.config_files {
            let text = self.attachment("kubernetes.configFiles", path);
            documents.push(text);
        }
        documents
    }
}

//! A node's own part of its report.

use crate::Node;
use crate::kubeadm::{StaticPod, host_port};
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::v1::*;

impl<X> Node<X> {
    pub(crate) fn certificate(&self) -> CertificateInfo {
        CertificateInfo {
            not_before_unix: self.issued_unix - quorate_pki::SKEW.as_secs().cast_signed(),
            not_after_unix: self.expires_unix(),
            renewable: self.etcd.data.is_some() || !self.kubeadm.etcd_servers.is_empty(),
            ..CertificateInfo::default()
        }
    }

    pub(crate) fn fingerprint(&self) -> String {
        format!("{}-{}", self.name, self.kubeadm.serial)
    }

    pub(crate) fn serving_certificate(&self) -> Option<ServingCertificate> {
        let listens = match self.kubeadm.kubelet {
            Some(_) => self.kubeadm.runs(StaticPod::ApiServer),
            None => self.etcd.runs(),
        };
        listens.then(|| ServingCertificate {
            names: self.serving.iter().cloned().collect(),
            fingerprint: self.fingerprint(),
            ..ServingCertificate::default()
        })
    }

    /// The components of a control plane use their local API server. Only its `admin.conf` follows the endpoint.
    pub(crate) fn endpoint_references(&self) -> Vec<EndpointRef> {
        let reference = |file: &str, kind: EndpointRefKind, value: &str| EndpointRef {
            location: format!("/etc/kubernetes/{file}.conf"),
            value: value.to_owned(),
            kind: kind.into(),
        };
        let follows = |file| reference(file, EndpointRefKind::Follows, &self.kubeadm.endpoint);
        let local = |file| {
            reference(
                file,
                EndpointRefKind::Local,
                &format!("{}:6443", self.address),
            )
        };
        match self.kubeadm.kubelet {
            None => Vec::new(),
            Some(_) if !self.has_ca => vec![follows("kubelet")],
            Some(_) => vec![
                follows("admin"),
                match self.kubeadm.endpoint.starts_with(LOCAL_PROXY.0) {
                    true => follows("kubelet"),
                    false => local("kubelet"),
                },
                local("controller-manager"),
                local("scheduler"),
            ],
        }
    }

    /// A worker's kubelet and every kube-proxy keep one connection each.
    pub(crate) fn dial_count(&self, endpoint: &Endpoint) -> DialCount {
        let kubeadm = &self.kubeadm;
        let watched = host_port(Some(endpoint));
        let kubelet = (!self.has_ca && kubeadm.endpoint == watched).then_some("kubelet");
        let proxy = (kubeadm.proxy_endpoint == watched).then_some("kube-proxy");
        let programs: Vec<String> = kubelet.into_iter().chain(proxy).map(Into::into).collect();
        DialCount {
            endpoint: Some(endpoint.clone()),
            established: programs.len() as u32,
            programs,
        }
    }
}

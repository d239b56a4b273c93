//! The differences between testing an etcd cluster and a Kubernetes cluster.

use super::names::{CLUSTER, MEMBERS};
use crate::lab::{Host, Lab};
use crate::product::{Fleet, file, kubernetes};
use anyhow::{Result, ensure};
use std::num::NonZeroUsize;

const PACKAGES: [&str; 3] = ["etcd-server", "etcd-client", "haproxy"];
/// etcd labs are idle most of the time.
const ETCD_LABS: NonZeroUsize = NonZeroUsize::new(4).unwrap();

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Distribution {
    Etcd,
    /// The lab's own Kubernetes, or the folder that QUORATE_KUBERNETES names
    Kubeadm,
}

impl Distribution {
    pub fn name(self) -> &'static str {
        match self {
            Distribution::Etcd => "etcd",
            Distribution::Kubeadm => "kubeadm",
        }
    }

    /// How many labs two cores can run in parallel.
    pub fn labs(self) -> NonZeroUsize {
        match self {
            Distribution::Etcd => ETCD_LABS,
            Distribution::Kubeadm => NonZeroUsize::MIN,
        }
    }

    pub(super) fn port(self) -> u16 {
        match self {
            Distribution::Etcd => 2379,
            Distribution::Kubeadm => 6443,
        }
    }

    /// Whether restoring a saved disk removes a cluster completely. containerd's and the kubelet's directories are not
    /// on that disk.
    pub(super) fn rewinds(self) -> bool {
        self == Distribution::Etcd
    }

    /// Enrolled hosts, and a coordinator with the artifacts that they need.
    pub(super) fn fleet(self, lab: Lab, nodes: &[&str]) -> Result<Fleet> {
        match self {
            Distribution::Etcd => {
                let debs = lab.debs(&PACKAGES)?;
                let fleet = Fleet::new(lab, nodes)?;
                fleet.add_artifacts(&debs)?;
                Ok(fleet)
            }
            Distribution::Kubeadm => kubernetes::fleet(lab, nodes),
        }
    }

    pub(super) fn file(
        self,
        fleet: &Fleet,
        endpoint: &str,
        members: &[&str],
        balancers: &[&str],
    ) -> Result<String> {
        let at = Some(endpoint);
        let hosts = |names: &[&str]| -> Result<Vec<&Host>> {
            names.iter().map(|it| fleet.node(it)).collect()
        };
        match self {
            Distribution::Etcd => Ok(file::etcd_at(
                CLUSTER,
                at,
                &hosts(members)?,
                &hosts(balancers)?,
            )),
            Distribution::Kubeadm => {
                kubernetes::file_at(fleet, CLUSTER, at, members, &[], balancers)
            }
        }
    }

    /// With Kubernetes, checks that exactly these nodes exist and that all are Ready, schedulable and labelled.
    pub(super) fn consists_of(self, fleet: &Fleet, members: &[&str]) -> Result<()> {
        if self == Distribution::Etcd {
            return Ok(());
        }
        let host = fleet.node(MEMBERS[0])?;
        let bare = kubernetes::kubectl(
            host,
            &["get", "nodes", "-l", "!topology.kubernetes.io/zone"],
        )?;
        ensure!(bare.is_empty(), "without a zone: {bare}");
        let listed = kubernetes::kubectl(host, &["get", "nodes", "--no-headers"])?;
        let nodes = listed
            .lines()
            .map(|it| it.split_whitespace().take(3).collect::<Vec<_>>());
        ensure!(
            nodes.eq(members.iter().map(|it| [*it, "Ready", "control-plane"])),
            "{listed}"
        );
        Ok(())
    }
}

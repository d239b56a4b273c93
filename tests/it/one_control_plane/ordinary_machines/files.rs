//! The cluster file, as a user might write it.

use crate::support::fleets::CLUSTER;
use anyhow::Result;
use quorate_tests::kit;
use quorate_tests::product::{Fleet, kubernetes};

/// kubeadm's older API, in which extra arguments are a map.
const V1BETA3: &str = "\
apiVersion: kubeadm.k8s.io/v1beta3
kind: InitConfiguration
nodeRegistration: {criSocket: 'unix:///var/run/containerd/containerd.sock'}
---
apiVersion: kubeadm.k8s.io/v1beta3
kind: ClusterConfiguration
apiServer:
  extraArgs: {audit-log-maxage: '7'}
";

/// The cluster's file, with these kubeadm documents beside the lab's own settings.
pub fn file_with(fleet: &Fleet, documents: &str) -> Result<String> {
    let version = kit::version(&kit::folder()?)?;
    let n1 = fleet.node("n1")?.ip();
    let config = format!("{}\n---\n{documents}", kubernetes::lab_config().trim());
    let config = config.replace('\n', "\n    ");
    Ok(format!(
        "name: {CLUSTER}
distribution: kubeadm
version: {version}
endpoint: https://{n1}:6443
ignorePreflightErrors: [SystemVerification, KernelModules, EtcdDiskLatency]
nodes:
  - {{name: n1, roles: [master, worker]}}
  - {{name: w1, roles: [worker], taints: ['tier=app:PreferNoSchedule']}}
kubernetes:
  addons: [cni.yaml]
  serviceSubnet: 10.96.0.0/12
  containerd: {{restrictOomScoreAdj: true}}
  config: |
    {config}
"
    ))
}

pub fn file(fleet: &Fleet) -> Result<String> {
    file_with(fleet, V1BETA3)
}

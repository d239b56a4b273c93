//! A control plane for one test. It ends with the test.

use super::agent::Agent;
use super::client::{Client, NODES, STORAGE_CLASSES, VOLUMES};
use super::kubelet::Kubelet;
use super::servers::Servers;
use anyhow::Result;
use quorate_agent::paths::Paths;
use quorate_tests::kit::programs::{self, Programs};
use serde_json::json;
use tempfile::TempDir;

/// The fields are dropped in this order.
pub struct Cluster {
    pub api: Client,
    /// The agent of the control plane.
    pub agent: Agent,
    pub paths: Paths,
    pub programs: Programs,
    kubelet: Option<Kubelet>,
    servers: Servers,
    _root: TempDir,
}

impl Cluster {
    /// Only etcd and the API server, so nothing acts on the objects.
    pub fn without_controllers() -> Result<Self> {
        let programs = programs::fetch()?;
        let root = tempfile::tempdir()?;
        let paths = Paths::under(root.path());
        let servers = Servers::start(&programs, &paths)?;
        Ok(Cluster {
            api: Client::new(&paths)?,
            agent: Agent::install(&programs, &paths)?,
            paths,
            programs,
            kubelet: None,
            servers,
            _root: root,
        })
    }

    /// With the controller manager, and with the node `n1`, on which a [`Kubelet`] plays the pods.
    pub fn start() -> Result<Self> {
        let mut cluster = Cluster::without_controllers()?;
        cluster.start_controllers()?;
        Ok(cluster)
    }

    /// Adds what [`Cluster::without_controllers`] lacks.
    pub fn start_controllers(&mut self) -> Result<()> {
        self.servers
            .start_controllers(&self.programs, &self.paths)?;
        self.add_node("n1")?;
        self.kubelet = Some(Kubelet::start(&self.paths)?);
        Ok(())
    }

    /// A free volume of 1 GiB. Its class, unless that is empty, provisions nothing and lets claims grow.
    pub fn add_volume(&self, name: &str, class: &str) -> Result<()> {
        let classes = self.api.all(STORAGE_CLASSES);
        if !class.is_empty() && !classes.has(class)? {
            classes.create(&json!({
                "metadata": {"name": class},
                "provisioner": "kubernetes.io/no-provisioner",
                "allowVolumeExpansion": true,
            }))?;
        }
        let spec = json!({
            "storageClassName": class,
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "hostPath": {"path": format!("/srv/{name}")},
        });
        let volume = json!({"metadata": {"name": name}, "spec": spec});
        self.api.all(VOLUMES).create(&volume).map(drop)
    }

    /// The Node is ready. It has no address, so nothing tries to reach its kubelet.
    pub fn add_node(&self, name: &str) -> Result<()> {
        let node = json!({
            "metadata": {"name": name},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        self.api.all(NODES).create(&node).map(drop)
    }
}

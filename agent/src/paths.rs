//! The paths on a host. They share one root, so that a test can move them all into a temporary directory.

use crate::instance::Instance;
use quorate_proto::environment::PROGRAM_FOLDERS;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub const KUBELET: &str = "/var/lib/kubelet";

#[derive(Clone, Debug)]
pub struct Paths {
    root: PathBuf,
    instance: Instance,
}

impl Default for Paths {
    fn default() -> Self {
        Paths::under("/")
    }
}

impl Paths {
    pub fn under(root: impl Into<PathBuf>) -> Self {
        Paths {
            root: root.into(),
            instance: Instance::current(),
        }
    }

    /// The paths of another agent on this machine.
    pub fn of(&self, instance: Instance) -> Self {
        Paths {
            instance,
            ..self.clone()
        }
    }

    /// Resolves an absolute host path under this root.
    pub fn at(&self, absolute: &str) -> PathBuf {
        self.root.join(
            self.instance
                .locate(absolute)
                .to_string_lossy()
                .trim_start_matches('/'),
        )
    }

    /// The inverse of [`Paths::at`]. Returns the path as a user on the host sees it.
    pub fn on_host(&self, path: &Path) -> String {
        let inside = path.strip_prefix(&self.root).unwrap_or(path);
        format!("/{}", inside.display())
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The agent's own state: identity, journal, completion markers and cached artifacts.
    pub fn state(&self) -> PathBuf {
        self.at("/var/lib/quorate-agent")
    }

    /// The programs that the agent keeps for its own use. /var and /run may be mounted without the right to execute.
    pub fn own_programs(&self) -> PathBuf {
        let state = self.state();
        let agent = state.file_name().unwrap_or_default();
        self.at("/usr/local/lib").join(agent)
    }

    /// The value of `PATH` under this root.
    pub fn search_path(&self) -> OsString {
        std::env::join_paths(PROGRAM_FOLDERS.map(|folder| self.at(folder))).unwrap_or_default()
    }

    pub fn identity(&self) -> PathBuf {
        self.state().join("identity")
    }

    pub fn journal(&self) -> PathBuf {
        self.state().join("orders")
    }

    pub fn artifacts(&self) -> PathBuf {
        self.state().join("artifacts")
    }

    /// What backups remember, with one directory per claim.
    pub fn backup_caches(&self) -> PathBuf {
        self.state().join("backups")
    }

    /// etcd snapshots, with one directory per cluster.
    pub fn snapshots(&self) -> PathBuf {
        self.state().join("snapshots")
    }

    pub fn markers(&self) -> PathBuf {
        self.state().join("marks.json")
    }

    /// Digests of the programs that were installed as plain files.
    pub fn programs(&self) -> PathBuf {
        self.state().join("programs.json")
    }

    /// The list of the cluster file's `files` that this node has. It exists only while there are any.
    pub fn written_files(&self) -> PathBuf {
        self.state().join("files.json")
    }

    /// A tmpfs directory. Among other things, it passes the secrets of an order to its unit.
    pub fn runtime(&self) -> PathBuf {
        self.at("/run/quorate-agent")
    }

    pub fn kubernetes_folder(&self) -> PathBuf {
        self.at("/etc/kubernetes")
    }

    pub fn kubernetes(&self, file: &str) -> PathBuf {
        self.kubernetes_folder().join(file)
    }

    pub fn pki(&self) -> PathBuf {
        self.kubernetes("pki")
    }

    /// Where kubeadm creates certificates before they are installed.
    pub fn staged_pki(&self) -> PathBuf {
        self.kubernetes(".quorate-pki")
    }

    pub fn manifests(&self) -> PathBuf {
        self.kubernetes("manifests")
    }

    pub fn manifest(&self, file: &str) -> PathBuf {
        self.manifests().join(file)
    }

    pub fn kubelet(&self, file: &str) -> PathBuf {
        self.at(KUBELET).join(file)
    }

    /// The file that records which member this node's etcd data belongs to.
    pub fn member_record(&self) -> PathBuf {
        self.state().join("kubeadm-member.json")
    }

    pub fn etcd_manifest(&self) -> PathBuf {
        self.kubernetes("manifests/etcd.yaml")
    }

    /// The certificates of a standalone etcd cluster. kubeadm keeps its certificates in /etc/kubernetes/pki.
    pub fn etcd_pki(&self) -> PathBuf {
        self.at("/etc/quorate/etcd/pki")
    }
}

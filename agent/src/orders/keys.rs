//! The orders of a key rotation. [`create`] and [`servers`] handle the key files, and the others carry the result to what depends on them.

pub mod create;
pub mod kubelet;
mod leaves;
pub mod objects;
pub mod servers;
pub mod survey;
#[cfg(test)]
pub mod tests;

use crate::context::{Context, Distro, malformed};
use crate::etcd::standalone;
use crate::kubeadm::{encryption, ownership};
use quorate_proto::v1::{ClusterKey, Code, Problem, RotateKeys};
use std::path::{Path, PathBuf};

/// Called before a file is replaced.
type Keep<'a> = &'a mut (dyn FnMut(&Path) -> Result<(), Problem> + Send);

/// The files of one of the cluster's keys, by path below kubeadm's pki directory.
#[derive(Clone, Copy)]
struct KeyFiles {
    key: ClusterKey,
    /// It lists what is accepted.
    bundle: &'static str,
    /// It signs. An encryption key has no such part.
    private: Option<&'static str>,
    /// The API server's flag that names the bundle.
    flag: &'static str,
}

impl KeyFiles {
    fn of(order: &RotateKeys) -> Result<Vec<Self>, Problem> {
        let files = |number: &i32| {
            let key = ClusterKey::try_from(*number).unwrap_or_default();
            let (bundle, private, flag) = match key {
                ClusterKey::KubernetesCa => ("ca.crt", Some("ca.key"), "--client-ca-file"),
                ClusterKey::EtcdCa => ("etcd/ca.crt", Some("etcd/ca.key"), "--etcd-cafile"),
                ClusterKey::FrontProxyCa => (
                    "front-proxy-ca.crt",
                    Some("front-proxy-ca.key"),
                    "--requestheader-client-ca-file",
                ),
                ClusterKey::ServiceAccount => {
                    ("sa.pub", Some("sa.key"), "--service-account-key-file")
                }
                ClusterKey::Encryption => (encryption::FILE, None, "--encryption-provider-config"),
                ClusterKey::Unspecified => {
                    return Err(malformed(format!(
                        "this agent knows no key number {number}"
                    )));
                }
            };
            Ok(KeyFiles {
                key,
                bundle,
                private,
                flag,
            })
        };
        order.keys.iter().map(files).collect()
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        [self.bundle].into_iter().chain(self.private)
    }
}

/// The directory in which a server keeps its keys.
struct Pki {
    folder: PathBuf,
    distro: Distro,
}

impl Pki {
    fn of(context: &Context) -> Result<Self, Problem> {
        let distro = context.distro()?;
        let folder = match distro {
            Distro::Kubeadm => ownership::require(context).map(|()| context.paths.pki()),
            Distro::Etcd => {
                standalone::ownership::require(context).map(|_| context.paths.etcd_pki())
            }
        }?;
        Ok(Pki { folder, distro })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(match self.distro {
            Distro::Kubeadm => name,
            Distro::Etcd => name.trim_start_matches("etcd/"),
        })
    }

    /// The keys of the order that this server has.
    fn keys(&self, order: &RotateKeys) -> Result<Vec<KeyFiles>, Problem> {
        let mut keys = KeyFiles::of(order)?;
        keys.retain(|it| self.distro == Distro::Kubeadm || it.key == ClusterKey::EtcdCa);
        Ok(keys)
    }
}

fn missing_keys() -> Problem {
    Problem::new(
        Code::KeyRotation,
        "this node does not have the new keys of the rotation",
    )
    .next("remove the node, and join it again")
}

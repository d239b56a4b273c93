//! The programs that the API tests run as plain processes.

use super::{VERSION, conda, etcd, helm};
use crate::lab::cache;
use anyhow::Result;
use std::path::PathBuf;

pub struct Programs {
    pub etcd: PathBuf,
    pub api_server: PathBuf,
    pub controller_manager: PathBuf,
    pub kubectl: PathBuf,
    pub helm_3: PathBuf,
    pub helm_4: PathBuf,
}

/// Downloads them on first use.
pub fn fetch() -> Result<Programs> {
    let server = format!("kubernetes-server={VERSION}");
    let client = format!("kubernetes-client={VERSION}");
    let packages = [server.as_str(), client.as_str()];
    let folder = cache::folder("control-plane", &packages, |out| {
        conda::install(&out.join("env"), &packages)
    })?;
    let kubernetes = folder.join("env/bin");
    Ok(Programs {
        etcd: etcd::program()?,
        api_server: kubernetes.join("kube-apiserver"),
        controller_manager: kubernetes.join("kube-controller-manager"),
        kubectl: kubernetes.join("kubectl"),
        helm_3: helm("3.19")?,
        helm_4: helm("4.2")?,
    })
}

//! The `files` section: files that quorate puts on the nodes of a role. Their content is secret.

use super::FieldError;
use super::file::{self, Role, Secret};
use quorate_proto::v1::NodeConfig;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// The files travel in one message with an order, which also lists the node's artifacts.
const MAX_TOTAL_BYTES: usize = 1024 * 1024;
const DEFAULT_MODE: u32 = 0o600;
/// What quorate, kubeadm or the kernel writes. A directory stands for everything in it.
const OWNED: &[&str] = &[
    "/dev",
    "/proc",
    "/sys",
    "/etc/containerd/config.toml",
    "/etc/default/etcd",
    "/etc/haproxy/haproxy.cfg",
    "/etc/keepalived/keepalived.conf",
    "/etc/kubernetes/admin.conf",
    "/etc/kubernetes/bootstrap-kubelet.conf",
    "/etc/kubernetes/controller-manager.conf",
    "/etc/kubernetes/kubelet.conf",
    "/etc/kubernetes/manifests",
    "/etc/kubernetes/pki/etcd",
    "/etc/kubernetes/scheduler.conf",
    "/etc/kubernetes/super-admin.conf",
    "/etc/kubernetes/tmp",
    "/etc/etcd/pki",
    "/var/lib/etcd",
    "/var/lib/kubelet/config.yaml",
    "/var/lib/kubelet/instance-config.yaml",
    "/var/lib/kubelet/kubeadm-flags.env",
    "/var/lib/kubelet/pki",
];
/// kubeadm's keys and certificates, without their extensions. Other files may be put beside them.
const PKI: [&str; 7] = [
    "apiserver",
    "apiserver-etcd-client",
    "apiserver-kubelet-client",
    "ca",
    "front-proxy-ca",
    "front-proxy-client",
    "sa",
];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpecFile {
    pub path: String,
    pub mode: u32,
    pub content: Secret,
    /// It is for the control planes, or for the members of a standalone etcd.
    pub members: bool,
    pub workers: bool,
}

impl SpecFile {
    pub fn is_for(&self, node: &NodeConfig) -> bool {
        (self.members && node.member) || (self.workers && node.worker)
    }
}

/// Returns the files sorted by path, so that their order in the cluster file makes no difference.
pub fn resolve(
    entries: &[file::NodeFile],
    attachments: &BTreeMap<String, String>,
    kubernetes: bool,
) -> Result<Vec<SpecFile>, FieldError> {
    let mut files: Vec<SpecFile> = Vec::new();
    for entry in entries {
        let invalid = |what: &str| ("files", format!("{:?} {what}", entry.path));
        let file = resolve_one(entry, attachments, kubernetes).map_err(invalid)?;
        let nested = |a: &str, b: &str| Path::new(a).starts_with(b);
        if files
            .iter()
            .any(|it| nested(&it.path, &file.path) || nested(&file.path, &it.path))
        {
            return Err(invalid(
                "is listed twice, or as both a file and a directory",
            ));
        }
        files.push(file);
    }
    if files.iter().map(|it| it.content.0.len()).sum::<usize>() > MAX_TOTAL_BYTES {
        return Err((
            "files",
            "the files are larger than 1 MiB in total".to_owned(),
        ));
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

fn resolve_one(
    entry: &file::NodeFile,
    attachments: &BTreeMap<String, String>,
    kubernetes: bool,
) -> Result<SpecFile, &'static str> {
    check_path(&entry.path)?;
    let content = match (&entry.source, &entry.content) {
        (Some(source), None) => {
            let text = attachments.get(source);
            Secret(
                text.ok_or("has a source that was not sent with the cluster file")?
                    .clone(),
            )
        }
        (None, Some(content)) => content.clone(),
        (Some(_), Some(_)) | (None, None) => return Err("needs either source or content"),
    };
    let mode = entry.mode.as_ref().map_or(Some(DEFAULT_MODE), |text| {
        u32::from_str_radix(text, 8).ok().filter(|it| *it <= 0o777)
    });
    let (member, allowed, expected): (_, &[Role], _) = match kubernetes {
        true => (
            Role::ControlPlane,
            &[Role::ControlPlane, Role::Worker],
            "needs the roles control-plane, worker or both",
        ),
        false => (
            Role::Etcd,
            &[Role::Etcd],
            "needs the role etcd and no other",
        ),
    };
    if entry.roles.is_empty() || !entry.roles.iter().all(|it| allowed.contains(it)) {
        return Err(expected);
    }
    Ok(SpecFile {
        path: entry.path.clone(),
        mode: mode.ok_or("needs an octal mode up to \"0777\", such as \"0600\"")?,
        content,
        members: entry.roles.contains(&member),
        workers: entry.roles.contains(&Role::Worker),
    })
}

fn check_path(text: &str) -> Result<(), &'static str> {
    let is_plain =
        |part: &str| !["", ".", ".."].contains(&part) && !part.contains(char::is_control);
    if !text
        .strip_prefix('/')
        .is_some_and(|it| it.split('/').all(is_plain))
    {
        return Err("is not an absolute path without empty, . or .. parts");
    }
    let path = Path::new(text);
    let is_pki = path.parent() == Some(Path::new("/etc/kubernetes/pki"))
        && path
            .file_stem()
            .is_some_and(|stem| PKI.iter().any(|it| stem == *it));
    let is_owned = OWNED
        .iter()
        .any(|it| path.starts_with(it) || Path::new(it).starts_with(path));
    match is_pki || is_owned || text.contains("quorate") {
        true => Err("belongs to quorate, kubeadm or the kernel; choose another path"),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_normalized_and_unmanaged_paths_are_accepted() {
        for path in [
            "/etc/kubernetes/audit.yaml",
            "/etc/kubernetes/pki/oidc-ca.crt",
        ] {
            assert_eq!(check_path(path), Ok(()), "{path}");
        }
        for path in [
            "audit.yaml",
            "/",
            "/etc//a",
            "/etc/a/",
            "/etc/a/../b",
            "/etc/kubernetes",
            "/etc/kubernetes/pki/ca.key",
            "/etc/kubernetes/manifests/etcd.yaml",
            "/var/lib/quorate-agent/a",
        ] {
            assert!(check_path(path).is_err(), "{path}");
        }
    }
}

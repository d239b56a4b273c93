//! Finds the files on this node that refer to an API server.

use crate::host::files;
use crate::kubeadm::pending_restarts;
use crate::kubernetes::endpoint::{
    HostPort, KUBECONFIGS, ROOT_KUBECONFIG, format_host_port, is_local_proxy, kind, mentions,
};
use crate::kubernetes::kubeconfig::{current_server, split_url};
use crate::paths::Paths;
use quorate_proto::v1::{Code, EndpointRef, EndpointRefKind, Problem};
use std::fs;
use std::path::{Path, PathBuf};

/// The most files read in one directory. kubeadm has five static pods and as many kubeconfigs.
const MAX_FILES: usize = 64;
/// A larger file is neither a kubeconfig nor a manifest.
const MAX_BYTES: u64 = 1024 * 1024;
/// Reported instead of an address. A component that reads the file only at startup may use the old address until it is restarted.
const RESTART_PENDING: &str = "changed since it was last read";

/// Returns the references and the first read error. Manifests are searched for `watched` and for the endpoints in the kubeconfigs.
pub fn find(
    paths: &Paths,
    own: Option<&HostPort>,
    watched: &[HostPort],
) -> (Vec<EndpointRef>, Option<Problem>) {
    let mut found = Vec::new();
    let mut problem = None;
    for file in kubeconfigs(paths) {
        match kubeconfig_reference(paths, &file, own) {
            Ok(reference) => found.extend(reference),
            Err(unreadable) => problem = problem.or(Some(unreadable)),
        }
    }
    let mut wanted: Vec<HostPort> = watched.to_vec();
    wanted.extend(found.iter().filter_map(super::followed));
    // The node's own addresses are expected in its manifests.
    wanted.retain(|location| Some(location) != own && !is_local_proxy(location));
    wanted.sort_unstable();
    wanted.dedup();
    found.extend(in_manifests(paths, &wanted));
    match pending_restarts::load(paths) {
        Ok(due) => found.extend(due.iter().map(|name| restart_pending(name))),
        Err(unreadable) => problem = problem.or(Some(unreadable)),
    }
    (found, problem)
}

fn restart_pending(name: &str) -> EndpointRef {
    EndpointRef {
        location: format!("/etc/kubernetes/{name}"),
        value: RESTART_PENDING.to_owned(),
        kind: EndpointRefKind::Follows as i32,
    }
}

fn kubeconfigs(paths: &Paths) -> Vec<PathBuf> {
    let folder = paths.kubernetes_folder();
    let mut files: Vec<PathBuf> = KUBECONFIGS.iter().map(|name| folder.join(name)).collect();
    for file in list_files(&folder, "conf") {
        if !files.contains(&file) {
            files.push(file);
        }
    }
    files.push(paths.at(ROOT_KUBECONFIG));
    files
}

fn kubeconfig_reference(
    paths: &Paths,
    file: &Path,
    own: Option<&HostPort>,
) -> Result<Option<EndpointRef>, Problem> {
    let location = paths.on_host(file);
    let Some(bytes) = files::read_optional(file)? else {
        return Ok(None);
    };
    let bytes = zeroize::Zeroizing::new(bytes);
    let name = file
        .file_name()
        .and_then(|it| it.to_str())
        .unwrap_or_default();
    let user = location == ROOT_KUBECONFIG;
    let server = std::str::from_utf8(&bytes)
        .map_err(|_| "it is not valid UTF-8".to_owned())
        .and_then(current_server);
    let server = match server {
        Ok(url) => split_url(&url),
        // Not every file that ends in .conf is a kubeconfig.
        Err(_) if !user && !KUBECONFIGS.contains(&name) => return Ok(None),
        Err(reason) => {
            return Err(Problem::new(
                Code::Kubeconfig,
                format!("cannot use a kubeconfig: {reason}"),
            )
            .at(location)
            .because("the file was edited by hand or truncated"));
        }
    };
    Ok(server.map(|server| EndpointRef {
        location,
        kind: match user {
            true => EndpointRefKind::User,
            false => kind(name, &server, own),
        } as i32,
        value: format_host_port(&server),
    }))
}

fn in_manifests(paths: &Paths, wanted: &[HostPort]) -> Vec<EndpointRef> {
    if wanted.is_empty() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for file in list_files(&paths.manifests(), "yaml") {
        let Ok(manifest) = fs::read_to_string(&file) else {
            continue;
        };
        for location in wanted
            .iter()
            .filter(|location| mentions(&manifest, location))
        {
            found.push(EndpointRef {
                location: paths.on_host(&file),
                value: format_host_port(location),
                kind: EndpointRefKind::Outside as i32,
            });
        }
    }
    found
}

/// The sorted regular files with this extension, except hidden ones.
fn list_files(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = files::readable_entries(folder)
        .filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."))
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|it| it == suffix))
        .filter(|path| {
            fs::metadata(path).is_ok_and(|meta| meta.is_file() && meta.len() <= MAX_BYTES)
        })
        .take(MAX_FILES)
        .collect();
    files.sort_unstable();
    files
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::kubeconfig_for;
    use crate::testing::temp_root::{temp_context, temp_paths, write_private};
    use EndpointRefKind::{Follows, Local, Outside};

    #[test]
    fn finds_every_reference_to_an_api_server() {
        let (root, paths) = temp_paths();
        let write = |path: &str, text: &str| write_private(&paths, path, text);
        let lb = "https://lb.example:6443";
        let local = "https://10.0.0.11:6443";
        write("/etc/kubernetes/admin.conf", &kubeconfig_for(lb));
        write("/etc/kubernetes/kubelet.conf", &kubeconfig_for(local));
        write("/etc/kubernetes/scheduler.conf", &kubeconfig_for(lb));
        write("/etc/kubernetes/monitor.conf", &kubeconfig_for(lb));
        write("/etc/kubernetes/kube-vip.conf", "interval = 5");
        write("/etc/kubernetes/bootstrap-kubelet.conf", "clusters: [");
        write(
            "/root/.kube/config",
            &kubeconfig_for("https://[fd00::1]:6443"),
        );
        let manifests = "/etc/kubernetes/manifests";
        write(
            &format!("{manifests}/a.yaml"),
            "- --external=lb.example\n- 10.0.0.11:6443\n",
        );
        write(&format!("{manifests}/b.yaml"), "- https://10.0.0.12:2380\n");
        write(&format!("{manifests}/.b.yaml.swp"), "lb.example");
        let own = ("10.0.0.11".to_owned(), 6443);
        let watched = [("10.0.0.12".to_owned(), 6443), own.clone()];
        let (found, problem) = find(&paths, Some(&own), &watched);
        let problem = problem.unwrap();
        assert_eq!(problem.r#where, "/etc/kubernetes/bootstrap-kubelet.conf");
        let seen: Vec<_> = found
            .iter()
            .map(|it| (it.location.as_str(), it.value.as_str(), it.kind()))
            .collect();
        let expected = [
            ("/etc/kubernetes/admin.conf", "lb.example:6443", Follows),
            ("/etc/kubernetes/kubelet.conf", "10.0.0.11:6443", Local),
            ("/etc/kubernetes/scheduler.conf", "lb.example:6443", Follows),
            ("/etc/kubernetes/monitor.conf", "lb.example:6443", Outside),
            (
                "/root/.kube/config",
                "[fd00::1]:6443",
                EndpointRefKind::User,
            ),
            (
                "/etc/kubernetes/manifests/a.yaml",
                "lb.example:6443",
                Outside,
            ),
        ];
        assert_eq!(seen, expected);
        let nothing = Paths::under(root.path().join("empty"));
        assert_eq!(find(&nothing, None, &watched), (vec![], None));
    }

    #[test]
    fn the_port_defaults_to_443() {
        let (_root, paths) = temp_paths();
        let config = kubeconfig_for("https://api.example");
        write_private(&paths, "/etc/kubernetes/admin.conf", &config);
        let (found, problem) = find(&paths, None, &[]);
        let values: Vec<&str> = found.iter().map(|it| it.value.as_str()).collect();
        assert_eq!((values, problem), (vec!["api.example:443"], None));
    }

    /// An order that is interrupted between the write and the restart must be repeated, although the file has the endpoint.
    #[test]
    fn a_pending_kubelet_restart_is_reported() {
        let (_root, context) = temp_context();
        let file = context.paths.at("/etc/kubernetes/kubelet.conf");
        files::write_atomic(&file, kubeconfig_for("https://lb:6443").as_bytes(), 0o600).unwrap();
        let held = || -> Vec<String> {
            let (found, _) = find(&context.paths, None, &[]);
            let follows = found.iter().filter(|it| it.kind() == Follows);
            follows.map(|it| it.value.clone()).collect()
        };
        assert_eq!(held(), ["lb:6443"]);
        pending_restarts::record(&context, [file.as_path()].into_iter()).unwrap();
        assert_eq!(held(), ["lb:6443", RESTART_PENDING]);
    }
}

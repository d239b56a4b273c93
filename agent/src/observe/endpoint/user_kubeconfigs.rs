//! Finds the kubeconfigs of this machine's users that point to this cluster. They are reported and never changed.

use crate::host::files::readable_entries;
use crate::kubernetes::endpoint::format_host_port;
use crate::kubernetes::kubeconfig::{server_with_ca, split_url};
use crate::paths::Paths;
use nix::fcntl::OFlag;
use quorate_proto::v1::{EndpointRef, EndpointRefKind};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::timeout;
use zeroize::Zeroizing;

/// No operation waits for these files.
const CACHE_TTL: Duration = Duration::from_secs(60);
/// A home directory on an unresponsive file server delays only one report, by this long.
const SCAN_WAIT: Duration = Duration::from_millis(200);
/// A cluster node has few users.
const MAX_HOMES: usize = 64;
/// A larger file is not a kubeconfig.
const MAX_BYTES: u64 = 1024 * 1024;
/// The maximum length of a DNS name.
const MAX_HOST: usize = 253;

#[derive(Debug, Default)]
pub struct UserKubeconfigs {
    scanned_at: Option<Instant>,
    scan: Option<oneshot::Receiver<Vec<EndpointRef>>>,
    known: Vec<EndpointRef>,
}

impl UserKubeconfigs {
    pub async fn view(&mut self, paths: &Paths) -> Vec<EndpointRef> {
        let mut wait = Duration::ZERO;
        if self.scan.is_none() && self.scanned_at.is_none_or(|at| at.elapsed() >= CACHE_TTL) {
            let (sender, found) = oneshot::channel();
            let paths = paths.clone();
            // Use a detached thread, so that a hanging read blocks neither the agent nor its shutdown.
            let begun = thread::Builder::new().spawn(move || sender.send(find(&paths)));
            self.scan = begun.is_ok().then_some(found);
            self.scanned_at = Some(Instant::now());
            wait = SCAN_WAIT;
        }
        if let Some(scan) = &mut self.scan
            && let Ok(found) = timeout(wait, scan).await
        {
            self.known = found.unwrap_or_default();
            self.scan = None;
        }
        self.known.clone()
    }
}

fn find(paths: &Paths) -> Vec<EndpointRef> {
    let Ok(ca) = fs::read_to_string(paths.kubernetes("pki/ca.crt")) else {
        return Vec::new();
    };
    let mut found: Vec<EndpointRef> = readable_entries(&paths.at("/home"))
        .take(MAX_HOMES)
        .filter_map(|home| {
            let (host, port) = server(&home.path(), &ca)?;
            Some(EndpointRef {
                location: format!("/home/{}/.kube/config", home.file_name().to_string_lossy()),
                value: format_host_port(&(host, port)),
                kind: EndpointRefKind::Outside as i32,
            })
        })
        .collect();
    found.sort_by(|one, other| one.location.cmp(&other.location));
    found
}

/// The server in the user's kubeconfig, if that file trusts this cluster's CA.
fn server(home: &Path, ca: &str) -> Option<(String, u16)> {
    let folder = home.join(".kube");
    // The user controls this path, so symbolic links are not followed.
    if !fs::symlink_metadata(&folder).ok()?.is_dir() {
        return None;
    }
    let text = read(&folder.join("config"))?;
    let location = split_url(&server_with_ca(&text, ca)?)?;
    (location.0.len() <= MAX_HOST).then_some(location)
}

/// Reads only a regular file, since a FIFO or a device could block.
fn read(file: &Path) -> Option<Zeroizing<String>> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let file = File::options()
        .read(true)
        .custom_flags(flags.bits())
        .open(file)
        .ok()?;
    let meta = file.metadata().ok()?;
    if !meta.is_file() || meta.len() > MAX_BYTES {
        return None;
    }
    let mut text = Zeroizing::new(String::new());
    file.take(MAX_BYTES).read_to_string(&mut text).ok()?;
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::kubeconfig::{with_ca, with_server};
    use crate::kubernetes::testing::KUBECONFIG;
    use crate::testing::temp_root::{temp_paths, write_private};
    use std::os::unix::fs::symlink;

    fn config(ca: &str, server: &str) -> String {
        with_ca(&with_server(KUBECONFIG, server), ca)
    }

    #[tokio::test]
    async fn reports_only_regular_kubeconfigs_of_this_cluster() {
        let (_root, paths) = temp_paths();
        let write = |path: &str, text: &str| write_private(&paths, path, text);
        write("/etc/kubernetes/pki/ca.crt", "ours\n");
        write(
            "/home/ann/.kube/config",
            &config("ours\n", "https://lb:6443"),
        );
        write(
            "/home/bob/.kube/config",
            &config("other", "https://else:6443"),
        );
        write("/home/cid/.kube/config", "clusters: [");
        write("/home/dan/file", "");
        let long = "x".repeat(MAX_HOST + 1);
        let long = config("ours", &format!("https://{long}:6443"));
        write("/home/eve/.kube/config", &long);
        for (link, target) in [
            ("/home/fay/.kube/config", "/home/ann/.kube/config"),
            ("/home/guy/.kube", "/home/ann/.kube"),
        ] {
            let link = paths.at(link);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink(paths.at(target), link).unwrap();
        }
        let pipe = paths.at("/home/hal/.kube/config");
        fs::create_dir_all(pipe.parent().unwrap()).unwrap();
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();

        let mut placements = UserKubeconfigs::default();
        let mut found = placements.view(&paths).await;
        // On a busy machine, the scan may take longer than one report waits.
        while placements.scan.is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
            found = placements.view(&paths).await;
        }
        let seen: Vec<_> = found
            .iter()
            .map(|it| (it.location.as_str(), it.value.as_str(), it.kind()))
            .collect();
        let ann = "/home/ann/.kube/config";
        assert_eq!(seen, [(ann, "lb:6443", EndpointRefKind::Outside)]);
    }
}

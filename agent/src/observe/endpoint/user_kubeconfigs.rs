//! Finds the kubeconfigs of this machine's users that point to this cluster. They are reported and never changed.

use crate::kube::endpoint::text;
use crate::kube::kubeconfig::{server_under, split_url};
use crate::paths::Paths;
use nix::fcntl::OFlag;
use quorate_proto::v1::{Carrier, CarrierKind};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::timeout;
use zeroize::Zeroizing;

/// Nothing waits for what they hold.
const KEPT: Duration = Duration::from_secs(60);
/// A home on a file server that does not answer holds up one report by this, and no other.
const WITHIN: Duration = Duration::from_millis(200);
/// A machine of a cluster has few users.
const MAX_HOMES: usize = 64;
/// Larger ones are no kubeconfigs.
const MAX_BYTES: u64 = 1024 * 1024;
/// No name of a host is longer.
const MAX_HOST: usize = 253;

#[derive(Debug, Default)]
pub struct Homes {
    looked: Option<Instant>,
    looking: Option<oneshot::Receiver<Vec<Carrier>>>,
    known: Vec<Carrier>,
}

impl Homes {
    pub async fn view(&mut self, paths: &Paths) -> Vec<Carrier> {
        let mut patience = Duration::ZERO;
        if self.looking.is_none() && self.looked.is_none_or(|at| at.elapsed() >= KEPT) {
            let (sender, found) = oneshot::channel();
            let paths = paths.clone();
            // A thread of its own: the agent does not wait for one that hangs, not even at its end.
            let begun = thread::Builder::new().spawn(move || sender.send(find(&paths)));
            self.looking = begun.is_ok().then_some(found);
            self.looked = Some(Instant::now());
            patience = WITHIN;
        }
        if let Some(looking) = &mut self.looking
            && let Ok(found) = timeout(patience, looking).await
        {
            self.known = found.unwrap_or_default();
            self.looking = None;
        }
        self.known.clone()
    }
}

fn find(paths: &Paths) -> Vec<Carrier> {
    let Ok(authority) = fs::read_to_string(paths.kubernetes().join("pki/ca.crt")) else {
        return Vec::new();
    };
    let homes = fs::read_dir(paths.at("/home")).into_iter().flatten();
    let mut found: Vec<Carrier> = homes
        .flatten()
        .take(MAX_HOMES)
        .filter_map(|home| {
            let (host, port) = server(&home.path(), &authority)?;
            Some(Carrier {
                place: format!("/home/{}/.kube/config", home.file_name().to_string_lossy()),
                value: text(&(host, port)),
                kind: CarrierKind::Outside as i32,
            })
        })
        .collect();
    found.sort_by(|one, other| one.place.cmp(&other.place));
    found
}

/// Where the user's file leads, if that is a cluster of this authority.
fn server(home: &Path, authority: &str) -> Option<(String, u16)> {
    let folder = home.join(".kube");
    // Users may have put anything there: a link is not followed.
    if !fs::symlink_metadata(&folder).ok()?.is_dir() {
        return None;
    }
    let text = read(&folder.join("config"))?;
    let place = split_url(&server_under(&text, authority)?)?;
    (place.0.len() <= MAX_HOST).then_some(place)
}

/// A plain file only, and nothing that could keep a reader waiting.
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
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use std::os::unix::fs::symlink;

    fn config(authority: &str, server: &str) -> String {
        let data = STANDARD.encode(authority);
        format!(
            "clusters:\n- cluster:\n    server: {server}\n    certificate-authority-data: {data}\n  name: c\n\
            contexts:\n- context: {{cluster: c, user: u}}\n  name: x\ncurrent-context: x\n"
        )
    }

    #[tokio::test]
    async fn those_of_this_cluster_and_nothing_that_a_user_could_lay_there() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::under(root.path());
        let write = |path: &str, text: &str| {
            crate::host::files::write_atomic(&paths.at(path), text.as_bytes(), 0o600).unwrap();
        };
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

        let mut homes = Homes::default();
        let mut found = homes.view(&paths).await;
        // A machine that is busy may take longer than a report waits.
        while homes.looking.is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
            found = homes.view(&paths).await;
        }
        let seen: Vec<_> = found
            .iter()
            .map(|it| (it.place.as_str(), it.value.as_str(), it.kind()))
            .collect();
        let ann = "/home/ann/.kube/config";
        assert_eq!(seen, [(ann, "lb:6443", CarrierKind::Outside)]);
    }
}

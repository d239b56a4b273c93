//! Renews the certificates that `kubeadm certs renew all` would. kubeadm is not used, because a kill between its writes of key and
//! certificate leaves the API server with a mismatched pair. The kubelet renews its own certificate unless that has expired.

use super::{is_due, is_verifiable, kubelet, reissue, renewed, unreadable};
use crate::context::{Context, Distro, Done, Outcome};
use crate::host::files;
use crate::host::key_pair::first_certificate;
use crate::kubeadm::layout::KUBELET_CONF;
use crate::kubeadm::pki::{PAIRS, load_ca, pair};
use crate::kubeadm::{ownership, pending_restarts, root_kubeconfig, wait};
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::orders::certificates::serving::servers::ServingPair;
use crate::orders::certificates::serving::verify;
use crate::orders::certificates::{client_kubeconfigs, embed, replace_pairs};
use crate::paths::Paths;
use quorate_proto::kubeadm::API_PORT;
use quorate_proto::ports::EtcdPorts;
use quorate_proto::v1::Problem;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::SystemTime;
use zeroize::Zeroizing;

/// The serving certificates and their ports on the node's address.
const SERVING: [(&str, u16); 3] = [
    ("apiserver", API_PORT),
    ("etcd/server", EtcdPorts::STANDARD.client),
    ("etcd/peer", EtcdPorts::STANDARD.peer),
];

pub async fn run(context: &Context, since: SystemTime, without_quorum: bool) -> Done {
    ownership::require(context)?;
    let paths = &context.paths;
    if !paths.pki().join("apiserver.crt").exists() {
        // A worker has only the kubelet's certificate, which the kubelet renews.
        return Ok(Outcome::done());
    }
    for (ca, _) in PAIRS {
        renew_pairs(context, ca, since)?;
    }
    let changes = kubeconfigs(paths, since)?;
    let kubelets = kubelet::renew_if_expired(paths, since)?;
    let kubelet_conf = paths.kubernetes(KUBELET_CONF);
    let read = changes.iter().map(|(file, _)| file.as_path());
    let read = read.chain(kubelets.iter().map(|_| kubelet_conf.as_path()));
    let due = pending_restarts::record(context, read)?;
    for (file, text) in changes.iter().chain(&kubelets) {
        context.say(format!("renewing {}", file.display()));
        files::write_like(file, file, text.as_bytes())?;
    }
    root_kubeconfig::refresh(context);
    match without_quorum {
        true => pending_restarts::trigger(context, &due).await?,
        false => pending_restarts::restart_and_wait(context, &due).await?,
    }
    let address = context.node_address()?;
    for (stem, port) in SERVING {
        if !is_verifiable(port, without_quorum) || (port != API_PORT && context.has_external_etcd())
        {
            continue;
        }
        let serving = ServingPair {
            pair: pair(paths, stem),
            address: SocketAddr::new(address, port),
        };
        verify::wait_until_served(context, &serving).await?;
    }
    if !without_quorum {
        wait::api_ready(context).await?;
    }
    Ok(Outcome::done())
}

/// Reads the CA key only if a certificate needs renewal, because the key may be stored off the node.
fn renew_pairs(context: &Context, ca: &str, since: SystemTime) -> Result<(), Problem> {
    replace_pairs(&context.paths, Distro::Kubeadm, ca, |pair| {
        let renew = || renewed(context, &load_ca(&context.paths, ca)?, pair, None, since);
        is_due(pair, since)?.then(renew).transpose()
    })
}

fn kubeconfigs(
    paths: &Paths,
    since: SystemTime,
) -> Result<Vec<(PathBuf, Zeroizing<String>)>, Problem> {
    let mut changes = Vec::new();
    for file in client_kubeconfigs(paths) {
        let Some(text) = files::read_secret(&file)? else {
            continue;
        };
        let config = Kubeconfig::read(&file)?;
        let certificate = &config.certificate_pem;
        let key = &config.key_pem;
        let info = first_certificate(certificate).ok_or_else(|| unreadable(&file))?;
        if info.issued >= since {
            continue;
        }
        let new = reissue(&load_ca(paths, "ca")?, certificate, key, None, since)?;
        let changed = embed(&file, &text, &new).map_err(|problem| {
            problem
                .because("kubeadm did not write the file, or it was edited by hand")
                .next("renew it with `kubeadm certs renew`")
        })?;
        changes.push((file, changed));
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::tls_probe::unix;
    use crate::orders::certificates::lifetime;
    use crate::orders::testing::{kubeconfig_with, store_ca, store_pair, write_file};
    use crate::testing::fixtures::{self, DAY};
    use crate::testing::temp_root::{temp_context, temp_paths};
    use quorate_pki::{Leaf, Usage, pair_matches};
    use std::time::Duration;

    fn leaf(name: &str, usage: Usage) -> Leaf {
        Leaf {
            organization: vec!["o".into()],
            ..fixtures::leaf(name, &[], usage, 300 * DAY)
        }
    }

    #[test]
    fn renews_only_certificates_issued_before_the_cutoff() {
        let (_root, context) = temp_context();
        let (now, then) = (SystemTime::now(), SystemTime::now() - 30 * DAY);
        let ca = store_ca(&context.paths, "ca", then);
        for (stem, at) in [("apiserver", then), ("apiserver-kubelet-client", now)] {
            let new = ca.issue(&leaf(stem, Usage::Both), at).unwrap();
            store_pair(&context.paths, stem, &new.issued.cert_pem, &new.key_pem);
        }
        let read = |stem: &str| pair(&context.paths, stem).read().unwrap();
        let before = (read("apiserver").0, read("apiserver-kubelet-client").0);
        let renew = |since| renew_pairs(&context, "ca", since).unwrap();
        let since = now - DAY;
        renew(since);
        let (certificate, key) = read("apiserver");
        assert_ne!(certificate, before.0);
        assert!(pair_matches(&certificate, &key));
        assert_eq!(read("apiserver-kubelet-client").0, before.1);
        let life = |pem: &str| lifetime(&first_certificate(pem).unwrap());
        let old = life(&before.0);
        let new = life(&certificate);
        assert!(
            old.abs_diff(new) < Duration::from_secs(5),
            "{old:?} {new:?}"
        );
        // Repeating the order changes nothing.
        renew(since);
        assert_eq!(read("apiserver").0, certificate);
        // A certificate issued after the order was created is new enough.
        let seconds = unix(now).unsigned_abs();
        let ordered = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        renew(ordered);
        assert_eq!(read("apiserver").0, certificate);
        // A node whose clock is two hours behind the coordinator's renews only once.
        let later = ordered + Duration::from_secs(2 * 3600);
        renew(later);
        let renewed = read("apiserver").0;
        assert_ne!(renewed, certificate);
        renew(later);
        assert_eq!(read("apiserver").0, renewed);
    }

    #[test]
    fn renews_every_kubeconfig_except_the_kubelets() {
        let (_root, paths) = temp_paths();
        let then = SystemTime::now() - 30 * DAY;
        let ca = store_ca(&paths, "ca", then);
        for name in ["admin.conf", "kubelet.conf"] {
            let issued = ca.issue(&leaf("admin", Usage::Client), then).unwrap();
            let text = kubeconfig_with(&ca, &issued);
            write_file(&paths.kubernetes(name), &text, 0o600);
        }
        let changes = kubeconfigs(&paths, SystemTime::now()).unwrap();
        assert_eq!(changes.len(), 1);
        let (file, text) = &changes[0];
        assert_eq!(*file, paths.kubernetes("admin.conf"));
        write_file(file, text, 0o600);
        let config = Kubeconfig::read(file).unwrap();
        assert!(pair_matches(&config.certificate_pem, &config.key_pem));
        let info = first_certificate(&config.certificate_pem).unwrap();
        assert_eq!(info.subject, "O=o, CN=admin");
        let again = kubeconfigs(&paths, SystemTime::now() - DAY).unwrap();
        assert!(again.is_empty());
    }
}

//! Renews the kubelet's certificates when the kubelet cannot. Its key never leaves the node: a control plane signs a request, for the
//! name that the coordinator knows this node by.

use crate::context::{Context, Done, Outcome};
use crate::host::key_pair::{Pair, first_certificate};
use crate::host::{files, service};
use crate::kubeadm::kubelet::{self, CURRENT};
use crate::kubeadm::pod_readiness::ReadyPods;
use crate::kubeadm::{ownership, wait};
use crate::net::tls_probe::unix;
use crate::paths::Paths;
use quorate_pki::{CertificateInfo, KeyRequest, pair_matches};
use quorate_proto::repair::{self, KUBELET_CERTIFICATE};
use quorate_proto::v1::{Code, Problem};
use std::path::PathBuf;
use std::time::SystemTime;
use zeroize::Zeroizing;

pub fn request(context: &Context, always: bool) -> Done {
    let mut outcome = Outcome::done();
    if always || needs_client_certificate(&context.paths) {
        let new =
            KeyRequest::generate().map_err(|it| Problem::new(Code::NotSigned, it.to_string()))?;
        files::write_atomic(&next_key(&context.paths), new.key_pem.as_bytes(), 0o600)?;
        outcome.result.csr_pem = new.csr_pem;
    }
    Ok(outcome)
}

/// It does not wait for the API server, which may need the kubelets of other nodes first.
pub async fn renew(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    replace_files(context)?;
    let pods = ReadyPods::find(context).await;
    context.say("restarting the kubelet");
    service::restart(kubelet::UNIT).await?;
    wait::kubelet(context).await?;
    kubelet::flush(&context.paths)?;
    pods.wait_until_ready_again(context).await;
    Ok(())
}

/// Installs the order's certificate with the key of the last request if it is needed, and otherwise discards that key.
pub fn install_signed(context: &Context, is_needed: bool) -> Result<(), Problem> {
    let paths = &context.paths;
    if is_needed {
        let signed = context.material()?.files.get(KUBELET_CERTIFICATE);
        let certificate = String::from_utf8_lossy(signed.map_or(&[], Vec::as_slice));
        let key = Zeroizing::new(files::read_text(&next_key(paths))?);
        if !pair_matches(&certificate, &key) {
            return Err(Problem::new(
                Code::NotSigned,
                "the order has no certificate for the kubelet's new key",
            ));
        }
        context.say("renewing the kubelet's client certificate");
        kubelet::install_client_pair(paths, &certificate, &key)?;
    }
    files::remove(&next_key(paths))?;
    kubelet::use_rotated_pair(paths)
}

fn replace_files(context: &Context) -> Result<(), Problem> {
    install_signed(context, needs_client_certificate(&context.paths))?;

    // The kubelet creates its serving certificate if neither file exists.
    let serving = Pair::new(context.paths.kubelet("pki"), "kubelet");
    if first_certificate(&serving.read()?.0)
        .is_some_and(|it| repair::is_self_signed_by_kubelet(&it.issuer) && is_overdue(&it))
    {
        context.say("renewing the kubelet's self-signed serving certificate");
        files::remove(&serving.key())?;
        files::remove(&serving.certificate())?;
    }
    Ok(())
}

fn needs_client_certificate(paths: &Paths) -> bool {
    let both = files::read_text(&paths.kubelet("pki").join(CURRENT));
    first_certificate(&Zeroizing::new(both.unwrap_or_default())).is_none_or(|it| is_overdue(&it))
}

fn is_overdue(certificate: &CertificateInfo) -> bool {
    repair::is_overdue(
        unix(certificate.issued),
        unix(certificate.not_after),
        unix(SystemTime::now()),
    )
}

fn next_key(paths: &Paths) -> PathBuf {
    paths.runtime().join("kubelet-client.key")
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::orders::testing::{context_at, material_of, write_at, write_file};
    use crate::testing::temp_root::temp_paths;
    use quorate_pki::{Ca, Leaf, Usage};
    use std::sync::Arc;
    use std::time::Duration;

    const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

    pub fn expired_certificates_are_replaced_once() {
        let (_root, paths) = &temp_paths();
        let long_ago = SystemTime::now() - 2 * YEAR;
        let leaf = Leaf::new("system:node:n1", Usage::Client, YEAR);
        let ca = Ca::create("n1-ca@1", 10 * YEAR, long_ago).unwrap();
        let old = ca.issue(&leaf, long_ago).unwrap();
        kubelet::install_client_pair(paths, &old.issued.cert_pem, &old.key_pem).unwrap();
        for (kind, text) in [("crt", &old.issued.cert_pem), ("key", &*old.key_pem)] {
            write_at(paths, &format!("/var/lib/kubelet/pki/kubelet.{kind}"), text);
        }
        let kubeconfig = paths.kubernetes("kubelet.conf");
        let embedded = "client-certificate-data: AA==\nclient-key-data: AA==\n";
        write_file(&kubeconfig, embedded, 0o644);

        let mut context = context_at(paths);
        let sign = |context: &Context| {
            let csr = request(context, false).unwrap().result.csr_pem;
            let signed = ca
                .sign_request(&csr, &leaf, SystemTime::now())
                .unwrap()
                .cert_pem;
            Some(Arc::new(material_of(&[(KUBELET_CERTIFICATE, &signed)])))
        };
        let superseded = sign(&context);
        let latest = sign(&context);
        context.material = superseded;
        assert_eq!(replace_files(&context).unwrap_err().code, Code::NotSigned);
        context.material = latest;
        for _ in 0..2 {
            replace_files(&context).unwrap();
            assert!(request(&context, false).unwrap().result.csr_pem.is_empty());
        }
        let link = paths.kubelet("pki").join(CURRENT);
        let both = files::read_text(&link).unwrap();
        assert!(link.is_symlink() && pair_matches(&both, &both));
        assert!(!paths.kubelet("pki/kubelet.crt").exists() && !next_key(paths).exists());
        assert!(files::read_text(&kubeconfig).unwrap().contains(CURRENT));
    }
}

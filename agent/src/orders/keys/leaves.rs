//! Makes a server's own certificates and kubeconfigs follow a CA. They get new keys with the new CA, because the old ones may have leaked.

use super::{Keep, KeyFiles, Pki};
use crate::context::Context;
use crate::etcd::standalone::certificates::LEAF_VALIDITY;
use crate::host::files;
use crate::host::key_pair::first_certificate;
use crate::kubeadm::{pki, trust};
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::orders::certificates::{client_kubeconfigs, embed, lifetime, replace_pairs};
use quorate_pki::{Ca, IssuedWithKey, signed_by};
use quorate_proto::v1::{ClusterKey, Code, Problem};
use std::path::Path;
use std::time::SystemTime;
use zeroize::Zeroizing;

pub(super) fn follow(
    context: &Context,
    pki: &Pki,
    key: KeyFiles,
    keep: Keep<'_>,
) -> Result<(), Problem> {
    let Some(stem) = key.bundle.strip_suffix(".crt") else {
        return Ok(());
    };
    let paths = &context.paths;
    let signer = pki::load_ca_at(&pki.file(stem))?;
    let ca = (signer, files::read_text(&pki.file(key.bundle))?);
    replace_pairs(paths, pki.distro, stem, |pair| {
        if !pair.certificate().exists() {
            return Ok(None);
        }
        let new = replacement(context, &ca, &pair.read()?.0, &pair.certificate())?;
        if new.is_some() {
            keep(&pair.certificate()).and_then(|()| keep(&pair.key()))?;
        }
        Ok(new)
    })?;

    let mut kubeconfigs = client_kubeconfigs(paths);
    kubeconfigs.retain(|file| key.key == ClusterKey::KubernetesCa && file.exists());
    for file in kubeconfigs {
        keep(&file)?;
        trust::embed(paths, &file)?;
        let config = Kubeconfig::read(&file)?;
        if let Some(new) = replacement(context, &ca, &config.certificate_pem, &file)? {
            let text = embed(&file, &Zeroizing::new(files::read_text(&file)?), &new)?;
            files::write_like(&file, &file, text.as_bytes())?;
        }
    }
    Ok(())
}

/// Returns `None` if the CA has signed the certificate, or if none of the cluster's has: the administrator then manages it.
fn replacement(
    context: &Context,
    ca: &(Ca, String),
    certificate: &str,
    file: &Path,
) -> Result<Option<IssuedWithKey>, Problem> {
    let ((ca, bundle), location) = (ca, context.paths.on_host(file));
    let is_signed_by = |cas| signed_by(certificate, cas).unwrap_or(false);
    let Some(info) = first_certificate(certificate)
        .filter(|_| is_signed_by(bundle) && !is_signed_by(ca.cert_pem()))
    else {
        return Ok(None);
    };
    context.say(format!("reissuing {location}"));
    // The end of the old CA may have shortened its life.
    let life = lifetime(&info).max(LEAF_VALIDITY);
    let issued = ca.reissue(certificate, "", &info.names, life, SystemTime::now());
    issued.map(Some).map_err(|error| {
        Problem::new(
            Code::Certificates,
            format!("cannot reissue the certificate: {error}"),
        )
        .at(location)
    })
}

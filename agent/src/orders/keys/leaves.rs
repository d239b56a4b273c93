//! Makes a server's own certificates and kubeconfigs follow a CA. They get new keys with the new CA, because the old ones may have leaked.

use super::{Keep, KeyFiles, Pki};
use crate::context::{Context, Distro};
use crate::etcd::standalone::certificates::{LEAF_VALIDITY, let_etcd_read_key};
use crate::host::files;
use crate::host::key_pair::{Pair, first_certificate};
use crate::kube::kubeconfig::{Kubeconfig, with_pair};
use crate::kubeadm::layout::{KUBECONFIGS, KUBELET_CONF, Layout, SUPER_ADMIN};
use crate::kubeadm::{pki, trust};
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
    let (layout, ca) = (
        Layout::of(&context.paths),
        (
            pki::load_ca_at(&pki.file(stem))?,
            files::read_text(&pki.file(key.bundle))?,
        ),
    );
    let pairs = match pki.distro {
        Distro::Kubeadm => {
            Vec::from_iter(pki::signed_by(stem).iter().map(|it| pki::pair(&layout, it)))
        }
        Distro::Etcd => ["client", "server", "peer"]
            .map(|it| Pair::new(&pki.folder, it))
            .into(),
    };
    for pair in pairs.iter().filter(|it| it.certificate().exists()) {
        if let Some(new) = replacement(context, &ca, &pair.read()?.0, &pair.certificate())? {
            let is_read_by_etcd = pki.distro == Distro::Etcd && !pair.key().ends_with("client.key");
            keep(&pair.certificate()).and_then(|()| keep(&pair.key()))?;
            pair.install(&context.paths, &new.issued.cert_pem, &new.key_pem, |key| {
                match is_read_by_etcd {
                    true => let_etcd_read_key(key),
                    false => Ok(()),
                }
            })?;
        }
    }

    let names = KUBECONFIGS
        .into_iter()
        .chain([SUPER_ADMIN])
        .filter(|it| *it != KUBELET_CONF);
    for file in names
        .map(|it| layout.kubernetes(it))
        .filter(|it| key.key == ClusterKey::KubernetesCa && it.exists())
    {
        keep(&file)?;
        trust::embed(&layout, &file)?;
        if let Some(new) = replacement(
            context,
            &ca,
            &Kubeconfig::read(&file)?.certificate_pem,
            &file,
        )? {
            let text = with_pair(
                &Zeroizing::new(files::read_text(&file)?),
                &new.issued.cert_pem,
                &new.key_pem,
            )
            .map_err(|reason| {
                Problem::new(
                    Code::Kubeconfig,
                    format!("cannot update the kubeconfig: {reason}"),
                )
                .at(file.display().to_string())
            })?;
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
    let life = info
        .not_after
        .duration_since(info.issued)
        .unwrap_or_default()
        .max(LEAF_VALIDITY);
    let issued = ca.reissue(certificate, "", &info.names, life, SystemTime::now());
    issued.map(Some).map_err(|error| {
        Problem::new(
            Code::Certificates,
            format!("cannot reissue the certificate: {error}"),
        )
        .at(location)
    })
}

//! Gives a kubelet the CAs that the control planes trust, and certificates from the one that signs. Its restart also renews the service
//! account tokens of its pods.

use crate::context::{Context, Done, Outcome, malformed};
use crate::host::{bundle, files};
use crate::kubeadm::kubelet::{self, CURRENT, SERVING};
use crate::kubeadm::layout::KUBELET_CONF;
use crate::kubeadm::{ownership, pending_restarts, trust, wait};
use crate::orders::certificates;
use quorate_pki::signed_by;
use quorate_proto::repair::KUBELET_CAS;
use quorate_proto::v1::Problem;
use zeroize::Zeroizing;

pub async fn run(context: &Context) -> Done {
    ownership::require(context)?;
    replace_files(context)?;
    pending_restarts::restart_kubelet(context).await?;
    wait::serving_certificate(context).await;
    kubelet::flush(&context.paths)?;
    Ok(Outcome::done())
}

pub(super) fn replace_files(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    let sealed = context.material()?.files.get(KUBELET_CAS);
    let cas = bundle::blocks(&String::from_utf8_lossy(sealed.map_or(&[], Vec::as_slice)));
    let signer = cas
        .first()
        .ok_or_else(|| malformed("the order has no CA"))?;
    // A control plane has the CAs already.
    if !context.node()?.member {
        bundle::write(&paths.pki().join("ca.crt"), &cas)?;
    }
    trust::embed(paths, &paths.kubernetes(KUBELET_CONF))?;

    let is_current = |name: &str| {
        let pair = files::read_text(&paths.kubelet("pki").join(name)).map(Zeroizing::new);
        pair.is_ok_and(|it| signed_by(&it, signer).unwrap_or(false))
    };
    certificates::kubelet::install_signed(context, !is_current(CURRENT))?;
    // The kubelet requests a serving certificate if it has none.
    match is_current(SERVING) {
        true => Ok(()),
        false => files::remove(&paths.kubelet("pki").join(SERVING)),
    }
}

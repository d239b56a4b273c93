//! Prepares a control plane's join before etcd's membership changes: certificates, kubeconfigs, images and a running kubelet. It writes
//! no static pods.

use super::{images, reconfigure};
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::{KUBECONFIGS, SUPER_ADMIN};
use crate::kubeadm::{flag_files, kubelet, ownership, pki};
use crate::state::markers;
use quorate_proto::v1::PrepareMember;

pub async fn run(context: &Context, action: &PrepareMember) -> Done {
    let paths = &context.paths;
    ownership::claim(context)?;
    let done = markers::load(&context.paths)?.prepared == action.digest;
    // A member that has already started is past this step, and its certificates are in use.
    if !done && !paths.etcd_manifest().exists() {
        let config = Config::of(context)?;
        let material = &context.material()?.files;
        // With external etcd, the first control plane receives only the etcd CA, and creates the others.
        let etcd_ca = pki::only_etcd_ca(material).filter(|_| context.has_external_etcd());
        let first = etcd_ca.is_some();
        let shared = match etcd_ca {
            Some(etcd_ca) => pki::restored(context)?
                .or(pki::read_shared(paths)?)
                .unwrap_or(etcd_ca),
            None => pki::validate_shared(material)?,
        };
        match first {
            true => flag_files::restore(context)?,
            false => flag_files::write(context, &context.material()?.flag_files)?,
        }
        // Kubeconfigs from an earlier attempt may be signed by other CAs.
        for name in KUBECONFIGS.iter().chain([&SUPER_ADMIN]) {
            files::remove(&paths.kubernetes(name))?;
        }
        tokio::try_join!(
            pki::issue(context, &config, Some(&shared)),
            images::pull(context, &config)
        )?;
        kubelet::write_kubeconfigs(context, &config, first).await?;
        kubelet::start(context, &config).await?;
        reconfigure::record(context, &config)?;
        if context.has_external_etcd() {
            let ca = if first { action.digest.as_str() } else { "" };
            markers::update(&context.paths, |it| it.ca = ca.to_owned())?;
        }
    }
    markers::update(&context.paths, |it| it.prepared.clone_from(&action.digest))?;
    Ok(Outcome::done())
}

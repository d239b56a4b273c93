//! Creates the CAs of a new cluster and the certificates of its bootstrap node.

use super::{images, reconfigure};
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::config::Config;
use crate::kubeadm::{flag_files, ownership, pki};
use crate::state::markers;
use quorate_proto::v1::CreateCa;

pub async fn run(context: &Context, action: &CreateCa) -> Done {
    let paths = &context.paths;
    ownership::claim(context)?;
    let present = pki::read_shared(paths)?;
    let done = markers::load(&context.paths)?.ca == action.digest;
    // A running control plane keeps its certificates. A separate order changes them.
    if present.is_none() || !(done || paths.etcd_manifest().exists()) {
        let config = Config::of(context)?;
        let shared = pki::restored(context)?.or(present);
        flag_files::restore(context)?;
        tokio::try_join!(
            pki::issue(context, &config, shared.as_ref()),
            images::ensure_present(context, &config)
        )?;
        reconfigure::record(context, &config)?;
    }
    markers::update(&context.paths, |it| it.ca.clone_from(&action.digest))?;
    Ok(Outcome::done())
}

//! Forms a cluster of one control plane on the node that holds the authorities. Ends as soon as its etcd serves, so that the next member
//! catches up while the API server starts; [`super::finish`] does the rest.

use super::config::Config;
use super::layout::Layout;
use super::phase::phase;
use super::reconfigure::{self, Role};
use super::{claim, etcd_data, finish, kubelet, member};
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::marks;
use quorate_proto::v1::{Init, Problem};

pub async fn run(context: &Context, action: &Init) -> Done {
    claim::require(context)?;
    let layout = Layout::of(&context.paths);
    // A cluster is formed once: other settings of a running one are not this order's business.
    if !marks::load(&context.paths)?.init.is_empty() && layout.etcd_manifest().exists() {
        return Ok(Outcome::done());
    }
    let config = Config::build(context.cluster()?, context.node()?)?;
    if !reconfigure::is_current(context, &config)? {
        reconfigure::serving_certificates(context, &config, Role::Bootstrap).await?;
    }
    start(context, &config).await?;
    reconfigure::record(context, &config)?;
    member::healthy(context, &config).await?;
    if !action.until_etcd {
        finish::first(context, &config).await?;
    }
    marks::update(&context.paths, |marks| marks.init = action.digest.clone())?;
    Ok(Outcome::done())
}

/// Everything that the kubelet needs, then the kubelet, once.
async fn start(context: &Context, config: &Config) -> Result<(), Problem> {
    let text = config.for_init();
    files::make_folder(&Layout::of(&context.paths).manifests(), 0o700)?;
    kubelet::kubeconfigs(context, config, true).await?;
    let of_etcd = etcd_data::keep(context, config)?.for_init();
    tokio::try_join!(
        phase(context, &["etcd", "local"], &of_etcd),
        phase(context, &["control-plane", "apiserver"], &text),
        kubelet::start(context, config),
    )?;
    files::flush(&Layout::of(&context.paths).manifests())
}

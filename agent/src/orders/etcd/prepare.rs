//! Prepares a join before the membership change: installs the CA, the certificates and the unit. It does not start etcd.

use super::join_material::{CA_CERTIFICATE, CA_KEY};
use super::order_target;
use crate::context::{Context, Done, Outcome, malformed};
use crate::etcd::standalone::ownership::claim;
use crate::etcd::standalone::{certificates, unit};
use crate::etcd::version;
use crate::state::markers;
use crate::state::next_keys::{self, NextKeys};
use quorate_pki::Ca;
use quorate_proto::v1::{JoinMaterial, PrepareMember, Problem};
use zeroize::Zeroizing;

pub async fn run(context: &Context, order: &PrepareMember) -> Done {
    let (cluster, node, address) = order_target(context)?;
    version::require_installed().await?;
    claim(context)?;
    let ca = match certificates::load(&context.paths, cluster)? {
        Some(present) => present,
        None => store_received(context, context.material()?)?,
    };
    context.say("signing this member's certificates");
    certificates::ensure(&context.paths, &ca, cluster, node, address)?;
    unit::write_drop_in(&context.paths).await?;
    markers::update(&context.paths, |it| it.prepared.clone_from(&order.digest))?;
    Ok(Outcome::done())
}

/// Stores the CA from the sealed part of the order, if it is complete and belongs to this cluster.
/// The keys of a Kubernetes cluster have it in a directory.
pub(super) fn store_received(context: &Context, material: &JoinMaterial) -> Result<Ca, Problem> {
    let text = |name: &str| {
        let bytes = material
            .files
            .get(&format!("etcd/{name}"))
            .or(material.files.get(name))
            .cloned()
            .unwrap_or_default();
        Zeroizing::new(String::from_utf8(bytes).unwrap_or_default())
    };
    let ca =
        certificates::parse_cluster_ca(&text(CA_CERTIFICATE), &text(CA_KEY), context.cluster()?)
            .map_err(|problem| problem.at("sealed part of the order"))?;
    if let Some(next) = material.files.get(next_keys::FILE) {
        let mut next: NextKeys = serde_json::from_slice(next)
            .map_err(|_| malformed("the order has invalid keys of a rotation"))?;
        next.files.retain(|name, _| name.starts_with("etcd/"));
        next.store(&certificates::make_folder(&context.paths)?)?;
    }
    certificates::store(&context.paths, &ca, &text(CA_CERTIFICATE))?;
    Ok(ca)
}

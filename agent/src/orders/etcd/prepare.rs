//! Prepares a join before the membership change: installs the CA, the certificates and the unit. It does not start etcd.

use super::join_material::{CA_CERTIFICATE, CA_KEY};
use super::order_target;
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::ownership::claim;
use crate::etcd::standalone::{certificates, unit};
use crate::etcd::version;
use crate::state::markers;
use quorate_pki::Ca;
use quorate_proto::v1::{ClusterConfig, JoinMaterial, PrepareMember, Problem};
use zeroize::Zeroizing;

pub async fn run(context: &Context, order: &PrepareMember) -> Done {
    let (cluster, node, address) = order_target(context)?;
    version::require_installed().await?;
    claim(context)?;
    let ca = match certificates::load(&context.paths, cluster)? {
        Some(present) => present,
        None => {
            let received = received_ca(context.material()?, cluster)?;
            certificates::store(&context.paths, &received)?;
            received
        }
    };
    context.say("signing this member's certificates");
    certificates::ensure(&context.paths, &ca, cluster, node, address)?;
    unit::write_drop_in(&context.paths).await?;
    markers::update(&context.paths, |it| it.prepared.clone_from(&order.digest))?;
    Ok(Outcome::done())
}

/// Returns the CA from the sealed part of the order, if it is complete and belongs to this cluster.
/// The keys of a Kubernetes cluster have it in a directory.
pub(super) fn received_ca(material: &JoinMaterial, cluster: &ClusterConfig) -> Result<Ca, Problem> {
    let text = |name: &str| {
        let bytes = material
            .files
            .get(&format!("etcd/{name}"))
            .or(material.files.get(name))
            .cloned()
            .unwrap_or_default();
        Zeroizing::new(String::from_utf8(bytes).unwrap_or_default())
    };
    certificates::parse_cluster_ca(&text(CA_CERTIFICATE), &text(CA_KEY), cluster)
        .map_err(|problem| problem.at("sealed part of the order"))
}

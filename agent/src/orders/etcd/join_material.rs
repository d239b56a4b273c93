//! Exports the CA for a joining member, in the sealed part of the result only.

use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::certificates;
use crate::host::files;
use crate::state::next_keys;
use quorate_proto::v1::{Code, ExportJoinMaterial, JoinMaterial, Problem};

pub const CA_CERTIFICATE: &str = "ca.crt";
pub const CA_KEY: &str = "ca.key";

pub async fn run(context: &Context, order: &ExportJoinMaterial) -> Done {
    if !order.member {
        return Err(Problem::new(
            Code::OrderMisdirected,
            "a standalone etcd cluster has no workers",
        )
        .at(&order.for_node));
    }
    certificates::required(&context.paths, context.cluster()?)?;
    let mut material = JoinMaterial::default();
    for name in [CA_CERTIFICATE, CA_KEY, next_keys::FILE] {
        let content = files::read_optional(&context.paths.etcd_pki().join(name))?;
        material
            .files
            .extend(content.map(|it| (name.to_owned(), it)));
    }
    Ok(Outcome::sealed(material))
}

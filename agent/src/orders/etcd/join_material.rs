//! Exports the CA for a joining member, in the sealed part of the result only.

use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::certificates;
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
    let ca = certificates::required(&context.paths, context.cluster()?)?;
    let file = |name: &str, text: &str| (name.to_owned(), text.as_bytes().to_vec());
    let material = JoinMaterial {
        files: [
            file(CA_CERTIFICATE, ca.cert_pem()),
            file(CA_KEY, ca.key_pem()),
        ]
        .into(),
        ..JoinMaterial::default()
    };
    Ok(Outcome {
        sealed: Some(material),
        ..Outcome::done()
    })
}

//! Orders that bootstrap, join, stop, recover and reset a member of a standalone etcd cluster, one per file.

pub mod create_ca;
pub mod finish;
pub mod init;
pub mod join_material;
pub mod prepare;
pub mod recover;
pub mod reset;
pub mod start;
pub mod stop;
#[cfg(test)]
pub(crate) mod tests;

use crate::context::Context;
use quorate_proto::v1::{ClusterConfig, NodeConfig, Problem};
use std::net::IpAddr;

/// Returns the order's cluster, node and IP address. etcd cannot listen on a host name.
fn order_target(context: &Context) -> Result<(&ClusterConfig, &NodeConfig, IpAddr), Problem> {
    let cluster = context.cluster()?;
    let node = context.node()?;
    let address = context.node_address();
    let address =
        address.map_err(|it| it.because("etcd listens on IP addresses, not host names"))?;
    Ok((cluster, node, address))
}

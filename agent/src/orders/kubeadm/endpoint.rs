//! Orders that move a cluster to another endpoint. [`cluster`] updates its objects, [`node`] updates one node's kubeconfigs, and
//! [`restart_proxy`] restarts kube-proxy.

pub mod cluster;
mod kubeconfigs;
pub mod node;
pub mod restart_proxy;
#[cfg(test)]
pub(crate) mod tests;

use crate::context::malformed;
use crate::kubernetes::endpoint::{HostPort, format_host_port};
use quorate_proto::v1::{Endpoint, Problem};

fn host_port(endpoint: Option<&Endpoint>) -> Result<Option<HostPort>, Problem> {
    let Some(endpoint) = endpoint else {
        return Ok(None);
    };
    let port = u16::try_from(endpoint.port).ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| malformed(format!("invalid endpoint port {}", endpoint.port)))?;
    Ok(Some((endpoint.host.clone(), port)))
}

fn required(endpoint: Option<&Endpoint>) -> Result<HostPort, Problem> {
    host_port(endpoint)?.ok_or_else(|| malformed("the order has no endpoint"))
}

/// The endpoint as a kubeconfig server URL.
fn url(location: &HostPort) -> String {
    format!("https://{}", format_host_port(location))
}

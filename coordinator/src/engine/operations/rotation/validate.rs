//! Validates the address and the names in a request.

use crate::engine::state::{ClusterRecord, desired};
use crate::spec::address::host_port;
use crate::spec::file::Mode;
use quorate_pki::Name;
use quorate_planner::health::sans;
use quorate_planner::model::Address;
use quorate_proto::v1::{Endpoint, Problem};
use std::collections::BTreeSet;

/// A name that nobody has asked for, and that members keep whoever wants it gone. One that was asked for is only asked for no more.
pub fn kept(record: &ClusterRecord, drop: &BTreeSet<String>) -> Option<Problem> {
    let (intent, asked) = (desired::intent(record), &record.spec.cluster.extra_names);
    let mut kept = drop.iter().filter(|name| sans::stays(&intent, name));
    let name = kept.find(|name| !asked.contains(name))?;
    let what = format!("every member's certificate keeps {name}");
    let problem = Problem::new("refused-name", what).at(record.name.clone());
    let cause = "pods, or programs on the member itself, call it by that name";
    Some(problem.because(cause).next("leave it out of --drop"))
}

/// What is asked for, complete and well-formed.
pub fn target(record: &ClusterRecord, asked: Option<&Endpoint>) -> Result<Address, Problem> {
    let asked = asked.cloned().unwrap_or_default();
    let invalid = |what: String| {
        Problem::new("invalid-endpoint", what)
            .at(host_port(&asked))
            .next("name it as HOST or HOST:PORT; HOST is an IPv4 or IPv6 address or a DNS name")
    };
    let name = Name::parse(&asked.host).map_err(|error| invalid(error.to_string()))?;
    if let Name::Ip(ip) = &name
        && (ip.is_unspecified() || ip.is_loopback() || ip.is_multicast())
    {
        return Err(invalid(format!("{ip} is not an address that others reach")));
    }
    let present = record
        .spec
        .cluster
        .endpoint
        .as_ref()
        .map_or(0, |it| it.port);
    let port = if asked.port == 0 { present } else { asked.port };
    let port = u16::try_from(port).ok().filter(|port| *port != 0);
    Ok(Address {
        host: match name {
            Name::Ip(ip) => ip.to_string(),
            Name::Dns(host) => host,
        },
        port: port.ok_or_else(|| invalid(format!("{} is no port", asked.port)))?,
    })
}

/// A port that a managed load balancer cannot serve besides what it serves already.
pub fn port_taken(record: &ClusterRecord, target: &Address) -> Option<Problem> {
    let spec = &record.spec;
    if spec.mode != Mode::Managed {
        return None;
    }
    let taken = |what: String| {
        Problem::new(
            "refused-port",
            format!(
                "port {} of the load balancers is taken: {what}",
                target.port
            ),
        )
        .at(record.name.clone())
        .next("choose another port")
    };
    if let Some(frontend) = spec.frontends.iter().find(|it| it.port == target.port) {
        return Some(taken(format!("the front end {}", frontend.name)));
    }
    if spec.stats_port == target.port {
        return Some(taken("the page of statistics".into()));
    }
    let shared = |node: &&crate::spec::SpecNode| node.config.load_balancer && node.config.member;
    let node = spec.nodes.iter().find(shared)?;
    (target.port == spec.api_port())
        .then(|| taken(format!("{} serves the API itself there", node.config.name)))
}

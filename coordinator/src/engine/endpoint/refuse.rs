//! What speaks against a change of the endpoint or of the certificates now.

use crate::engine::handle::unknown_cluster;
use crate::engine::records::{ClusterRecord, SlotRecord};
use crate::engine::shared::Shared;
use crate::engine::wants;
use crate::spec::address::host_port;
use crate::spec::file::Mode;
use crate::spec::{Spec, compare};
use crate::store::Entry;
use quorate_pki::Name;
use quorate_planner::endpoint::Address;
use quorate_planner::facts::ChangeKind;
use quorate_planner::rotation::names;
use quorate_proto::v1::{Endpoint, Problem};
use std::collections::BTreeSet;

/// The record, if nothing else is under way in the cluster.
pub fn free(shared: &Shared, name: &str) -> Result<Entry<ClusterRecord>, Problem> {
    free_but_for(shared, name, "")
}

/// A node that died with its new vote holds the membership change until it is back, or until it is removed.
pub fn free_but_for(
    shared: &Shared,
    name: &str,
    joiner: &str,
) -> Result<Entry<ClusterRecord>, Problem> {
    let entry = known(shared, name)?;
    if let Some(problem) = under_way(&entry.value) {
        return Err(problem);
    }
    if let Some(operation) = &entry.value.operation {
        return Err(
            busy(&entry.value, "an operation is under way").next(format!(
                "quorate operation watch {operation}, then ask again; to give it up: quorate operation cancel {operation}"
            )),
        );
    }
    let joins = |it: &SlotRecord| it.change.kind == ChangeKind::Join && it.change.node.0 == joiner;
    if shared.slot(name)?.is_some_and(|slot| !joins(&slot)) {
        return Err(busy(&entry.value, "a membership change is under way")
            .next(format!("quorate status {name}, then ask again")));
    }
    if entry.value.founder.is_none() {
        return Err(unformed(name));
    }
    Ok(entry)
}

pub fn unformed(cluster: &str) -> Problem {
    Problem::new("refused-unformed", format!("{cluster} is not formed yet"))
        .at(cluster)
        .next(format!(
            "quorate apply -f FILE; if a machine that it waits for is gone for good: quorate cluster forget {cluster} --reset, \
             then apply a file without it"
        ))
}

pub fn known(shared: &Shared, name: &str) -> Result<Entry<ClusterRecord>, Problem> {
    shared
        .cluster_entry(name)?
        .ok_or_else(|| unknown_cluster(name))
}

fn busy(record: &ClusterRecord, what: &str) -> Problem {
    Problem::new("refused-busy", what).at(record.name.clone())
}

/// Joins, other rotations and renewals wait for this one.
pub fn under_way(record: &ClusterRecord) -> Option<Problem> {
    if let Some(problem) = crate::engine::shutdown::in_the_way(record) {
        return Some(problem);
    }
    if let Some(problem) = crate::engine::drill::in_the_way(record) {
        return Some(problem);
    }
    if let Some(recovery) = &record.recovery {
        let what = format!("the cluster is being recovered from {}", recovery.node);
        return Some(busy(record, &what).next(format!(
            "quorate status {0}; go on with: quorate recover --cluster {0}",
            record.name
        )));
    }
    if let Some(leaving) = &record.leaving {
        let (name, node) = (&record.name, &leaving.node);
        let again = crate::engine::leaving::command(leaving);
        let off = match record
            .operation
            .as_ref()
            .filter(|_| !leaving.serves_no_more())
        {
            Some(id) => format!("\nor let it stay: quorate operation cancel {id}"),
            None => String::new(),
        };
        return Some(
            busy(record, &format!("{node} is leaving the cluster"))
                .next(format!("quorate status {name}; go on with: {again}{off}")),
        );
    }
    if let Some(rotation) = &record.rotation {
        let name = &record.name;
        let Some(other) = &rotation.other else {
            let what = "the endpoint's names and carriers are being brought in line";
            return Some(busy(record, what).next(format!("quorate status {name}, then ask again")));
        };
        let what = format!(
            "the endpoint is being moved from {other} to {}",
            rotation.target
        );
        return Some(busy(record, &what).next(format!(
            "quorate endpoint show --cluster {name}; go on with: quorate endpoint rotate --cluster {name} {}",
            rotation.target
        )));
    }
    let renewal = record.renewal.as_ref()?;
    let nodes: Vec<&str> = renewal.nodes.iter().map(|node| node.0.as_str()).collect();
    let problem = busy(record, "certificates are being renewed").because(nodes.join(", "));
    Some(problem.next(format!("quorate status {}, then ask again", record.name)))
}

/// What will be wrong with a new file after the rotation or renewal under way, too: nobody is to wait for its end to hear that.
pub fn afterwards(record: &ClusterRecord, file: &Spec) -> Vec<Problem> {
    let mut spec = record.spec.clone();
    match &record.rotation {
        Some(rotation) => spec.cluster.endpoint = Some(wants::endpoint(&rotation.target)),
        None if record.renewal.is_some() => {}
        // A node that leaves is still in the record.
        None => return Vec::new(),
    }
    compare::refusals(&spec, file)
}

/// A name that nobody has asked for, and that members keep whoever wants it gone. One that was asked for is only asked for no more.
pub fn kept(record: &ClusterRecord, drop: &BTreeSet<String>) -> Option<Problem> {
    let (intent, asked) = (wants::intent(record), &record.spec.cluster.extra_names);
    let mut kept = drop.iter().filter(|name| names::stays(&intent, name));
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

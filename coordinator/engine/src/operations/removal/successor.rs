//! Adds the node that replaces a removed one. If a replacement ended after the old node was gone but before the new one
//! had joined, the same command continues from there.

use crate::observe::Observation;
use crate::observe::dual_stack;
use crate::operations::admission::Admission;
use crate::operations::plan;
use crate::operations::refusals::ineligible_nodes;
use crate::shared::Shared;
use quorate_proto::v1::{
    ApplyResponse, Code, NodeConfig, PlanRemovalResponse, Problem, RemovalRequest,
};
use quorate_spec::{SpecNode, resolve};
use quorate_state::{ClusterRecord, OperationKind};
use quorate_store::{Entry, Kind, Prefix, Transaction};
use std::net::IpAddr;

pub struct PendingReplacement {
    entry: Entry<ClusterRecord>,
    observation: Observation,
}

/// Returns `None` unless the request resumes a replacement whose old node is already gone.
pub fn pending_replacement(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<Option<PendingReplacement>, Problem> {
    let shared = admission.shared;
    let gone = request.replace && shared.cluster_of(&request.node).is_none();
    let Some(cluster) = shared.cluster_of(&request.successor).filter(|_| gone) else {
        return Ok(None);
    };
    let entry = admission.idle_except(&cluster, &request.successor)?;
    let spec = &entry.value.spec;
    let new = spec.node(&request.successor).map(|it| &it.config);
    let Some(new) = new.filter(|it| !has_joined(shared, &entry.value, &it.name)) else {
        return Ok(None);
    };
    if !request.address.is_empty() && request.address != new.address {
        let what = format!(
            "{} is already set to join with the address {}",
            new.name, new.address
        );
        let next = format!(
            "omit --address, or remove it first: quorate node remove {}",
            new.name
        );
        return Err(Problem::new(Code::InvalidAddress, what)
            .at(&request.address)
            .next(next));
    }
    let observation = Observation::of(shared, &entry.value)?;
    Ok(Some(PendingReplacement { entry, observation }))
}

/// Decides from the node's last report, however old it is.
fn has_joined(shared: &Shared, record: &ClusterRecord, node: &str) -> bool {
    let agent = shared.agents.get(node);
    let markers = agent.and_then(|it| it.report.as_ref()?.markers.clone());
    markers.is_some_and(|it| {
        it.cluster_id == record.id && !(it.finished.is_empty() && it.worker.is_empty())
    })
}

impl PendingReplacement {
    pub fn plan(&self, request: &RemovalRequest) -> PlanRemovalResponse {
        let record = &self.entry.value;
        let old = &request.node;
        let new = &request.successor;
        let (stages, quorum) = plan::predict(record, &self.observation);
        PlanRemovalResponse {
            cluster: record.name.clone(),
            node: old.clone(),
            successor: new.clone(),
            revision: record.revision,
            quorum,
            stages,
            warnings: vec![format!(
                "{old} is not in the cluster: nothing is removed, and {new} joins"
            )],
            ..PlanRemovalResponse::default()
        }
    }

    pub async fn begin(self, admission: &Admission<'_>) -> Result<ApplyResponse, Problem> {
        let Entry { value, revision } = self.entry;
        // Discard the findings of earlier attempts, so that the preflight checks run again.
        let transaction =
            Transaction::new().delete_all(Prefix::under(Kind::Finding, &[&value.name]));
        let kind = OperationKind::NodeReplace;
        let known = Some(revision);
        admission.begin(kind, value, known, transaction).await
    }
}

/// The address that the request gives a node whose machine has lost its old one.
pub fn new_address(shared: &Shared, request: &RemovalRequest) -> Result<Option<String>, Problem> {
    let is_same = request.replace
        && !request.dead
        && ["", &request.node].contains(&request.successor.as_str());
    let Some(cluster) = shared
        .cluster_of(&request.node)
        .filter(|_| is_same && !request.address.is_empty())
    else {
        return Ok(None);
    };
    let record = shared.cluster_entry(&cluster)?.value;
    let agent = shared.connected(&request.node);
    let has = |address: &String| {
        agent
            .as_ref()
            .and_then(|it| it.host())
            .is_some_and(|it| it.addresses.contains(address))
    };
    let has_moved = has(&request.address)
        && record
            .spec
            .node(&request.node)
            .is_some_and(|it| !has(&it.config.address));
    has_moved
        .then(|| address(shared, &record, request))
        .transpose()
}

/// Adds the replacement to the desired state, with the old node's roles and its position in the cluster file.
pub fn add_replacement(
    shared: &Shared,
    caller: &str,
    updated: &mut ClusterRecord,
    old: &SpecNode,
    request: &RemovalRequest,
) -> Result<(), Problem> {
    if !request.replace || request.successor.is_empty() || request.successor == request.node {
        if !request.address.is_empty() && request.address != old.config.address {
            return Err(Problem::new(
                Code::InvalidAddress,
                "a replacement with the same name must use the same address, unless its agent is connected and reports only the new one",
            )
            .at(request.address.clone())
            .next("give the new machine a different name, or omit --address"));
        }
        return Ok(());
    }
    if is_already_pending(shared, updated, old, request)? {
        return Ok(());
    }
    let mut new = old.clone();
    new.config.provider_id.clear();
    new.config.name = validated_name(&request.successor)?;
    new.config.address = address(shared, updated, request)?;
    let agent = shared.agents.get(&new.config.name);
    new.config.secondary_address =
        dual_stack::detect(&updated.spec.cluster, &new.config, agent.as_ref());
    let at = updated.spec.nodes.iter().position(|it| it == old);
    updated.spec.nodes.insert(at.map_or(0, |at| at + 1), new);
    let taken = ineligible_nodes(shared, caller, &updated.spec);
    taken.into_iter().next().map_or(Ok(()), Err)
}

fn validated_name(name: &str) -> Result<String, Problem> {
    if resolve::is_name(name) {
        return Ok(name.to_owned());
    }
    let what = "invalid node name: use lower-case letters, digits, '-' and '.'";
    Err(Problem::new(Code::InvalidName, what).at(name))
}

/// Whether volumes may have kept an earlier replacement of the node from completing.
fn may_have_volumes(shared: &Shared, record: &ClusterRecord, node: &str) -> bool {
    let report = shared.agents.get(node).and_then(|agent| agent.report);
    let disk = report.as_ref().and_then(|report| report.volumes.as_ref());
    match disk.filter(|disk| disk.known) {
        Some(disk) => !disk.directories.is_empty() || !disk.paths.is_empty(),
        None => record.spec.local_volumes.is_some(),
    }
}

/// Whether an earlier attempt added the replacement to the desired state, and it has yet to join or to get the volumes.
fn is_already_pending(
    shared: &Shared,
    updated: &ClusterRecord,
    old: &SpecNode,
    request: &RemovalRequest,
) -> Result<bool, Problem> {
    let Some(known) = updated.spec.node(&request.successor) else {
        return Ok(false);
    };
    let new = &known.config;
    let old = &old.config;
    let roles = |it: &NodeConfig| (it.member, it.worker, it.load_balancer, it.etcd);
    let is_done =
        has_joined(shared, updated, &new.name) && !may_have_volumes(shared, updated, &old.name);
    let moved = !request.address.is_empty() && request.address != new.address;
    if is_done || moved || roles(new) != roles(old) {
        return Err(Problem::new(
            Code::InvalidName,
            format!("{} is already in the cluster", new.name),
        )
        .at(new.name.clone())
        .next(format!(
            "to remove {0} without a replacement: quorate node remove {0}",
            old.name
        )));
    }
    Ok(true)
}

fn address(
    shared: &Shared,
    updated: &ClusterRecord,
    request: &RemovalRequest,
) -> Result<String, Problem> {
    let invalid = |what: String, next: &str| {
        let problem = Problem::new(Code::InvalidAddress, what).at(request.successor.clone());
        Err(problem.next(next))
    };
    let agent = shared.agents.get(&request.successor);
    let text = match request.address.as_str() {
        "" => agent.and_then(|it| it.host()?.addresses.first().cloned()),
        given => Some(given.to_owned()),
    };
    let Some(text) = text else {
        return invalid(
            "the replacement has no address: none was given, and its agent has not reported one"
                .to_owned(),
            "add --address, or enroll it first: quorate token create --node NAME",
        );
    };
    let ip: IpAddr = match text.parse() {
        Ok(ip) => ip,
        Err(_) => return invalid(format!("{text:?} is not an IP address"), "add --address"),
    };
    if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() {
        return invalid(
            format!("{ip} is not reachable from other nodes"),
            "add --address",
        );
    }
    let ip = ip.to_string();
    if let Some(other) = updated.spec.nodes.iter().find(|it| it.config.address == ip) {
        return invalid(
            format!("{ip} is the address of {}", other.config.name),
            "to reuse an address, keep the node's name: quorate node replace NAME",
        );
    }
    Ok(ip)
}

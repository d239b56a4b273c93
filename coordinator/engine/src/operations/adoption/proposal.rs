//! Turns what the agents have discovered into a cluster file and a record, or into refusals (pure).

use super::findings;
use super::found::{Found, Machine};
use quorate_planner::model::Formation;
use quorate_proto::v1::*;
use quorate_spec::address;
use quorate_spec::adopted::{self, Running};
use quorate_spec::resolve::{self, API_PORT, Examined, Origin};
use quorate_state::load_balancer::API;
use quorate_state::{AdoptionRecord, ClusterRecord};
use std::collections::{BTreeMap, BTreeSet};

pub struct Proposal {
    pub plan: PlanAdoptionResponse,
    pub record: ClusterRecord,
}

/// The settings with which each node compares its files.
pub fn cluster_config(name: &str, found: &Found) -> Result<ClusterConfig, Vec<Problem>> {
    let refusals = findings::of_cluster(found);
    if !refusals.is_empty() {
        return Err(refusals);
    }
    let from = NodeConfig {
        member: true,
        ..found.assumed(&found.from)
    };
    let running = Running {
        name,
        cluster: &found.cluster,
        nodes: &[from],
        answers: Vec::new(),
        served_names: Vec::new(),
    };
    Ok(examine(&adopted::file(&running))?.spec.cluster)
}

fn examine(file: &str) -> Result<Examined, Vec<Problem>> {
    let refusal = |problem: Problem| Problem {
        code: Code::RefusedAdoption.into(),
        next: "change that in the cluster, then adopt it".to_owned(),
        ..problem
    };
    resolve::examine_from(Origin::Adoption, file, &BTreeMap::new(), &|_| None)
        .map_err(|it| it.into_iter().map(refusal).collect())
}

/// `new_id` is used unless the nodes have the ID from an earlier coordinator, under which their snapshots are stored.
pub fn make(
    request: &AdoptRequest,
    found: &Found,
    new_id: String,
    now_ms: u64,
) -> Result<Proposal, Vec<Problem>> {
    let nodes = nodes(found);
    let refusals = findings::of_nodes(request, found, &nodes);
    if !refusals.is_empty() {
        return Err(refusals);
    }
    let answers = Vec::from_iter(nodes.iter().filter_map(|it| found.answer(&it.name)));
    let file = adopted::file(&Running {
        name: &request.cluster,
        cluster: &found.cluster,
        nodes: &nodes,
        answers: answers.clone(),
        served_names: served_names(found, &nodes),
    });
    let examined = examine(&file)?;
    let markers = found.from.markers();
    let id = markers
        .map(|it| it.cluster_id.clone())
        .filter(|it| !it.is_empty());
    let mut record = ClusterRecord::new(id.unwrap_or(new_id), examined.spec);
    let names = |is: &dyn Fn(&NodeConfig, &DiscoveredNode) -> bool| {
        let matching = nodes
            .iter()
            .filter(|node| found.answer(&node.name).is_some_and(|it| is(node, it)));
        BTreeSet::from_iter(matching.map(|it| it.name.clone()))
    };
    let mut unread = BTreeSet::from_iter(answers.iter().flat_map(|it| it.unread()));
    unread.extend(
        found
            .cluster
            .api_problem
            .as_ref()
            .map(|_| UnreadSetting::ConfigMaps),
    );
    record.adoption = Some(AdoptionRecord {
        at_ms: now_ms,
        found: record.spec.cluster.clone(),
        ca_hash: found.cluster.ca_hash.clone(),
        pending: nodes.iter().map(|it| it.name.clone()).collect(),
        edited: names(&|_, it| {
            it.edits
                .iter()
                .any(|edit| edit.starts_with("/etc/kubernetes/manifests/"))
        }),
        unread,
        changed: false,
    });
    (record.bootstrap_node, record.formation) = (Some(request.from.clone()), Formation::Formed);
    record.uploaded_documents = Some(record.spec.cluster.kubeadm_documents.clone());
    // Agents refuse orders with a lower revision than they have seen.
    record.revision = answers
        .iter()
        .map(|it| it.generation)
        .max()
        .unwrap_or_default();
    // A load balancer on a control plane leaves the API to it while the endpoint has the API server's port.
    let is_server_port = record
        .spec
        .cluster
        .endpoint
        .iter()
        .any(|it| it.port == u32::from(API_PORT));
    record.endpoint.retired = names(&|node, it| {
        let is_idle = |it: &ConfigureLoadBalancer| it.frontends.iter().all(|it| it.name != API);
        it.load_balancer.as_ref().is_some_and(is_idle) && !(node.member && is_server_port)
    });
    // The file has no `deadNodes`. Nodes that fence themselves stop doing so once they get newer settings.
    let reports = nodes
        .iter()
        .filter_map(|it| found.machines.get(&it.name)?.agent.report.as_ref());
    let fencing = reports
        .filter_map(|it| it.isolation.as_ref())
        .map(|it| it.generation + 1);
    record.isolation.generation = fencing.max().unwrap_or_default();

    let mut plan = findings::plan(found, &record, now_ms);
    plan.warnings
        .extend(examined.mistakes.iter().map(|it| it.what.clone()));
    plan.file = file;
    Ok(Proposal { plan, record })
}

/// The nodes of the file: the Node objects, the machines with the cluster's CA, and the load balancers that forward to them.
fn nodes(found: &Found) -> Vec<NodeConfig> {
    let mut nodes = BTreeMap::new();
    for listed in &found.cluster.nodes {
        let mut node = listed.clone();
        let member = found.members().iter().find(|it| it.name == node.name);
        let peer = member.and_then(|it| address::parse_endpoint(it.peer_urls.first()?, 0).ok());
        match peer {
            Some(peer) if node.member => node.address = peer.host,
            // It was never a working control plane, or its machine has left.
            None if node.member && !found.members().is_empty() => continue,
            Some(_) | None => {}
        }
        nodes.insert(node.name.clone(), node);
    }
    let answers = || {
        found
            .machines
            .iter()
            .filter_map(|(name, it)| Some((name, it, it.answer.as_ref().ok()?)))
    };
    for (name, _, answer) in answers().filter(|it| found.is_node(it.0)) {
        nodes.extend(answer.node.clone().map(|it| (name.clone(), it)));
    }
    for (name, machine, answer) in answers() {
        let mut backends = answer
            .load_balancer
            .iter()
            .flat_map(|it| &it.frontends)
            .flat_map(|it| &it.backends);
        let forwards = backends.any(|it| {
            nodes
                .get(&it.name)
                .is_some_and(|node| node.address == it.address)
        });
        if forwards || (answer.load_balancer.is_some() && nodes.contains_key(name)) {
            let node = nodes.entry(name.clone());
            node.or_insert_with(|| dedicated_balancer(found, machine, answer))
                .load_balancer = true;
        }
    }
    // HAProxy lists its backends in the order of the file, and would be reloaded for another one.
    let configurations =
        answers().flat_map(|it| it.2.load_balancer.iter().chain(&it.2.local_proxy));
    let order = Vec::from_iter(
        configurations
            .flat_map(|it| &it.frontends)
            .flat_map(|it| &it.backends)
            .map(|it| &it.name),
    );
    let mut nodes = Vec::from_iter(nodes.into_values());
    nodes.sort_by_cached_key(|it| {
        (
            !it.member,
            !it.worker,
            order.iter().position(|name| **name == it.name),
        )
    });
    nodes
}

fn dedicated_balancer(found: &Found, machine: &Machine, answer: &DiscoveredNode) -> NodeConfig {
    let virtual_ip = answer
        .load_balancer
        .iter()
        .flat_map(|it| &it.virtual_ip)
        .next();
    let own = machine
        .agent
        .host()
        .iter()
        .flat_map(|it| &it.addresses)
        .filter(|it| virtual_ip.is_none_or(|ip| ip.address != **it))
        .cloned()
        .collect::<Vec<_>>();
    NodeConfig {
        name: machine.agent.name.clone(),
        address: address::nearest(&found.assumed(&found.from).address, &own),
        ..NodeConfig::default()
    }
}

/// The names in the API server's certificate that are not those of a control plane.
fn served_names(found: &Found, nodes: &[NodeConfig]) -> Vec<String> {
    let certificates = found.from.report.iter().flat_map(|it| &it.certificates);
    let names = certificates
        .filter(|it| it.kind == "api-server")
        .flat_map(|it| &it.names);
    let is_own = |name: &String| {
        nodes
            .iter()
            .any(|it| it.member && [&it.name, &it.address].contains(&name))
    };
    names.filter(|it| !is_own(it)).cloned().collect()
}

//! Chooses the repairs for the findings that a request names, and puts them in order (pure).

use crate::operations::refusals::not_a_node;
use quorate_planner::model::{
    DesiredState, Facts, Member, NodeName, NodeRepair, Repair, RepairPart,
};
use quorate_proto::v1::{
    Category, CheckLine, CheckName, Code, Finding, MaintenanceAction, MaintenanceRequest,
    PlannedRepair, Problem, RepairKind, RepairRequest, RepairTarget, Severity,
};
use std::collections::{BTreeMap, BTreeSet};

/// The names of the findings, by repair and node. The node is empty for a finding about the cluster.
pub type Repairs = BTreeMap<(RepairKind, String), Vec<String>>;

/// Returns the repairs, and the failed checks that have none.
pub fn select(
    lines: &[CheckLine],
    request: &RepairRequest,
    desired: &DesiredState,
) -> Result<(Repairs, Vec<CheckLine>), Problem> {
    validate(request, desired)?;
    if !request.rebuild_member.is_empty() {
        return Ok((
            rebuild(lines, &request.rebuild_member, desired)?,
            Vec::new(),
        ));
    }
    let mut repairs = Repairs::new();
    let mut unrepaired = Vec::new();
    for (line, finding) in lines
        .iter()
        .filter_map(|it| Some((it, it.finding.as_ref()?)))
    {
        let is_named = request.checks.iter().any(|it| names(it, finding));
        let is_failing = matches!(finding.severity(), Severity::Warning | Severity::Fatal);
        let node = if line.category.parse() == Ok(Category::Node) {
            line.node.as_str()
        } else {
            ""
        };
        let is_wanted = is_named || (is_failing && request.checks.is_empty());
        if !is_wanted || !(request.nodes.is_empty() || request.nodes.iter().any(|it| it == node)) {
            continue;
        }
        match finding.repair().filter(|it| suits(*it, node, desired)) {
            Some(repair) => repairs
                .entry((repair, node.to_owned()))
                .or_default()
                .push(finding.name.clone()),
            None if is_failing => unrepaired.push(line.clone()),
            None => {}
        }
    }
    if !request.confirmed.is_empty() {
        repairs.retain(|(repair, node), checks| {
            let confirmed = request
                .confirmed
                .iter()
                .find(|it| it.kind.parse() == Ok(*repair) && it.node == *node);
            checks.retain(|check| confirmed.is_some_and(|it| it.checks.contains(check)));
            !checks.is_empty()
        });
    }
    let repaired = |((_, node), checks): (&(RepairKind, String), &Vec<String>)| {
        let place = if node.is_empty() {
            &request.cluster
        } else {
            node
        };
        Vec::from_iter(checks.iter().map(|check| format!("{place}/{check}")))
    };
    let causes = BTreeSet::from_iter(repairs.iter().flat_map(repaired));
    unrepaired.retain(|line| !causes.contains(&line.caused_by));
    Ok((repairs, unrepaired))
}

/// The operator may know of damage that no check recognizes. The removal's own checks protect the quorum.
fn rebuild(lines: &[CheckLine], node: &str, desired: &DesiredState) -> Result<Repairs, Problem> {
    let refused = |what: String| Problem::new(Code::RefusedRepair, what).at(node);
    if !suits(RepairKind::RebuildMember, node, desired) {
        return Err(
            refused(format!("{node} has no etcd member")).next("list the members: quorate status")
        );
    }
    let shows_damage = |finding: &Finding| finding.repair() == Some(RepairKind::RebuildMember);
    let damaged = lines
        .iter()
        .filter(|line| line.finding.as_ref().is_some_and(shows_damage));
    let damaged = Vec::from_iter(
        damaged
            .map(|line| line.node.as_str())
            .filter(|name| suits(RepairKind::RebuildMember, name, desired)),
    );
    if let Some(other) = damaged.first().filter(|_| !damaged.contains(&node)) {
        return Err(refused(format!(
            "the member of {other} is damaged, and {node} could get its data from there"
        ))
        .next(format!("first: quorate repair --rebuild-member {other}")));
    }
    Ok([(
        (RepairKind::RebuildMember, node.to_owned()),
        vec![CheckName::EtcdMember.to_string()],
    )]
    .into())
}

fn validate(request: &RepairRequest, desired: &DesiredState) -> Result<(), Problem> {
    if let Some(name) = request.checks.iter().find(|it| !CheckName::exists(it)) {
        return Err(
            Problem::new(Code::InvalidName, format!("there is no check {name:?}")).next(format!(
                "quorate check {} lists the checks",
                request.cluster
            )),
        );
    }
    let is_unknown = |node: &&String| desired.nodes.first(node).is_none();
    let unknown = request.nodes.iter().find(is_unknown);
    unknown.map_or(Ok(()), |node| Err(not_a_node(node, &request.cluster)))
}

/// `Service` names the findings of all services.
fn names(name: &str, finding: &Finding) -> bool {
    let check = finding.name.split('-').next().unwrap_or_default();
    [&finding.name, check]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(name))
}

/// Whether the node may get the repair. `node` is empty for the cluster.
pub fn suits(repair: RepairKind, node: &str, desired: &DesiredState) -> bool {
    let target = repair.properties().target;
    let Some(node) = desired.node(&NodeName(node.to_owned())) else {
        return [RepairTarget::Cluster, RepairTarget::ServerOrCluster].contains(&target);
    };
    match target {
        RepairTarget::AnyNode => true,
        RepairTarget::Kubelet => desired.has_kubernetes() && node.runs_workloads(),
        RepairTarget::EtcdMember => node.holds_etcd(),
        RepairTarget::ControlPlane => desired.has_kubernetes() && node.control_plane,
        RepairTarget::ServerOrCluster => node.is_server(),
        RepairTarget::Cluster => false,
    }
}

pub fn reboot(nodes: Vec<String>) -> MaintenanceRequest {
    MaintenanceRequest {
        action: MaintenanceAction::Reboot.into(),
        nodes,
        ..MaintenanceRequest::default()
    }
}

pub fn planned(repairs: Repairs) -> Vec<PlannedRepair> {
    let planned = |((repair, node), checks): ((RepairKind, String), _)| PlannedRepair {
        kind: repair.to_string(),
        node,
        checks,
    };
    repairs.into_iter().map(planned).collect()
}

/// The state that runs these repairs. etcd's leader goes last, so that its leadership moves only once.
pub fn repair(repairs: &Repairs, facts: &Facts, desired: &DesiredState) -> Repair {
    let leads = |node: &NodeName| {
        let member = desired.node(node).and_then(|it| facts.member(&it.peer_url));
        member.is_some_and(Member::leads)
    };
    let mut all = Vec::from_iter(
        repairs
            .iter()
            .map(|((repair, node), checks)| (*repair, NodeName(node.clone()), checks)),
    );
    all.sort_by_key(|(repair, node, _)| (*repair, leads(node)));
    let mut parts = Vec::<RepairPart>::new();
    for (kind, node, checks) in all.into_iter().filter(|(kind, ..)| kind.is_order()) {
        let repair = NodeRepair::new(kind, facts.is_etcd_full());
        match parts
            .last_mut()
            .filter(|it| it.repair == repair && !kind.interrupts_server())
        {
            Some(part) => drop(part.nodes.insert(node, checks.clone())),
            None => parts.push(RepairPart {
                repair,
                nodes: [(node, checks.clone())].into(),
                repaired: BTreeSet::new(),
            }),
        }
    }
    Repair {
        parts,
        ..Repair::default()
    }
}

//! `quorate node upgrade-agent`. It asks the controller of agents for the newest package of the leader's release, and so runs
//! beside the cluster's operation.

use super::admission::{self, Admission};
use super::refusals::{ensure_none, not_a_node};
use super::{coordinators, plan};
use crate::observe::old_agents::{server_of, stored_artifacts};
use crate::shared::Shared;
use quorate_artifacts::{closure, compare_versions};
use quorate_planner::coordinators::{Release, Request, agents};
use quorate_planner::model::StepKind;
use quorate_proto::coordinators::{CLUSTER, is_older};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{
    ApplyResponse, Code, MaintenanceRequest, PlanMaintenanceResponse, PlanStage, Problem,
};
use quorate_state::OperationKind;
use quorate_store::Transaction;

pub fn plan(shared: &Shared, request: &MaintenanceRequest) -> PlanMaintenanceResponse {
    let refused = |problem| PlanMaintenanceResponse {
        refusals: vec![problem],
        ..PlanMaintenanceResponse::default()
    };
    evaluate(shared, request).map_or_else(refused, |(plan, _)| plan)
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &MaintenanceRequest,
) -> Result<ApplyResponse, Problem> {
    let shared = admission.shared;
    let (plan, release) = evaluate(shared, request)?;
    ensure_none(plan.refusals)?;
    if release.agents.is_empty() {
        return Ok(admission::nothing_to_do());
    }
    let batch_size = batch_size(request);
    let request = Request::UpgradeAgents {
        release,
        batch_size,
    };
    let kind = OperationKind::NodeUpgradeAgent;
    let _turn = shared.leader.turn.lock().await;
    let id =
        coordinators::begin(shared, admission.caller, kind, request, Transaction::new()).await?;
    shared.wake(CLUSTER);
    Ok(admission::running(id))
}

fn batch_size(request: &MaintenanceRequest) -> usize {
    request.batch_size.max(1) as usize
}

fn evaluate(
    shared: &Shared,
    request: &MaintenanceRequest,
) -> Result<(PlanMaintenanceResponse, Release), Problem> {
    let record = shared.cluster_entry(&cluster_of(shared, request)?)?.value;
    super::refusals::ensure_ordinary(&record.name)?;
    if let Some(node) = request
        .nodes
        .iter()
        .find(|it| record.spec.node(it).is_none())
    {
        return Err(not_a_node(node, &record.name));
    }
    let artifacts = stored_artifacts(shared)?;
    let packages = artifacts.iter().filter(|it| it.package == AGENT_PACKAGE);
    let (own, others): (Vec<&str>, Vec<&str>) =
        packages.map(|it| it.version.as_str()).partition(|version| {
            version.split(['-', '+', '~']).next() == Some(shared.version.as_str())
        });
    let later = others.into_iter().find(|it| is_older(&shared.version, it));
    let newest = own.into_iter().max_by(|a, b| compare_versions(a, b));
    let mut release = Release {
        version: newest.unwrap_or(&shared.version).to_owned(),
        ..Release::default()
    };
    let wanted = [format!("{AGENT_PACKAGE}={}", release.version)];
    let mut plan = PlanMaintenanceResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        ..PlanMaintenanceResponse::default()
    };
    let names = record.spec.nodes.iter().map(|node| &node.config.name);
    for name in names.filter(|name| request.nodes.is_empty() || request.nodes.contains(name)) {
        let agent = shared.connected(name).unwrap_or_default();
        let Some(installed) = agent.installed() else {
            plan.warnings.push(format!(
                "{name} is skipped, because its agent is not connected"
            ));
            continue;
        };
        let debs = closure(&wanted, &artifacts, installed.architecture).debs;
        if is_older(installed.version, &release.version) {
            if debs.is_empty() {
                return Err(lacks_package(&release.version, installed.architecture));
            }
            release.agents.push(name.clone());
            release.digests.extend(debs.into_iter().map(|it| it.digest));
        }
    }
    release.digests.sort();
    release.digests.dedup();
    if let Some(later) = later.filter(|_| release.agents.is_empty()) {
        let what = format!("{AGENT_PACKAGE} {later} is of a later release than the coordinator");
        return Err(Problem::new(Code::RefusedCoordinators, what)
            .because("an agent of another version gets no orders, and is never downgraded")
            .next("upgrade both: quorate coordinator upgrade ./quorate-*.deb"));
    }
    plan.nodes.clone_from(&release.agents);
    plan.stages = stages(shared, &release, batch_size(request))?;
    Ok((plan, release))
}

/// The cluster that the request names, or else that of its first node.
pub fn cluster_of(shared: &Shared, request: &MaintenanceRequest) -> Result<String, Problem> {
    match request.nodes.first().filter(|_| request.cluster.is_empty()) {
        Some(node) => shared
            .cluster_of(node)
            .ok_or_else(|| not_a_node(node, "any cluster")),
        None => Ok(request.cluster.clone()),
    }
}

fn lacks_package(version: &str, architecture: &str) -> Problem {
    let what = format!("the artifacts have no {AGENT_PACKAGE} {version} for {architecture}");
    Problem::new(Code::RefusedMissingPackage, what)
        .next(format!("quorate artifacts add {AGENT_PACKAGE}_*.deb"))
}

fn stages(
    shared: &Shared,
    release: &Release,
    batch_size: usize,
) -> Result<Vec<PlanStage>, Problem> {
    let row = StepKind::UpgradeAgent.properties();
    let step = |node: &String| {
        plan::step(
            node,
            row.action,
            format!("{} to {}", row.description, release.version),
        )
    };
    let node = |name: &String| Ok((name.clone(), server_of(shared, name)?));
    let nodes = release
        .agents
        .iter()
        .map(node)
        .collect::<Result<_, Problem>>()?;
    let stage = |batch: Vec<String>| PlanStage {
        steps: batch.iter().map(step).collect(),
    };
    Ok(agents::batches(nodes, batch_size)
        .into_iter()
        .map(stage)
        .collect())
}

//! Selects the agents that the artifacts have a newer package for, and divides them into batches.

use crate::shared::Shared;
use quorate_artifacts::compare_versions;
use quorate_planner::model::{DesiredNode, MaintainedNode, MaintenanceStage};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{Code, MaintenanceRequest, Problem};
use quorate_state::desired;
use std::collections::BTreeSet;

/// One worker goes first, so that a broken package costs one agent that the cluster can do without. The other workers follow in batches,
/// and then the servers and load balancers one at a time.
pub fn select(
    shared: &Shared,
    request: &MaintenanceRequest,
    nodes: Vec<&DesiredNode>,
    refusals: &mut Vec<Problem>,
    warnings: &mut Vec<String>,
) -> Vec<Vec<MaintainedNode>> {
    let mut workers = Vec::new();
    let mut others = Vec::new();
    let mut lacking = BTreeSet::new();
    for node in nodes {
        let agent = shared.agents.get(&node.name.0);
        let Some(agent) = agent.filter(|it| it.connected && it.host().is_some()) else {
            warnings.push(format!(
                "{} is skipped, because its agent is not connected",
                node.name
            ));
            continue;
        };
        let needs = desired::needs_package(agent.platform(), AGENT_PACKAGE.to_owned());
        let chosen = shared.artifacts.choose(&needs);
        let Some(package) = chosen.into_iter().find(|it| it.package == AGENT_PACKAGE) else {
            lacking.insert(agent.platform().architecture);
            continue;
        };
        // An older agent reports only its upstream version.
        let upstream = package
            .version
            .split(['-', '+', '~'])
            .next()
            .unwrap_or_default();
        let (offered, running) = agent
            .package_version()
            .map_or((upstream, &*agent.version), |it| (&package.version, it));
        if compare_versions(offered, running).is_gt() {
            let group = if node.is_server() || node.balancer {
                &mut others
            } else {
                &mut workers
            };
            group.push(MaintainedNode {
                name: node.name.clone(),
                boot_id: String::new(),
                agent_package: package.version,
                stage: MaintenanceStage::Pending,
            });
        }
    }
    let size = request.batch_size.max(1) as usize;
    let (first, rest) = workers.split_at(workers.len().min(1));
    let batches = first
        .chunks(1)
        .chain(rest.chunks(size))
        .chain(others.chunks(1));
    let refusal = |architecture| {
        Problem::new(
            Code::RefusedMissingPackage,
            format!("the artifacts have no {AGENT_PACKAGE} package for {architecture}"),
        )
        .next(format!("quorate artifacts add {AGENT_PACKAGE}_*.deb"))
    };
    refusals.extend(lacking.into_iter().map(refusal));
    batches.map(<[_]>::to_vec).collect()
}

//! The state of each load balancer, for the diagnosis and the status.

use super::pace;
use crate::agents::AgentStates;
use quorate_planner::model::{Facts, NodeName, Time, VirtualIpState};
use quorate_proto::v1::LoadBalancerStatus;
use quorate_state::ClusterRecord;

pub fn statuses(
    record: &ClusterRecord,
    facts: &Facts,
    agents: &AgentStates,
    now: Time,
) -> Vec<LoadBalancerStatus> {
    record
        .spec
        .balancers()
        .map(|node| {
            let agent = agents.get(&node.config.name);
            let fresh = agent.filter(|agent| pace::is_reporting(agent, now));
            let view = fresh.and_then(|a| a.report.as_ref()?.load_balancer.clone());
            let detail = match (&view, fresh) {
                (Some(view), _) if view.running || view.problem.is_some() => {
                    view.problem.clone().unwrap_or_default().what
                }
                (Some(_), _) | (None, Some(_)) => "not configured yet".into(),
                (None, None) => "its agent is not reporting".into(),
            };
            let view = view.unwrap_or_default();
            let known = facts.node(&NodeName(node.config.name.clone()));
            LoadBalancerStatus {
                node: node.config.name.clone(),
                running: view.running,
                backends: view.backends,
                detail,
                holds_virtual_ip: known.virtual_ip() == Some(VirtualIpState::Holder),
            }
        })
        .collect()
}

//! Chooses the node of a volume drill, and refuses a drill in which the volume could not move.

use quorate_planner::controllers::dead;
use quorate_planner::model::{DesiredNode, DesiredState, Facts, LocalClass, NodeName};
use quorate_planner::safety::availability::layout::Group;
use quorate_proto::v1::{Code, DrillRequest, Problem};

/// The time to notice the silence, and to delete the pod, besides `deadNodes.after`.
const MARGIN_SECONDS: u64 = 15;

pub fn node(
    request: &DrillRequest,
    desired: &DesiredState,
    facts: &Facts,
    coordinators: &Group,
) -> Result<NodeName, Problem> {
    let refuse = |what: &str, next: &str| Err(Problem::new(Code::InvalidDrill, what).next(next));
    let workers = Vec::from_iter(desired.nodes.iter().filter(|it| it.worker));
    if workers.len() < 2 || desired.workload_nodes().count() < 3 {
        return refuse(
            "a volume moves only in a Kubernetes cluster with three nodes, two of them workers",
            "add nodes to the cluster file",
        );
    }
    let listing = facts.volumes.listing.known();
    let is_local = match request.storage_class.as_str() {
        "" => listing.is_some_and(|it| it.class == LocalClass::Default),
        class => class == quorate_proto::volumes::CLASS,
    };
    if is_local {
        return refuse(
            "a local volume cannot move to another node",
            "name a class of replicated or shared storage with --storage-class",
        );
    }
    if !dead::is_enabled(desired) {
        return refuse(
            "the volume would wait for its node, because deadNodes is off",
            "set `deadNodes: {policy: fence}` in the cluster file, and apply it",
        );
    }
    let needed = desired.dead_nodes.after_ms / 1_000 + MARGIN_SECONDS;
    if u64::from(request.seconds) < needed {
        let next =
            format!("pass --for {needed}s or more, up to 2m; otherwise shorten deadNodes.after");
        return refuse("the node would return before it counts as dead", &next);
    }
    let coordinates = |it: &DesiredNode| coordinators.up.contains(&it.name);
    let named = workers
        .into_iter()
        .filter(|it| request.subject.is_empty() || it.name.0 == request.subject);
    match named.min_by_key(|it| (coordinates(it), it.is_server(), it.balancer)) {
        None => refuse(
            &format!("{} is not a worker of this cluster", request.subject),
            "name a worker, or none",
        ),
        Some(it) if coordinates(it) && coordinators.spare() == Some(0) => refuse(
            &format!(
                "nothing moves a volume while {} is cut off, because the coordinator runs there",
                it.name
            ),
            "name another worker, or add standbys: quorate coordinator add NODE...",
        ),
        Some(it) => Ok(it.name.clone()),
    }
}

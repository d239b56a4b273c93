//! Words for the state of Ceph.

use quorate_proto::v1::{CephDaemon, CephNode, CephView};

/// The figures, or why they are unknown.
pub fn summary(ceph: &CephView) -> String {
    if let Some(problem) = &ceph.problem {
        return problem.what.clone();
    }
    let osds = Vec::from_iter(ceph.nodes.iter().flat_map(|it| &it.osds));
    let in_quorum = ceph
        .nodes
        .iter()
        .flat_map(|it| &it.monitors)
        .filter(|it| it.up)
        .count();
    format!(
        "{} of {} OSDs up, {in_quorum} of {} monitors in quorum, {} of {} placement groups clean",
        osds.iter().filter(|it| it.up).count(),
        osds.len(),
        ceph.monitors,
        ceph.clean_placement_groups,
        ceph.placement_groups,
    )
}

/// Such as "0, 3 (down, out)".
pub fn daemons(daemons: &[CephDaemon]) -> String {
    let one = |it: &CephDaemon| {
        let states = [(!it.up, "down"), (it.out, "out"), (it.noout, "noout")];
        match Vec::from_iter(states.iter().filter(|it| it.0).map(|it| it.1))
            .join(", ")
            .as_str()
        {
            "" => it.name.clone(),
            states => format!("{} ({states})", it.name),
        }
    };
    Vec::from_iter(daemons.iter().map(one)).join(", ")
}

pub fn state(node: &CephNode) -> &'static str {
    let mut daemons = node.osds.iter().chain(&node.monitors);
    match (
        node.leaving,
        daemons.clone().all(|it| it.up),
        daemons.any(|it| it.up),
    ) {
        (true, ..) => "leaving",
        (false, true, _) => "up",
        (false, false, true) => "degraded",
        (false, false, false) => "down",
    }
}

//! Summarizes Ceph by node, for the report.

use super::chores::{NodeUids, chores};
use super::state::{Health, PlacementGroup, State, is_host_of};
use quorate_proto::v1::{CephDaemon, CephNode, CephView, Problem};
use std::collections::BTreeMap;

const MAX_WARNINGS: usize = 20;

pub fn unknown(problem: Problem) -> CephView {
    CephView {
        health: "unknown".into(),
        problem: Some(problem),
        ..CephView::default()
    }
}

pub fn of(state: &State, uids: &NodeUids, now_ms: i64) -> CephView {
    let name_of = |host: &str| {
        let mut known = uids.keys().chain(state.ledger.leaving.keys());
        known
            .find(|it| is_host_of(host, it))
            .map_or(host, String::as_str)
            .to_owned()
    };
    let mut nodes = BTreeMap::<String, CephNode>::new();
    for (id, osd) in &state.osds {
        let daemon = CephDaemon {
            name: id.to_string(),
            up: osd.up,
            out: osd.out,
            noout: osd.noout,
        };
        nodes
            .entry(name_of(osd.machine()))
            .or_default()
            .osds
            .push(daemon);
    }
    for (name, monitor) in &state.monitors {
        let daemon = CephDaemon {
            name: name.clone(),
            up: monitor.in_quorum,
            ..CephDaemon::default()
        };
        nodes
            .entry(name_of(&monitor.host))
            .or_default()
            .monitors
            .push(daemon);
    }
    let margins = Vec::from_iter(state.groups.iter().map(|it| margin(state, it)));
    for host in margins.iter().flat_map(|it| &it.1) {
        nodes.entry(name_of(host)).or_default().vital = true;
    }
    let count = |it: usize| u32::try_from(it).unwrap_or(u32::MAX);
    let named = |(name, node): (String, CephNode)| CephNode {
        leaving: state.ledger.leaving.contains_key(&name),
        name,
        ..node
    };
    CephView {
        health: match state.health {
            Health::Ok => "healthy",
            Health::Warning => "degraded",
            Health::Error => "unhealthy",
        }
        .into(),
        problem: None,
        warnings: state.warnings.iter().take(MAX_WARNINGS).cloned().collect(),
        nodes: nodes.into_iter().map(named).collect(),
        monitors: state.monitor_count,
        placement_groups: count(state.groups.len()),
        clean_placement_groups: count(
            state
                .groups
                .iter()
                .filter(|it| it.active && it.clean)
                .count(),
        ),
        spare_nodes: margins.iter().map(|it| it.0).min(),
        untidy: !chores(state, uids, now_ms).is_empty(),
    }
}

/// How many hosts a placement group can lose, whichever they are, and the hosts that it cannot lose. This follows from where its copies
/// are, so it holds for any CRUSH rule.
fn margin<'a>(state: &'a State, group: &PlacementGroup) -> (i32, Vec<&'a str>) {
    let mut copies = BTreeMap::<&str, usize>::new();
    for osd in group
        .acting
        .iter()
        .filter_map(|it| state.osds.get(it))
        .filter(|it| it.up)
    {
        *copies.entry(osd.machine()).or_default() += 1;
    }
    let extra = copies.values().sum::<usize>().checked_sub(group.min_size);
    let Some(extra) = extra.filter(|_| group.active) else {
        return (-1, Vec::new());
    };
    let mut counts = Vec::from_iter(copies.values().copied());
    counts.sort_by(|a, b| b.cmp(a));
    let lost = counts.iter().scan(0, |lost, it| {
        *lost += it;
        Some(*lost)
    });
    let spare = lost.take_while(|it| *it <= extra).count();
    let vital = copies.into_iter().filter(|it| it.1 > extra).map(|it| it.0);
    (i32::try_from(spare).unwrap_or(i32::MAX), vital.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ceph::testing::{healthy, stop};

    #[test]
    fn the_spare_nodes_follow_from_where_the_copies_are() {
        type Change = fn(&mut State);
        let cases: [(Change, i32, &[&str]); 5] = [
            (
                |state| state.osds.entry(2).or_default().runs_on = Some("w1".into()),
                0,
                &["w1"],
            ),
            (|_| {}, 1, &[]),
            (|it| stop(it, "w1"), 0, &["w2.example", "w3"]),
            (
                |it| it.osds.entry(2).or_default().host = "w1".into(),
                0,
                &["w1"],
            ),
            (|it| it.groups[0].active = false, -1, &[]),
        ];
        for (change, spare, vital) in cases {
            let mut state = healthy();
            change(&mut state);
            let view = of(&state, &[("w2.example".into(), "uid".into())].into(), 0);
            let found = Vec::from_iter(
                view.nodes
                    .iter()
                    .filter(|it| it.vital)
                    .map(|it| it.name.as_str()),
            );
            assert_eq!((view.spare_nodes, &found[..]), (Some(spare), vital));
        }
    }
}

//! Decides what is left to do in Ceph once no operation runs: to clear `noout`, and to finish or undo the departure of a node.

use super::ledger::{Departure, OsdId};
use super::state::State;
use std::collections::BTreeMap;

/// The operation for which `noout` was set may not have begun yet.
const MIN_NOOUT_MS: u64 = 60_000;
/// After this time a stop no longer counts as planned, and Ceph must restore its copies. Rook has the same limit for a drain.
const MAX_NOOUT_MS: u64 = 30 * 60_000;

/// The UID of each Node object, by its name.
pub type NodeUids = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chore {
    ClearNoout(Vec<OsdId>),
    /// The node stays, or a machine with its name and disks has returned.
    MarkIn(Vec<OsdId>),
    PurgeOsd(OsdId),
    RemoveMonitor(String),
    /// Takes the name of a node that is gone out of the CRUSH map and of Rook's list of nodes.
    RemoveHost(String),
    /// Drops the node from the ledger.
    Close(String),
}

/// The chores in their order. Each departure ends with [`Chore::Close`] once nothing of it remains.
pub fn chores(state: &State, nodes: &NodeUids, now_ms: i64) -> Vec<Chore> {
    let is_over = |(id, since): &(&OsdId, &i64)| {
        let is_back = state.osds.get(id).is_none_or(|it| it.up);
        now_ms.abs_diff(**since) >= if is_back { MIN_NOOUT_MS } else { MAX_NOOUT_MS }
    };
    let over = Vec::from_iter(state.ledger.noout.iter().filter(is_over).map(|it| *it.0));
    let mut chores = Vec::from_iter((!over.is_empty()).then_some(Chore::ClearNoout(over)));
    for (node, departure) in &state.ledger.leaving {
        chores.extend(of_departure(state, node, departure, nodes.get(node)));
    }
    chores
}

fn of_departure(
    state: &State,
    node: &str,
    departure: &Departure,
    uid: Option<&String>,
) -> Vec<Chore> {
    let stays = uid == Some(&departure.node_uid);
    let mut chores = Vec::new();
    let mut back = Vec::new();
    let mut waits = false;
    let osds = departure
        .osds
        .iter()
        .filter_map(|(id, uuid)| Some((*id, state.osds.get(id).filter(|it| it.uuid == *uuid)?)));
    for (id, osd) in osds {
        let is_ours = osd.out && departure.marked_out.contains(&id);
        match (uid.is_some() && osd.up, stays) {
            (true, _) => back.extend(is_ours.then_some(id)),
            (false, true) => waits |= is_ours,
            // Ceph can tell that a stopped OSD has no data only while all placement groups are clean.
            (false, false) if !osd.up && state.is_clean() => chores.push(Chore::PurgeOsd(id)),
            (false, false) => waits = true,
        }
    }
    for name in departure.monitors.iter().filter(|_| !stays) {
        match state.monitors.get(name).map(|it| it.in_quorum) {
            Some(false) => chores.insert(0, Chore::RemoveMonitor(name.clone())),
            Some(true) => waits |= uid.is_none(),
            None => {}
        }
    }
    chores.extend((!back.is_empty()).then_some(Chore::MarkIn(back)));
    if !waits {
        chores.extend(uid.is_none().then(|| Chore::RemoveHost(node.to_owned())));
        chores.push(Chore::Close(node.to_owned()));
    }
    chores
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ceph::testing::{departure_of_w4, healthy, stop};

    fn nodes(w4: Option<&str>) -> NodeUids {
        NodeUids::from_iter(w4.map(|uid| ("w4".to_owned(), uid.to_owned())))
    }

    #[test]
    fn noout_ends_when_the_osd_is_back_or_has_stayed_away() {
        let mut state = healthy();
        state.ledger.noout = [(2, 0), (3, 0)].into();
        stop(&mut state, "w4");
        let at = |ms| chores(&state, &nodes(None), ms);
        assert_eq!(at(59_000), []);
        assert_eq!(at(60_000), [Chore::ClearNoout(vec![2])]);
        assert_eq!(at(1_800_000), [Chore::ClearNoout(vec![2, 3])]);
    }

    #[test]
    fn a_departure_is_finished_only_when_the_node_is_gone_and_ceph_is_clean() {
        use Chore::*;
        let monitor = || RemoveMonitor("d".into());
        let close = || Close("w4".into());
        for (uid, runs, clean, expected) in [
            (Some("old"), true, true, vec![MarkIn(vec![3]), close()]),
            (Some("old"), false, true, vec![]),
            (None, true, true, vec![]),
            (None, false, false, vec![monitor()]),
            (
                None,
                false,
                true,
                vec![monitor(), PurgeOsd(3), RemoveHost("w4".into()), close()],
            ),
            (Some("new"), true, true, vec![MarkIn(vec![3]), close()]),
            (
                Some("new"),
                false,
                true,
                vec![monitor(), PurgeOsd(3), close()],
            ),
        ] {
            let mut state = departure_of_w4();
            if !runs {
                stop(&mut state, "w4");
            }
            state.groups[0].clean = clean;
            assert_eq!(
                chores(&state, &nodes(uid), 0),
                expected,
                "{uid:?} {runs} {clean}"
            );
        }
    }

    #[test]
    fn an_osd_that_has_taken_over_the_id_is_left_alone() {
        let mut state = departure_of_w4();
        stop(&mut state, "w4");
        state.osds.entry(3).or_default().uuid = "another".into();
        assert!(!chores(&state, &nodes(None), 0).contains(&Chore::PurgeOsd(3)));
    }
}

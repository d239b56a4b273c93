//! Asks Ceph whether it can spare a node, and prepares it for the node's stop or removal.

use crate::ceph::ledger::OsdId;
use crate::ceph::state::{Health, State};
use crate::ceph::toolbox::{Toolbox, ceph, change};
use quorate_proto::v1::{Code, Problem, StoragePurpose};

pub struct Request<'a, T> {
    pub toolbox: &'a T,
    pub state: &'a State,
    /// Empty if all nodes will stop.
    pub node: &'a str,
    pub node_uid: &'a str,
    pub purpose: StoragePurpose,
    pub now_ms: i64,
}

pub async fn run(request: &Request<'_, impl Toolbox>) -> Result<(), Problem> {
    let toolbox = request.toolbox;
    let state = request.state;
    let node = request.node;
    // A warning may be harmless, such as one about old clients. The daemons' checks or the placement groups decide.
    if state.health == Health::Error || (node.is_empty() && !state.is_clean()) {
        return Err(refusal(format!(
            "Ceph reports: {}",
            state.warnings.join("; ")
        )));
    }
    if node.is_empty() {
        return set_noout(request, &Vec::from_iter(state.osds.keys().copied())).await;
    }
    // A portable OSD stops with the node, but never leaves with it.
    let own = state.osds_of(node);
    let portable = state.portable_osds_on(node);
    let osds = [own.as_slice(), &portable].concat();
    let cannot = format!("Ceph cannot tolerate stopping {node}");
    ask(
        toolbox,
        &["mon", "ok-to-stop"],
        &state.monitors_of(node),
        &cannot,
    )
    .await?;
    if request.purpose == StoragePurpose::Evacuate {
        evacuate(request, &own).await?;
        return ask(toolbox, &["osd", "ok-to-stop"], &portable, &cannot).await;
    }
    ask(toolbox, &["osd", "ok-to-stop"], &osds, &cannot).await?;
    match request.purpose {
        StoragePurpose::Stop => set_noout(request, &osds).await,
        // Ceph lets an OSD stop that is down already, even if it has the only current copy.
        _ if !own.is_empty() && state.groups.iter().any(|it| !it.active) => Err(refusal(format!(
            "some of Ceph's placement groups do not serve, and may need the OSDs of {node}"
        ))),
        StoragePurpose::Remove => mark_out(request, &own).await,
        StoragePurpose::Unspecified | StoragePurpose::Evacuate => Ok(()),
    }
}

fn refusal(why: String) -> Problem {
    Problem::new(Code::StorageUnhealthy, why)
}

async fn ask(
    toolbox: &impl Toolbox,
    question: &[&str],
    daemons: &[impl ToString + Sync],
    otherwise: &str,
) -> Result<(), Problem> {
    if daemons.is_empty() {
        return Ok(());
    }
    let mut answer = ceph(toolbox, question, daemons).await?;
    // The reason is on stderr, after a list of all placement groups on stdout.
    answer.stdout.clear();
    match answer.success() {
        true => Ok(()),
        false => Err(refusal(format!("{otherwise}: {}", answer.describe_exit()))),
    }
}

/// The flag is set on single OSDs, so that Ceph still reacts to a failure elsewhere, and Rook's flag on the host is left alone. It ends on
/// the OSDs of the operation's earlier nodes, which are back.
async fn set_noout(request: &Request<'_, impl Toolbox>, osds: &[OsdId]) -> Result<(), Problem> {
    let Request { toolbox, state, .. } = *request;
    let mut ledger = state.ledger.clone();
    let is_back = |id: &&OsdId| !osds.contains(id) && state.osds.get(id).is_some_and(|it| it.up);
    let back = Vec::from_iter(ledger.noout.keys().filter(is_back).copied());
    change(toolbox, &["osd", "unset-group", "noout"], &back).await?;
    ledger.noout.retain(|id, _| !back.contains(id));

    let new = Vec::from_iter(
        osds.iter()
            .filter(|id| state.osds.get(id).is_some_and(|it| !it.noout)),
    );
    for id in osds
        .iter()
        .filter(|id| new.contains(id) || state.ledger.noout.contains_key(id))
    {
        ledger.noout.insert(*id, request.now_ms);
    }
    if ledger != state.ledger {
        ledger.save(toolbox).await?;
    }
    change(toolbox, &["osd", "set-group", "noout"], &new).await
}

/// Moves the data off a node that still runs. The check refuses until that is done.
async fn evacuate(request: &Request<'_, impl Toolbox>, osds: &[OsdId]) -> Result<(), Problem> {
    let Request { toolbox, state, .. } = *request;
    let node = request.node;
    let instead =
        format!("cancel the operation, and add OSDs or run `quorate node replace {node} NEW`");
    let has_data_to_move = state
        .osds
        .iter()
        .any(|(id, it)| osds.contains(id) && !it.out);
    let others = state
        .osds
        .iter()
        .filter(|(id, it)| !osds.contains(id) && it.up && !it.out);
    let room: f64 = others.map(|it| it.1.size_kb as f64).sum();
    let used: f64 = state.osds.values().map(|it| it.used_kb as f64).sum();
    if has_data_to_move && used > room * state.nearly_full {
        return Err(refusal(format!(
            "Ceph would be nearly full without {node}: {instead}"
        )));
    }
    mark_out(request, osds).await?;
    let mut stuck = state
        .groups
        .iter()
        .filter(|it| !it.placed && it.acting.iter().any(|id| osds.contains(id)));
    if !has_data_to_move && stuck.next().is_some() {
        return Err(refusal(format!(
            "Ceph has no other node for the copies on {node}. Unless new OSDs are starting, {instead}"
        )));
    }
    ask(
        toolbox,
        &["osd", "safe-to-destroy"],
        osds,
        &format!("Ceph is moving its data off {node}"),
    )
    .await
}

async fn mark_out(request: &Request<'_, impl Toolbox>, osds: &[OsdId]) -> Result<(), Problem> {
    let Request { toolbox, state, .. } = *request;
    let monitors = state.monitors_of(request.node);
    if osds.is_empty() && monitors.is_empty() {
        return Ok(());
    }
    let mut ledger = state.ledger.clone();
    let departure = ledger.leaving.entry(request.node.to_owned()).or_default();
    request.node_uid.clone_into(&mut departure.node_uid);
    departure.monitors.extend(monitors);
    let osds = state.osds.iter().filter(|it| osds.contains(it.0));
    departure
        .osds
        .extend(osds.clone().map(|(id, it)| (*id, it.uuid.clone())));
    let still_in = Vec::from_iter(osds.filter(|it| !it.1.out).map(|it| *it.0));
    departure.marked_out.extend(&still_in);
    if ledger != state.ledger {
        ledger.save(toolbox).await?;
    }
    change(toolbox, &["osd", "out"], &still_in).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ceph::testing::{Recorder, departure_of_w4, healthy};
    use crate::testing::fixtures::strings;
    use StoragePurpose::{Evacuate, Remove, Stop, Unspecified};

    /// The reason for a refusal, and the commands.
    async fn check(
        state: &State,
        node: &str,
        purpose: StoragePurpose,
        refuses: &'static str,
    ) -> (String, Vec<String>) {
        let toolbox = Recorder {
            refuses,
            ..Recorder::default()
        };
        let request = Request {
            toolbox: &toolbox,
            state,
            node,
            node_uid: "old",
            purpose,
            now_ms: 7,
        };
        let answer = run(&request).await;
        (answer.err().unwrap_or_default().what, toolbox.calls())
    }

    #[tokio::test]
    async fn a_portable_osd_is_checked_but_never_marked_out_or_listed_for_a_purge() {
        let mut state = healthy();
        state.osds.entry(3).or_default().runs_on = Some("n1".into());
        for purpose in [Unspecified, Stop, Remove, Evacuate] {
            let (why, _) = check(&state, "n1", purpose, "osd ok").await;
            assert!(why.contains("cannot tolerate"), "{purpose:?}: {why}");
            let mut expected = vec!["osd ok-to-stop 3"];
            if purpose == Stop {
                expected.extend(["config-key set", "osd set-group noout 3"]);
            }
            assert_eq!(check(&state, "n1", purpose, "").await.1, expected);
        }
    }

    #[tokio::test]
    async fn each_change_is_in_the_ledger_first() {
        let monitor = "mon ok-to-stop d";
        let osd = "osd ok-to-stop 3";
        let ledger = "config-key set";
        for (node, purpose, calls) in [
            ("w4", Unspecified, vec![monitor, osd]),
            (
                "w4.example",
                Stop,
                vec![monitor, osd, ledger, "osd set-group noout 3"],
            ),
            ("w4", Remove, vec![monitor, osd, ledger, "osd out 3"]),
            (
                "w4",
                Evacuate,
                vec![monitor, ledger, "osd out 3", "osd safe-to-destroy 3"],
            ),
            ("", Stop, vec![ledger, "osd set-group noout 0 1 2 3"]),
            ("n1", Stop, vec![]),
            ("n1", Evacuate, vec![]),
        ] {
            let (why, found) = check(&healthy(), node, purpose, "").await;
            assert_eq!((why.as_str(), found), ("", strings(&calls)));
        }
    }

    #[tokio::test]
    async fn a_flag_that_someone_else_has_set_is_neither_recorded_nor_cleared() {
        let mut state = healthy();
        state.osds.values_mut().for_each(|it| it.noout = true);
        state.ledger.noout.insert(0, 0);
        let (_, calls) = check(&state, "w4", Stop, "").await;
        assert_eq!(calls[2..], ["osd unset-group noout 0", "config-key rm"]);
    }

    #[tokio::test]
    async fn a_refusal_changes_nothing() {
        let with = |mut state: State, change: fn(&mut State)| {
            change(&mut state);
            state
        };
        let broken = with(healthy(), |ceph| ceph.health = Health::Error);
        let unclean = with(healthy(), |ceph| ceph.groups[0].clean = false);
        let inactive = with(healthy(), |ceph| ceph.groups[0].active = false);
        let full = with(healthy(), |ceph| {
            ceph.osds.values_mut().for_each(|osd| osd.used_kb = 70)
        });
        let moving = departure_of_w4();
        let stuck = with(departure_of_w4(), |ceph| {
            (ceph.groups[0].acting, ceph.groups[0].placed) = (vec![1, 2, 3], false);
        });
        for (state, node, purpose, refuses, expected) in [
            (broken, "n1", Stop, "", "Ceph reports"),
            (unclean, "", Stop, "", "Ceph reports"),
            (healthy(), "w4", Evacuate, "mon ok", "cannot tolerate"),
            (healthy(), "w4", Stop, "osd ok", "cannot tolerate"),
            (inactive, "w4", Remove, "", "do not serve"),
            (full, "w4", Evacuate, "", "nearly full"),
            (moving, "w4", Evacuate, "safe-to", "is moving its data"),
            (stuck, "w4", Evacuate, "", "no other node"),
        ] {
            let (why, calls) = check(&state, node, purpose, refuses).await;
            assert!(why.contains(expected), "{expected}: {why}");
            assert!(calls.iter().all(|it| it.contains("-to-")), "{calls:?}");
        }
    }
}

//! States of Ceph, and a toolbox that records its calls.

use super::ledger::Departure;
use super::state::{Health, Monitor, Osd, PlacementGroup, State};
use super::toolbox::Toolbox;
use crate::host::tool::Output;
use quorate_proto::v1::Problem;
use std::sync::Mutex;

/// What Ceph 16 answers, cut down to the fields that are read and to one placement group.
pub const ANSWERS: &str = include_str!("answers.jsonl");

/// The nodes w1 to w4 have the OSDs 0 to 3 and the monitors a to d. The one placement group is on the first three.
pub fn healthy() -> State {
    let mut state = State {
        health: Health::Ok,
        monitor_count: 4,
        groups: vec![PlacementGroup {
            active: true,
            clean: true,
            acting: vec![0, 1, 2],
            min_size: 2,
            placed: true,
        }],
        nearly_full: 0.85,
        ..State::default()
    };
    for (id, name) in (0..).zip(["a", "b", "c", "d"]) {
        let host = format!("w{}", id + 1);
        let uuid = format!("uuid-{id}");
        state.monitors.insert(
            name.into(),
            Monitor {
                host: host.clone(),
                in_quorum: true,
            },
        );
        state.osds.insert(
            id,
            Osd {
                host,
                uuid,
                up: true,
                size_kb: 100,
                used_kb: 10,
                ..Osd::default()
            },
        );
    }
    state
}

pub fn departure_of_w4() -> State {
    let mut state = healthy();
    state.osds.entry(3).or_default().out = true;
    let departure = Departure {
        node_uid: "old".into(),
        osds: [(3, "uuid-3".into())].into(),
        marked_out: [3].into(),
        monitors: ["d".into()].into(),
    };
    state.ledger.leaving.insert("w4".into(), departure);
    state
}

pub fn stop(state: &mut State, host: &str) {
    state
        .osds
        .values_mut()
        .filter(|it| it.host == host)
        .for_each(|it| it.up = false);
    state
        .monitors
        .values_mut()
        .filter(|it| it.host == host)
        .for_each(|it| it.in_quorum = false);
}

/// Fails the commands that contain `refuses`, unless that is empty.
#[derive(Default)]
pub struct Recorder {
    pub refuses: &'static str,
    pub calls: Mutex<Vec<String>>,
}

impl Recorder {
    /// Without the word `ceph`, and without the ledger's content.
    pub fn calls(&self) -> Vec<String> {
        let calls = self.calls.lock().expect("the calls");
        calls
            .iter()
            .map(|it| {
                it.split(" quorate/")
                    .next()
                    .unwrap_or_default()
                    .replace("ceph ", "")
            })
            .collect()
    }
}

impl Toolbox for Recorder {
    async fn run(&self, words: &[&str]) -> Result<Output, Problem> {
        let line = words.join(" ");
        let fails = !self.refuses.is_empty() && line.contains(self.refuses);
        self.calls.lock().expect("the calls").push(line);
        Ok(Output::fake(if fails { 16 } else { 0 }, ""))
    }
}

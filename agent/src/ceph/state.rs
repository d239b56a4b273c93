//! Reads Ceph's daemons and placement groups.

use super::ledger::{self, Ledger, OsdId};
use super::toolbox::{Toolbox, silent};
use crate::json::array;
use quorate_proto::v1::Problem;
use serde_json::Value;
use std::collections::BTreeMap;

/// All queries in one call of the toolbox. `node ls osd` has the host names of `osd metadata`, without its kilobytes for each OSD.
const QUERIES: &str = "for query in status 'osd dump' 'osd df tree' 'node ls mon' 'node ls osd' 'pg dump pgs_brief' 'config-key dump quorate/'; do \
    ceph $query --format json || exit; done";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    Ok,
    Warning,
    /// Also a state that this release does not know.
    #[default]
    Error,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    pub health: Health,
    pub warnings: Vec<String>,
    pub osds: BTreeMap<OsdId, Osd>,
    /// Those that have run at some time.
    pub monitors: BTreeMap<String, Monitor>,
    pub monitor_count: u32,
    pub groups: Vec<PlacementGroup>,
    /// The share of an OSD's space from which Ceph warns.
    pub nearly_full: f64,
    pub ledger: Ledger,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Osd {
    /// Its host in the CRUSH map.
    pub host: String,
    /// Where it last started, if that is not `host`. For a portable OSD, Rook puts the name of its claim into the CRUSH map.
    pub runs_on: Option<String>,
    pub uuid: String,
    pub up: bool,
    pub out: bool,
    pub noout: bool,
    pub size_kb: u64,
    pub used_kb: u64,
}

impl Osd {
    /// The machine whose loss stops it.
    pub fn machine(&self) -> &str {
        self.runs_on.as_deref().unwrap_or(&self.host)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Monitor {
    pub host: String,
    pub in_quorum: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementGroup {
    pub active: bool,
    pub clean: bool,
    /// The OSDs that serve it.
    pub acting: Vec<OsdId>,
    /// How many of them it needs.
    pub min_size: usize,
    /// Ceph has found an OSD for each of its copies.
    pub placed: bool,
}

/// Rook replaces the dots in a node's name for the CRUSH map. Outside Rook, a daemon reports its host's short name.
pub fn is_host_of(host: &str, node: &str) -> bool {
    host == node
        || host == node.replace('.', "-")
        || node.split_once('.').is_some_and(|it| it.0 == host)
}

impl State {
    pub async fn read(toolbox: &impl Toolbox) -> Result<State, Problem> {
        let output = toolbox.run(&["sh", "-c", QUERIES]).await?;
        let state = State::parse(&output.stdout).filter(|_| output.success());
        state.ok_or_else(|| {
            silent(&crate::host::tool::Output {
                stdout: String::new(),
                ..output
            })
        })
    }

    /// `None` if an answer is missing.
    pub fn parse(answers: &str) -> Option<State> {
        let answers = with_finite_numbers(answers);
        let answers = serde_json::Deserializer::from_str(&answers).into_iter::<Value>();
        let answers: Vec<Value> = answers.collect::<Result<_, _>>().ok()?;
        let [status, map, tree, monitors, machines, groups, keys] = &answers[..] else {
            return None;
        };
        let checks = status["health"]["checks"].as_object().into_iter().flatten();
        let ledger = keys[ledger::KEY].as_str().map(serde_json::from_str);
        Some(State {
            health: match status["health"]["status"].as_str()? {
                "HEALTH_OK" => Health::Ok,
                "HEALTH_WARN" => Health::Warning,
                _ => Health::Error,
            },
            warnings: checks
                .map(|(name, it)| it["summary"]["message"].as_str().unwrap_or(name).to_owned())
                .collect(),
            osds: map["osds"]
                .as_array()?
                .iter()
                .map(|entry| osd(entry, tree, machines))
                .collect::<Option<_>>()?,
            monitors: monitors_of(monitors, status),
            monitor_count: number(&status["monmap"]["num_mons"])?,
            groups: array(&groups["pg_stats"])
                .iter()
                .map(|it| group(it, map))
                .collect::<Option<_>>()?,
            nearly_full: map["nearfull_ratio"].as_f64()?,
            ledger: ledger.transpose().ok()?.unwrap_or_default(),
        })
        // A manager that has just started lists no placement groups.
        .filter(|it| it.groups.is_empty() == array(&map["pools"]).is_empty())
    }

    /// The OSDs that run on the node, and would move to another with their volumes.
    pub fn portable_osds_on(&self, node: &str) -> Vec<OsdId> {
        let is_guest = |osd: &Osd| is_host_of(osd.machine(), node) && !is_host_of(&osd.host, node);
        self.osds
            .iter()
            .filter(|(_, osd)| is_guest(osd))
            .map(|(id, _)| *id)
            .collect()
    }

    /// The OSDs whose disks belong to the node.
    pub fn osds_of(&self, node: &str) -> Vec<OsdId> {
        let there = self.osds.iter().filter(|it| is_host_of(&it.1.host, node));
        there.map(|it| *it.0).collect()
    }

    pub fn monitors_of(&self, node: &str) -> Vec<String> {
        let there = self
            .monitors
            .iter()
            .filter(|it| is_host_of(&it.1.host, node));
        there.map(|it| it.0.clone()).collect()
    }

    pub fn is_clean(&self) -> bool {
        self.groups.iter().all(|it| it.active && it.clean)
    }
}

/// Replaces each bare `inf` and `nan` with `null`. Ceph 18 before 18.2.5 prints them for a pool's read balance, although JSON has neither.
fn with_finite_numbers(json: &str) -> String {
    let (mut valid, mut is_string) = (String::with_capacity(json.len()), false);
    for piece in json.split_inclusive('"') {
        if is_string {
            valid += piece;
            let backslashes = piece
                .bytes()
                .rev()
                .skip(1)
                .take_while(|byte| *byte == b'\\');
            is_string = backslashes.count() % 2 == 1;
        } else {
            valid += &piece
                .replace("inf", "null")
                .replace("nan", "null")
                .replace("-null", "null");
            is_string = true;
        }
    }
    valid
}

fn number<T: TryFrom<u64>>(value: &Value) -> Option<T> {
    value.as_u64()?.try_into().ok()
}

fn osd(entry: &Value, tree: &Value, machines: &Value) -> Option<(OsdId, Osd)> {
    let (id, mut buckets) = (&entry["osd"], array(&tree["nodes"]).iter());
    let usage = buckets
        .clone()
        .find(|it| it["id"] == *id)
        .unwrap_or(&Value::Null);
    let host = buckets.find(|it| it["type"] == "host" && array(&it["children"]).contains(id));
    let host = host
        .and_then(|bucket| bucket["name"].as_str())
        .unwrap_or_default();
    let machine = machines
        .as_object()?
        .iter()
        .find(|(_, ids)| array(ids).contains(id));
    let osd = Osd {
        host: host.to_owned(),
        runs_on: machine
            .map(|(name, _)| name.clone())
            .filter(|name| !is_host_of(host, name)),
        uuid: entry["uuid"].as_str()?.to_owned(),
        up: entry["up"] == 1,
        out: entry["in"] == 0,
        noout: array(&entry["state"]).iter().any(|it| it == "noout"),
        size_kb: number(&usage["kb"]).unwrap_or_default(),
        used_kb: number(&usage["kb_used"]).unwrap_or_default(),
    };
    Some((number(id)?, osd))
}

fn monitors_of(hosts: &Value, status: &Value) -> BTreeMap<String, Monitor> {
    let hosts = hosts.as_object().into_iter().flatten();
    let all = hosts.flat_map(|(host, names)| array(names).iter().map(move |name| (host, name)));
    all.filter_map(|(host, name)| {
        let in_quorum = array(&status["quorum_names"]).contains(name);
        Some((
            name.as_str()?.to_owned(),
            Monitor {
                host: host.clone(),
                in_quorum,
            },
        ))
    })
    .collect()
}

fn group(entry: &Value, map: &Value) -> Option<PlacementGroup> {
    let pool: u64 = entry["pgid"].as_str()?.split('.').next()?.parse().ok()?;
    let pool = array(&map["pools"]).iter().find(|it| it["pool"] == pool)?;
    let states = Vec::from_iter(entry["state"].as_str()?.split('+'));
    // An erasure-coded pool marks a missing OSD with the largest number.
    let osds = |key: &str| {
        Vec::from_iter(
            array(&entry[key])
                .iter()
                .filter(|it| **it != i32::MAX)
                .filter_map(number::<OsdId>),
        )
    };
    Some(PlacementGroup {
        active: states.contains(&"active") && !states.contains(&"stale"),
        clean: states.contains(&"clean"),
        acting: osds("acting"),
        min_size: number(&pool["min_size"])?,
        placed: osds("up").len() >= number(&pool["size"])?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ceph::testing::ANSWERS;

    #[test]
    fn numbers_that_json_lacks_are_read_and_strings_stay_as_they_are() {
        let scores = r#""read_balance":{"a\\":inf,"b": -inf,"c":[nan,-nan]},"min_size""#;
        let warning = r#""checks":{"X":{"summary":{"message":"\"finance\":inf,"}}}"#;
        let answers = ANSWERS
            .replace(r#""min_size""#, scores)
            .replace(r#""checks":{}"#, warning);
        assert_eq!(
            State::parse(&answers).expect("a state").warnings,
            [r#""finance":inf,"#]
        );
    }

    #[test]
    fn a_portable_osd_is_found_where_it_runs() {
        let answers = ANSWERS.replace(r#""name":"w4""#, r#""name":"set1-data-0x7k2p""#);
        let state = State::parse(&answers).expect("a state");
        let found = |node| (state.osds_of(node), state.portable_osds_on(node));
        assert_eq!(found("w4"), (vec![], vec![3]));
        assert_eq!(found("w3"), (vec![2], vec![]));
    }

    #[test]
    fn only_complete_answers_are_a_state() {
        let state = State::parse(ANSWERS).expect("a state");
        assert_eq!(
            (
                state.health,
                state.osds_of("w2.example"),
                state.monitors_of("vm")
            ),
            (Health::Ok, vec![1], vec!["a".to_owned()])
        );
        let group = PlacementGroup {
            active: true,
            clean: true,
            acting: vec![3, 2, 1],
            min_size: 2,
            placed: true,
        };
        assert_eq!(state.groups, [group]);
        for (old, new) in [
            ("{}\n", ""),
            ("pg_stats", "none"),
            ("{}\n", r#"{"quorate/ledger": "damaged"}"#),
        ] {
            assert_eq!(State::parse(&ANSWERS.replace(old, new)), None, "{new}");
        }
    }
}

//! Reads Ceph's daemons and placement groups.

use super::ledger::{self, Ledger, OsdId};
use super::toolbox::{Toolbox, silent};
use quorate_proto::v1::Problem;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// All queries in one call of the toolbox. `node ls osd` has the host names of `osd metadata`, without its kilobytes for each OSD.
const QUERIES: &str = "for query in status 'osd dump' 'osd df tree' 'node ls mon' 'node ls osd' 'pg dump pgs_brief' 'config-key dump quorate/'; do \
    ceph $query --format json || exit; done";

/// The answer of `node ls`: the daemons on each host.
type Hosts<Id> = BTreeMap<String, Vec<Id>>;

#[derive(Deserialize)]
struct Status {
    health: HealthReport,
    monmap: MonitorMap,
    quorum_names: Vec<String>,
}

#[derive(Deserialize)]
struct HealthReport {
    status: String,
    checks: BTreeMap<String, HealthCheck>,
}

#[derive(Deserialize)]
struct HealthCheck {
    summary: Summary,
}

#[derive(Deserialize)]
struct Summary {
    message: Option<String>,
}

#[derive(Deserialize)]
struct MonitorMap {
    num_mons: u32,
}

#[derive(Deserialize)]
struct OsdMap {
    osds: Vec<OsdEntry>,
    pools: Vec<Pool>,
    nearfull_ratio: f64,
}

#[derive(Deserialize)]
struct OsdEntry {
    osd: OsdId,
    uuid: String,
    up: u8,
    r#in: u8,
    state: Vec<String>,
}

#[derive(Deserialize)]
struct Pool {
    pool: u64,
    size: usize,
    min_size: usize,
}

#[derive(Deserialize)]
struct Tree {
    nodes: Vec<Bucket>,
}

/// A bucket or an OSD. Each lacks some of the fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Bucket {
    id: Option<i64>,
    r#type: String,
    name: String,
    children: Vec<i64>,
    kb: u64,
    kb_used: u64,
}

#[derive(Deserialize)]
struct Groups {
    #[serde(default)]
    pg_stats: Vec<GroupEntry>,
}

#[derive(Deserialize)]
struct GroupEntry {
    pgid: String,
    state: String,
    up: Vec<i32>,
    acting: Vec<i32>,
}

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
    /// The monitors that have run at some time.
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

    /// `None` if an answer is missing or does not parse.
    pub fn parse(answers: &str) -> Option<State> {
        let answers = with_finite_numbers(answers);
        let answers = serde_json::Deserializer::from_str(&answers).into_iter::<Value>();
        let answers: Vec<Value> = answers.collect::<Result<_, _>>().ok()?;
        let [status, map, tree, monitors, machines, groups, keys] =
            <[Value; 7]>::try_from(answers).ok()?;
        let status = Status::deserialize(status).ok()?;
        let map = OsdMap::deserialize(map).ok()?;
        let tree = Tree::deserialize(tree).ok()?;
        let machines = serde_json::from_value(machines).ok()?;
        let osds = map
            .osds
            .into_iter()
            .map(|entry| osd(entry, &tree, &machines));
        let groups = Groups::deserialize(groups).ok()?.pg_stats;
        let groups = groups.iter().map(|entry| group(entry, &map.pools));
        let checks = status.health.checks.into_iter();
        let ledger = keys[ledger::KEY].as_str().map(serde_json::from_str);
        Some(State {
            health: match status.health.status.as_str() {
                "HEALTH_OK" => Health::Ok,
                "HEALTH_WARN" => Health::Warning,
                _ => Health::Error,
            },
            warnings: checks
                .map(|(name, check)| check.summary.message.unwrap_or(name))
                .collect(),
            osds: osds.collect(),
            monitors: monitors_of(serde_json::from_value(monitors).ok()?, &status.quorum_names),
            monitor_count: status.monmap.num_mons,
            groups: groups.collect::<Option<_>>()?,
            nearly_full: map.nearfull_ratio,
            ledger: ledger.transpose().ok()?.unwrap_or_default(),
        })
        // A manager that has just started lists no placement groups.
        .filter(|state| state.groups.is_empty() == map.pools.is_empty())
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
    let mut valid = String::with_capacity(json.len());
    let mut is_string = false;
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

fn osd(entry: OsdEntry, tree: &Tree, machines: &Hosts<OsdId>) -> (OsdId, Osd) {
    let id = entry.osd;
    let mut buckets = tree.nodes.iter();
    let usage = buckets.clone().find(|bucket| bucket.id == Some(id.into()));
    let host =
        buckets.find(|bucket| bucket.r#type == "host" && bucket.children.contains(&id.into()));
    let host = host.map_or("", |bucket| &bucket.name);
    let machine = machines.iter().find(|(_, ids)| ids.contains(&id));
    let osd = Osd {
        host: host.to_owned(),
        runs_on: machine
            .map(|(name, _)| name.clone())
            .filter(|name| !is_host_of(host, name)),
        uuid: entry.uuid,
        up: entry.up == 1,
        out: entry.r#in == 0,
        noout: entry.state.iter().any(|flag| flag == "noout"),
        size_kb: usage.map_or(0, |bucket| bucket.kb),
        used_kb: usage.map_or(0, |bucket| bucket.kb_used),
    };
    (id, osd)
}

fn monitors_of(hosts: Hosts<String>, quorum: &[String]) -> BTreeMap<String, Monitor> {
    let mut monitors = BTreeMap::new();
    for (host, names) in hosts {
        for name in names {
            let host = host.clone();
            let in_quorum = quorum.contains(&name);
            monitors.insert(name, Monitor { host, in_quorum });
        }
    }
    monitors
}

fn group(entry: &GroupEntry, pools: &[Pool]) -> Option<PlacementGroup> {
    let id: u64 = entry.pgid.split('.').next()?.parse().ok()?;
    let pool = pools.iter().find(|pool| pool.pool == id)?;
    let states = Vec::from_iter(entry.state.split('+'));
    // An erasure-coded pool marks a missing OSD with the largest number.
    let osds = |ids: &[i32]| {
        let present = ids.iter().filter(|id| **id != i32::MAX);
        Vec::from_iter(present.filter_map(|id| OsdId::try_from(*id).ok()))
    };
    Some(PlacementGroup {
        active: states.contains(&"active") && !states.contains(&"stale"),
        clean: states.contains(&"clean"),
        acting: osds(&entry.acting),
        min_size: pool.min_size,
        placed: osds(&entry.up).len() >= pool.size,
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
            (r#""acting":"#, r#""acting":"none","was":"#),
            ("{}\n", r#"{"quorate/ledger": "damaged"}"#),
        ] {
            assert_eq!(State::parse(&ANSWERS.replace(old, new)), None, "{new}");
        }
    }
}

//! Lays out the drawing of a cluster: a row for each role, a column for each zone, and the paths that requests take (pure).

use super::view::{ClusterView, HasState, State};
use askama::Template;
use askama::filters::HtmlSafe;
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus};
use std::collections::BTreeMap;

const WIDTH: usize = 164;
const HEIGHT: usize = 60;
const GAP: usize = 12;
const ROW_GAP: usize = 38;
/// The room for the rows' labels.
const LEFT: usize = 104;
const MAX_CHARACTERS: usize = 19;
/// Workers that are not ready are drawn first, and those beyond these rows are counted.
const WORKER_ROWS: usize = 3;
/// How many tiles fit beside each other without scrolling.
const COLUMNS: usize = 4;

#[derive(Default, Template)]
#[template(path = "drawing.html")]
pub struct Drawing {
    width: usize,
    height: usize,
    /// The left edge, the width and the name.
    zones: Vec<(usize, usize, String)>,
    zones_top: usize,
    rows: Vec<(usize, &'static str)>,
    tiles: Vec<Tile>,
    /// The SVG path and its CSS class.
    edges: Vec<(String, &'static str)>,
}

impl HtmlSafe for Drawing {}

#[derive(Clone)]
struct Tile {
    x: usize,
    y: usize,
    name: String,
    link: String,
    state: State,
    note: String,
    /// It is etcd's leader, or holds the virtual IP.
    leads: bool,
    tooltip: String,
}

impl Tile {
    fn new(name: &str, state: State, note: impl Into<String>) -> Self {
        Tile {
            x: 0,
            y: 0,
            name: name.to_owned(),
            link: String::new(),
            state,
            note: note.into(),
            leads: false,
            tooltip: name.to_owned(),
        }
    }

    /// Host names tend to differ at their end.
    fn label(&self) -> String {
        let characters = Vec::from_iter(self.name.chars());
        match characters.len().checked_sub(MAX_CHARACTERS) {
            Some(surplus @ 1..) => String::from_iter(
                characters[..7]
                    .iter()
                    .chain(&['…'])
                    .chain(&characters[8 + surplus..]),
            ),
            Some(0) | None => self.name.clone(),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Row {
    LoadBalancers,
    ControlPlanes,
    Etcd,
    Workers,
}

impl Row {
    fn has(self, node: &ClusterNodeStatus) -> bool {
        let has = |role| node.roles.split(',').any(|it| it == role);
        match self {
            Row::LoadBalancers => has("load-balancer"),
            Row::ControlPlanes => has("member"),
            Row::Etcd => has("etcd"),
            Row::Workers => has("worker") && !has("member"),
        }
    }

    fn tile(self, cluster: &ClusterStatus, node: &ClusterNodeStatus) -> Tile {
        let mut tile = Tile {
            link: format!("/nodes/{}", node.name),
            tooltip: format!("{} ({})\n{}", node.name, node.address, node.detail),
            ..Tile::new(&node.name, node.badge(), &node.version)
        };
        let mut members = cluster.etcd.iter().flat_map(|it| &it.members);
        let balancer = cluster
            .load_balancers
            .iter()
            .find(|it| it.node == node.name);
        let (note, well, leads) = match (self, members.find(|it| it.name == node.name), balancer) {
            (Row::LoadBalancers, _, Some(it)) if !it.running => ("not balancing", false, false),
            (Row::LoadBalancers, _, Some(it)) if it.holds_virtual_ip => {
                ("holds the virtual IP", true, true)
            }
            (Row::LoadBalancers, ..) if !cluster.virtual_ip.is_empty() => ("standby", true, false),
            (Row::LoadBalancers, ..) => ("balancing", true, false),
            (Row::Workers, ..) | (_, None, _) => return tile,
            (_, Some(it), _) if it.learner => ("etcd learner", true, false),
            (_, Some(it), _) if !it.healthy => ("etcd unhealthy", false, false),
            (_, Some(it), _) if it.leader => ("etcd leader", true, true),
            (_, Some(_), _) => ("etcd voter", true, false),
        };
        if !well && matches!(tile.state.tone, "good" | "warn") {
            tile.state = State::new("bad", "degraded");
        }
        let also = if self == Row::ControlPlanes && node.roles.contains("worker") {
            ", worker"
        } else {
            ""
        };
        Tile {
            note: format!("{note}{also}"),
            leads,
            ..tile
        }
    }
}

pub fn of(cluster: &ClusterStatus) -> Drawing {
    let mut zones: BTreeMap<&str, Vec<&ClusterNodeStatus>> = BTreeMap::new();
    for node in &cluster.nodes {
        zones.entry(&node.zone).or_default().push(node);
    }
    let count =
        |nodes: &[&ClusterNodeStatus], row: Row| nodes.iter().filter(|it| row.has(it)).count();
    let share = (COLUMNS / zones.len().max(1)).max(1);
    let mut drawing = Drawing {
        width: LEFT,
        zones_top: 2 * (HEIGHT + ROW_GAP) - 14,
        ..Drawing::default()
    };
    let mut columns = Vec::new();
    for (name, nodes) in &zones {
        let central =
            [Row::LoadBalancers, Row::ControlPlanes, Row::Etcd].map(|row| count(nodes, row));
        let across = central
            .into_iter()
            .fold(count(nodes, Row::Workers).clamp(1, share), usize::max);
        let width = across * (WIDTH + GAP) + GAP;
        let name = match (*name, zones.len()) {
            ("", 1) => String::new(),
            ("", _) => "no zone".to_owned(),
            (name, _) => format!("zone {name}"),
        };
        drawing.zones.push((drawing.width, width, name));
        columns.push((drawing.width + GAP, across, nodes));
        drawing.width += width + GAP;
    }

    let members = if cluster.is_kubernetes() {
        "Control planes"
    } else {
        "etcd members"
    };
    let rows = [
        (Row::LoadBalancers, "Load balancers"),
        (Row::ControlPlanes, members),
        (Row::Etcd, "etcd members"),
        (Row::Workers, "Workers"),
    ];
    let mut placed = Vec::new();
    let mut y = drawing.zones_top + 28;
    for (row, label) in rows
        .into_iter()
        .filter(|(row, _)| cluster.nodes.iter().any(|it| row.has(it)))
    {
        drawing.rows.push((y, label));
        let top = y;
        for (left, across, nodes) in &columns {
            let mut tiles = Vec::from_iter(
                nodes
                    .iter()
                    .filter(|it| row.has(it))
                    .map(|it| row.tile(cluster, it)),
            );
            if tiles.len() > across * WORKER_ROWS {
                tiles.sort_by_key(|it| it.state.tone == "good");
                let rest = tiles.split_off(across * WORKER_ROWS - 1);
                tiles.push(counted(&cluster.name, &rest));
            }
            let indent = across.saturating_sub(tiles.len()) * (WIDTH + GAP) / 2;
            for (at, tile) in tiles.into_iter().enumerate() {
                let tile = Tile {
                    x: left + indent + at % across * (WIDTH + GAP),
                    y: top + at / across * (HEIGHT + GAP),
                    ..tile
                };
                y = y.max(tile.y + HEIGHT + ROW_GAP);
                placed.push((row, tile));
            }
        }
    }
    drawing.height = y + GAP + 2 - ROW_GAP;
    connect(&mut drawing, cluster, &placed);
    drawing.tiles.extend(placed.into_iter().map(|it| it.1));
    drawing
}

fn counted(cluster: &str, tiles: &[Tile]) -> Tile {
    let state = match tiles.iter().filter(|it| it.state.tone != "good").count() {
        0 => State::new("good", "all ready"),
        count => State::new("bad", format!("{count} not ready")),
    };
    Tile {
        link: format!("/nodes?cluster={cluster}&role=worker"),
        ..Tile::new(&format!("{} more", tiles.len()), state, "")
    }
}

/// Adds the clients and the endpoint, and the paths from them to the control planes.
fn connect(drawing: &mut Drawing, cluster: &ClusterStatus, placed: &[(Row, Tile)]) {
    let x = (LEFT + drawing.width - GAP).saturating_sub(WIDTH) / 2;
    let host = cluster.endpoint.as_ref().map_or("", |it| &it.host);
    let direct = cluster.nodes.iter().find(|it| it.address == host);
    let state = match cluster.known_availability() {
        Some(it) if it.down.iter().any(|it| it == "endpoint") => State::new("bad", "down"),
        _ if direct.is_none() && cluster.load_balancers.is_empty() => {
            State::new("dim", "not monitored")
        }
        Some(it) if it.unknown.iter().all(|it| it != "endpoint") => State::new("good", "up"),
        Some(_) | None => State::new("warn", "unknown"),
    };
    let kind = match direct {
        _ if host == cluster.virtual_ip => "virtual IP".to_owned(),
        Some(_) => "one machine".to_owned(),
        None => String::new(),
    };
    let clients = Tile {
        x,
        y: 1,
        ..Tile::new(
            "Clients",
            State::new(
                "none",
                if cluster.is_kubernetes() {
                    "kubectl, CI, operators"
                } else {
                    "applications"
                },
            ),
            "",
        )
    };
    let endpoint = Tile {
        x,
        y: HEIGHT + ROW_GAP - 14,
        ..Tile::new(&cluster.address(), state, kind)
    };
    drawing.rows.push((endpoint.y, "Endpoint"));
    let mut edge = |from: &Tile, to: &Tile, class| {
        let x1 = from.x + WIDTH / 2;
        let y1 = from.y + HEIGHT;
        let x2 = to.x + WIDTH / 2;
        let y2 = to.y;
        drawing.edges.push((
            format!("M{x1} {y1}C{x1} {0} {x2} {0} {x2} {y2}", y1.midpoint(y2)),
            class,
        ));
    };
    edge(&clients, &endpoint, "used");
    let row = |wanted| {
        placed
            .iter()
            .filter(move |it| it.0 == wanted)
            .map(|it| &it.1)
    };
    let is_balanced = row(Row::LoadBalancers).next().is_some()
        && direct.is_none_or(|it| Row::LoadBalancers.has(it));
    for tile in row(if is_balanced {
        Row::LoadBalancers
    } else {
        Row::ControlPlanes
    }) {
        let standby = is_balanced && !cluster.virtual_ip.is_empty() && !tile.leads;
        let class = if standby { "standby" } else { "used" };
        if direct.is_none_or(|it| it.name == tile.name) {
            edge(
                &endpoint,
                tile,
                if tile.state.tone == "bad" {
                    "broken"
                } else {
                    class
                },
            );
        }
        let balancer = cluster
            .load_balancers
            .iter()
            .find(|it| is_balanced && it.running && it.node == tile.name);
        for to in row(Row::ControlPlanes) {
            if let Some(backend) =
                balancer.and_then(|it| it.backends.iter().find(|it| it.name == to.name))
            {
                edge(tile, to, if backend.up { class } else { "broken" });
            }
        }
    }
    drawing.tiles.extend([clients, endpoint]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_shows_its_failing_workers_and_counts_the_others() {
        let worker = |at: usize| ClusterNodeStatus {
            name: format!("a-long-name-of-a-worker-{at}"),
            roles: "worker".to_owned(),
            zone: format!("<zone {}>", at % 2),
            phase: "ready".to_owned(),
            connected: at != 4_999,
            ready: true,
            ..Default::default()
        };
        let drawing = of(&ClusterStatus {
            nodes: (0..5_000).map(worker).collect(),
            ..Default::default()
        });
        let places =
            std::collections::BTreeSet::from_iter(drawing.tiles.iter().map(|it| (it.x, it.y)));
        assert_eq!((places.len(), drawing.tiles.len()), (14, 14));
        assert!(
            places
                .iter()
                .all(|(x, y)| x + WIDTH <= drawing.width && y + HEIGHT <= drawing.height)
        );
        let html = drawing.to_string();
        assert!(
            ["a-long-…worker-4999", "not connected", "2495 more"]
                .iter()
                .all(|it| html.contains(it)),
            "{html}"
        );
        assert!(!html.contains("<zone"));
    }
}

//! Tells each agent how often to report.

use crate::observe::pace::{heartbeat_ms, is_watched, watched_ms, worker_ms};
use crate::observe::{
    StoredView, View, endpoint, isolation, liveness, node_ports, services, storage, volumes,
};
use crate::shared::Shared;
use quorate_planner::controllers::dead;
use quorate_proto::v1::Pace;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Pacer {
    /// The pace that each connected agent was last sent.
    pub paced: BTreeMap<String, Pace>,
    /// Whether the cluster has a policy for dead nodes.
    pub handles_dead_nodes: bool,
    /// Whether a node is silent or out of service, so that every report matters.
    pub has_suspects: bool,
}

impl Pacer {
    /// Resets the selected nodes to the idle report interval, if they no longer belong to a cluster.
    pub fn release(&mut self, shared: &Shared, selected: impl Fn(&String) -> bool) {
        for name in self.paced.keys().filter(|it| selected(it)) {
            // If the node has joined another cluster, that cluster sets its interval.
            if shared.cluster_of(name).is_none() {
                shared.send_pace(name, quorate_access::sessions::at_rest());
            }
        }
        self.paced.retain(|name, _| !selected(name));
    }

    /// Makes the members report now, because the next step waits for fresh reports. An agent reports whenever it is sent its pace.
    pub fn request_member_reports(&mut self, view: &StoredView) {
        for member in view.desired.etcd_members() {
            self.paced.remove(&member.name.0);
        }
    }

    /// Sends each agent its pace, once for each session and for each change.
    pub fn set_pace(&mut self, shared: &Shared, view: &View) {
        let at_work = view.is_busy();
        let pace = watched_ms(&view.desired, at_work);
        let watch = endpoint::watched(&view.record);
        let suspects = dead::watched(&view.facts, &view.desired);
        self.handles_dead_nodes = dead::is_enabled(&view.desired);
        self.has_suspects = !suspects.is_empty();
        let workers = Pace {
            report_ms: worker_ms(&view.desired, at_work),
            watch,
            suspects: Vec::new(),
            heartbeat_ms: heartbeat_ms(&view.desired, false),
            isolation: isolation::terms(&view.record, &view.desired),
            storage: None,
            withdraw_traffic: false,
            volumes: None,
            services: None,
            node_ports: None,
        };
        let balancers = Pace {
            report_ms: pace,
            heartbeat_ms: heartbeat_ms(&view.desired, true),
            ..workers.clone()
        };
        let members = Pace {
            report_ms: liveness::watch_interval_ms(&view.facts, &suspects, pace),
            suspects: suspects.into_iter().map(|node| node.0).collect(),
            withdraw_traffic: self.handles_dead_nodes,
            ..balancers.clone()
        };
        let watcher = storage::watch(&view.record.spec, &view.facts, &view.desired);
        let watcher = watcher.map(|(node, watch)| {
            (
                node,
                Pace {
                    storage: Some(watch),
                    services: services::watch(&view.record),
                    ..members.clone()
                },
            )
        });
        // A disconnected agent returns with a new session, which needs the pace again.
        let stays = |name: &String| view.agents.contains_key(name);
        self.release(shared, |name| !stays(name));
        self.paced
            .retain(|name, _| view.agents.get(name).is_some_and(|it| it.connected));
        let users = volumes::users(&view.record.spec, &view.agents, view.now).unwrap_or_default();
        let watches = volumes::Watches::new(&view.facts, &view.desired, users);
        let filters = node_ports::Filters::new(&view.record, view.inputs(), &view.agents);
        for (name, agent) in &view.agents {
            let node = view.desired.nodes.first(name);
            let wanted = match node {
                Some(node) if node.control_plane => watcher
                    .as_ref()
                    .filter(|it| *it.0 == node.name)
                    .map_or(&members, |it| &it.1),
                Some(node) if is_watched(node) => &balancers,
                Some(_) | None => &workers,
            };
            let last = self.paced.get(name);
            let wanted = &Pace {
                volumes: match &watches {
                    Some(watches) => watches.of(name),
                    None => last.and_then(|last| last.volumes.clone()),
                },
                node_ports: match &filters {
                    Some(filters) => node.and_then(|node| filters.of(node)),
                    None => last.and_then(|last| last.node_ports.clone()),
                },
                ..wanted.clone()
            };
            if agent.connected && last != Some(wanted) && shared.send_pace(name, wanted.clone()) {
                self.paced.insert(name.clone(), wanted.clone());
            }
        }
    }
}

//! Tells each agent how often to report.

use crate::engine::observe::pace::{heartbeat_ms, is_watched, watched_ms, worker_ms};
use crate::engine::observe::{StoredView, View, endpoint, isolation, liveness};
use crate::engine::shared::Shared;
use quorate_planner::controllers::dead;
use quorate_planner::model::NodeIntent;
use quorate_proto::v1::Pace;
use std::collections::{BTreeMap, BTreeSet};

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
    /// Nodes that are of no cluster any more report as rarely as they did before.
    pub fn release(&mut self, shared: &Shared, who: impl Fn(&String) -> bool) {
        let gone: Vec<String> = self.paced.keys().filter(|it| who(it)).cloned().collect();
        for name in gone {
            self.paced.remove(&name);
            // Another cluster that has it by now says by itself how often.
            if shared.cluster_of(&name).is_none() {
                shared.pace(&name, crate::sessions::at_rest());
            }
        }
    }

    /// What they have reported is out of date, and the next step waits for them. An agent that is told its pace reports at once.
    pub fn request_member_reports(&mut self, view: &StoredView) {
        for member in view.intent.members() {
            self.paced.remove(&member.name.0);
        }
    }

    /// Said once a session and pace.
    pub fn set_pace(&mut self, shared: &Shared, view: &View) {
        let at_work = view.at_work();
        let pace = watched_ms(&view.intent, at_work);
        let watch = endpoint::watched(&view.record);
        let suspects = dead::watched(&view.facts, &view.intent);
        self.handles_dead_nodes = dead::acts(&view.intent);
        self.has_suspects = !suspects.is_empty();
        let workers = Pace {
            report_ms: worker_ms(&view.intent, at_work),
            watch,
            suspects: Vec::new(),
            heartbeat_ms: heartbeat_ms(&view.intent, false),
            isolation: isolation::terms(&view.record),
        };
        let balancers = Pace {
            report_ms: pace,
            heartbeat_ms: heartbeat_ms(&view.intent, true),
            ..workers.clone()
        };
        let names = |of: fn(&NodeIntent) -> bool| -> BTreeSet<&str> {
            let nodes = view.intent.nodes.iter().filter(|node| of(node));
            nodes.map(|node| node.name.0.as_str()).collect()
        };
        let (control, watched) = (names(|node| node.member), names(is_watched));
        let members = Pace {
            report_ms: liveness::watch_interval_ms(&view.facts, &suspects, pace),
            suspects: suspects.into_iter().map(|node| node.0).collect(),
            ..balancers.clone()
        };
        // Who is away comes back with a session that was told nothing.
        let stays = |name: &String| view.agents.contains_key(name);
        self.release(shared, |name| !stays(name));
        self.paced
            .retain(|name, _| view.agents.get(name).is_some_and(|it| it.connected));
        for (name, agent) in &view.agents {
            let wanted = if control.contains(name.as_str()) {
                &members
            } else if watched.contains(name.as_str()) {
                &balancers
            } else {
                &workers
            };
            if agent.connected
                && self.paced.get(name) != Some(wanted)
                && shared.pace(name, wanted.clone())
            {
                self.paced.insert(name.clone(), wanted.clone());
            }
        }
    }
}

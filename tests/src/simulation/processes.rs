//! etcd's processes as time passes: they start as systemd would have them, say their names, elect a leader, and end when they were removed.

use super::etcd::{Cluster, Member, Process, quorum};
use super::machine::{Data, Machine};
use super::world::{RESTART_MS, State};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    pub fn refresh(&mut self, now: u64) {
        // Looked at a thousand times for each that has anything to do.
        let idle = |it: &&Machine| it.process.is_none() && it.alive && it.options.is_some();
        let due: Vec<String> = (self.machines.values().filter(idle))
            .filter(|it| now >= it.next_start)
            .map(|it| it.name.clone())
            .collect();
        for name in &due {
            self.start_if_due(name, now);
        }
        let removed: Vec<String> = (self.machines.values())
            .filter(|it| self.is_removed(it))
            .map(|it| it.name.clone())
            .collect();
        for name in &removed {
            self.stop_if_removed(name);
        }
        for at in 0..self.clusters.len() {
            self.elect(at, now);
            self.publish_names(at, now);
        }
    }

    /// As systemd does with a unit that is enabled.
    fn start_if_due(&mut self, name: &str, now: u64) {
        let Some(machine) = self.machines.get(name) else {
            return;
        };
        let kept = !machine.alive || machine.disabled || machine.process.is_some();
        if kept || now < machine.next_start {
            return;
        }
        let Some(options) = machine.options.clone() else {
            return;
        };
        let (url, side) = (machine.peer_url.clone(), machine.side);
        let started = match machine.data {
            Some(data) => Ok(data),
            None if options.new => Ok(self.found(name, url, now)),
            None => self.first_start(&options.peer_urls, &url, side),
        };
        let named_at = now + self.random.between(50, 400);
        let synced_at = now + self.random.between(100, 1_500);
        if let Ok(data) = started
            && self.cluster(data.cluster).is_none()
        {
            self.checks
                .violated(format!("{name} serves a cluster that was given up"));
        }
        let Some(machine) = self.machines.get_mut(name) else {
            return;
        };
        match started {
            Ok(data) => {
                machine.data = Some(data);
                machine.lost_voter = false;
                machine.stopped = false;
                machine.process = Some(Process {
                    cluster: data.cluster,
                    member: data.member,
                    connected_since: now,
                    named_at,
                    synced_at,
                });
                if machine.forces {
                    self.force(name, data);
                }
            }
            Err(_) => {
                machine.restarts += 1;
                machine.next_start = now + RESTART_MS;
            }
        }
    }

    fn found(&mut self, name: &str, peer_url: String, now: u64) -> Data {
        let (cluster, data) = self.new_cluster(name, peer_url, now);
        self.clusters.push(cluster);
        if self.clusters.len() > 1 {
            self.checks.violated("a second cluster was formed");
        }
        data
    }

    /// Of one member, with ids of its own.
    pub fn new_cluster(&mut self, name: &str, peer_url: String, now: u64) -> (Cluster, Data) {
        let (cluster, member) = (self.id() << 32 | self.random.next() >> 40, self.id());
        let member = member << 20 | 0xe;
        let first = Member {
            id: member,
            name: name.to_owned(),
            peer_url,
            learner: false,
            ever_started: true,
            last_up_ms: now,
            lacks: 0,
        };
        let election_ms = self.random.between(1_000, 2_000);
        let data = Data { cluster, member };
        (Cluster::found(cluster, first, election_ms), data)
    }

    /// `--initial-cluster-state existing` with an empty folder: the id comes from the others' list by address.
    fn first_start(
        &mut self,
        given: &BTreeSet<String>,
        url: &str,
        side: u8,
    ) -> Result<Data, &'static str> {
        let mut running = BTreeMap::new();
        for cluster in &self.clusters {
            running.insert(cluster.id, self.running(cluster.id));
        }
        let reached = self.clusters.iter_mut().find(|cluster| {
            let there = running.get(&cluster.id);
            there.is_some_and(|it| it.values().any(|(at, _)| *at == side))
                && cluster.members.iter().any(|m| given.contains(&m.peer_url))
        });
        let cluster = reached.ok_or("no member answers")?;
        let listed: BTreeSet<String> = cluster.members.iter().map(|m| m.peer_url.clone()).collect();
        if &listed != given {
            return Err("error validating peerURLs: member count is unequal");
        }
        let id = cluster.id;
        let own = cluster.members.iter_mut().find(|m| m.peer_url == url);
        let own = own.ok_or("not a member")?;
        if own.ever_started {
            return Err("tocommit(9) is out of range [lastIndex(0)]");
        }
        own.ever_started = true;
        Ok(Data {
            cluster: id,
            member: own.id,
        })
    }

    fn is_removed(&self, machine: &Machine) -> bool {
        let of = |process: &Process| {
            let cluster = self.cluster(process.cluster);
            cluster.is_some_and(|it| it.removed.contains(&process.member))
        };
        machine.process.as_ref().is_some_and(of)
    }

    /// A removed member hears of it from the others, ends with success, and stays down.
    fn stop_if_removed(&mut self, name: &str) {
        let Some(machine) = self.machines.get(name) else {
            return;
        };
        let (Some(process), side) = (&machine.process, machine.side) else {
            return;
        };
        let others = self.running(process.cluster);
        let hears = others
            .iter()
            .any(|(id, (at, _))| *id != process.member && *at == side);
        if hears && let Some(machine) = self.machines.get_mut(name) {
            machine.process = None;
            machine.next_start = u64::MAX;
        }
    }

    fn elect(&mut self, at: usize, now: u64) {
        let id = self.clusters[at].id;
        let running = self.running(id);
        let election_ms = self.random.between(1_000, 2_500);
        let cluster = &mut self.clusters[at];
        let needed = quorum(cluster.voters().count());
        let on = |side: u8| -> (u8, Vec<u64>) {
            let here = |id: &u64| running.get(id).is_some_and(|(at, _)| *at == side);
            let ids = cluster.voters().map(|v| v.id).filter(here);
            (side, ids.collect())
        };
        let sides: BTreeSet<u8> = running.values().map(|(side, _)| *side).collect();
        let strong = sides
            .into_iter()
            .map(on)
            .find(|(_, ids)| ids.len() >= needed);
        let beside = strong.as_ref().map_or(0, |(side, _)| *side);
        for member in &mut cluster.members {
            if running
                .get(&member.id)
                .is_some_and(|(side, _)| *side == beside)
            {
                member.last_up_ms = now;
            }
        }
        match strong {
            None => {
                cluster.leader = None;
                cluster.electable_since = None;
            }
            Some((_, ids)) if cluster.leader.is_some_and(|it| ids.contains(&it)) => {
                cluster.electable_since = None;
            }
            Some((_, ids)) => {
                cluster.leader = None;
                match cluster.electable_since {
                    None => {
                        cluster.electable_since = Some(now);
                        cluster.election_ms = election_ms;
                    }
                    Some(since) if now - since >= cluster.election_ms => {
                        cluster.leader =
                            ids.get((election_ms % ids.len() as u64) as usize).copied();
                        cluster.term += 1;
                        cluster.index += 1;
                        cluster.electable_since = None;
                    }
                    Some(_) => {}
                }
            }
        }
    }

    /// A member that starts says its name through the leader.
    fn publish_names(&mut self, at: usize, now: u64) {
        let cluster = &self.clusters[at];
        let Some(leader) = cluster.leader else {
            return;
        };
        let running = self.running(cluster.id);
        let Some((side, _)) = running.get(&leader).copied() else {
            return;
        };
        let mut named = Vec::new();
        for machine in self
            .machines
            .values()
            .filter(|it| it.side == side && it.alive)
        {
            if let Some(process) = &machine.process
                && process.named_at <= now
            {
                named.push((process.member, machine.name.clone()));
            }
        }
        let cluster = &mut self.clusters[at];
        for (id, name) in named {
            let unnamed = cluster
                .members
                .iter_mut()
                .find(|m| m.id == id && m.name != name);
            if let Some(member) = unnamed {
                member.name = name;
                cluster.index += 1;
            }
        }
    }
}

//! What etcd's processes do by themselves: they start, elect a leader, publish their names, and exit once they are removed.

use crate::etcd::{Cluster, Member, quorum};
use crate::node::{Data, EtcdConfig, Process, RESTART_MS, Start};
use crate::{Model, Node};
use std::collections::{BTreeMap, BTreeSet};

/// The source of everything that varies between runs.
pub trait Randomness {
    fn next(&mut self) -> u64;
    /// How long something takes that takes between `low` and `high` on a real node.
    fn delay_ms(&mut self, low: u64, high: u64) -> u64;
}

/// Nothing varies and nothing takes time.
pub struct Immediate;

impl Randomness for Immediate {
    fn next(&mut self) -> u64 {
        0
    }

    fn delay_ms(&mut self, _: u64, _: u64) -> u64 {
        0
    }
}

/// Something that a safety check may want to judge.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// etcd has started on this node, as a member of this cluster.
    Started { node: String, cluster: u64 },
    /// A node has bootstrapped a cluster although one exists.
    SecondCluster,
    /// A node has become the only member, from a snapshot or, if `snapshot` is empty, from its own data.
    Recovered {
        node: String,
        snapshot: String,
        /// The other voters whose etcd was not disabled.
        enabled: Vec<String>,
        /// The other voters that had applied more of the log.
        ahead: Vec<String>,
    },
}

impl<X> Model<X> {
    /// Lets etcd's processes do what is due at `now_ms`.
    pub fn settle(&mut self, random: &mut impl Randomness) {
        let is_due = |node: &Node<X>| {
            let etcd = &node.etcd;
            node.alive && !etcd.runs() && !etcd.disabled && self.now_ms >= etcd.next_start_ms
        };
        let due = self.etcd_nodes().filter(|it| is_due(it));
        let due = due.filter_map(|it| Some((it.name.clone(), it.etcd.config.clone()?)));
        for (name, config) in due.collect::<Vec<_>>() {
            self.start(&name, &config, random);
        }
        let removed = self.etcd_nodes().filter(|it| self.is_removed(it));
        for name in removed.map(|it| it.name.clone()).collect::<Vec<_>>() {
            self.exit_removed(&name);
        }
        for at in 0..self.clusters.len() {
            let running = self.running(self.clusters[at].id);
            self.elect(at, &running, random.delay_ms(1_000, 2_500));
            self.publish_names(at, &running);
        }
    }

    /// Settles without delays, for users that inject no timing faults and judge no events.
    pub fn settle_now(&mut self) {
        self.settle(&mut Immediate);
        self.events.clear();
    }

    /// The etcd process of a node, if it accepts connections. It accepts none once its certificate has expired.
    pub(crate) fn process(&self, node: &Node<X>) -> Option<Process> {
        let is_valid = self.now_unix() < node.expires_unix();
        node.etcd.process.filter(|_| node.alive && is_valid)
    }

    /// The running members of a cluster, each with its partition.
    pub fn running(&self, cluster: u64) -> BTreeMap<u64, u8> {
        let member = |node: &Node<X>| {
            let process = self.process(node).filter(|it| it.cluster == cluster)?;
            Some((process.member, node.partition))
        };
        self.etcd_nodes().filter_map(member).collect()
    }

    fn start(&mut self, name: &str, config: &EtcdConfig, random: &mut impl Randomness) {
        let Some(node) = self.nodes.get(name) else {
            return;
        };
        let peer_url = node.peer_url.clone();
        let partition = node.partition;
        let data = match (node.etcd.data, config.start) {
            (Some(data), _) => Some(data),
            (None, Start::New) => Some(self.bootstrap(name, peer_url, random)),
            (None, Start::Join(_)) => self.join(&config.peer_urls, &peer_url, partition),
        };
        let now = self.now_ms;
        let publishes_name_ms = now + random.delay_ms(50, 400);
        let catches_up_ms = now + random.delay_ms(100, 1_500);
        let Some(etcd) = self.nodes.get_mut(name).map(|it| &mut it.etcd) else {
            return;
        };
        let Some(Data { cluster, member }) = data else {
            etcd.restarts += 1;
            etcd.next_start_ms = now + RESTART_MS;
            return;
        };
        etcd.data = data;
        etcd.stopped = false;
        etcd.process = Some(Process {
            cluster,
            member,
            connected_since_ms: now,
            publishes_name_ms,
            catches_up_ms,
        });
        if etcd.force_new_cluster {
            self.record_recovery(name, "");
            if let Some(cluster) = self.cluster_mut(cluster) {
                cluster.force_new(member);
            }
        }
        let node = name.to_owned();
        self.events.push(Event::Started { node, cluster });
    }

    /// Creates a cluster of one member, with new IDs.
    pub(crate) fn bootstrap(
        &mut self,
        name: &str,
        peer_url: String,
        random: &mut impl Randomness,
    ) -> Data {
        if !self.clusters.is_empty() {
            self.events.push(Event::SecondCluster);
        }
        let cluster = self.next_id() << 32 | random.next() >> 40;
        let member = self.next_id() << 20 | 0xe;
        // A single voter needs no election. The draw keeps the schedules of known seeds unchanged.
        random.next();
        let first = Member {
            id: member,
            name: name.to_owned(),
            peer_url,
            ever_started: true,
            last_up_ms: self.now_ms,
            ..Member::default()
        };
        self.clusters.push(Cluster {
            id: cluster,
            settings: self.settings,
            members: vec![first],
            index: 1,
            term: 2,
            leader: Some(member),
            ..Cluster::default()
        });
        Data { cluster, member }
    }

    /// Starts with an empty data directory: etcd asks a peer for the member list and finds its own ID there by peer URL.
    fn join(&mut self, initial: &BTreeSet<String>, peer_url: &str, partition: u8) -> Option<Data> {
        let answers = |cluster: &Cluster| {
            self.running(cluster.id).values().any(|it| *it == partition)
                && (cluster.members.iter()).any(|it| initial.contains(&it.peer_url))
        };
        let at = self.clusters.iter().position(answers)?;
        let cluster = &mut self.clusters[at];
        let listed: BTreeSet<&String> = cluster.members.iter().map(|it| &it.peer_url).collect();
        if !listed.into_iter().eq(initial) {
            return None; // "error validating peerURLs: member count is unequal"
        }
        let own = (cluster.members.iter_mut()).find(|it| it.peer_url == peer_url)?;
        if std::mem::replace(&mut own.ever_started, true) {
            return None; // "tocommit(9) is out of range [lastIndex(0)]"
        }
        Some(Data {
            cluster: cluster.id,
            member: own.id,
        })
    }

    fn is_removed(&self, node: &Node<X>) -> bool {
        node.etcd.process.is_some_and(|process| {
            let cluster = self.cluster(process.cluster);
            cluster.is_some_and(|it| it.removed.contains(&process.member))
        })
    }

    /// A removed member learns of its removal from any peer. It exits with status 0 and is not restarted.
    fn exit_removed(&mut self, name: &str) {
        let hears = self.connections(name).is_some_and(|it| it.peers.len() > 1);
        if hears && let Some(node) = self.nodes.get_mut(name) {
            node.etcd.process = None;
            node.etcd.next_start_ms = u64::MAX;
        }
    }

    fn elect(&mut self, at: usize, running: &BTreeMap<u64, u8>, election_ms: u64) {
        let cluster = &mut self.clusters[at];
        let now = self.now_ms;
        let voters_in = |partition: &u8| {
            let ids = cluster.voters().map(|it| it.id);
            let ids: Vec<u64> = ids
                .filter(|it| running.get(it) == Some(partition))
                .collect();
            (ids.len() >= quorum(cluster.voters().count())).then_some((*partition, ids))
        };
        let (partition, voters) = running.values().find_map(voters_in).unwrap_or_default();
        for member in &mut cluster.members {
            if running.get(&member.id) == Some(&partition) {
                member.last_up_ms = now;
            }
        }
        cluster.leader.take_if(|it| !voters.contains(it));
        if cluster.leader.is_some() || voters.is_empty() {
            cluster.election_ends_ms = None;
        } else if now >= *cluster.election_ends_ms.get_or_insert(now + election_ms) {
            cluster.election_ends_ms = None;
            cluster.elect(voters[(election_ms % voters.len() as u64) as usize]);
        }
    }

    /// A member that has started publishes its name through the leader.
    fn publish_names(&mut self, at: usize, running: &BTreeMap<u64, u8>) {
        let Some(partition) = self.clusters[at].leader.and_then(|it| running.get(&it)) else {
            return;
        };
        let unpublished = |node: &Node<X>| {
            let process = self.process(node)?;
            let member = self.clusters[at].member(process.member)?;
            let is_due = node.partition == *partition && process.publishes_name_ms <= self.now_ms;
            (is_due && member.name != node.name).then(|| (member.id, node.name.clone()))
        };
        let mut names: BTreeMap<_, _> = self.etcd_nodes().filter_map(unpublished).collect();
        let cluster = &mut self.clusters[at];
        for member in &mut cluster.members {
            if let Some(name) = names.remove(&member.id) {
                member.name = name;
                cluster.index += 1;
            }
        }
    }

    /// The voter whose data is on this node.
    pub fn voter_on(&self, node: &Node<X>) -> Option<&Member> {
        let data = node.etcd.data?;
        self.cluster(data.cluster)?.voter(data.member)
    }

    pub(crate) fn record_recovery(&mut self, name: &str, snapshot: &str) {
        let own = self.nodes.get(name).and_then(|it| self.voter_on(it));
        let mut enabled = Vec::new();
        let mut ahead = Vec::new();
        for other in self.etcd_nodes().filter(|it| it.name != name) {
            let Some(voter) = self.voter_on(other) else {
                continue;
            };
            if !other.etcd.disabled {
                enabled.push(other.name.clone());
            }
            if own.is_some_and(|own| voter.lag < own.lag) {
                ahead.push(other.name.clone());
            }
        }
        self.events.push(Event::Recovered {
            node: name.to_owned(),
            snapshot: snapshot.to_owned(),
            enabled,
            ahead,
        });
    }
}

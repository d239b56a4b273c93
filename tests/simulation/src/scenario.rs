//! Draws the scenario of a seed: a cluster, and the operations that it goes through.

use super::cluster::{BALANCER, Balancing, Cluster, Policy, Topology};
use super::goals::{Goal, NodeState, Operation};
use super::random::Random;
use quorate_model::keys;
use quorate_proto::v1::{ClusterKey, DrillPart, RotationIntent};

#[derive(Clone, Debug)]
pub struct Scenario {
    pub first: Cluster,
    /// The cluster once all goals are met.
    pub last: Cluster,
    /// Each operation, with the goals that it consists of.
    pub operations: Vec<(Operation, Vec<Goal>)>,
    /// Every node that is part of the cluster at some time.
    pub machines: Vec<String>,
}

impl Scenario {
    /// Only forms the cluster.
    pub fn new(cluster: Cluster) -> Self {
        Scenario {
            machines: cluster.nodes.clone(),
            last: cluster.clone(),
            first: cluster,
            operations: vec![(Operation::Form, vec![Goal::Apply])],
        }
    }

    pub fn then(mut self, operation: Operation, goals: Vec<Goal>) -> Self {
        goals.iter().for_each(|it| it.change(&mut self.last));
        let mut new = self.last.nodes.clone();
        new.retain(|it| !self.machines.contains(it));
        self.machines.extend(new);
        self.operations.push((operation, goals));
        self
    }

    pub fn of(seed: u64) -> Self {
        let random = &mut Random::new(seed ^ 3);
        let mut cluster = cluster(random);
        cluster.has_volumes = cluster.has_kubernetes() && seed.is_multiple_of(3);
        let mut scenario = Scenario::new(cluster);
        let length = *random.pick(&[2, 2, 2, 3, 3, 4]);
        if scenario.first.policy != Policy::Off && random.chance(750) {
            let calm = random.chance(300);
            scenario = scenario.then(Operation::Outage, vec![Goal::Outage { calm }]);
        }
        while scenario.operations.len() < length && !scenario.last.stopped {
            let operation = *random.pick(&Operation::LATER);
            if let Some(goals) = scenario.goals(operation, random) {
                scenario = scenario.then(operation, goals);
            }
        }
        let upkeep = *random.pick(&Operation::UPKEEP);
        for (operation, per_mille) in [(upkeep, 200), (Operation::RotateKeys, 100)] {
            let goals = scenario.goals(operation, random);
            if let Some(goals) =
                goals.filter(|_| random.chance(per_mille) && !scenario.last.stopped)
            {
                scenario = scenario.then(operation, goals);
            }
        }
        scenario
    }

    pub fn has(&self, goal: &Goal) -> bool {
        self.operations.iter().any(|it| it.1.contains(goal))
    }

    /// Whether the operator knows how to continue after the coordinator was restored elsewhere.
    pub fn allows_failover(&self) -> bool {
        use Operation::*;
        let allows = |it: &Operation| match it {
            Recover | Restore => !self.first.has_kubernetes(),
            Drill | Reboot | Drain | RollBack | Adopt | Outage | Patch | Repair | Rebuild
            | RotateKeys => false,
            Form | Grow | Remove | Replace | Rotate | Renew | Upgrade | Reconfigure | Shutdown => {
                true
            }
        };
        self.first.policy == Policy::Off && self.operations.iter().all(|it| allows(&it.0))
    }

    /// `None` if the operation does not apply to the cluster as it is now.
    fn goals(&self, operation: Operation, random: &mut Random) -> Option<Vec<Goal>> {
        let now = &self.last;
        let members = now.members();
        let kubernetes = now.has_kubernetes();
        let is_first = self.operations.len() == 1;
        Some(match operation {
            Operation::Form | Operation::Outage => return None,
            Operation::Grow => {
                let mut nodes = self.new_names('n', if members.len() <= 3 { 2 } else { 0 });
                nodes.extend(self.new_names('w', kubernetes.into()));
                nodes.extend(self.new_names('c', (now.topology == Topology::External).into()));
                nodes.first()?;
                vec![Goal::Grow(nodes)]
            }
            Operation::Remove | Operation::Replace => vec![self.leave(operation, random)?],
            Operation::Rotate if now.balancing == Balancing::Dedicated => {
                vec![(now.endpoint != BALANCER).then_some(Goal::EndpointRotation)?]
            }
            Operation::Renew => vec![Goal::Renewal],
            Operation::RotateKeys => key_rotation(kubernetes, random),
            Operation::Drill => {
                let node = random.pick_any(&dispensable(now))?.clone();
                let part = match now.balancing {
                    _ if node.starts_with('w') || random.chance(300) => DrillPart::Node,
                    Balancing::VirtualIp if now.servers().contains(&node) && random.chance(500) => {
                        DrillPart::LoadBalancer
                    }
                    Balancing::None | Balancing::Dedicated | Balancing::VirtualIp => {
                        DrillPart::ControlPlane
                    }
                };
                vec![Goal::Drill(part, node)]
            }
            Operation::Reboot | Operation::Patch => {
                let mut nodes = dispensable(now);
                nodes.retain(|_| random.chance(600));
                nodes.first()?;
                vec![if operation == Operation::Patch {
                    Goal::Patch(nodes)
                } else {
                    Goal::Reboot(nodes)
                }]
            }
            Operation::Repair => vec![Goal::Repair {
                full: random.chance(300),
            }],
            Operation::Rebuild => vec![Goal::Rebuild(
                random
                    .pick_any(&members)
                    .filter(|_| members.len() >= 3)?
                    .clone(),
            )],
            Operation::Drain => {
                let node = random.pick_any(&now.kubernetes_nodes())?.clone();
                vec![Goal::Drain(node.clone()), Goal::Uncordon(node)]
            }
            Operation::Upgrade => vec![Goal::Upgrade(match now.version {
                "" if members.len() >= 3 => "3.5.21",
                "v1.32.3" if random.chance(300) => "v1.32.4",
                "v1.32.3" | "v1.32.4" => "v1.33.4",
                _ => return None,
            })],
            Operation::Reconfigure if kubernetes => {
                let flag = format!("/var/log/audit-{}", self.operations.len());
                vec![Goal::Reconfigure(flag)]
            }
            Operation::RollBack if kubernetes => {
                let node = random.pick(&now.servers()).clone();
                vec![Goal::Misconfigure(node), Goal::RollBack]
            }
            Operation::Recover => vec![recovery(now, false)?],
            Operation::Restore => {
                let lost = recovery(now, true).filter(|_| random.chance(400));
                let gone = Vec::new();
                let back = true;
                vec![
                    Goal::Snapshot,
                    lost.unwrap_or(Goal::Recovery { gone, back }),
                ]
            }
            Operation::Shutdown => {
                let start = random.chance(750).then_some(Goal::Power { on: true });
                [Goal::Power { on: false }]
                    .into_iter()
                    .chain(start)
                    .collect()
            }
            // A cluster that fences its nodes cannot be forgotten.
            Operation::Adopt
                if is_first && now.topology == Topology::Stacked && now.policy == Policy::Off =>
            {
                vec![Goal::Forget, Goal::Adoption, Goal::Apply]
            }
            Operation::Rotate | Operation::Reconfigure | Operation::RollBack | Operation::Adopt => {
                return None;
            }
        })
    }

    fn leave(&self, operation: Operation, random: &mut Random) -> Option<Goal> {
        use NodeState::*;
        let node = random.pick_any(&dispensable(&self.last))?.clone();
        let other = self.new_names(node.chars().next()?, 1).pop();
        let same = Some(node.clone());
        let (state, successor) = match operation == Operation::Remove {
            true => (*random.pick(&[Living, Dead]), None),
            false if random.chance(400) => (*random.pick(&[Living, Dead]), other),
            false => (*random.pick(&[Living, Dead, Reinstalled]), same),
        };
        Some(Goal::Leave {
            node,
            state,
            successor,
        })
    }

    fn new_names(&self, letter: char, count: usize) -> Vec<String> {
        let used = self.machines.iter().filter(|it| it.starts_with(letter));
        names(letter, used.count(), count)
    }
}

fn names(letter: char, after: usize, count: usize) -> Vec<String> {
    let numbers = after + 1..=after + count;
    numbers.map(|it| format!("{letter}{it}")).collect()
}

fn cluster(random: &mut Random) -> Cluster {
    use {Policy::*, Topology::*};
    let topology = *random.pick(&[Etcd, Stacked, Stacked, Stacked, External, External]);
    let policy = match topology != Etcd && random.chance(150) {
        true => *random.pick(&[Taint, Fence, Fence, Purge]),
        false => Off,
    };
    // A policy acts only while enough other nodes are healthy.
    let mut count = |usual: &[usize], least: usize| match policy {
        Off => *random.pick(usual),
        Taint | Fence | Purge => least,
    };
    let nodes = match topology {
        Etcd => [count(&[1, 3, 3, 5], 3), 0, 0],
        Stacked => [
            count(&[1, 3, 3, 3, 3, 3, 3, 5], 3),
            0,
            count(&[0, 1, 1, 2], 2),
        ],
        External => [
            count(&[1, 3, 3], 1),
            count(&[1, 2, 2, 2, 3], 2),
            count(&[0, 1], 2),
        ],
    };
    let nodes = "ncw".chars().zip(nodes);
    let nodes = Vec::from_iter(nodes.flat_map(|(letter, count)| names(letter, 0, count)));
    let mut cluster = Cluster::new(topology, &nodes);
    cluster.policy = policy;
    cluster.checks_storage = random.chance(700);
    if topology != Etcd && cluster.servers().len() > 1 && random.chance(250) {
        cluster.balancing = Balancing::VirtualIp;
        cluster.endpoint.clear();
    } else if random.chance(750) {
        cluster.balancing = Balancing::Dedicated;
        cluster.nodes.push(BALANCER.to_owned());
        if random.chance(300) {
            BALANCER.clone_into(&mut cluster.endpoint);
        }
    }
    cluster
}

/// Rotates all keys or one. Some clusters get the `security` section before that.
fn key_rotation(kubernetes: bool, random: &mut Random) -> Vec<Goal> {
    use RotationIntent::*;
    let secure = (kubernetes && random.chance(300)).then_some(Goal::Secure);
    let mut keys = keys::ALL.to_vec();
    keys.retain(|it| {
        (kubernetes || *it == ClusterKey::EtcdCa)
            && (secure.is_some() || *it != ClusterKey::Encryption)
    });
    if random.chance(300) {
        keys = vec![*random.pick(&keys)];
    }
    let intents = [Unspecified, *random.pick(&[Complete, Complete, RollBack])];
    secure
        .into_iter()
        .chain(intents.map(|it| Goal::Keys(it, keys.clone())))
        .collect()
}

/// The nodes that may be down, one at a time, without downtime for clients.
fn dispensable(cluster: &Cluster) -> Vec<String> {
    let groups = [('n', 3), ('c', 2), ('w', 1)];
    let groups =
        groups.map(|(letter, least)| Some(cluster.named(letter)).filter(|it| it.len() >= least));
    let nodes = groups.into_iter().flatten().flatten();
    nodes.filter(|it| *it != cluster.endpoint).collect()
}

/// Loses so many members that the rest have no quorum. The first one, which may be the endpoint, survives.
fn recovery(cluster: &Cluster, back: bool) -> Option<Goal> {
    let mut members = cluster.members();
    let gone = members.split_off((members.len().div_ceil(2) - 1).max(1));
    (!gone.is_empty()).then_some(Goal::Recovery { gone, back })
}

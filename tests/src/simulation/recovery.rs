//! One member becomes the only one of its cluster, from what it holds or from a snapshot: the quorum is lost for good, or the data is bad.

use super::etcd::{Cluster, Member};
use super::machine::{Data, Machine};
use super::orders::{Died, Step, Worker};
use super::units::{halt, serves};
use super::world::State;
use quorate_proto::v1::{Problem, RecoverMember};

/// Entries of etcd's log that have not reached all members when a quorum is lost.
const UNDER_WAY: u64 = 3;

/// Over a reboot too, with nobody to hand leadership to.
pub fn stop_for_good(worker: &Worker) -> Result<(), Died> {
    halt(worker)?;
    worker.machine(|m| m.disabled = true)
}

/// Once for each word of an operator's: the machine says how far that has come.
pub async fn make(worker: &Worker, it: &RecoverMember) -> Step<()> {
    if worker.machine(|m| m.recovery != it.recovery)? {
        halt(worker)?;
        // What is there is copied aside, or a snapshot is read.
        worker.take(10, 2_000).await?;
        let there = match it.snapshot.as_str() {
            "" => worker.machine(|m| m.data.is_some())?,
            snapshot => put_back(worker, snapshot)?,
        };
        if !there {
            return Ok(Err(Problem::new("etcd-data-missing", "nothing is there")));
        }
        worker.take(1, 20).await?;
        worker.machine(|m| {
            m.recovery.clone_from(&it.recovery);
            m.forces = it.snapshot.is_empty();
        })?;
        worker.take(1, 20).await?;
    }
    worker.world.start_etcd(&worker.name);
    if let Err(problem) = serves(worker).await? {
        return Ok(Err(problem));
    }
    worker.machine(|m| m.forces = false)?;
    Ok(Ok(()))
}

/// A cluster with an id of its own. False: this machine does not hold the snapshot.
fn put_back(worker: &Worker, snapshot: &str) -> Result<bool, Died> {
    let now = worker.world.now_ms();
    let mut state = worker.world.lock();
    let machine = state.machines.get(&worker.name).ok_or(Died)?;
    if !machine.snapshots.iter().any(|it| it.id == snapshot) {
        return Ok(false);
    }
    let peer_url = machine.peer_url.clone();
    state.made_anew(&worker.name, snapshot);
    let (cluster, data) = state.new_cluster(&worker.name, peer_url, now);
    state.clusters = vec![cluster];
    if let Some(machine) = state.machines.get_mut(&worker.name) {
        machine.data = Some(data);
    }
    Ok(true)
}

impl State {
    /// The last writes have reached some members and not others.
    pub fn scatter(&mut self) {
        for cluster in &mut self.clusters {
            cluster.index += UNDER_WAY;
            for member in &mut cluster.members {
                member.lacks = self.random.between(0, UNDER_WAY);
            }
        }
    }

    /// `--force-new-cluster`: what this member has applied becomes the cluster's, and nobody else is one of it.
    pub fn force(&mut self, name: &str, data: Data) {
        self.made_anew(name, "");
        if let Some(cluster) = self.cluster_mut(data.cluster) {
            cluster.force(data.member);
        }
    }

    /// Who else could go on with the cluster as it was, and who holds more of it.
    fn made_anew(&mut self, name: &str, from: &str) {
        let Some(cluster) = self.clusters.first() else {
            return;
        };
        let others = self.machines.values().filter(|it| it.name != name);
        let (mut beside, mut better) = (Vec::new(), Vec::new());
        let own = self.machines.get(name).and_then(|it| voter(cluster, it));
        for other in others.filter(|it| !it.gone) {
            let Some(member) = voter(cluster, other) else {
                continue;
            };
            if !other.disabled {
                beside.push(other.name.clone());
            }
            if own.is_some_and(|own| member.lacks < own.lacks) {
                better.push(other.name.clone());
            }
        }
        self.checks.made_anew(name, from, &beside, &better);
    }
}

fn voter<'a>(cluster: &'a Cluster, machine: &Machine) -> Option<&'a Member> {
    let data = machine.data.filter(|it| it.cluster == cluster.id)?;
    cluster.member(data.member).filter(|it| !it.learner)
}

//! The fence holds the highest coordinator epoch and cluster generations that the agent has seen. It rejects older orders.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Order, Problem};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Its values never decrease, so a coordinator that runs from an old copy of its state cannot give orders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    pub epoch: u64,
    /// The proof from the welcome that this epoch was really issued. The agent shows it to a superseded coordinator.
    #[serde(default)]
    pub proof: Vec<u8>,
    /// The highest revision of the cluster file, by cluster ID.
    pub generations: BTreeMap<String, u64>,
}

impl Fence {
    pub fn admit_epoch(&self, epoch: u64) -> Result<(), Problem> {
        if epoch >= self.epoch {
            return Ok(());
        }
        Err(Problem::new(
            Code::StaleCoordinator,
            format!(
                "the coordinator's epoch {epoch} is lower than epoch {}, which this agent has already seen",
                self.epoch
            ),
        )
        .because("stale coordinator: it is running from an old copy of its state")
        .next("stop the old coordinator; to go back to old state on purpose, use: quorate coordinator restore"))
    }

    /// Raises the epoch. Returns whether the fence changed and must be stored.
    pub fn raise_epoch(&mut self, epoch: u64) -> bool {
        let higher = epoch > self.epoch;
        if higher {
            self.epoch = epoch;
            self.proof.clear();
        }
        higher
    }

    /// Like [`Fence::raise_epoch`], but also records the proof from the welcome.
    pub fn raise_with_proof(&mut self, epoch: u64, proof: &[u8]) -> bool {
        let higher = self.raise_epoch(epoch);
        let proof_changed = epoch == self.epoch && self.proof != proof;
        if proof_changed {
            self.proof = proof.to_vec();
        }
        higher || proof_changed
    }

    pub fn raise(&mut self, order: &Order) -> bool {
        let mut higher = self.raise_epoch(order.epoch);
        if let Some(cluster) = &order.cluster {
            let seen = self.generations.entry(cluster.id.clone()).or_default();
            higher |= order.generation > *seen;
            *seen = order.generation.max(*seen);
        }
        higher
    }

    /// Takes the higher epoch and, for each cluster, the higher generation.
    pub fn merge(&mut self, other: Fence) {
        self.raise_epoch(other.epoch);
        for (cluster, generation) in other.generations {
            let seen = self.generations.entry(cluster).or_default();
            *seen = generation.max(*seen);
        }
    }

    pub fn admit(&self, order: &Order) -> Result<(), Problem> {
        self.admit_epoch(order.epoch)?;
        let Some(cluster) = &order.cluster else {
            return Ok(());
        };
        let seen = self.generations.get(&cluster.id).copied().unwrap_or(0);
        if order.generation >= seen {
            return Ok(());
        }
        Err(Problem::new(
            Code::StaleGeneration,
            format!(
                "the order belongs to revision {} of cluster {}, but this agent has already seen revision {seen}",
                order.generation, cluster.name
            ),
        )
        .because("the cluster file has changed since the order was created"))
    }
}

pub fn load(paths: &Paths) -> Result<Fence, Problem> {
    let stored = files::read_json(&fence_file(paths), |error| {
        let what = format!("cannot parse the fence file: {error}");
        Problem::new(Code::FenceUnreadable, what)
            .because(
                "the agent needs this file to distinguish a stale coordinator from the current one",
            )
            .next("remove the file only if no old copy of the coordinator can be running")
    })?;
    Ok(stored.unwrap_or_default())
}

pub fn store(paths: &Paths, fence: &Fence) -> Result<(), Problem> {
    files::write_json(&fence_file(paths), fence)
}

fn fence_file(paths: &Paths) -> std::path::PathBuf {
    paths.state().join("fence.json")
}

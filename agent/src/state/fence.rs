//! The fence holds the highest coordinator epoch and cluster generations that the agent has seen. It rejects older orders.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Order, Problem};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The highest epoch and generations seen. Never goes down, so that a coordinator restored from an old copy can order nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    pub epoch: u64,
    /// That the epoch was really given out, as its coordinator's welcome said: for one that was superseded and does not know.
    #[serde(default)]
    pub proof: Vec<u8>,
    /// Cluster -> revision of its file.
    pub generations: BTreeMap<String, u64>,
}

impl Fence {
    pub fn admit_epoch(&self, epoch: u64) -> Result<(), Problem> {
        if epoch >= self.epoch {
            return Ok(());
        }
        Err(Problem::new(
            "stale-coordinator",
            format!(
                "the coordinator's epoch {epoch} is lower than {}, which was seen before",
                self.epoch
            ),
        )
        .because("stale coordinator: an old copy of its state runs somewhere")
        .next("stop the old coordinator; one that was brought back on purpose is brought back with: quorate restore"))
    }

    /// Raises to what was seen; returns whether anything changed and has to be stored.
    pub fn raise_epoch(&mut self, epoch: u64) -> bool {
        let higher = epoch > self.epoch;
        if higher {
            self.epoch = epoch;
            self.proof.clear();
        }
        higher
    }

    /// The same, by a welcome that carries the proof.
    pub fn raise_proven(&mut self, epoch: u64, proof: &[u8]) -> bool {
        let higher = self.raise_epoch(epoch);
        let news = epoch == self.epoch && self.proof != proof;
        if news {
            self.proof = proof.to_vec();
        }
        higher || news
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

    /// The higher of both, epoch and each generation.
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
            "stale-generation",
            format!(
                "the order belongs to revision {} of cluster {}; revision {seen} was seen before",
                order.generation, cluster.name
            ),
        )
        .because("the cluster's file has changed since the order was made")
        .next("none: the coordinator orders anew from the current file"))
    }
}

pub fn load(paths: &Paths) -> Result<Fence, Problem> {
    let Some(bytes) = files::read_optional(&fence_file(paths))? else {
        return Ok(Fence::default());
    };
    serde_json::from_slice(&bytes).map_err(|error| {
        Problem::new(
            "fence-unreadable",
            format!("cannot parse the fence: {error}"),
        )
        .at(fence_file(paths).display().to_string())
        .because("without it a stale coordinator could not be told from the current one")
        .next("remove the file only if no old copy of the coordinator can be running")
    })
}

pub fn store(paths: &Paths, fence: &Fence) -> Result<(), Problem> {
    files::write_json(&fence_file(paths), fence)
}

fn fence_file(paths: &Paths) -> std::path::PathBuf {
    paths.state().join("fence.json")
}

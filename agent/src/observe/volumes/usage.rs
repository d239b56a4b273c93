//! Measures volumes in the background, on one thread at most.

use crate::paths::Paths;
use crate::volumes::failure::Limit;
use crate::volumes::tree::Folder;
use crate::volumes::usage;
use quorate_proto::v1::{DirectoryState, PathContent, VolumeDisk};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

const MIN_REST: Duration = Duration::from_secs(15);
/// The rest after measuring all volumes is this many times as long as that took.
const REST_FACTOR: u32 = 100;
/// A volume that takes longer has no size, so that it cannot keep the others from getting theirs.
const MAX_TIME: Duration = Duration::from_secs(120);

#[derive(Default)]
pub struct Usage {
    /// By path. `None` if it could not be measured.
    bytes: BTreeMap<String, Option<u64>>,
    running: Option<Round>,
    next_round: Option<Instant>,
}

struct Round {
    results: Receiver<Measured>,
    /// Otherwise it measures only the new volumes.
    is_full: bool,
    took: Duration,
}

struct Measured {
    path: String,
    bytes: Option<u64>,
    took: Duration,
}

impl Usage {
    pub fn fill(&mut self, paths: &Paths, disk: &mut VolumeDisk) {
        self.collect();
        let directories = disk
            .directories
            .iter_mut()
            .filter(|it| it.state() != DirectoryState::Abandoned);
        let others = disk
            .paths
            .iter_mut()
            .filter(|it| matches!(it.content(), PathContent::Empty | PathContent::Data));
        let fields = directories
            .map(|it| (&it.path, &mut it.used_bytes))
            .chain(others.map(|it| (&it.path, &mut it.used_bytes)));
        let mut present = Vec::new();
        for (path, used_bytes) in fields {
            *used_bytes = self.bytes.get(path).copied().flatten();
            present.push(path.clone());
        }
        present.sort();
        self.bytes
            .retain(|path, _| present.binary_search(path).is_ok());
        if self.running.is_none() {
            self.start(paths, present);
        }
    }

    fn collect(&mut self) {
        while let Some(round) = &mut self.running {
            match round.results.try_recv() {
                Ok(measured) => {
                    round.took += measured.took;
                    self.bytes.insert(measured.path, measured.bytes);
                }
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Disconnected) => {
                    if round.is_full {
                        self.next_round =
                            Some(Instant::now() + MIN_REST.max(round.took * REST_FACTOR));
                    }
                    self.running = None;
                }
            }
        }
    }

    fn start(&mut self, paths: &Paths, mut due: Vec<String>) {
        let is_full = self.next_round.is_none_or(|it| Instant::now() >= it);
        due.retain(|path| is_full || !self.bytes.contains_key(path));
        due.sort_by_key(|path| self.bytes.contains_key(path));
        if due.is_empty() {
            return;
        }
        let (paths, (sender, results)) = (paths.clone(), channel());
        tokio::task::spawn_blocking(move || {
            due.into_iter()
                .all(|path| sender.send(measure(&paths, path)).is_ok())
        });
        self.running = Some(Round {
            results,
            is_full,
            took: Duration::ZERO,
        });
    }
}

fn measure(paths: &Paths, path: String) -> Measured {
    let began = Instant::now();
    let limit = Limit::default().until(began + MAX_TIME);
    let bytes = Folder::top(&paths.at(&path)).and_then(|top| usage::of(&top, &limit));
    Measured {
        path,
        bytes: bytes.ok(),
        took: began.elapsed(),
    }
}

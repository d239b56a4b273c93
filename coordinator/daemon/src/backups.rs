//! Takes the restore points of the clusters that have `backups`, on their schedule or on request.
//!
//! Each such cluster is a `target` with a `runner`, which gives the facts to its [`quorate_setup::backup::site::Site`] and renews its heartbeat. `contents` gets
//! what a point holds from the nodes and the store, and `received` reads a node's stream. A `session` backs up an application's volumes,
//! whose orders wait for each other in a `meeting`. `location` refuses a directory that would be lost with the machine.

mod contents;
pub mod location;
mod meeting;
mod received;
mod runner;
mod session;
mod target;

use crate::application::OffSite;
use crate::transfers::Transfers;
use quorate_access::auth::Auth;
use quorate_artifacts::Artifacts;
use quorate_engine::Engine;
use quorate_engine::api::backups::identity;
use quorate_engine::api::volumes::problems;
use quorate_planner::backups::Coverage;
use quorate_planner::history::age::Observer;
use quorate_planner::model::SteadyClock;
use quorate_proto::sync::lock;
use quorate_proto::v1::{BackUpVolumesRequest, BackUpVolumesResponse, Code, Problem};
use quorate_setup::backup::scrub::Extent;
use quorate_setup::backup::site::Request;
use quorate_setup::config::Config;
use quorate_state::ClusterRecord;
use quorate_state::backups::volume_backup;
use runner::Runner;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use target::Target;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A crash costs the clock so much of its running time, which only delays deletions.
const STORE_CLOCK_EVERY_MS: u64 = 5 * 60_000;
/// How many clusters are backed up at once. Each takes a thread and a transfer.
const MAX_RUNNING: usize = 4;

/// Where the contents of a restore point come from.
#[derive(Clone)]
pub struct Sources {
    pub engine: Arc<Engine>,
    pub transfers: Arc<Transfers>,
    pub artifacts: Arc<Artifacts>,
    pub auth: Arc<Auth>,
    pub config: Arc<Config>,
}

pub struct Backups {
    sources: Sources,
    /// By the cluster's name.
    runners: Mutex<BTreeMap<String, Arc<Runner>>>,
    slots: Arc<Semaphore>,
    stopped: CancellationToken,
}

impl Backups {
    pub fn new(sources: Sources) -> Arc<Self> {
        Arc::new(Backups {
            sources,
            runners: Mutex::default(),
            slots: Arc::new(Semaphore::new(MAX_RUNNING)),
            stopped: CancellationToken::new(),
        })
    }

    /// Runs while this coordinator leads. All backups end when it is dropped.
    pub async fn run(self: Arc<Self>) {
        let _stops = self.stopped.clone().drop_guard();
        let shared = &self.sources.engine.shared;
        let mut stored = None::<SteadyClock>;
        loop {
            let records = Vec::from_iter(shared.cached_clusters().into_iter().map(|it| it.record));
            let current = Vec::from_iter(records.iter().filter_map(|it| self.runner(it)));
            lock(&self.runners).retain(|name, runner| {
                let is_current = current.iter().any(|it| it.target.cluster() == name);
                if !is_current {
                    runner.target.stop();
                }
                is_current
            });
            let clock = shared.steady_clock();
            let is_outdated = |stored: &SteadyClock| {
                clock.has_jumped_since(stored)
                    || clock.now().at_least_since(stored.now()) > STORE_CLOCK_EVERY_MS
            };
            if !records.is_empty()
                && stored.as_ref().is_none_or(is_outdated)
                && shared.store_steady_clock(&clock).await.is_ok()
            {
                stored = Some(clock);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts one, unless the cluster has one with its present settings. `None` if the cluster has no `backups`.
    fn runner(&self, record: &ClusterRecord) -> Option<Arc<Runner>> {
        let settings = record.spec.backups.as_ref()?;
        let identity = identity(&self.sources.engine.shared, record);
        let mut runners = lock(&self.runners);
        match runners.get(&record.name) {
            Some(runner) if runner.target.serves(&identity, settings) => {
                return Some(Arc::clone(runner));
            }
            Some(outdated) => outdated.target.stop(),
            None => {}
        }
        let target = Target {
            sources: self.sources.clone(),
            settings: settings.clone(),
            stopped: self.stopped.child_token(),
            identity,
        };
        let runner = Runner::start(target, Arc::clone(&self.slots));
        runners.insert(record.name.clone(), Arc::clone(&runner));
        Some(runner)
    }

    /// Returns once the location has a restore point with new data of the claims.
    pub async fn back_up_now(
        &self,
        who: &str,
        request: BackUpVolumesRequest,
    ) -> Result<BackUpVolumesResponse, Problem> {
        let engine = &self.sources.engine;
        let record = engine.shared.cluster_entry(&request.cluster)?.value;
        ensure_writes(&record)?;
        let runner = self.runner(&record).ok_or_else(|| {
            refused(&record, "the cluster has no location for backups").next(
                "add the section `backups` to the cluster file, and apply it: man quorate-backups",
            )
        })?;
        let named = match request.claims.is_empty() {
            true => Coverage::default(),
            false => engine.volume_coverage(&record, &request.claims).await?,
        };
        let wanted = Request {
            claims: Vec::from_iter(named.claims().map(|(claim, _)| claim.uid.clone())),
            check: if request.check {
                Extent::All
            } else {
                Extent::Share
            },
        };
        let outcome = runner.request(who, wanted).await?;

        let coverage = match request.claims.is_empty() && record.spec.has_kubernetes() {
            true if outcome.point.is_some() => engine.volume_coverage(&record, &[]).await.ok(),
            true | false => Some(named),
        };
        let left_out = coverage.iter().flat_map(|it| &it.left_out);
        let data = outcome.point.iter().flat_map(|point| point.data());
        let copied = data.filter(|(claim, _)| outcome.copied.contains(&claim.uid));
        Ok(BackUpVolumesResponse {
            backups: Vec::from_iter(
                copied.map(|(claim, data)| volume_backup(claim, data, Observer::OUTSIDER)),
            ),
            left_out: Vec::from_iter(left_out.map(|(claim, why)| problems::left_out(claim, why))),
            problems: outcome.problems,
        })
    }
}

#[tonic::async_trait]
impl OffSite for Backups {
    async fn back_up(&self, who: &str, cluster: &str) -> Result<(), Problem> {
        // The original has the backups that a rehearsal's update would need.
        if self
            .sources
            .engine
            .shared
            .cluster_entry(cluster)?
            .value
            .is_rehearsal()
        {
            return Ok(());
        }
        let request = BackUpVolumesRequest {
            cluster: cluster.to_owned(),
            ..Default::default()
        };
        let done = self.back_up_now(who, request).await?;
        done.problems.into_iter().next().map_or(Ok(()), Err)
    }
}

fn refused(record: &ClusterRecord, what: &str) -> Problem {
    Problem::new(Code::RefusedVolume, what).at(&record.name)
}

fn ensure_writes(record: &ClusterRecord) -> Result<(), Problem> {
    if record.is_rehearsal() {
        return Err(refused(
            record,
            "this cluster is a rehearsal, which makes no backups",
        )
        .next("to keep it, restore it again on a new machine without --rehearsal"));
    }
    match record.restore {
        Some(_) => Err(
            refused(record, "the restore of the cluster has not finished")
                .next("run quorate cluster restore again, or apply the cluster file"),
        ),
        None => Ok(()),
    }
}

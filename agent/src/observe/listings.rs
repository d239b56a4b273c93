//! The readings whose cost grows with the cluster. They run in the background, and each rests in proportion to the objects that it has
//! read, so that the agent's share of a core does not grow.

use crate::findings::warning;
use crate::kubernetes::health::{fragile, nodes};
use crate::observe::LocalApi;
use quorate_proto::v1::{
    CheckName, Claim, ClaimPhase, Code, Finding, KubeNode, KubeView, Markers, Problem, StorageView,
};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

const MIN_REST: Duration = Duration::from_secs(9);
const REST_PER_OBJECT: Duration = Duration::from_millis(300);
/// A mended node must not stay degraded for longer.
const MAX_REST_WHILE_STUCK: Duration = Duration::from_secs(30);
/// A single failure is routine while an API server restarts.
const FAILURES_TOLERATED: u32 = 1;
/// A pod gets its node a few seconds after its claim is bound.
const USERS_FOLLOW_WITHIN: Duration = Duration::from_secs(4);
/// How many times shorter the rest is after claims have changed.
const HASTE: u32 = 10;

type Reading<T> = Result<(T, usize), Problem>;

#[derive(Default)]
struct Listing<T> {
    last: T,
    failures: u32,
    problem: Option<Problem>,
    task: Option<AbortOnDropHandle<Reading<T>>>,
    due: Option<Instant>,
    rest: Duration,
}

impl<T: Send + 'static> Listing<T> {
    /// Collects a finished reading, and starts `read` if one is due.
    async fn advance(&mut self, read: impl Future<Output = Reading<T>> + Send + 'static) {
        if let Some(task) = self.task.take_if(|task| task.is_finished()) {
            let mut rest = MIN_REST;
            match task
                .await
                .unwrap_or_else(|error| Err(Problem::new(Code::AgentBug, error.to_string())))
            {
                Ok((last, objects)) => {
                    (self.last, self.failures, self.problem) = (last, 0, None);
                    rest = rest.max(REST_PER_OBJECT.mul_f64(objects as f64));
                }
                Err(problem) => {
                    self.failures = self.failures.saturating_add(1);
                    self.problem = (self.failures > FAILURES_TOLERATED).then_some(problem);
                }
            }
            self.due = Some(Instant::now() + rest);
            self.rest = rest;
        }
        if self.task.is_none() && self.due.is_none_or(|due| due <= Instant::now()) {
            self.task = Some(AbortOnDropHandle::new(tokio::spawn(read)));
        }
    }
}

#[derive(Default)]
pub struct Listings {
    nodes: Vec<KubeNode>,
    pressures: Listing<Vec<Finding>>,
    stuck_pods: Listing<Vec<Finding>>,
    fragile: Listing<fragile::Workloads>,
    /// The claims that were bound when their users were last due.
    bound: Vec<Claim>,
}

impl Listings {
    /// Fills in the view of a control plane that has joined, and the fragile workloads and the users of claims if it reports on storage.
    pub async fn fill(&mut self, local: &LocalApi, markers: &Markers, view: Option<&mut KubeView>) {
        let Some(view) = view.filter(|view| view.nodes_known && !markers.finished.is_empty())
        else {
            // These would be out of date when the API server returns.
            (self.pressures, self.stuck_pods) = (Listing::default(), Listing::default());
            return;
        };
        if self.nodes != view.nodes {
            self.nodes.clone_from(&view.nodes);
            (self.pressures.due, self.stuck_pods.due, self.fragile.due) = (None, None, None);
        }
        let own = local.clone();
        self.pressures
            .advance(async move { nodes::pressures(&own?).await })
            .await;
        let own = local.clone();
        self.stuck_pods
            .advance(async move { nodes::stuck_pods(&own?).await })
            .await;
        if !self.stuck_pods.last.is_empty() {
            self.stuck_pods.due = self
                .stuck_pods
                .due
                .min(Some(Instant::now() + MAX_REST_WHILE_STUCK));
        }
        match &mut view.storage {
            Some(storage) => self.fill_storage(local, storage).await,
            None => self.fragile = Listing::default(),
        }
        match self
            .pressures
            .problem
            .as_ref()
            .or(self.stuck_pods.problem.as_ref())
        {
            None => {
                view.node_findings = [&self.pressures.last[..], &self.stuck_pods.last[..]].concat()
            }
            Some(cause) => {
                let problem = Problem::new(
                    Code::ComponentsUnknown,
                    "it is unknown whether the nodes can start pods",
                );
                let problem = problem
                    .because(&cause.what)
                    .next("check the API server of this node");
                view.own_components
                    .push(warning(CheckName::Components, problem));
            }
        }
    }

    async fn fill_storage(&mut self, local: &LocalApi, storage: &mut StorageView) {
        let own = local.clone();
        let nodes = self.nodes.clone();
        self.fragile
            .advance(async move { fragile::read(&own?, &nodes).await })
            .await;
        storage.fragile.clone_from(&self.fragile.last.fragile);
        if self.fragile.problem.is_none() {
            storage.users.clone_from(&self.fragile.last.users);
        }
        // A reading that is under way may have missed the change.
        let Some(listing) = storage
            .claims
            .as_ref()
            .filter(|_| self.fragile.task.is_none())
        else {
            return;
        };
        let bound = listing
            .claims
            .iter()
            .filter(|claim| claim.phase() == ClaimPhase::Bound);
        if !bound.clone().eq(&self.bound) {
            self.bound = bound.cloned().collect();
            let soon = Instant::now() + USERS_FOLLOW_WITHIN.max(self.fragile.rest / HASTE);
            self.fragile.due = self.fragile.due.min(Some(soon));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn two_thousand_objects_are_read_every_ten_minutes() {
        let mut listing = Listing::<u32>::default();
        for _ in 0..3_600 / 5 {
            listing
                .advance(std::future::ready(Ok((listing.last + 1, 2_000))))
                .await;
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
        assert_eq!(listing.last, 6);
    }
}

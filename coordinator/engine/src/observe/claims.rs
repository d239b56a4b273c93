//! A cluster's claims together with their pods, observed once for a request.

use super::current::Observation;
use super::{facts_from, pace, volumes};
use crate::agents::AgentStates;
use crate::shared::Shared;
use quorate_planner::backups::Mount;
use quorate_planner::model::{Claim, ClaimPhase, Inputs, NodeName, Time};
use quorate_proto::v1::{ClaimUser, Code, Problem};
use quorate_state::{ClusterRecord, desired};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The claims are unknown for a moment after each change, and for some seconds after a control plane has failed.
const AWAITED_FOR: Duration = Duration::from_secs(20);
/// A list waits only this long while no API server is ready, because a person can ask again.
const API_AWAITED_FOR: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(250);

pub struct Claims {
    pub seen: Observation,
    pub agents: AgentStates,
}

impl Claims {
    pub fn of(shared: &Shared, record: &ClusterRecord) -> Result<Self, Problem> {
        let desired = desired::desired_state(record);
        let now = shared.now();
        let mut agents = shared.agents_of(record);
        pace::disconnect_silent(&mut agents, &desired, now);
        let facts = facts_from(shared, record, &desired, &agents, now)?;
        let seen = Observation {
            desired,
            facts,
            now,
        };
        Ok(Claims { seen, agents })
    }

    /// Waits briefly until the claims and their pods are known and `is_ready`, and fails if they are not known then.
    pub async fn awaited(
        shared: &Shared,
        record: &ClusterRecord,
        is_ready: impl Fn(&Self) -> bool,
    ) -> Result<Self, Problem> {
        Claims::wait(shared, record, AWAITED_FOR, is_ready).await
    }

    /// Like [`Self::awaited`], and fails sooner if Kubernetes is down.
    pub async fn for_list(shared: &Shared, record: &ClusterRecord) -> Result<Self, Problem> {
        Claims::wait(shared, record, API_AWAITED_FOR, |_| true).await
    }

    /// `without_api` replaces the usual limit while no API server is ready.
    async fn wait(
        shared: &Shared,
        record: &ClusterRecord,
        without_api: Duration,
        is_ready: impl Fn(&Self) -> bool,
    ) -> Result<Self, Problem> {
        let start = Instant::now();
        loop {
            let claims = Claims::of(shared, record)?;
            let volumes = &claims.seen.facts.volumes;
            let is_known = volumes.listing.known().is_some() && claims.users(record).is_some();
            let is_hopeless = record.active.shutdown().is_some();
            let limit = match claims.is_api_down(shared, record) {
                true => without_api,
                false => AWAITED_FOR,
            };
            let is_over = is_hopeless || start.elapsed() >= limit;
            match is_known {
                true if is_over || is_ready(&claims) => return Ok(claims),
                false if is_over => return Err(unknown(record)),
                true | false => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// A coordinator that has just started cannot tell, because the agents may not have returned yet.
    fn is_api_down(&self, shared: &Shared, record: &ClusterRecord) -> bool {
        let now = self.seen.now;
        let listened = Duration::from_millis(now.since(Time(shared.started_ms)));
        let mut views = pace::recent_views(&record.spec, &self.agents, now);
        listened >= AWAITED_FOR && !views.any(|(_, kube)| kube.api_ready)
    }

    pub fn inputs(&self) -> Inputs<'_> {
        self.seen.inputs()
    }

    pub fn users(&self, record: &ClusterRecord) -> Option<&[ClaimUser]> {
        volumes::users(&record.spec, &self.agents, self.seen.now)
    }
}

pub fn unknown(record: &ClusterRecord) -> Problem {
    let name = &record.name;
    Problem::new(Code::VolumeUnknown, "the volume claims are unknown")
        .at(name)
        .because("no API server is ready, or the agents of the control planes do not report")
        .next(format!("quorate status {name}"))
}

/// Finds a bound claim by `NAMESPACE/NAME`, or by a name that only one has.
pub fn find<'a>(cx: Inputs<'a>, name: &str) -> Result<&'a Claim, Problem> {
    let is_named = |claim: &&Claim| {
        let is_live = ![ClaimPhase::Deleted, ClaimPhase::Retained].contains(&claim.phase);
        is_live && (claim.name == name || claim.name.split('/').nth(1) == Some(name))
    };
    let problem = |what: &str| Problem::new(Code::MissingVolume, what).at(name);
    match Vec::from_iter(cx.facts.volumes.claims().iter().filter(is_named))[..] {
        [claim] if claim.phase == ClaimPhase::Bound => Ok(claim),
        [_] => Err(problem("the claim has no volume yet").next("start a pod that uses it")),
        [] => Err(problem("there is no such claim").next("quorate volume list")),
        _ => Err(problem("several namespaces have such a claim").next("write NAMESPACE/NAME")),
    }
}

pub fn mounts(users: &[ClaimUser]) -> Vec<Mount> {
    let mount = |user: &ClaimUser| Mount {
        claim: user.claim.clone(),
        pod: format!("{}/{}", namespace(&user.claim), user.pod),
        node: Some(NodeName(user.node.clone())).filter(|node| !node.0.is_empty()),
        is_excluded: user.excluded,
    };
    users.iter().map(mount).collect()
}

pub fn namespace(claim: &str) -> &str {
    claim.split('/').next().unwrap_or_default()
}

pub fn workloads<'a>(users: impl IntoIterator<Item = &'a ClaimUser>) -> Vec<String> {
    let names = users.into_iter().map(|user| user.workload.clone());
    Vec::from_iter(BTreeSet::from_iter(names.filter(|name| !name.is_empty())))
}

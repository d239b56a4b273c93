//! Says how far a cluster is prepared for the update of its application: who has the images, and which claims have their copy.

use super::Engine;
use crate::observe::Observation;
use crate::observe::claims::{Claims, namespace};
use crate::operations::volumes::copy;
use quorate_planner::backups::bound;
use quorate_planner::controllers::images::are_due;
use quorate_planner::model::{Claim, DirectoryState, Inputs, StepKind};
use quorate_planner::operations::volumes::can_be_copied;
use quorate_proto::v1::Problem;
use quorate_proto::volumes::DirectoryPath;
use quorate_state::images;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Outlasts the time in which an agent reconnects to a restarted coordinator and reports.
const REPORTS_AWAITED_FOR: Duration = Duration::from_secs(45);
const POLL: Duration = Duration::from_millis(250);

/// How far the nodes have imported the image archives among the artifacts. A node that is down does not count.
pub enum Imports {
    Done,
    /// A node imports, or the imports wait for an operation.
    Running,
    /// These nodes lack images, and none imports. That is so between two imports, and after a failed one.
    Idle(Vec<String>),
}

impl Engine {
    /// Waits until each node has reported or counts as down, because a coordinator that has just started knows nothing of them.
    pub async fn await_reports(&self, cluster: &str) -> Result<(), Problem> {
        let deadline = Instant::now() + REPORTS_AWAITED_FOR;
        loop {
            let record = self.shared.cluster_entry(cluster)?.value;
            let seen = Observation::of(&self.shared, &record)?;
            let mut nodes = seen.desired.nodes.iter();
            let is_awaited = nodes.any(|node| {
                let known = seen.facts.node(&node.name);
                known.is_unreported() || known.may_reconnect(seen.now)
            });
            if !is_awaited || Instant::now() >= deadline {
                return Ok(());
            }
            sleep(POLL).await;
        }
    }

    pub fn imports(&self, cluster: &str) -> Result<Imports, Problem> {
        let mut record = self.shared.cluster_entry(cluster)?.value;
        // The cluster's loop records new archives only in its next round.
        let wanted = images::digest(&record.spec, &*self.shared.artifacts);
        if wanted.is_empty() {
            return Ok(Imports::Done);
        }
        record.images = wanted;
        let Observation { desired, facts, .. } = Observation::of(&self.shared, &record)?;
        let mut nodes = desired.nodes.iter();
        let is_importing = nodes.any(|node| {
            facts.node(&node.name).connected && facts.is_running(StepKind::Install, &node.name)
        });
        let lacking = desired.nodes.iter().filter(|node| are_due(&facts, node));
        let lacking = Vec::from_iter(lacking.map(|node| node.name.0.clone()));
        Ok(if is_importing || record.operation.is_some() {
            Imports::Running
        } else if lacking.is_empty() {
            Imports::Done
        } else {
            Imports::Idle(lacking)
        })
    }

    /// The claims of these namespaces that lack the local copy `id`, by name, each with the sentence that explains it if there is one.
    /// It fails if the claims are unknown.
    pub async fn claims_without_copy(
        &self,
        cluster: &str,
        namespaces: &[String],
        id: &str,
    ) -> Result<BTreeMap<String, Option<String>>, Problem> {
        self.await_reports(cluster).await?;
        let record = self.shared.cluster_entry(cluster)?.value;
        let is_own = |claim: &&Claim| namespaces.iter().any(|it| it == namespace(&claim.name));
        let have_disks_reported = |claims: &Claims| {
            let cx = claims.inputs();
            let own = bound(cx).filter(is_own);
            let copied = own.filter(|claim| can_be_copied(cx, claim));
            let mut nodes = copied.filter_map(|claim| claim.node.as_ref());
            nodes.all(|node| cx.facts.volumes.disks.contains_key(node))
        };
        let claims = Claims::awaited(&self.shared, &record, have_disks_reported).await?;
        let cx = claims.inputs();
        let mut reasons = copy::plan(&claims.seen, namespaces).warnings;
        let own = bound(cx).filter(is_own);
        let lacking = own.filter(|claim| !has_copy(cx, claim, id));
        let explained = lacking.map(|claim| (claim.name.clone(), reasons.remove(&claim.name)));
        Ok(explained.collect())
    }
}

fn has_copy(cx: Inputs<'_>, claim: &Claim, id: &str) -> bool {
    cx.facts.volumes.directories().any(|(_, directory)| {
        directory.claim_uid == claim.uid
            && directory.state == DirectoryState::Copy
            && DirectoryPath::parse(&directory.path).is_some_and(|path| path.id == Some(id))
    })
}

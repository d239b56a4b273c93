//! The data that stays for a while after a restore, an update or the deletion of a claim, and its deletion before that time.

use super::lines::unix_ms;
use crate::api::Engine;
use crate::observe::claims::Claims;
use quorate_planner::model::{Directory, Inputs, NodeName};
use quorate_planner::safety::volumes::{Kept, expiry, kept};
use quorate_proto::v1::{
    Code, KeptDirectory, KeptReason, Problem, PruneVolumesRequest, PruneVolumesResponse,
};
use quorate_state::ClusterRecord;
use quorate_text::names::named;
use quorate_text::units::bytes;
use std::collections::{BTreeMap, BTreeSet};

pub fn list(cx: Inputs<'_>, cluster: &str) -> Vec<KeptDirectory> {
    let describe = |(node, directory): (&NodeName, &Directory)| {
        let reason = match kept(cx, node, directory)? {
            Kept::Replaced => KeptReason::Replaced,
            Kept::BeforeUpdate => KeptReason::BeforeUpdate,
            Kept::Imported => KeptReason::Imported,
            Kept::ClaimDeleted => KeptReason::ClaimDeleted,
        };
        Some(KeptDirectory {
            cluster: cluster.to_owned(),
            claim: directory.claim.clone(),
            reason: reason.to_string(),
            node: node.0.clone(),
            path: directory.path.clone(),
            used_bytes: directory.used_bytes,
            kept_until_unix_ms: expiry(cx, directory).map_or(0, unix_ms),
        })
    };
    let directories = cx.facts.volumes.directories();
    directories.filter_map(describe).collect()
}

/// Begins the advice for a lack of room on a node with the data that is kept there.
pub fn advise(problem: Problem, cx: Inputs<'_>, cluster: &str, node: &str) -> Problem {
    let here = list(cx, cluster).into_iter().filter(|it| it.node == node);
    let (earlier, deleted): (Vec<_>, Vec<_>) = here.partition(KeptDirectory::has_claim);
    let line = |kept: &[KeptDirectory], what: &str, flag: &str| {
        let claims = Vec::from_iter(BTreeSet::from_iter(kept.iter().map(|it| &it.claim)));
        let size: Option<u64> = kept.iter().map(|it| it.used_bytes).sum();
        let size = size.map_or(String::new(), |it| format!("{} of ", bytes(it)));
        (!kept.is_empty()).then(|| {
            format!(
                "{node} keeps {size}{what} {}; if you will not return to it: quorate volume prune{flag} --cluster {cluster}",
                named(&claims)
            )
        })
    };
    let lines = [
        line(&earlier, "earlier data of", ""),
        line(&deleted, "data of the deleted", " --deleted"),
        Some(problem.next.clone()),
    ];
    problem.next(Vec::from_iter(lines.into_iter().flatten()).join("\n"))
}

impl Engine {
    /// Names the node's kept data if an order has failed for lack of room.
    pub(super) fn advise_on_room(
        &self,
        record: &ClusterRecord,
        node: &str,
        problem: Problem,
    ) -> Problem {
        match Claims::of(&self.shared, record) {
            Ok(claims) if problem.code == Code::VolumeNoRoom => {
                advise(problem, claims.inputs(), &record.name, node)
            }
            Ok(_) | Err(_) => problem,
        }
    }

    pub async fn prune_volumes(
        &self,
        caller: &str,
        request: PruneVolumesRequest,
    ) -> Result<PruneVolumesResponse, Problem> {
        let shared = &self.shared;
        let record = shared.cluster_entry(&request.cluster)?.value;
        let claims = Claims::awaited(shared, &record, |_| true).await?;
        // An operation may be about to point a volume to one of them.
        self.admission(caller).idle(&request.cluster)?;
        let present = list(claims.inputs(), &record.name);
        let mut by_node = BTreeMap::<&str, Vec<String>>::new();
        for wanted in &request.kept {
            let same = present.iter().find(|it| is_same(it, wanted));
            let kept = same.ok_or_else(|| {
                Problem::new(
                    Code::RefusedVolume,
                    "this data is in use or gone by now, so nothing was deleted",
                )
                .at(&wanted.path)
                .next("quorate volume list")
            })?;
            by_node
                .entry(&kept.node)
                .or_default()
                .push(kept.path.clone());
        }
        let names = Vec::from_iter(BTreeSet::from_iter(request.kept.iter().map(|it| &it.claim)));
        let detail = format!("{:.320} in {}", named(&names), record.name);
        shared.audit(caller, "prune-volumes", detail).await?;
        for (node, paths) in by_node {
            self.delete_directories(node, paths).await?;
        }
        let is_asked = |it: &KeptDirectory| request.kept.iter().any(|wanted| is_same(it, wanted));
        let is_reported = |seen: &Claims| !list(seen.inputs(), &record.name).iter().any(is_asked);
        // The data is gone either way. This only lets the next list show that.
        let _ = Claims::awaited(shared, &record, is_reported).await;
        Ok(PruneVolumesResponse {})
    }
}

fn is_same(one: &KeptDirectory, other: &KeptDirectory) -> bool {
    one.node == other.node && one.path == other.path && one.reason == other.reason
}

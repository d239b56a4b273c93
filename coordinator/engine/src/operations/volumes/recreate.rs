//! Brings a deleted claim back on imported data. It is no operation, because it stops no pod and replaces nothing.

use super::switch::node_for;
use crate::execute::{orders, query};
use crate::observe::claims::{self, Claims};
use crate::observe::volumes::claim_of;
use crate::operations::admission::Admission;
use quorate_planner::model::{Claim, DirectoryState};
use quorate_proto::v1::{Code, Problem, RecreateClaimRequest, SwitchedVolume};
use quorate_proto::volumes::CLASS;

const ORDER_SECONDS: u32 = 60;
/// What a claim asks for if its backup does not say.
const DEFAULT_BYTES: u64 = 1 << 30;

pub async fn run(
    admission: &Admission<'_>,
    request: &RecreateClaimRequest,
) -> Result<SwitchedVolume, Problem> {
    let shared = admission.shared;
    let record = shared.cluster_entry(&request.cluster)?.value;
    let deleted = claim_of(&request.claim.clone().unwrap_or_default());
    let imported = |seen: &Claims| {
        let cx = seen.inputs();
        let id = Some(request.imported.as_str());
        let new = (cx.desired.volumes).directory(&deleted, id, DirectoryState::Staged, cx.now);
        let mut known = cx.facts.volumes.directories();
        let (node, directory) = known.find(|(_, it)| it.path == new.path)?;
        Some(directory.on(node))
    };
    // The report that shows the import may still be on its way.
    let is_ready = |seen: &Claims| request.dry_run || imported(seen).is_some();
    let seen = Claims::awaited(shared, &record, is_ready).await?;
    let on = |node: String| SwitchedVolume {
        claim: deleted.name.clone(),
        claim_uid: deleted.uid.0.clone(),
        node,
        copy: String::new(),
    };
    if request.dry_run {
        return node_for(&seen, &record, &deleted, &[], &request.node).map(|node| on(node.0));
    }
    let refused = |what| Problem::new(Code::RefusedVolume, what).at(&deleted.name);
    let place = imported(&seen)
        .ok_or_else(|| refused("no node has the imported data").next("run the command again"))?;
    let volumes = &seen.seen.facts.volumes;
    let listing = volumes.listing.known();
    let via = &listing.ok_or_else(|| claims::unknown(&record))?.via;
    let claim = completed(&deleted, volumes.claim(&deleted.uid));
    let detail = format!("{}: {:.320}", record.name, claim.name);
    (shared.audit(admission.caller, "recreate-claim", detail)).await?;
    let action = orders::volumes::recreate(&claim, &place);
    query::ask(shared, &record, &via.0, ORDER_SECONDS, action).await?;

    let is_bound = |seen: &Claims| {
        let live = claims::find(seen.inputs(), &claim.name);
        live.is_ok_and(|live| live.path.as_ref() == Some(&place.path))
    };
    match is_bound(&Claims::awaited(shared, &record, is_bound).await?) {
        true => Ok(on(place.node.0.clone())),
        false => Err(
            refused("Kubernetes has not bound the claim to its volume yet")
                .next("quorate volume list"),
        ),
    }
}

/// A backup of version 0.5.0 has neither the class nor the size. The claim's former volume has them while its data is kept.
fn completed(deleted: &Claim, former: Option<&Claim>) -> Claim {
    if deleted.requested_bytes > 0 {
        return deleted.clone();
    }
    Claim {
        storage_class: former.map_or(CLASS, |it| &it.storage_class).to_owned(),
        requested_bytes: former.map_or(DEFAULT_BYTES, |it| it.requested_bytes),
        ..deleted.clone()
    }
}

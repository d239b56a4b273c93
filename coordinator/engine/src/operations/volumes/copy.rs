//! Starts the making of local copies, and says which volumes will get none.

use crate::observe::Observation;
use crate::observe::claims::{Claims, namespace};
use crate::operations::admission::{self, Admission};
use quorate_planner::backups::bound;
use quorate_planner::model::{ActiveOperation, Claim, NodeName, VolumeCopy, VolumeSource};
use quorate_planner::operations::volumes::can_be_copied;
use quorate_proto::v1::{ApplyResponse, Problem};
use quorate_state::OperationKind;
use quorate_text::units::bytes;
use std::collections::BTreeMap;

pub struct CopyRequest {
    pub cluster: String,
    /// The namespaces whose claims are copied.
    pub namespaces: Vec<String>,
    /// The ID of the copy, which is a ULID.
    pub id: String,
}

pub struct CopyPlan {
    pub claims: Vec<Claim>,
    /// One sentence for each claim that gets no copy, by the claim's name.
    pub warnings: BTreeMap<String, String>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &CopyRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let claims = Claims::awaited(admission.shared, &entry.value, |_| true).await?;
    let copied = plan(&claims.seen, &request.namespaces).claims;
    if copied.is_empty() {
        return Ok(admission::nothing_to_do());
    }
    let record = entry.value.with(ActiveOperation::VolumeCopy(VolumeCopy {
        id: request.id.clone(),
        claims: copied.into_iter().map(|claim| claim.uid).collect(),
    }));
    admission
        .start(OperationKind::VolumeCopy, record, entry.revision)
        .await
}

/// A node's volumes are copied together or not at all, because a pod may have several.
pub fn plan(seen: &Observation, namespaces: &[String]) -> CopyPlan {
    let cx = seen.inputs();
    let volumes = &seen.facts.volumes;
    let mut by_node = BTreeMap::<&NodeName, Vec<&Claim>>::new();
    let mut claims = Vec::new();
    let mut warnings = BTreeMap::new();
    let mut warn = |claim: &Claim, why: &str| {
        let sentence = format!("{} gets no local copy, because {why}", claim.name);
        warnings.insert(claim.name.clone(), sentence);
    };
    for claim in bound(cx).filter(|claim| namespaces.iter().any(|it| it == namespace(&claim.name)))
    {
        match &claim.node {
            Some(node) if can_be_copied(cx, claim) => by_node.entry(node).or_default().push(claim),
            Some(_) if claim.source == VolumeSource::Block => {
                warn(claim, "it is a raw block device")
            }
            Some(node) => warn(claim, &format!("its data cannot be read on {node}")),
            None => warn(claim, "it is not tied to a node's disk"),
        }
    }
    for (node, here) in by_node {
        let places = here.iter().filter_map(|claim| claim.place());
        let needed: u64 = places.filter_map(|place| volumes.used_bytes(&place)).sum();
        match volumes.disks.get(node).and_then(|disk| disk.room_bytes) {
            Some(room) if room < needed => {
                let why = format!(
                    "{node} has room for {} and needs {}",
                    bytes(room),
                    bytes(needed)
                );
                here.iter().for_each(|claim| warn(claim, &why));
            }
            Some(_) | None => claims.extend(here.into_iter().cloned()),
        }
    }
    CopyPlan { claims, warnings }
}

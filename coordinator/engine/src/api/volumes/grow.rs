//! `quorate volume grow`. It is no operation, because it stops no pod and moves no data.

use super::lines::Volumes;
use crate::api::Engine;
use crate::api::backups::Known;
use crate::execute::{orders, query};
use crate::observe::claims::{self, Claims};
use quorate_planner::model::{Claim, ClaimChange, VolumeSource};
use quorate_proto::v1::{Code, GrowVolumeRequest, GrowVolumeResponse, Problem};
use quorate_proto::volumes;
use quorate_text::units::bytes;

const ORDER_SECONDS: u32 = 60;
const UNITS: [&str; 6] = ["Mi", "Gi", "Ti", "M", "G", "T"];

impl Engine {
    pub async fn grow_volume(
        &self,
        caller: &str,
        request: GrowVolumeRequest,
    ) -> Result<GrowVolumeResponse, Problem> {
        let shared = &self.shared;
        let size = parse_size(&request.size)?;
        let record = shared.cluster_entry(&request.cluster)?.value;
        let seen = Claims::awaited(shared, &record, |_| true).await?;
        let claim = claims::find(seen.inputs(), &request.claim)?;
        let most = {
            let known = Known::of(shared, &record);
            let all = Volumes::new(&known, &record, seen.inputs(), &seen.agents);
            super::room::largest_size(&all, claim)
        };
        if let Some(refusal) = refusal(claim, size, most) {
            return Err(refusal.at(&claim.name));
        }
        let listing = seen.seen.facts.volumes.listing.known();
        let via = &listing.ok_or_else(|| claims::unknown(&record))?.via;
        let detail = format!("{}: {:.320} to {}", record.name, claim.name, bytes(size));
        shared.audit(caller, "grow-volume", detail).await?;
        let action = orders::volumes::change_claims(&[ClaimChange::Grow(Claim {
            requested_bytes: size,
            ..claim.clone()
        })]);
        query::ask(shared, &record, &via.0, ORDER_SECONDS, action).await?;

        let has_grown = |seen: &Claims| {
            let live = seen.seen.facts.volumes.claim(&claim.uid);
            live.is_some_and(|it| it.requested_bytes >= size)
        };
        // The claim has grown either way. This only lets the next list show that.
        let _ = Claims::awaited(shared, &record, has_grown).await;
        Ok(GrowVolumeResponse {
            claim: claim.name.clone(),
            requested_bytes: size,
        })
    }
}

/// Reads a quantity of Kubernetes, or a size as the list prints it. A number without a unit is more likely a mistake than bytes.
fn parse_size(text: &str) -> Result<u64, Problem> {
    let compact = text.replace(' ', "");
    let quantity = compact.strip_suffix('B').unwrap_or(&compact);
    let has_unit = UNITS.iter().any(|unit| quantity.ends_with(unit));
    let size = volumes::bytes(quantity);
    let is_size = has_unit && size > 0 && i64::try_from(size).is_ok();
    is_size.then_some(size).ok_or_else(|| {
        Problem::new(Code::RefusedVolume, format!("\"{text:.40}\" is not a size"))
            .next("write a number with its unit, such as 500Mi or 20Gi")
    })
}

/// `most` is the largest size that fits the claim's disk.
fn refusal(claim: &Claim, size: u64, most: Option<u64>) -> Option<Problem> {
    let refused = |what: String| Problem::new(Code::RefusedVolume, what);
    let name = &claim.name;
    let present = bytes(claim.requested_bytes);
    if size < claim.requested_bytes {
        let problem = refused(format!("{name} has {present}, and a claim cannot shrink"));
        return Some(problem.next(format!("choose more than {present}")));
    }
    if claim.hold.is_some() {
        let problem = refused(format!("{name} is waiting for its data"));
        return Some(problem.next("try again once it is bound"));
    }
    let is_checked = claim.source == VolumeSource::Own && size > claim.requested_bytes;
    let most = most.filter(|most| is_checked && size > *most)?;
    let problem = refused(format!(
        "the disk of {name} has room for at most {}",
        bytes(most)
    ));
    Some(problem.next("choose a smaller size, or enlarge the disk first"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::model::Hold;

    const GIB: u64 = 1 << 30;

    #[test]
    fn a_size_needs_a_unit() {
        for text in ["2Gi", "2 GiB", "2048Mi", "2.0Gi"] {
            assert_eq!(parse_size(text), Ok(2 * GIB), "{text}");
        }
        for text in [
            "", "20", "20m", "-1Gi", "0Gi", "Gi", "i", "2i", "2Xi", "1e30Gi",
        ] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_claim_neither_shrinks_nor_outgrows_its_disk() {
        let mut claim = Claim {
            requested_bytes: 2 * GIB,
            source: VolumeSource::Own,
            ..Claim::default()
        };
        let says =
            |claim: &Claim, size| refusal(claim, size * GIB, Some(4 * GIB)).map(|it| it.what);
        assert!(says(&claim, 1).unwrap().contains("cannot shrink"));
        assert_eq!((says(&claim, 2), says(&claim, 4)), (None, None));
        assert!(says(&claim, 5).unwrap().contains("at most 4"));
        claim.source = VolumeSource::Driver;
        assert_eq!(says(&claim, 5), None);
        claim.hold = Some(Hold::default());
        assert!(says(&claim, 5).unwrap().contains("waiting for its data"));
    }
}

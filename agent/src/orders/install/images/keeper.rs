//! Brings back imported images that were deleted. It runs in the daemon, and needs the coordinator only if their content is gone too.

use super::imports;
use crate::containerd::cri::Cri;
use crate::containerd::leases;
use crate::paths::Paths;
use crate::state::markers;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
/// An images marker that matches no set of archives, so that the coordinator has them imported again.
pub const INCOMPLETE: &str = "incomplete";

pub async fn run(paths: Paths) {
    let mut verify = true;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (imports, Ok(markers)) = (imports(&paths), markers::load(&paths)) else {
            continue;
        };
        if imports.is_empty() {
            continue;
        }
        // A machine that is in no cluster is its owner's again.
        let wanted = imports
            .into_iter()
            .filter(|_| !markers.cluster_id.is_empty());
        let wanted = wanted.map(|(name, it)| (name, it.digest)).collect();
        let kept = leases::keep(&mut Cri::new(&paths), &wanted, verify).await;
        verify = kept.is_err();
        let Ok(missing) =
            kept.inspect_err(|error| tracing::debug!(error, "cannot check the imported images"))
        else {
            continue;
        };
        for image in missing.restored {
            tracing::info!(image, "restored an image that was deleted");
        }
        if !missing.lost.is_empty() && markers.images != INCOMPLETE {
            tracing::warn!(
                images = missing.lost.join(", "),
                "images were deleted, and have to be imported again"
            );
            if let Err(problem) = markers::update(&paths, |it| it.images = INCOMPLETE.to_owned()) {
                tracing::warn!(%problem, "cannot record that images are missing");
            }
        }
    }
}

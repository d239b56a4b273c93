//! Brings back imported images that were deleted. It runs in the daemon, and needs the coordinator only if their content is gone too.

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
        let (Some(wanted), Ok(markers)) = (super::kept(&paths), markers::load(&paths)) else {
            continue;
        };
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

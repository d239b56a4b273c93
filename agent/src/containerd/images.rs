//! Lists the images that containerd holds.

use super::ctr;
use crate::host::service;
use quorate_proto::v1::{Code, Problem};
use std::collections::{BTreeMap, BTreeSet};

/// Maps each image tag to its digest.
pub type ImageDigests = BTreeMap<String, String>;

/// The image tags in containerd. Empty if it is not running, for example before it is installed.
pub async fn list_or_empty() -> BTreeSet<String> {
    list().await.unwrap_or_default().into_keys().collect()
}

pub async fn list() -> Result<ImageDigests, Problem> {
    // Check the unit first, because ctr waits ten seconds for a missing socket.
    if service::active_state(super::UNIT).await? != "active" {
        return Err(
            Problem::new(Code::ContainerdSilent, "containerd is not running")
                .next("quorate logs NODE containerd"),
        );
    }
    let table = ctr(&["images", "ls"]).ok().await?.stdout;
    // The columns begin with REF, TYPE and DIGEST.
    let rows = table.lines().skip(1).filter_map(|row| {
        let mut words = row.split_whitespace().map(str::to_owned);
        Some((words.next()?, words.nth(1)?))
    });
    Ok(rows.collect())
}

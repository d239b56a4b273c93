//! Claims that are deleted by mistake.

use super::{back_up, reading};
use crate::support::expect::ensure_says;
use crate::support::fleets::SOON;
use crate::support::wiki::{CLAIM, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;

fn restore(flags: &str) -> String {
    reading(&format!(
        "volume restore {CLAIM} --yes --progress plain {flags}"
    ))
}

/// The StatefulSet makes an empty claim, which is backed up too.
pub fn a_recreated_claim_gets_the_data_from_before(wiki: &Wiki) -> Result<()> {
    back_up(wiki, "before the deletion")?;
    wiki.kubectl(&["delete", "pvc", "data-store-0", "--wait=false"])?;
    wiki.kubectl(&["delete", "pod", "store-0"])?;
    wiki.await_marker("")?;
    eventually(SOON, "the backup of the empty claim", || {
        wiki.quorate("volume backup")
            .map(|it| it.contains(CLAIM).then_some(()))
    })?;

    let refused = wiki.types(&format!("quorate {}", restore("")))?;
    let earlier = "from before the claim was deleted";
    ensure_says(&refused, 5, &[earlier, "the latest claim"])?;
    let printed = refused.printed();
    let line = printed.lines().rfind(|line| line.contains(earlier));
    let flag = line.and_then(|line| line.split_once("--backup ")?.1.split(' ').next());
    let id = flag.context("no option")?;
    wiki.says(&restore(&format!("--backup {id}")), 0, &[])?;
    wiki.await_marker("before the deletion")
}

pub fn a_claim_that_is_gone_is_created_again(wiki: &Wiki) -> Result<()> {
    back_up(wiki, "of the claim that is gone")?;
    let id = wiki.json("backups list")?["points"][0]["id"].take();
    let labels = || {
        wiki.kubectl(&[
            "get",
            "pvc",
            "data-store-0",
            "-o",
            "jsonpath={.metadata.labels}",
        ])
    };
    let before = labels()?;
    wiki.kubectl(&["scale", "statefulset/store", "--replicas=0"])?;
    wiki.kubectl(&["delete", "pvc", "data-store-0"])?;
    eventually(SOON, "the claim to be gone", || {
        Ok((!wiki.quorate("volume list")?.contains("bound")).then_some(()))
    })?;

    let listed = wiki.quorate("volume list")?;
    let mut deleted = listed.lines().filter(|line| line.contains(" deleted "));
    let has_backup = |line: &str| line.contains(" ago ") || line.contains(" now ");
    ensure!(deleted.any(has_backup), "{listed}");

    // An earlier step may have left the backups of another claim with this name.
    let flags = format!("--backup {}", id.as_str().context("no point")?);
    wiki.says(&restore(&flags), 0, &["is back with its data"])?;
    ensure!(labels()? == before && before.contains("store"), "{before}");
    wiki.kubectl(&["scale", "statefulset/store", "--replicas=1"])?;
    wiki.await_marker("of the claim that is gone")?;
    back_up(wiki, "after its return")?;
    wiki.await_ready()
}

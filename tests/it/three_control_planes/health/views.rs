//! Asserts that `check`, `status`, the metrics and the console agree.

use crate::support::expect::ensure_says;
use crate::support::fleets::{CLUSTER, FORM, SOON};
use crate::support::production::Production;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;

/// Waits until this check is the first cause in every view, and `quorate check` prints each of the texts.
pub fn named(cluster: &Production, check: &str, texts: &[&str]) -> Result<()> {
    eventually(2 * SOON, &format!("every view to name {check}"), || {
        let checked = cluster.quorate_output(&["check", CLUSTER], FORM)?;
        ensure_says(&checked, 3, texts)?;
        let failed = checked.stdout.split("\n\n").next().unwrap_or_default();
        let first = failed.lines().nth(1).unwrap_or_default();
        ensure!(first.contains(&format!("  {check}")), "{failed}");
        others_show(cluster, Some(check))?;
        println!("quorate check:\n{failed}");
        Ok(Some(()))
    })
}

/// Waits until every view is healthy. That must not take another `quorate check`.
pub fn cleared(cluster: &Production) -> Result<()> {
    cluster.healthy()?;
    eventually(SOON, "every view to be healthy", || {
        let checked = cluster.quorate_output(&["check", CLUSTER], FORM)?;
        ensure!(
            checked.stdout.starts_with("cluster\n"),
            "{}",
            checked.printed()
        );
        others_show(cluster, None).map(Some)
    })
}

/// The views that run no check have this first cause, or none.
pub fn others_show(cluster: &Production, check: Option<&str>) -> Result<()> {
    let status = cluster.status()?;
    let first = status["conditions"][0]["finding"]["name"].as_str();
    let first = first.and_then(|name| name.split('-').next());
    let is_healthy = status["health"] == "healthy";
    ensure!(
        first == check && is_healthy == check.is_none(),
        "{}: {}",
        status["health"],
        status["conditions"]
    );

    let leader = cluster.leader()?;
    let curl = |arguments: &[&str]| leader.ok([&["curl", "-sSfk", "-m", "20"], arguments].concat());
    let metrics = curl(&["http://127.0.0.1:7446/metrics"])?;
    let healthy = format!(
        "quorate_cluster_healthy{{cluster=\"{CLUSTER}\"}} {}",
        u8::from(is_healthy)
    );
    let is_counted = check.is_none_or(|name| metrics.contains(&format!("check=\"{name}")));
    ensure!(metrics.contains(&healthy) && is_counted, "{metrics}");

    let link = cluster.quorate(&["console"])?;
    let (sign_in, token) = link.trim().split_once('#').context("no link")?;
    let (console, _) = sign_in.rsplit_once('/').context("no path")?;
    curl(&[
        "-c",
        "/root/cookies",
        "-d",
        &format!("token={token}"),
        sign_in,
    ])?;
    let page = curl(&[
        "-b",
        "/root/cookies",
        &format!("{console}/clusters/{CLUSTER}"),
    ])?;
    let shown = page
        .split_once("data-check=\"")
        .and_then(|(_, rest)| rest.split(['"', '-']).next());
    ensure!(shown == check, "the console names {shown:?}");
    if check.is_some() {
        let text = cluster.quorate_output(&["status", CLUSTER], SOON)?.stdout;
        println!("{}", text.split("\n\n").next().unwrap_or_default());
    }
    Ok(())
}

//! Installs one of quorate's own packages on a machine, with the order that agents of every protocol take.

use super::query;
use crate::observe::old_agents::stored_artifacts;
use crate::shared::Shared;
use quorate_artifacts::closure;
use quorate_planner::coordinators::Release;
use quorate_proto::frozen;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Install, Order, Problem};
use std::time::Duration;

/// Allows for installing a package over a slow link.
pub const ORDER_SECONDS: u32 = 600;
/// How long each of a step's attempts waits for the new program to report.
pub const START: Duration = Duration::from_secs(15);

/// The order has only files that the release names.
pub fn order(
    shared: &Shared,
    node: &str,
    package: &str,
    release: &Release,
) -> Result<Order, Problem> {
    let agent = shared.connected(node).unwrap_or_default();
    let Some(installed) = agent.installed() else {
        let what = format!("no agent is connected that could upgrade {package}");
        return Err(Problem::new(Code::RefusedUnreachable, what)
            .at(node)
            .next(format!(
                "enroll the machine or start its agent; or, on it: apt install ./{package}_*.deb"
            )));
    };
    let mut given = stored_artifacts(shared)?;
    given.retain(|artifact| release.digests.contains(&artifact.digest));
    let wanted = [format!("{package}={}", release.version)];
    let artifacts = closure(&wanted, &given, installed.architecture).debs;
    if artifacts.is_empty() {
        let what = format!(
            "the upgrade has no {package} package for {}",
            installed.architecture
        );
        return Err(Problem::new(Code::RefusedMissingPackage, what)
            .at(node)
            .next("repeat the command with the packages of every architecture"));
    }
    let blank = shared.order(ORDER_SECONDS, Action::Install(Install::default()));
    Ok(frozen::installation(
        blank,
        node,
        package,
        artifacts,
        installed.packages_marker,
    ))
}

/// The step is given up as soon as the new program reports, so it has failed if it gets to its end.
pub async fn install(
    shared: &Shared,
    node: &str,
    package: &str,
    release: &Release,
) -> Result<(), Problem> {
    let done = shared
        .query(node, order(shared, node, package, release)?)
        .await?;
    query::succeeded(done.result.unwrap_or_default())?;
    await_start(node, package, &release.version).await
}

/// Like [`install`], after the installation.
pub async fn await_start(node: &str, package: &str, version: &str) -> Result<(), Problem> {
    tokio::time::sleep(START).await;
    let what = format!("{package} {version} has not come up, so the upgrade has stopped");
    Err(Problem::new(Code::PackageNotRunning, what).at(node).next(format!(
        "on {node}: journalctl -u {package}; correct that or get a newer release, and repeat the command"
    )))
}

//! Rotates a cluster of simulated agents with a real coordinator and CLI: first with very short orders, then with
//! orders that take as long as real ones.

use super::report::{Pace, Simulated};
use super::timeline::Timeline;
use crate::loadgen::cluster::{self};
use crate::loadgen::cluster_state::{OrderGroup, Span};
use crate::loadgen::fleet::Node;
use crate::loadgen::operator::Operator;
use crate::loadgen::{Durations, Fleet};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The endpoints to rotate to, which are load balancers like the first.
const NEXT: [&str; 2] = ["10.255.0.2:6443", "10.255.0.3:6443"];

/// Passes each figure to `take` as soon as it is known, because the last may take minutes.
pub fn measure(
    workers: usize,
    order_ms: u64,
    mut take: impl FnMut(Simulated) -> Result<()>,
) -> Result<()> {
    let nodes = cluster::nodes(workers);
    let short = Durations::Every(Duration::from_millis(order_ms));
    println!("{workers} workers: enrolling {} agents", nodes.len());
    let fleet = Fleet::new(&nodes, short)?;
    form(&fleet, &nodes)?;
    for (pace, durations, to) in [
        (Pace::Short, short, NEXT[0]),
        (Pace::Real, Durations::Real, NEXT[1]),
    ] {
        fleet.world.take(durations);
        take(rotate(&fleet, workers, pace, to)?)?;
    }
    Ok(())
}

/// Not timed.
fn form(fleet: &Fleet, nodes: &[Node]) -> Result<()> {
    let path = fleet.write_file("cluster.yaml", &cluster::file(nodes, 0))?;
    let path = path.to_str().context("the path is not UTF-8")?;
    fleet
        .coordinator
        .quorate(&["apply", "-f", path, "--yes", "--progress", "plain"])?;
    fleet.world.spans();
    Ok(())
}

fn rotate(fleet: &Fleet, workers: usize, pace: Pace, to: &str) -> Result<Simulated> {
    let before = fleet.coordinator.usage()?;
    let begun = Instant::now();
    fleet.coordinator.quorate(&[
        "endpoint",
        "rotate",
        "--cluster",
        cluster::NAME,
        to,
        "--external",
        "--soak",
        "0s",
        "--yes",
        "--progress",
        "plain",
    ])?;
    let wall = begun.elapsed();
    let after = fleet.coordinator.usage()?;
    let spans = fleet.world.spans();
    let refused: u64 = spans.values().map(|span| span.refused).sum();
    ensure!(refused == 0, "{refused} orders failed: {spans:?}");
    let on_workers = span(&spans, "set-node-endpoint", true)?;
    ensure!(
        on_workers.orders == workers as u64,
        "{} of {workers} workers were moved",
        on_workers.orders
    );
    Ok(Simulated {
        workers,
        pace,
        wall,
        stages: fleet.block_on(stages(fleet.operator.clone()))??,
        kubeconfigs: on_workers.wall(),
        proxies: span(&spans, "restart-kube-proxy", false)?.wall(),
        orders: spans.values().map(|span| span.orders).sum(),
        cpu: after.cpu.saturating_sub(before.cpu),
        resident: after.resident,
        peak: after.peak,
    })
}

fn span<'a>(
    spans: &'a BTreeMap<OrderGroup, Span>,
    kind: &'static str,
    on_worker: bool,
) -> Result<&'a Span> {
    spans
        .get(&OrderGroup { kind, on_worker })
        .with_context(|| format!("no {kind} among {spans:?}"))
}

/// The stage durations of the newest operation.
async fn stages(operator: Operator) -> Result<Vec<(&'static str, Duration)>> {
    let operation = operator.operation().await?;
    let entries = operator.audit().await?;
    let entries: Vec<_> = entries
        .into_iter()
        .map(|it| (it.what, it.unix_ms))
        .collect();
    let (from, to) = (operation.started_unix_ms, operation.finished_unix_ms);
    Ok(Timeline::read(&entries, from, to)?.stages())
}

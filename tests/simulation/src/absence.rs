//! Leaves a cluster that has converged to the coordinator, and checks what that does unattended.

use super::cluster::{Cluster, Policy, address_of};
use super::goals::Goal;
use super::host::Host;
use super::requests::{WHO, apply_file, running_operation};
use super::scenario::Scenario;
use super::{POLL, World, agent};
use anyhow::{Result, bail, ensure};
use quorate_engine::Engine;
use std::collections::BTreeSet;
use std::sync::Arc;

const MINUTE_MS: u64 = 60_000;
/// The manual promises 30 minutes, after which the work itself takes a moment.
const HELD_BACK_AT_MOST_MS: u64 = 35 * MINUTE_MS;
/// The coordinator may have decided on a drain before it could know of a loss.
const NOTICED_WITHIN_MS: u64 = MINUTE_MS;
const TEN_MONTHS_SECONDS: i64 = 300 * 86_400;

#[derive(Clone, Copy, Debug)]
pub enum Absence {
    /// Every node has updates, and a maintenance window opens. A machine is lost, either well before that or at any time.
    Window { after_loss: bool },
    /// An apply waits for a machine to enroll again, which may take a day, while a snapshot and a renewal are due.
    StuckOperation,
}

impl Absence {
    /// Few schedules have one, because they last long.
    pub fn of(seed: u64, scenario: &Scenario) -> Option<Self> {
        let cluster = &scenario.last;
        match seed % 100 {
            // Patches and renewals wait for a day after an adoption.
            _ if scenario.has(&Goal::Adoption) => None,
            _ if cluster.stopped || cluster.policy == Policy::Purge => None,
            13 => Some(Absence::StuckOperation),
            rest => (rest % 10 == 4).then_some(Absence::Window {
                after_loss: rest < 20,
            }),
        }
    }

    /// Returns the first violation.
    pub async fn run(self, world: &Arc<World>, engine: &Engine, cluster: &Cluster) -> Result<()> {
        world.trace(&format!("the operator is away: {self:?}"));
        world.lock().checks.expect_removal(None);
        match self {
            Absence::Window { after_loss } => window(world, engine, cluster, after_loss).await,
            Absence::StuckOperation => stuck_operation(world, engine, cluster.clone()).await,
        }
    }
}

async fn window(world: &World, engine: &Engine, cluster: &Cluster, after_loss: bool) -> Result<()> {
    let opens = world.now_ms() / MINUTE_MS + 3;
    let at = |minute: u64| format!("{:02}:{:02}", minute / 60 % 24, minute % 60);
    let file = format!(
        "{}maintenance: {{window: {}-{}}}\n",
        cluster.file(),
        at(opens),
        at(opens + 60)
    );
    apply_file(engine, file).await?;
    for name in &cluster.nodes {
        world.machine(name, |machine| machine.wear.updates = Some(true));
    }
    let ends_ms = (opens + 3) * MINUTE_MS;
    let victim = world.lock().random.pick(&cluster.nodes).clone();
    let latest = if after_loss { opens - 1 } else { opens + 2 };
    let lost_ms = world
        .lock()
        .random
        .between(opens * MINUTE_MS - 90_000, latest * MINUTE_MS);
    let members = cluster.members();
    let mut before = out_of_service(world, cluster);
    let groups = [
        ("etcd members", members.len() / 2 + 1, members),
        ("servers", 1, cluster.servers()),
        ("workers", 1, cluster.named('w')),
    ];
    while world.now_ms() < ends_ms {
        tokio::time::sleep(POLL).await;
        let now_ms = world.now_ms();
        if ((opens + 1) * MINUTE_MS..lost_ms).contains(&now_ms) {
            patch_has_begun(world, engine, cluster).await?;
        }
        if now_ms >= lost_ms
            && !world.machine(&victim, |machine| {
                std::mem::replace(&mut machine.gone, true)
            })
        {
            world.fault("a machine is lost while unattended", &victim);
            world.power_off(&victim);
        }
        let mut out = out_of_service(world, cluster);
        out.retain(|name| *name != victim || now_ms < lost_ms);
        for taken in out.difference(&before) {
            let is_noticed = now_ms >= lost_ms + NOTICED_WITHIN_MS;
            ensure!(
                !is_noticed,
                "unattended work takes {taken} while {victim} is down"
            );
            for (what, needed, group) in &groups {
                let left = group.iter().filter(|name| !out.contains(*name)).count();
                if group.contains(taken) && left < *needed {
                    bail!("unattended work takes {taken}, which the {what} cannot spare");
                }
            }
        }
        before = out;
    }
    Ok(())
}

/// A healthy cluster with two workers can spare one. Without this check, a window that does nothing would pass.
async fn patch_has_begun(world: &World, engine: &Engine, cluster: &Cluster) -> Result<()> {
    let is_patched = |name: &String| world.machine(name, |machine| machine.wear.updates.is_none());
    if cluster.named('w').len() < 2 || cluster.nodes.iter().any(is_patched) {
        return Ok(());
    }
    let clusters = engine.status(WHO, Default::default()).await?.clusters;
    let waits = Vec::from_iter(
        clusters
            .iter()
            .map(|shown| (&shown.postponed, &shown.waiting_on)),
    );
    bail!("the window patches nothing: {waits:?}")
}

/// The nodes that are off or cordoned.
fn out_of_service(world: &World, cluster: &Cluster) -> BTreeSet<String> {
    let model = &world.lock().model;
    let is_out = |name: &&String| {
        let object = model.kubernetes.nodes.get(*name);
        !model.nodes[*name].alive || object.is_some_and(|object| object.node.unschedulable)
    };
    cluster.nodes.iter().filter(is_out).cloned().collect()
}

async fn stuck_operation(world: &Arc<World>, engine: &Engine, mut cluster: Cluster) -> Result<()> {
    let servers = BTreeSet::from_iter([cluster.members(), cluster.servers()].concat());
    let new = if cluster.has_kubernetes() {
        "w9"
    } else {
        "n19"
    };
    cluster.nodes.push(new.to_owned());
    world
        .lock()
        .model
        .add_node(new, &address_of(new), Host::default());
    agent::start(world, new);
    world.sleep(10_000, 10_000).await;
    // The coordinator still takes it for connected, and so admits the apply.
    world.power_off(new);
    let apply = apply_file(engine, cluster.file()).await?;
    world.machine(new, |machine| {
        let disk = machine.disk;
        machine.revoked.fill(Some(disk));
        machine.gone = true;
    });
    world.lock().least_report_ms = 2_500;
    engine.schedule_snapshots();
    // A snapshot that has begun ends first.
    world.sleep(MINUTE_MS, MINUTE_MS).await;
    let old_unix = (world.now_ms() / 1_000).cast_signed() - TEN_MONTHS_SECONDS;
    for name in &servers {
        world.machine(name, |machine| {
            (machine.issued_unix, machine.snapshots) = (old_unix, Vec::new())
        });
    }
    world
        .sleep(HELD_BACK_AT_MOST_MS, HELD_BACK_AT_MOST_MS)
        .await;
    let has_waited = running_operation(engine).await.ok().flatten() == Some(apply.operation);
    ensure!(has_waited, "the apply has not waited for {new}");
    let machines = &world.lock().model.nodes;
    let has_snapshot = |name: &String| !machines[name].snapshots.is_empty();
    ensure!(
        servers.iter().any(has_snapshot),
        "an operation holds back the snapshots"
    );
    for name in &servers {
        let is_renewed = machines[name].issued_unix != old_unix;
        ensure!(is_renewed, "an operation holds back the renewal of {name}");
    }
    Ok(())
}

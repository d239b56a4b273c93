//! The coordinator's part of `quorate uninstall`. The command line also removes the standbys and forgets the cluster, with their own calls.

mod installation;

use crate::server::Components;
use quorate_engine::agents::AgentState;
use quorate_proto::coordinators::{CLUSTER, NODE_SUFFIX};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::ClusterRecord;
use quorate_store::{Key, Transaction};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// This allows for a reset, and for the deletion of millions of files.
const UNINSTALL_SECONDS: u32 = 3600;
/// The agent tries for five minutes to get dpkg's lock.
const PURGE_SECONDS: u32 = 330;
const POLL: Duration = Duration::from_millis(250);

pub async fn plan(parts: &Components) -> Result<Installation, Problem> {
    let engine = &parts.engine;
    let mut clusters = engine.shared.clusters()?;
    clusters.retain(|cluster| cluster.name != CLUSTER);
    if let [only] = &clusters[..] {
        engine.await_reports(&only.name).await?;
    }
    let cluster = clusters.first();
    let coordinators = parts.coordinators.list()?.coordinators;
    let mut agents = engine.shared.agents.all();
    agents.retain(|agent| !agent.name.ends_with(NODE_SUFFIX));
    let machines = agents.iter().map(|agent| InstalledMachine {
        is_node: cluster.is_some_and(|cluster| cluster.spec.node(&agent.name).is_some()),
        is_coordinator: coordinators.iter().any(|one| one.node == agent.name),
        ..describe(agent)
    });
    let application: Option<String> = parts.store.read(&Key::application_cluster())?;
    let mut found = Installation {
        name: application.clone().unwrap_or_default(),
        machines: machines.collect(),
        ..Installation::default()
    };
    if let Some(cluster) = cluster {
        let backups = cluster.spec.backups.as_ref();
        found.name.clone_from(&cluster.name);
        found.cluster_id.clone_from(&cluster.id);
        found.has_cluster = true;
        found.volume_roots = engine.volume_roots(cluster);
        found.backups = backups.map_or(String::new(), |backups| backups.location.to_string());
    }
    let mut installation =
        installation::continued(found, parts.store.read(&Key::uninstallation())?);
    let is_adopted = |cluster: &ClusterRecord| (cluster.name.clone(), cluster.adoption.is_some());
    let clusters = Vec::from_iter(clusters.iter().map(is_adopted));
    installation.refusals =
        installation::refusals(&installation, &clusters, application.as_deref());
    Ok(installation)
}

fn describe(agent: &AgentState) -> InstalledMachine {
    let disk = agent
        .report
        .as_ref()
        .and_then(|report| report.volumes.as_ref());
    let directories = disk.filter(|disk| disk.known).map(|disk| &disk.directories);
    let state = match agent.connected {
        true => MachineState::Connected,
        false => MachineState::Down,
    };
    InstalledMachine {
        name: agent.name.clone(),
        node_id: agent.node_id.clone(),
        state: state.into(),
        data_bytes: directories.and_then(|all| all.iter().map(|one| one.used_bytes).sum()),
        ..InstalledMachine::default()
    }
}

pub async fn begin(
    parts: &Components,
    who: &str,
    request: &BeginUninstallRequest,
) -> Result<Installation, Problem> {
    let installation = allowed(parts).await?;
    if installation.cluster_id != request.cluster_id {
        let what = "the coordinator's cluster has changed since the plan";
        return Err(Problem::new(Code::ConflictChanged, what).next("run the command again"));
    }
    store(parts, who, &installation, "it has begun").await?;
    Ok(installation)
}

pub async fn machine(
    parts: Components,
    who: String,
    request: UninstallMachineRequest,
) -> Result<InstalledMachine, Problem> {
    let mut installation = allowed(&parts).await?;
    // A machine that leaves the coordinators' etcd without notice could cost it the quorum.
    if installation.has_cluster || parts.coordinators.state.leadership().is_some() {
        let what = "the coordinator still has its cluster or a standby";
        return Err(Problem::new(Code::RefusedUninstall, what).next("sudo quorate uninstall"));
    }
    let mut machines = installation.machines.iter_mut();
    let machine = machines
        .find(|machine| machine.name == request.name)
        .ok_or_else(|| {
            let what = format!("no machine is enrolled as {:.64}", request.name);
            Problem::new(Code::MissingNode, what).next("quorate node list")
        })?;
    if machine.state() != MachineState::Connected {
        return Ok(machine.clone());
    }
    let mut order = Uninstall {
        delete_data: request.delete_data,
        removes_coordinator: machine.is_coordinator,
        ..Uninstall::default()
    };
    if machine.is_node {
        order.cluster_id.clone_from(&installation.cluster_id);
        order.volume_roots.clone_from(&installation.volume_roots);
    }
    let name = &request.name;
    let result = parts
        .engine
        .order_lasting(name, UNINSTALL_SECONDS, Action::Uninstall(order));
    machine.leftovers = result.await?.leftovers;
    purge_agent(&parts, name).await?;
    machine.set_state(MachineState::Removed);
    let removed = machine.clone();
    let data = if request.delete_data {
        "deleted"
    } else {
        "kept"
    };
    let detail = format!("quorate is removed from {name}, whose data is {data}");
    store(&parts, &who, &installation, &detail).await?;
    Ok(removed)
}

/// The package's script stops the agent, so the end of its session is the sign that dpkg runs.
async fn purge_agent(parts: &Components, name: &str) -> Result<(), Problem> {
    let engine = &parts.engine;
    let gone = async {
        while engine.shared.connected(name).is_some() {
            sleep(POLL).await;
        }
    };
    let failed = async {
        let action = Action::PurgeAgent(PurgeAgent {});
        match engine.order_lasting(name, PURGE_SECONDS, action).await {
            Ok(_) => std::future::pending().await,
            Err(problem) => problem,
        }
    };
    let ended = async {
        tokio::select! {
            // An agent that is gone before it gets the order has purged nothing.
            biased;
            problem = failed => Err(problem),
            () = gone => Ok(()),
        }
    };
    let ended = timeout(Duration::from_secs(PURGE_SECONDS.into()), ended).await;
    ended.unwrap_or_else(|_| {
        Err(
            Problem::new(Code::TimeoutNode, "the agent's package was not purged")
                .at(name)
                .because("another program holds dpkg's lock, or the purge has failed")
                .next(format!("on {name}: journalctl -u quorate-uninstall")),
        )
    })
}

async fn allowed(parts: &Components) -> Result<Installation, Problem> {
    let mut installation = plan(parts).await?;
    installation.refusals.pop().map_or(Ok(installation), Err)
}

async fn store(
    parts: &Components,
    who: &str,
    installation: &Installation,
    detail: &str,
) -> Result<(), Problem> {
    let transaction = Transaction::new().put(Key::uninstallation(), installation);
    let transaction = transaction.audit(who, "uninstall", detail);
    parts.store.commit(transaction).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::TestEnv;

    #[tokio::test]
    async fn an_agent_that_has_not_got_the_order_is_not_purged() {
        let env = TestEnv::new().await;
        env.node("n1").await;
        // Both outcomes are ready at once, so a single attempt could pass by chance.
        for _ in 0..20 {
            assert!(super::purge_agent(&env.daemon.parts, "n1").await.is_err());
        }
    }
}

//! The calls to the engine with which the operator asks for each goal, and follows the advice of a refusal.

use super::World;
use super::cluster::{BALANCER, Cluster, NAME, address_of, peer_url_of};
use super::goals::{Goal, NodeState};
use super::interventions::{is_revoked, restart_as_advised};
use quorate_engine::Engine;
use quorate_model::keys::FIRST;
use quorate_proto::v1::*;

pub const WHO: &str = "admin/simulated";
const SOAK_SECONDS: u32 = 5;
const DRILL_SECONDS: u32 = 8;

pub enum Reply {
    Operation(String),
    /// An operation that is only a part of the goal.
    Part(String),
    NothingToDo,
    /// No answer, or a refusal that may be temporary.
    Again,
}

impl From<ApplyResponse> for Reply {
    fn from(answer: ApplyResponse) -> Self {
        match answer.nothing_to_do {
            true => Reply::NothingToDo,
            false => Reply::Operation(answer.operation),
        }
    }
}

/// A goal, with the cluster that the operator wanted before it and wants now.
pub struct Task<'a> {
    pub goal: &'a Goal,
    pub before: Cluster,
    pub after: Cluster,
}

impl<'a> Task<'a> {
    /// Changes the cluster as the goal says.
    pub fn new(goal: &'a Goal, cluster: &mut Cluster) -> Self {
        let before = cluster.clone();
        goal.change(cluster);
        let after = cluster.clone();
        Task {
            goal,
            before,
            after,
        }
    }

    pub async fn ask(&self, engine: &Engine, world: &World) -> Result<Reply, Problem> {
        let cluster = NAME.to_owned();
        let maintain = |action: MaintenanceAction, nodes: Vec<String>| {
            let request = MaintenanceRequest {
                action: action.into(),
                nodes,
                ..MaintenanceRequest::default()
            };
            engine.maintain_nodes(WHO, request)
        };
        let answer = match self.goal {
            Goal::Apply
            | Goal::Grow(_)
            | Goal::Upgrade(_)
            | Goal::Reconfigure(_)
            | Goal::Misconfigure(_)
            | Goal::RollBack => apply(engine, &self.after).await?,
            Goal::EndpointRotation => return self.rotate(engine).await,
            Goal::Leave {
                node,
                state,
                successor,
            } => return remove(engine, removal(world, node, *state, successor.as_ref())).await,
            Goal::Renewal => {
                let nodes = Vec::new();
                let request = RenewClusterCertificatesRequest { cluster, nodes };
                engine.renew_cluster_certificates(WHO, request).await?
            }
            Goal::Secure => return self.secure(engine, world).await,
            Goal::Keys(intent, keys) => match rotate_keys(engine, *intent, keys).await {
                // An operation whose answer was lost has ended the rotation.
                Err(problem) if problem.code == Code::RefusedNoRotation => {
                    return Ok(Reply::NothingToDo);
                }
                answer => answer?,
            },
            Goal::Drill(part, node) => {
                let request = DrillRequest {
                    cluster,
                    part: (*part).into(),
                    subject: node.clone(),
                    seconds: DRILL_SECONDS,
                    ..DrillRequest::default()
                };
                engine.run_drill(WHO, request).await?
            }
            Goal::Reboot(nodes) => maintain(MaintenanceAction::Reboot, nodes.clone()).await?,
            Goal::Patch(nodes) => maintain(MaintenanceAction::Patch, nodes.clone()).await?,
            Goal::Repair { .. } | Goal::Rebuild(_) => return self.repair(engine, world).await,
            Goal::Drain(node) => maintain(MaintenanceAction::Drain, vec![node.clone()]).await?,
            Goal::Uncordon(it) => maintain(MaintenanceAction::Uncordon, vec![it.clone()]).await?,
            Goal::Snapshot => {
                // The call returns once the snapshot exists.
                let request = CreateSnapshotRequest { cluster };
                engine.create_snapshot(WHO, request).await?;
                return Ok(Reply::NothingToDo);
            }
            Goal::Recovery { gone, back } => return self.recover(engine, world, gone, *back).await,
            Goal::Power { on } => {
                let request = PowerRequest {
                    cluster,
                    on: *on,
                    ..PowerRequest::default()
                };
                engine.set_power(WHO, request).await?
            }
            Goal::Forget => {
                let request = PowerRequest {
                    forget: cluster,
                    ..PowerRequest::default()
                };
                match engine.set_power(WHO, request).await {
                    // An operation whose answer was lost has forgotten the cluster.
                    Err(problem) if problem.code.starts_with("not-found") => {
                        return Ok(Reply::NothingToDo);
                    }
                    answer => answer?,
                }
            }
            Goal::Adoption => return self.adopt(engine).await,
            Goal::Outage { .. } => return Ok(Reply::NothingToDo),
        };
        Ok(answer.into())
    }

    async fn repair(&self, engine: &Engine, world: &World) -> Result<Reply, Problem> {
        if let Some(operation) = running_operation(engine).await? {
            return Ok(Reply::Part(operation));
        }
        let request = RepairRequest {
            cluster: NAME.to_owned(),
            ..RepairRequest::default()
        };
        let is_worn = |name: &String| world.machine(name, |it| it.wear.needs_repair());
        match (engine.repair(WHO, request).await, self.goal) {
            // A rebuild that has failed says how to continue.
            (Err(problem), Goal::Rebuild(node))
                if problem.next.contains("to continue: quorate node replace") =>
            {
                remove(engine, removal(world, node, NodeState::Living, Some(node))).await
            }
            (Err(problem), _) => Err(problem),
            (Ok(started), _) if !started.operation.is_empty() => Ok(Reply::Part(started.operation)),
            // A node that is away has not answered the check.
            (Ok(_), _) if self.after.nodes.iter().any(is_worn) => Ok(Reply::Again),
            (Ok(_), _) => apply(engine, &self.after).await.map(Reply::from),
        }
    }

    /// The coordinator begins the encryption. After a failure, the operator continues it instead of waiting for an hour.
    async fn secure(&self, engine: &Engine, world: &World) -> Result<Reply, Problem> {
        if let Some(operation) = running_operation(engine).await? {
            return Ok(Reply::Part(operation));
        }
        let status = engine.status(WHO, StatusRequest::default()).await?;
        let mut waits = status.clusters.iter().flat_map(|it| &it.waiting_on);
        let answer = match waits.any(|it| it.contains("key rotation was interrupted")) {
            true => rotate_keys(engine, RotationIntent::Unspecified, &[]).await?,
            false => apply(engine, &self.after).await?,
        };
        let is_encrypted = || {
            world
                .lock()
                .model
                .kubernetes
                .keys
                .used(ClusterKey::Encryption)
                != FIRST
        };
        Ok(match answer.nothing_to_do {
            true if is_encrypted() => Reply::NothingToDo,
            true => Reply::Again,
            false => Reply::Part(answer.operation),
        })
    }

    async fn rotate(&self, engine: &Engine) -> Result<Reply, Problem> {
        let request = RotateEndpointRequest {
            cluster: NAME.to_owned(),
            to: Some(Endpoint::new(address_of(BALANCER), 0)),
            soak_seconds: SOAK_SECONDS,
            ..RotateEndpointRequest::default()
        };
        match engine.rotate_endpoint(WHO, request).await {
            // The load balancer was reinstalled, and the refusal says to apply the file again.
            Err(problem) if problem.code == "refused-load-balancer" => {
                let answer = apply(engine, &self.before).await?;
                match answer.nothing_to_do {
                    true => Err(problem),
                    false => Ok(Reply::Part(answer.operation)),
                }
            }
            answer => answer.map(Reply::from),
        }
    }

    async fn adopt(&self, engine: &Engine) -> Result<Reply, Problem> {
        let mut request = AdoptRequest {
            cluster: NAME.to_owned(),
            from: self.after.servers().remove(0),
            ..AdoptRequest::default()
        };
        let plan = match engine.plan_adoption(WHO, request.clone()).await {
            // An operation whose answer was lost has adopted the cluster.
            Err(problem) if problem.code == "refused-taken" => {
                let running = running_operation(engine).await?;
                return Ok(running.map_or(Reply::NothingToDo, Reply::Operation));
            }
            plan => plan?,
        };
        // A Node without an agent is adopted later, but nothing shows a load balancer whose agent is away.
        let nodes = plan.nodes.iter().filter_map(|it| it.node.as_ref());
        let balancers = nodes.filter(|it| it.load_balancer).count();
        if plan.refusals.is_empty()
            && balancers < self.after.file().matches("load-balancer").count()
        {
            return Ok(Reply::Again);
        }
        request.file = plan.file;
        engine.adopt(WHO, request).await.map(Reply::from)
    }

    async fn recover(
        &self,
        engine: &Engine,
        world: &World,
        gone: &[String],
        back: bool,
    ) -> Result<Reply, Problem> {
        let snapshot = match back {
            true => newest(engine).await?,
            false => String::new(),
        };
        if gone.is_empty() && snapshot.is_empty() {
            return Ok(Reply::Again);
        }
        world.lock().checks.allow_recovery(&snapshot);
        let request = RecoveryRequest {
            cluster: NAME.to_owned(),
            without: gone.to_vec(),
            snapshot,
            ..RecoveryRequest::default()
        };
        let problem = match engine.recover(WHO, request).await {
            Ok(answer) => return Ok(answer.into()),
            Err(problem) => problem,
        };
        match problem.code.as_str() {
            // An operation whose answer was lost has removed the nodes.
            "not-found-node" => match running_operation(engine).await? {
                Some(operation) => Ok(Reply::Operation(operation)),
                // A restore may have ended the operation before the other survivors joined again.
                None => self.remove_gone(engine, gone).await,
            },
            // A fault has interrupted the check of the snapshot.
            _ if problem.what.contains("has not started") => Ok(Reply::Again),
            // The old coordinator stopped a survivor for a recovery that the restored one does not know of.
            "refused-better-copy" => {
                restart_as_advised(world, &problem.next);
                Err(problem)
            }
            // The old coordinator has restored the snapshot and has reset the nodes that held it.
            "missing-snapshot" if world.was_restored() && world.are_out(gone) => {
                self.remove_gone(engine, gone).await
            }
            // The old coordinator finished the recovery after the backup was taken.
            "refused-quorum" if world.are_out(gone) => self.remove_gone(engine, gone).await,
            _ => Err(problem),
        }
    }

    /// Removes the dead nodes, which are no longer members, from the file, one per call. Then it lets the others join again.
    async fn remove_gone(&self, engine: &Engine, gone: &[String]) -> Result<Reply, Problem> {
        for node in gone {
            let request = RemovalRequest {
                node: node.clone(),
                dead: true,
                ..RemovalRequest::default()
            };
            match engine.remove_node(WHO, request).await {
                Err(problem) if problem.code == "not-found-node" => {}
                answer => return Ok(Reply::Part(answer?.operation)),
            }
        }
        apply(engine, &self.after).await.map(Reply::from)
    }
}

fn removal(
    world: &World,
    node: &String,
    state: NodeState,
    successor: Option<&String>,
) -> RemovalRequest {
    let other = successor.filter(|it| *it != node);
    // A successor with the same name is not dead. An operator who missed the first answer is told to ask again without `dead`.
    let is_gone = world.machine(node, |it| it.gone);
    RemovalRequest {
        node: node.clone(),
        // The refusal advises `dead` after a restore of a backup in which the node was revoked but still in the file.
        dead: (state == NodeState::Dead && is_gone) || is_revoked(world, node),
        replace: successor.is_some(),
        successor: other.cloned().unwrap_or_default(),
        address: other.map(|it| address_of(it)).unwrap_or_default(),
        ..RemovalRequest::default()
    }
}

async fn remove(engine: &Engine, request: RemovalRequest) -> Result<Reply, Problem> {
    let alone = RemovalRequest {
        node: request.node.clone(),
        dead: request.dead,
        ..RemovalRequest::default()
    };
    let advice = format!("quorate node remove {}", request.node);
    match engine.remove_node(WHO, request).await {
        // An operation whose answer was lost has removed the node.
        Err(problem) if problem.code == "not-found-node" => Ok(Reply::NothingToDo),
        // The successor joined in an operation that the coordinator's restore ended. The refusal says how to continue.
        Err(problem) if problem.next.ends_with(&advice) => {
            engine.remove_node(WHO, alone).await.map(Reply::from)
        }
        answer => answer.map(Reply::from),
    }
}

async fn rotate_keys(
    engine: &Engine,
    intent: RotationIntent,
    keys: &[ClusterKey],
) -> Result<ApplyResponse, Problem> {
    let name = |key: &ClusterKey| {
        key.as_str_name()
            .trim_start_matches("CLUSTER_KEY_")
            .to_lowercase()
            .replace('_', "-")
    };
    let request = RotateKeysRequest {
        cluster: NAME.to_owned(),
        keys: keys.iter().map(name).collect(),
        intent: intent.into(),
        expected_revision: 0,
    };
    engine.rotate_cluster_keys(WHO, request).await
}

/// Finds an operation whose answer was lost.
pub async fn running_operation(engine: &Engine) -> Result<Option<String>, Problem> {
    let request = ListOperationsRequest::default();
    let listed = engine.list_operations(WHO, request).await?.operations;
    let running = listed.into_iter().find(|it| it.state == "running");
    Ok(running.map(|it| it.id))
}

impl World {
    /// Whether none of these nodes is a member any more.
    fn are_out(&self, nodes: &[String]) -> bool {
        let state = self.lock();
        let urls: Vec<String> = nodes.iter().map(|it| peer_url_of(it)).collect();
        let mut members = state.model.members().iter();
        !members.any(|it| urls.contains(&it.peer_url))
    }
}

/// The newest snapshot on a connected member.
async fn newest(engine: &Engine) -> Result<String, Problem> {
    let request = ListSnapshotsRequest {
        cluster: NAME.to_owned(),
    };
    let listed = engine.list_snapshots(WHO, request).await?.snapshots;
    let left = listed.into_iter().find(|it| it.connected);
    let info = left.and_then(|it| it.snapshot);
    Ok(info.map(|it| it.id).unwrap_or_default())
}

async fn apply(engine: &Engine, cluster: &Cluster) -> Result<ApplyResponse, Problem> {
    apply_file(engine, cluster.file()).await
}

pub async fn apply_file(engine: &Engine, file: String) -> Result<ApplyResponse, Problem> {
    let plan = PlanRequest {
        file,
        ..PlanRequest::default()
    };
    let shown = engine.plan(WHO, plan.clone()).await?;
    let request = ApplyRequest {
        plan: Some(plan),
        expected_revision: shown.revision,
    };
    engine.apply(WHO, request).await
}

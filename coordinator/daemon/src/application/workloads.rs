//! Lists the application's workloads and Traefik's. A control plane reads them on demand, together with the kubelets' measurements.

use super::failures::is_admin;
use super::logs::{ContainerLog, choice};
use super::record::State;
use super::{Application, https, refused};
use quorate_engine::agents::query::ask;
use quorate_proto::entrances::TRAEFIK;
use quorate_proto::v1::{
    Code, ListWorkloadsRequest, LogQuery, Problem, ReadApplicationLogsRequest, VolumeLine,
    WorkloadList, WorkloadQuery,
};
use std::cmp::Reverse;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// However many pages are open, the cluster is asked only this often.
const MAX_AGE: Duration = Duration::from_secs(3);
/// Longer than the agent waits for the API server and the kubelets.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// A control plane that has just been lost still looks connected, so a second one is asked.
const CONTROL_PLANES_ASKED: usize = 2;

/// The last answer. Its lock is held while the next is awaited, so that concurrent callers share one query.
#[derive(Default)]
pub struct Cache(Mutex<Option<(Instant, Result<WorkloadList, Problem>)>>);

impl Application {
    /// The workloads as `who` may see them, without events.
    pub async fn list_workloads(
        &self,
        who: &str,
        _request: ListWorkloadsRequest,
    ) -> Result<WorkloadList, Problem> {
        let mut list = self.recent_workloads().await?;
        if !is_admin(who) {
            list.messages_mut().into_iter().for_each(String::clear);
            list.crashes.clear();
        }
        Ok(list)
    }

    /// The workloads with the recent events of their namespaces. Secret settings are masked, but `messages_mut` and `crashes` are
    /// still only for admins.
    pub async fn workloads_with_events(&self) -> Result<WorkloadList, Problem> {
        self.read_workloads(true).await
    }

    /// The log that a person's request means.
    pub async fn choose_log(
        &self,
        request: &ReadApplicationLogsRequest,
    ) -> Result<ContainerLog, Problem> {
        let list = self.recent_workloads().await?;
        let (workload, pod, container) = choice::choose(&list.workloads, request)?;
        ContainerLog::of(workload, pod, container, request.previous)
    }

    pub(super) async fn recent_workloads(&self) -> Result<WorkloadList, Problem> {
        let mut cached = self.workloads.0.lock().await;
        if let Some((read, list)) = &*cached
            && read.elapsed() < MAX_AGE
        {
            return list.clone();
        }
        let list = self.read_workloads(false).await;
        *cached = Some((Instant::now(), list.clone()));
        list
    }

    async fn read_workloads(&self, events: bool) -> Result<WorkloadList, Problem> {
        let state = self.load()?;
        let Some(applied) = &state.applied else {
            return Err(refused(
                "no application is installed",
                "run the vendor's installer file",
            ));
        };
        let own = state.namespaces();
        let mut namespaces = own.clone();
        if https::has_traefik(&applied.release) && !own.iter().any(|it| it == TRAEFIK) {
            namespaces.push(TRAEFIK.to_owned());
        }
        let query = WorkloadQuery {
            namespaces: namespaces.clone(),
            events,
        };
        let mut list = self.ask_control_planes(&state, query).await?;
        // The list decides whose logs may be read, so the limit does not depend on the node.
        (list.workloads).retain(|workload| namespaces.contains(&workload.namespace));
        for workload in &mut list.workloads {
            workload.ingress = !own.contains(&workload.namespace);
        }
        list.workloads.sort_by_key(|workload| workload.ingress);
        let mut lost = self.down(state.cluster.as_deref());
        lost.retain(|node| list.unmeasured_nodes.contains(node));
        list.doubt_nodes(|node| lost.iter().any(|it| it == node));
        add_local_volumes(&mut list, &self.volumes(&state));
        let secrets = self.secrets()?;
        for message in list.messages_mut() {
            *message = secrets.mask_output(message);
        }
        list.crashes = self.crashes(&list.workloads, &secrets).await;
        Ok(list)
    }

    async fn ask_control_planes(
        &self,
        state: &State,
        query: WorkloadQuery,
    ) -> Result<WorkloadList, Problem> {
        let agents = &*self.engine.shared.agents;
        let members = state.cluster.iter().flat_map(|it| it.spec.members());
        let mut able = Vec::from_iter(members.filter_map(|node| agents.get(&node.config.name)));
        able.retain(|agent| agent.connected && agent.kube().is_some_and(|it| it.api_ready));
        able.sort_by_key(|agent| Reverse(agent.last_seen_ms));
        let query = LogQuery {
            workloads: Some(Box::new(query)),
            ..LogQuery::default()
        };
        let mut cause = "no control plane reports that Kubernetes answers".to_owned();
        for agent in able.iter().take(CONTROL_PLANES_ASKED) {
            match ask(agents, &agent.name, query.clone(), LIST_TIMEOUT).await {
                Ok(reply) => match reply.workloads {
                    Some(list) => return Ok(list),
                    None => cause = format!("{} has sent no list", agent.name),
                },
                Err(problem) => cause = problem.what,
            }
        }
        Err(
            Problem::new(Code::NotReady, "the application's workloads are unknown")
                .because(cause)
                .next("check that the machines are up, and try again"),
        )
    }
}

/// A kubelet reports the whole disk for a volume that is a directory on it, so the agents' own measurements replace its figures.
fn add_local_volumes(list: &mut WorkloadList, lines: &[VolumeLine]) {
    for workload in &mut list.workloads {
        for volume in workload.pods.iter_mut().flat_map(|pod| &mut pod.volumes) {
            let claim = format!("{}/{}", workload.namespace, volume.claim);
            let Some(line) = lines.iter().find(|line| line.claim == claim) else {
                continue;
            };
            let is_directory = !line.path.is_empty();
            if is_directory {
                volume.used_bytes = line.used_bytes;
            }
            if is_directory || volume.size_bytes.is_none() {
                volume.size_bytes = Some(line.requested_bytes);
            }
        }
    }
}

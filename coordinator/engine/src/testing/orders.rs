//! Runs an order on a fake agent: it takes its time, meets the injected faults, and is then applied to the model at once.

use super::{State, World, finding};
use crate::agents::AgentEvent;
use prost::Message;
use quorate_access::sessions::Share;
use quorate_model::REMOVAL_REFUSED;
use quorate_pki::{Ca, Leaf, Usage};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const ORDER_DURATION: Duration = Duration::from_millis(300);

impl World {
    /// The finding of a node that is checked as a voter.
    pub const VOTER: &str = "Role-voter";
    /// The last line in the log of a crashing container.
    pub const LAST_LINE: &str = "Error: unknown flag";

    pub(super) async fn deliver(self: Arc<Self>, name: String, delivery: Delivery) -> Option<()> {
        let order = delivery.order?;
        let action = order.action.as_ref()?;
        let hangs = {
            let mut state = self.state();
            state.received.push((name.clone(), action.kind().into()));
            state
                .deliveries
                .push((order.clone(), delivery.sealed.clone()));
            state.nodes.get(&name)?.hangs_at == Some(action.kind())
        };
        tokio::time::sleep(ORDER_DURATION).await;
        if hangs {
            let activity = Activity {
                task: action.kind().to_owned(),
                ..Activity::default()
            };
            let progress = OrderProgress {
                id: order.id.clone(),
                activity: Some(activity),
                ..OrderProgress::default()
            };
            self.emit(AgentEvent::Progress(name.clone(), progress))
                .await;
        }
        while hangs && !self.state().cancelled.contains(&order.id) {
            tokio::time::sleep(ORDER_DURATION).await;
        }
        let only_looks = matches!(action, Action::Measure(it) if it.volume.as_ref().is_some_and(|it| it.only_look));
        if matches!(action, Action::TakeDown(_) | Action::Measure(_)) && !only_looks {
            if self.state().drills.insert(order.id.clone()) {
                self.drill(&name, &order.id, action).await;
            } else {
                // A second delivery gets no answer while the first one runs.
                self.state().nodes.get(&name)?.results.get(&order.id)?;
            }
        }
        let done = self.state().run(&name, &order, &delivery.sealed)?;
        if self.state().nodes.get(&name)?.muted {
            return None; // The result is sent when the order is delivered again.
        }
        self.state().report(&name);
        let done = AgentEvent::Done(name, Box::new(done), self.now_ms(), Share::default());
        self.emit(done).await
    }

    /// Returns `None` if no engine listens.
    pub async fn emit(&self, event: AgentEvent) -> Option<()> {
        let events = self.state().events.clone()?;
        events.send(event).await.ok()
    }

    /// Takes the time of a drill. A measurement reports progress until a node has gone down and come back.
    async fn drill(&self, name: &str, id: &str, action: &Action) {
        let is_any_down = || self.state().nodes.values().any(|it| it.down);
        if let Action::TakeDown(order) = action {
            let set_down = |down: bool| {
                if let Some(node) = self.state().nodes.get_mut(name) {
                    node.down = down;
                    node.run_part(order.part(), !down, self.now_ms());
                }
            };
            assert!(!is_any_down(), "two nodes are taken down at once");
            set_down(true);
            tokio::time::sleep(Duration::from_secs(order.seconds.into())).await;
            set_down(false);
        } else if !self.state().refused.contains("measure") {
            let count = || (self.state().done.iter().filter(|it| it.1 == "take-down")).count();
            let before = count();
            while count() == before {
                let progress = OrderProgress {
                    id: id.to_owned(),
                    ..OrderProgress::default()
                };
                self.emit(AgentEvent::Progress(name.into(), progress)).await;
                let is_early = !is_any_down();
                self.state().measured_before_down |= is_early;
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        }
    }
}

impl State {
    /// Returns `None` if the node is dead. An order that was applied before gets its recorded result.
    fn run(&mut self, name: &str, order: &Order, sealed: &[u8]) -> Option<OrderDone> {
        let action = order.action.as_ref()?;
        let node = self.nodes.get_mut(name)?;
        if node.dies_at.take_if(|it| *it == action.kind()).is_some() {
            node.alive = false;
        }
        if !node.alive {
            return None;
        }
        if let Some(config) = order.node.as_ref().filter(|it| !it.address.is_empty()) {
            node.set_address(&config.address);
        }
        let recorded = node.results.get(&order.id).cloned();
        let (result, exported) = match recorded.or_else(|| self.inject(name, order, action)) {
            Some(result) => (result, None),
            None => self.apply(name, order, action, JoinMaterial::decode(sealed).ok()),
        };
        Some(OrderDone {
            result: Some(result),
            sealed: exported.unwrap_or_default().encode_to_vec(),
            ..OrderDone::default()
        })
    }

    /// The result of an order that does not reach the model: one that meets a fault, or a port check.
    fn inject(&mut self, name: &str, order: &Order, action: &Action) -> Option<OrderResult> {
        let result = |status: OrderStatus, problem, findings| OrderResult {
            id: order.id.clone(),
            status: status.into(),
            problem,
            findings,
            ..OrderResult::default()
        };
        let findings = findings(self.nodes.get_mut(name)?, action);
        if !findings.is_empty() || matches!(action, Action::TryPorts(_)) {
            return Some(result(OrderStatus::Succeeded, None, findings));
        }
        let node = self.nodes.get(name)?;
        let kind = action.kind();
        let config = match matches!(action, Action::JoinWorker(_)) {
            true => self.kubernetes.config.clone(),
            false if action.withheld().is_some() && matches!(action, Action::ApplyManifests(_)) => {
                let (_, sealed) = self
                    .deliveries
                    .iter()
                    .rfind(|(sent, _)| sent.id == order.id)?;
                order.cluster.as_ref()?.kubeadm_documents.concat()
                    + &String::from_utf8_lossy(sealed)
            }
            false => order.cluster.as_ref()?.kubeadm_documents.concat(),
        };
        let (status, problem) =
            if let (Action::CheckStorage(_), Some(why)) = (action, &self.storage) {
                (
                    OrderStatus::Failed,
                    Problem::new(Code::StorageUnhealthy, why),
                )
            } else if self.refused.contains(kind) || node.refuses == Some(kind) {
                (
                    OrderStatus::Refused,
                    Problem::unlisted("refused-here", kind),
                )
            } else if self.cancelled.contains(&order.id) {
                (
                    OrderStatus::Failed,
                    Problem::new(Code::OrderCancelled, "cancelled"),
                )
            } else if node.crashes_at == Some(kind) && config.contains("broken") {
                let code = if kind.starts_with("update-") {
                    Code::UpdateRolledBack
                } else {
                    Code::CrashLoop
                };
                let problem = Problem::new(code, "a container keeps crashing");
                (OrderStatus::Failed, problem.because(World::LAST_LINE))
            } else {
                return None;
            };
        Some(result(status, Some(problem), Vec::new()))
    }

    /// Applies the order to the model and records it. Panics if the order endangers the cluster.
    fn apply(
        &mut self,
        name: &str,
        order: &Order,
        action: &Action,
        material: Option<JoinMaterial>,
    ) -> (OrderResult, Option<JoinMaterial>) {
        if let Action::RecoverMember(it) = action
            && self.recovered.insert(it.recovery.clone())
        {
            let mut others = self.nodes.values().filter(|node| node.name != name);
            let runs = others.any(|node| node.alive && node.etcd.runs());
            assert!(!runs, "another member runs during a recovery");
            let snapshot = Some(it.snapshot.clone()).filter(|id| !id.is_empty());
            self.restored.extend(snapshot);
        }
        if let Action::UpdateControlPlane(_) | Action::InstallKeys(_) = action {
            let views = self
                .nodes
                .values()
                .flat_map(|it| it.balancer.iter().chain(&it.local_proxy));
            let forwards = views.flat_map(|it| &it.backends).any(|it| it.name == name);
            self.updated_in_service
                .extend(forwards.then(|| name.to_owned()));
        }
        let (mut result, exported) = self.execute(name, order, material);
        if let Some(problem) = &result.problem {
            assert_ne!(problem.code, REMOVAL_REFUSED, "{problem}");
        }
        if let Action::InstallKeys(_)
        | Action::PublishKeys(_)
        | Action::InstallKubeletCa(_)
        | Action::RestartPods(_) = action
        {
            assert_eq!(self.refused_key(|it| !it.is_left_out), None, "{action:?}");
        }
        if let Action::AddMember(_) = action {
            self.added_ms = self.now_ms;
        } else if let Action::Check(Check { drains, .. }) = action
            && !drains.is_empty()
        {
            let what = format!("default/bare on {}", drains.join(", "));
            let problem = Problem::new(Code::DrainBlocked, what);
            result
                .findings
                .push(problem.fatal(CheckName::UnmanagedPods));
        } else if let Action::Check(Check { voter: true, .. }) = action {
            result
                .findings
                .push(finding(World::VOTER, Severity::Ok, None));
        } else if let Action::SignClient(it) = action
            && let Ok(signed) = sign(it)
        {
            (result.client_certificate_pem, result.ca_pem) = signed;
        } else if let Action::TryEntrances(order) = action {
            let page = VisitOutcome {
                connected: true,
                status: 200,
                ..VisitOutcome::default()
            };
            result.visits = vec![page; order.visits.len()];
        } else if let Action::Measure(_) = action {
            result.measured = Some(Measured {
                writes: 100,
                lost: self.lost,
                ..Measured::default()
            });
        }
        let joining = (self.members().iter()).filter(|it| it.learner || it.name.is_empty());
        self.worst_in_flight = self.worst_in_flight.max(joining.count());
        self.done.push((name.to_owned(), action.kind().to_owned()));
        if let Some(node) = self.nodes.get_mut(name) {
            node.results.insert(order.id.clone(), result.clone());
        }
        (result, exported)
    }
}

/// What a preflight or a port check finds on this node.
fn findings(agent: &mut super::Agent, action: &Action) -> Vec<Finding> {
    let fatal = |name: &str, code, what: &str| {
        finding(name, Severity::Fatal, Some(Problem::unlisted(code, what)))
    };
    let mut findings = Vec::new();
    if matches!(action, Action::Preflight(_) | Action::TryPorts(_)) && agent.peer_away > 0 {
        agent.peer_away -= 1;
        let peer = if let Action::TryPorts(it) = action {
            &it.ports[0].node
        } else {
            "n9"
        };
        let name = format!("Reach-{peer}-2379");
        let what = format!("{peer} is not reachable");
        findings.push(fatal(&name, "peer-unreachable", &what));
    }
    if let Action::Preflight(preflight) = action {
        agent.reported_ahead_ms = preflight.clock_ahead_ms;
        if agent.unfit {
            findings.push(fatal("Port-2380", "port-in-use", "port 2380 is in use"));
        }
        findings.extend(preflight.extra_findings.iter().cloned());
    }
    findings
}

/// A real certificate for a real request, and the new CA that has signed it.
fn sign(order: &SignClient) -> quorate_pki::Result<(String, String)> {
    let leaf = Leaf {
        common_name: order.common_name.clone(),
        organization: order.organization.clone(),
        names: Vec::new(),
        uri: None,
        usage: Usage::Client,
        validity: Duration::from_secs(order.validity_seconds.into()),
    };
    let now = SystemTime::now();
    let ca = Ca::create("cluster", leaf.validity * 2, now)?;
    let issued = ca.sign_request(&order.csr_pem, &leaf, now)?;
    Ok((issued.cert_pem, ca.cert_pem().to_owned()))
}

//! What orders do to the machines of the world.

use super::{Node, World, config, endpoint, etcd, etcd_view};
use crate::engine::agents::AgentEvent;
use crate::sessions::Share;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

/// How long an order takes here.
const ORDER: Duration = Duration::from_millis(300);

impl World {
    /// What a node finds that is checked as a voter.
    pub const VOTER: &str = "Voter";

    pub(super) async fn carry_out(self: Arc<Self>, name: String, order: Order) {
        let hangs = config::receive(&mut self.state(), &name, &order);
        tokio::time::sleep(ORDER).await;
        while hangs && !self.state().cancelled.contains(&order.id) {
            tokio::time::sleep(ORDER).await;
        }
        if !self.drill(&name, &order).await {
            return; // delivered again while it runs
        }
        let Some((result, sealed)) = self.effect(&name, &order) else {
            return; // died
        };
        if self.state().nodes.get(&name).is_some_and(|it| it.muted) {
            return; // told when the order comes again
        }
        self.look(name.clone());
        let events = self.state().events.clone();
        if let Some(events) = events {
            let done = OrderDone {
                result: Some(result),
                sealed,
                ..OrderDone::default()
            };
            let done = AgentEvent::Done(name, Box::new(done), self.now_ms(), Share::default());
            let _ = events.send(done).await;
        }
    }

    /// What takes its time of a drill, once for each order. Returns whether there is a result now.
    async fn drill(&self, name: &str, order: &Order) -> bool {
        let down = match &order.action {
            Some(Action::TakeDown(it)) => Some(it.seconds),
            Some(_) | None => None,
        };
        if down.is_none() && !matches!(&order.action, Some(Action::Measure(_))) {
            return true;
        }
        let begins = self.state().drills.insert(order.id.clone());
        if !begins {
            let state = self.state();
            let node = state.nodes.get(name);
            return node.is_some_and(|it| it.results.contains_key(&order.id));
        }
        match down {
            Some(seconds) => self.take_down(name, seconds).await,
            None => self.measure(name, &order.id).await,
        }
        true
    }

    async fn take_down(&self, name: &str, seconds: u32) {
        let turn = |down: bool| {
            let mut state = self.state();
            let others = state.nodes.values().filter(|it| it.down).count();
            if let Some(node) = state.nodes.get_mut(name) {
                node.down = down;
                let member = [&node.marks.init, &node.marks.prepared];
                node.etcd_started = !down && member.iter().any(|it| !it.is_empty());
            }
            others
        };
        assert_eq!(turn(true), 0, "one at a time");
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
        turn(false);
    }

    /// Speaks of answered writes again and again, until something has gone down and come back.
    async fn measure(&self, name: &str, order: &str) {
        if self.state().refused.contains("measure") {
            return;
        }
        let count = || {
            let state = self.state();
            state.done.iter().filter(|it| it.1 == "take-down").count()
        };
        let before = count();
        while count() == before {
            let events = self.state().events.clone();
            let progress = OrderProgress {
                id: order.to_owned(),
                ..OrderProgress::default()
            };
            let progress = AgentEvent::Progress(name.to_owned(), progress);
            if let Some(events) = events {
                let _ = events.send(progress).await;
            }
            let anybody_down = self.state().nodes.values().any(|it| it.down);
            self.state().measured_before_down |= !anybody_down;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    }

    fn effect(&self, name: &str, order: &Order) -> Option<(OrderResult, Vec<u8>)> {
        let action = order.action.clone()?;
        let now = self.now_ms();
        let now_unix = i64::try_from(now / 1_000).unwrap_or_default();
        let mut state = self.state();
        let node = state.nodes.get_mut(name)?;
        if node.dies_at == Some(action.kind()) {
            (node.alive, node.dies_at) = (false, None);
        }
        if !node.alive {
            return None;
        }
        if let Some(known) = node.results.get(&order.id) {
            return Some((known.clone(), Vec::new()));
        }
        let mut result = OrderResult {
            id: order.id.clone(),
            status: OrderStatus::Succeeded as i32,
            ..OrderResult::default()
        };
        let refuses = node.refuses;
        let mut sealed = Vec::new();
        if matches!(action, Action::ExportJoinMaterial(_)) {
            sealed.push(1);
        }
        let looks = matches!(action, Action::Preflight(_) | Action::TryPorts(_));
        if looks && node.peer_away > 0 {
            node.peer_away -= 1;
            let mut peer = "n9";
            if let Action::TryPorts(asked) = &action {
                peer = &asked.ports.first()?.node;
            }
            let what = format!("{peer} is not reachable");
            result.findings.push(Finding {
                name: format!("Reach-{peer}-2379"),
                severity: Severity::Fatal as i32,
                problem: Some(Problem::new("peer-unreachable", what)),
            });
        }
        if node.unfit && matches!(action, Action::Preflight(_)) {
            result.findings.push(Finding {
                name: "Port-2380".to_owned(),
                severity: Severity::Fatal as i32,
                problem: Some(Problem::new("port-in-use", "port 2380 is in use")),
            });
        }
        if let Action::Preflight(preflight) = &action {
            node.told_ahead_ms = preflight.clock_ahead_ms;
            result.findings.extend(preflight.told.iter().cloned());
        }
        if !result.findings.is_empty() || matches!(action, Action::TryPorts(_)) {
            return Some((result, sealed));
        }
        if let (Action::CheckStorage(_), Some(why)) = (&action, &state.storage) {
            result.status = OrderStatus::Failed as i32;
            result.problem = Some(Problem::new("storage-unhealthy", why));
            return Some((result, sealed));
        }
        if state.refused.contains(action.kind()) || refuses == Some(action.kind()) {
            result.status = OrderStatus::Refused as i32;
            result.problem = Some(Problem::new("refused-here", action.kind()));
            return Some((result, sealed));
        }
        if let Err(problem) = config::apply(&mut state, name, &action, order) {
            result.status = OrderStatus::Failed as i32;
            result.problem = Some(problem);
            return Some((result, sealed));
        }
        let lost = state.lost;
        let node = state.nodes.get_mut(name)?;
        if let Action::TakeSnapshot(a) = &action {
            result.snapshot = Some(SnapshotInfo {
                id: a.snapshot.clone(),
                ..SnapshotInfo::default()
            });
        }
        if let Action::Check(Check { voter: true }) = &action {
            result.findings.push(Finding {
                name: Self::VOTER.to_owned(),
                ..Finding::default()
            });
        }
        if let Action::Measure(_) = &action {
            result.measured = Some(Measured {
                writes: 100,
                lost,
                ..Measured::default()
            });
        }
        on_node(node, &action, order);
        on_certificate(node, &action, order);
        if matches!(
            action,
            Action::PrepareMember(_) | Action::CreateAuthority(_) | Action::RenewCertificates(_)
        ) {
            node.issued_unix = now_unix;
        }
        if let Action::TaintNode(TaintNode { name, .. }) | Action::UntaintNode(UntaintNode { name }) =
            &action
            && let Some(node) = state.nodes.get_mut(name)
        {
            node.tainted = matches!(action, Action::TaintNode(_));
        }
        if state.kubernetes {
            endpoint::change(&mut state, name, &action, order);
        }
        if let Action::DeleteNode(DeleteNode { name, .. }) = &action {
            state.objects.retain(|object| &object.name != name);
        }
        if let Err(problem) = etcd::change(&mut state, name, &action, order) {
            result.status = OrderStatus::Failed as i32;
            result.problem = Some(problem);
        }
        if let Action::AddMember(_) = &action {
            result.member_id = state.members.last().map_or(0, |it| it.id);
            state.added_ms = now;
        }
        // New certificates are seen to be of use, where they can be.
        if let Action::RenewCertificates(it) = &action
            && !it.without_quorum
            && !etcd_view(&state, name, now).is_some_and(|view| view.linearizable)
        {
            result.status = OrderStatus::Failed as i32;
            result.problem = Some(Problem::new("etcd-no-leader", "there is no quorum"));
        }
        let unsettled = |m: &&EtcdMember| m.learner || m.name.is_empty();
        let in_flight = state.members.iter().filter(unsettled).count();
        state.worst_in_flight = state.worst_in_flight.max(in_flight);
        state.done.push((name.to_owned(), action.kind().to_owned()));
        if let Some(node) = state.nodes.get_mut(name) {
            node.results.insert(order.id.clone(), result.clone());
        }
        Some((result, sealed))
    }
}

/// As an agent makes its first certificate, and as it changes it.
fn on_certificate(node: &mut Node, action: &Action, order: &Order) {
    let own = order
        .node
        .iter()
        .flat_map(|it| [it.name.clone(), it.address.clone()]);
    if let Action::CreateAuthority(_) | Action::PrepareMember(_) = action {
        let cluster = order.cluster.clone().unwrap_or_default();
        let endpoint = cluster.endpoint.map(|it| it.host);
        node.serving = own.chain(endpoint).chain(cluster.extra_names).collect();
    } else if let Action::SetServingNames(a) = action {
        // Agents keep the address of Kubernetes' own service.
        node.serving
            .retain(|name| !a.drop.contains(name) || name == "10.96.0.1");
        node.serving.extend(own.chain(a.names.iter().cloned()));
    }
}

fn on_node(node: &mut Node, action: &Action, order: &Order) {
    let cluster_id = order.cluster.as_ref().map(|c| c.id.clone());
    let cluster_id = cluster_id.unwrap_or_default();
    let marks = &mut node.marks;
    match action {
        Action::Preflight(a) => marks.preflight = a.digest.clone(),
        Action::Install(a) => {
            marks.images.clone_from(&a.images_digest);
            if !a.images_only {
                marks.install.clone_from(&a.digest);
            }
        }
        Action::CreateAuthority(a) => {
            (marks.cluster_id, marks.authority) = (cluster_id, a.digest.clone());
        }
        Action::PrepareMember(a) => {
            (marks.cluster_id, marks.prepared) = (cluster_id, a.digest.clone());
        }
        Action::FinishMember(a) => marks.finished = a.digest.clone(),
        Action::Init(a) => {
            marks.init = a.digest.clone();
            node.etcd_started = true;
        }
        Action::StartMember(_) => node.etcd_started = true,
        Action::StopServing(_) => node.etcd_started = false,
        Action::StopNode(_) => power(node, &cluster_id, false),
        Action::StartNode(_) => power(node, "", true),
        Action::JoinWorker(a) => {
            (marks.cluster_id, marks.worker) = (cluster_id, a.digest.clone());
        }
        Action::ApplyManifests(a) => marks.manifests.clone_from(&a.digest),
        Action::ConfigureNode(a) => {
            let named = a
                .target
                .iter()
                .map(|it| (it.name.clone(), a.digest.clone()));
            marks.configured_nodes.extend(named);
        }
        Action::DeleteNode(a) => drop(marks.configured_nodes.remove(&a.name)),
        Action::RecoverMember(_) => node.etcd_started = true,
        Action::Reset(a) => {
            if a.load_balancer {
                node.balancer = None;
                marks.load_balancer.clear();
            }
            node.etcd_started = false;
            node.marks = Marks {
                preflight: marks.preflight.clone(),
                install: marks.install.clone(),
                load_balancer: marks.load_balancer.clone(),
                ..Marks::default()
            };
        }
        Action::ConfigureLoadBalancer(a) => {
            marks.load_balancer.clone_from(&a.digest);
            node.balancer = Some(balancer(a));
        }
        Action::ExportJoinMaterial(_)
        | Action::AddMember(_)
        | Action::PromoteMember(_)
        | Action::RemoveMember(_)
        | Action::SignClient(_)
        | Action::Check(_)
        | Action::SetServingNames(_)
        | Action::ProbeEndpoint(_)
        | Action::SetClusterEndpoint(_)
        | Action::SetNodeEndpoint(_)
        | Action::RestartKubeProxy(_)
        | Action::RenewCertificates(_)
        | Action::DrainNode(_)
        | Action::HandOver(_)
        | Action::TakeSnapshot(_)
        | Action::SendSnapshot(_)
        | Action::TaintNode(_)
        | Action::UntaintNode(_)
        | Action::CheckStorage(_)
        | Action::TakeDown(_)
        | Action::Measure(_)
        | Action::ReplacePod(_)
        | Action::TryPorts(_)
        | Action::UploadConfig(_)
        | Action::ApproveServing(_) => {}
    }
}

/// As the agent: the mark last, which says whose services are kept down.
fn power(node: &mut Node, stopped: &str, on: bool) {
    if !node.marks.init.is_empty() || !node.marks.prepared.is_empty() {
        node.etcd_started = on;
    }
    if let Some(balancer) = &mut node.balancer {
        balancer.running = on;
    }
    node.marks.stopped = stopped.to_owned();
}

fn balancer(action: &ConfigureLoadBalancer) -> LoadBalancerView {
    let backends = action.frontends.iter().flat_map(|frontend| {
        frontend.backends.iter().map(|backend| BackendState {
            frontend: frontend.name.clone(),
            name: backend.name.clone(),
            up: true,
            detail: String::new(),
        })
    });
    LoadBalancerView {
        running: true,
        digest: action.digest.clone(),
        backends: backends.collect(),
        problem: None,
        frontends: Vec::new(),
    }
}

//! Removes and replaces the machines that have volumes. The owner gives data up only when a refusal names it.

use super::Owner;
use super::calls::Answer;
use crate::cluster::address_of;
use crate::goals::{Goal, NodeState};
use crate::interventions::prepare;
use crate::requests::WHO;
use quorate_proto::v1::{Code, OperationState, Problem, RemovalRequest};

impl Owner {
    /// One worker stays.
    pub(super) async fn remove(&mut self, is_dead: bool) {
        let workers = self.cluster.named('w');
        if workers.len() > 1 {
            let node = self.choose(&workers);
            self.leave(node, is_dead, None).await;
        }
    }

    pub(super) async fn replace(&mut self, is_dead: bool) {
        let mut nodes = self.hosts();
        nodes.retain(|name| *name != self.cluster.endpoint);
        if let Some(successor) = self.spares.pop() {
            let node = self.choose(&nodes);
            self.leave(node, is_dead, Some(successor)).await;
        }
    }

    /// The nodes that run the workloads.
    pub(super) fn hosts(&self) -> Vec<String> {
        let workers = Some(self.cluster.named('w')).filter(|it| !it.is_empty());
        workers.unwrap_or_else(|| self.cluster.members())
    }

    /// Usually a node that has directories.
    fn choose(&mut self, nodes: &[String]) -> String {
        let mut busy = nodes.to_vec();
        busy.retain(|name| {
            self.world
                .machine(name, |it| !it.volumes.directories.is_empty())
        });
        let busy = self
            .random
            .pick_any(&busy)
            .filter(|_| self.random.chance(850));
        busy.unwrap_or_else(|| self.random.pick(nodes)).clone()
    }

    async fn leave(&mut self, node: String, is_dead: bool, successor: Option<String>) {
        let mut request = RemovalRequest {
            node: node.clone(),
            dead: is_dead,
            replace: successor.is_some(),
            successor: successor.clone().unwrap_or_default(),
            address: successor.as_deref().map(address_of).unwrap_or_default(),
            ..RemovalRequest::default()
        };
        let goal = Goal::Leave {
            node: node.clone(),
            state: if is_dead {
                NodeState::Dead
            } else {
                NodeState::Living
            },
            successor,
        };
        prepare(&self.world, &goal).await;
        // The coordinator has not heard of this yet when it admits the removal.
        match self.random.between(0, 5) {
            0 => self.create(2),
            1 => self.delete(),
            _ => {}
        }
        while self.await_record(|_| true).await.spec.node(&node).is_some() {
            let sent = request.clone();
            let removal =
                async |engine: &quorate_engine::Engine| engine.remove_node(WHO, sent).await;
            let answer = self.operate(!is_dead, removal).await;
            // A removal that may have gone too far outlasts its operation, and keeps its holds until it is continued.
            let record = self.await_record(|_| true).await;
            let is_undone = record.active.removal().is_none() && record.spec.node(&node).is_some();
            match answer {
                Answer::Refused(problem) if problem.code == Code::RefusedVolume => {
                    self.give_up(&mut request, &problem);
                }
                Answer::Ended(OperationState::Cancelled) if is_undone => {
                    self.count("a removal is cancelled, and the node's pods return");
                    self.await_releases().await;
                    self.meet(Goal::Uncordon(node.clone())).await;
                    self.world.sleep(2_000, 6_000).await;
                }
                Answer::Ended(_) | Answer::Refused(_) | Answer::NothingToDo | Answer::Lost => {}
            }
        }
        self.count(
            match (request.lose_volumes.is_empty(), request.replace && !is_dead) {
                (true, true) => "a living node is replaced, and no data is given up",
                (true, false) => "a node leaves without volumes",
                (false, _) => "a node leaves with data that is given up",
            },
        );
        goal.change(&mut self.cluster);
        // The successor may have yet to join.
        self.meet(Goal::Apply).await;
        self.await_deletions().await;
    }

    /// Names the claims that the refusal advises.
    fn give_up(&mut self, request: &mut RemovalRequest, refusal: &Problem) {
        let advice = refusal.next.split("--lose-volume ").nth(1);
        let names = advice.and_then(|it| it.lines().next()).unwrap_or_default();
        for name in names.split(',') {
            self.world.lock().model.volumes.ledger.give_up(name);
            request.lose_volumes.push(name.to_owned());
        }
    }
}

//! Steps that need something of members before their own order can be made: join material, or what members see of a newcomer. They count
//! as running meanwhile, in memory only. All that a round decides on wait here for their turn: a round costs as much as the cluster is
//! large, so none is made only to let the next few in.

use super::carry::{Carrier, ORDERS_TOGETHER};
use super::cluster::{ClusterLoop, LoopEvent};
use super::history::{self, Step};
use super::newcomer::Twins;
use super::shared::Shared;
use super::view::View;
use crate::store::Transaction;
use quorate_planner::facts::Running;
use quorate_planner::intent::NodeName;
use quorate_planner::step::SideStep;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ExportJoinMaterial, Finding, OrderDone, OrderStatus, Problem};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Questions that members have at a time: their agents take a few dozen, and have more to do.
pub(super) const ASKED_AT_ONCE: u32 = 16;
/// Beyond an order's own time: the way there and back.
pub(super) const ANSWER_MARGIN: Duration = Duration::from_secs(5);
/// After that the member that was chosen may be the reason for the wait.
const TURN_WITHIN: Duration = Duration::from_secs(30);
/// Minting join material is a file read, or one API call.
const EXPORT_SECONDS: u32 = 30;

/// What members gave for a step.
#[derive(Default)]
pub struct Given {
    pub sealed: Vec<u8>,
    pub findings: Vec<Finding>,
}

impl fmt::Debug for Given {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Given")
            .field("findings", &self.findings)
            .finish_non_exhaustive()
    }
}

/// None: nobody was asked, and a round decides anew.
pub type SetUp = (SideStep, Option<Result<Given, Problem>>);

impl Carrier<'_> {
    /// First the material from a member; the order itself follows when it has come.
    pub(super) fn export(&mut self, step: &SideStep, from: &NodeName, member: bool) {
        let action = Action::ExportJoinMaterial(ExportJoinMaterial {
            for_node: step.nodes().1.0.clone(),
            member,
        });
        let order = self.ground(|ground| ground.order(&from.0, EXPORT_SECONDS, action));
        let (shared, from) = (Arc::clone(&self.state.shared), from.0.clone());
        self.state.set_up(vec![step.clone()], 1, async move {
            let patience = Duration::from_secs(EXPORT_SECONDS.into()) + ANSWER_MARGIN;
            vec![shared.ask(&from, order, patience).await.and_then(material)]
        });
    }
}

impl ClusterLoop {
    /// `ask` runs once so many of the [`ASKED_AT_ONCE`] turns are free, and has one answer for each step.
    pub(super) fn set_up(
        &mut self,
        steps: Vec<SideStep>,
        turns: u32,
        ask: impl Future<Output = Vec<Result<Given, Problem>>> + Send + 'static,
    ) {
        self.setting_up.extend(steps.iter().map(|step| {
            let (_, node) = step.nodes();
            Running {
                on: node.clone(),
                kind: step.kind(),
                subject: node.clone(),
            }
        }));
        let (asking, inbox) = (Arc::clone(&self.asking), self.inbox.clone());
        let shared = Arc::clone(&self.shared);
        let (cluster, operation) = (self.cluster.clone(), self.operation.clone());
        self.shared.spawn(async move {
            let turn = tokio::time::timeout(TURN_WITHIN, asking.acquire_many(turns)).await;
            let answers = match turn.is_ok() && goes_on(&shared, &cluster) == Some(operation) {
                true => ask.await,
                false => Vec::new(),
            };
            let mut answers = answers.into_iter();
            let set_up = steps.into_iter().map(|it| (it, answers.next())).collect();
            let _ = inbox.send(LoopEvent::SetUp(set_up)).await;
        });
    }

    /// The orders whose answers have come: a look is as long as the cluster is large, so they begin together.
    pub(super) async fn begin_set_up(&mut self) -> Result<(), Problem> {
        let mut came = std::mem::take(&mut self.given);
        if came.is_empty() {
            return Ok(());
        }
        // A node that is being set up is busy, and so has one such step.
        let nodes: BTreeSet<&NodeName> = came.iter().map(|(step, _)| step.nodes().1).collect();
        self.setting_up.retain(|run| !nodes.contains(&run.subject));
        // Of an operation that was cancelled meanwhile nothing begins.
        let Some(view) = self.look()?.filter(|view| view.begins()) else {
            return Ok(());
        };
        let twins = Twins::among(&view.agents);
        for some in came.chunks_mut(ORDERS_TOGETHER) {
            self.begin_given(&view, &twins, some).await?;
        }
        Ok(())
    }

    async fn begin_given(
        &mut self,
        view: &View,
        twins: &Twins<'_>,
        came: &mut [SetUp],
    ) -> Result<(), Problem> {
        let mut orders = Vec::new();
        let mut sealed = Vec::new();
        let mut failed = Vec::new();
        for (step, given) in came {
            let (_, subject) = step.nodes();
            let given = match given {
                None => continue,
                Some(Ok(given)) => std::mem::take(given),
                Some(Err(problem)) => {
                    self.say(view, &subject.0, &format!("no join material: {problem}"));
                    self.trouble(step.kind(), subject, problem.to_string(), view.now);
                    let (operation, problem) = (view.operation.as_ref(), problem.clone());
                    failed.push(Step::failed(
                        operation,
                        step.kind(),
                        &subject.0,
                        problem,
                        view.now,
                    ));
                    continue;
                }
            };
            let carrier = Carrier::new(self, view);
            let Some(action) = carrier.ground(|ground| ground.side(step)) else {
                continue;
            };
            let mut record = carrier.record(step.kind(), subject, subject, action);
            twins.tell(&mut record.order, subject, given.findings);
            orders.push(Arc::new(record));
            sealed.push(given.sealed);
        }
        let transaction = history::record(&self.shared.store, Transaction::new(), failed);
        self.write_orders(view, &orders, transaction).await?;
        for (record, sealed) in orders.iter().zip(sealed) {
            self.send(&record.on, &record.order, sealed);
        }
        Ok(())
    }
}

/// The operation under way, unless it was cancelled.
fn goes_on(shared: &Shared, cluster: &str) -> Option<String> {
    let wish = shared.wish(cluster).ok()??;
    shared.goes_on(&wish.record).ok()?
}

fn material(done: OrderDone) -> Result<Given, Problem> {
    let OrderDone { result, sealed, .. } = done;
    let result = result.unwrap_or_default();
    match result.status() {
        OrderStatus::Succeeded => Ok(Given {
            sealed,
            findings: result.findings,
        }),
        OrderStatus::Unspecified
        | OrderStatus::Failed
        | OrderStatus::Refused
        | OrderStatus::Interrupted => Err(result.problem.unwrap_or_default()),
    }
}

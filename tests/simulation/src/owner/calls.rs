//! Starts operations on a coordinator that may die, injects the faults that accompany them, and cancels some.

use super::Owner;
use crate::cluster::NAME;
use crate::requests::WHO;
use crate::{POLL, faults};
use quorate_engine::Engine;
use quorate_proto::v1::{ApplyResponse, CancelOperationRequest, OperationState, Problem};
use quorate_state::ClusterRecord;
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(2);

pub enum Answer {
    Ended(OperationState),
    NothingToDo,
    Refused(Problem),
    /// The operation may have run all the same.
    Lost,
}

impl Owner {
    /// `None` if the coordinator is down or dies.
    pub(super) async fn ask<T>(
        &self,
        request: impl AsyncFnOnce(&Engine) -> Result<T, Problem>,
    ) -> Option<Result<T, Problem>> {
        let coordinator = self.operator.coordinators.active()?;
        let mut restarts = coordinator.site().run.subscribe();
        let engine = coordinator.engine()?;
        let answer = tokio::select! {
            biased;
            _ = restarts.changed() => return None,
            answer = request(&engine) => answer,
        };
        Some(answer.inspect_err(|problem| self.world.trace(&format!("refused: {problem}"))))
    }

    /// Returns once no operation runs.
    pub(super) async fn operate(
        &mut self,
        may_cancel: bool,
        request: impl AsyncFnOnce(&Engine) -> Result<ApplyResponse, Problem>,
    ) -> Answer {
        let answer = match self.ask(request).await {
            Some(Ok(started)) if started.nothing_to_do => Answer::NothingToDo,
            Some(Ok(started)) => self.follow(started.operation, may_cancel).await,
            Some(Err(problem)) => Answer::Refused(problem),
            None => Answer::Lost,
        };
        tokio::time::sleep(PAUSE).await;
        self.await_record(|record| record.operation.is_none()).await;
        answer
    }

    async fn follow(&mut self, id: String, may_cancel: bool) -> Answer {
        let world = &self.world;
        let coordinators = &self.operator.coordinators;
        let faults = faults::during_operation(Arc::clone(world), Arc::clone(coordinators), true);
        tokio::spawn(faults);
        tokio::spawn(faults::during_transfer(
            Arc::clone(world),
            Arc::clone(coordinators),
        ));
        let cancels = may_cancel && world.lock().fault_occurs(300);
        let mut delay_ms = cancels.then(|| self.random.between(0, 6_000));
        let mut cancel_ms = None;
        loop {
            tokio::time::sleep(POLL).await;
            let now_ms = world.now_ms();
            if let Some(delay_ms) =
                delay_ms.take_if(|_| world.lock().model.kubernetes.storage.has_holds())
            {
                cancel_ms = Some(now_ms + delay_ms);
            }
            if cancel_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
                world.fault("an operation on volumes is cancelled", "");
                let request = CancelOperationRequest { id: id.clone() };
                self.ask(async |engine| engine.cancel_operation(WHO, request).await)
                    .await;
            }
            let record = coordinators.engine().map(|it| it.shared.operation(&id));
            if let Some(Ok(Some(record))) = record
                && record.finished_ms != 0
            {
                let state = record.state;
                let problem = record.problem;
                world.trace(&format!("operation {id}: {state} {problem:?}"));
                return Answer::Ended(state);
            }
        }
    }

    /// Waits until a coordinator runs whose record of the cluster fits.
    pub(super) async fn await_record(
        &self,
        fits: impl Fn(&ClusterRecord) -> bool,
    ) -> ClusterRecord {
        loop {
            let engine = self.operator.coordinators.engine();
            let record = engine.and_then(|engine| engine.shared.cluster(NAME).ok().flatten());
            match record.filter(&fits) {
                Some(record) => return record,
                None => tokio::time::sleep(POLL).await,
            }
        }
    }

    pub(super) async fn await_releases(&self) {
        self.until(|state| !state.model.kubernetes.storage.has_holds())
            .await;
    }
}

//! The steps shared by commands that start an operation: show the plan, confirm, start, and watch.
//!
//! A cluster runs one operation at a time, and the coordinator refuses others instead of queueing them. Some commands
//! therefore wait for the running operation and retry. A user who interrupts that wait has requested nothing.

use crate::args::{ChangeArgs, DryRunArgs, Format, WatchArgs};
use crate::confirm;
use crate::connect::{Api, Client, LONG, Method};
use crate::exit::{self, Exit};
use crate::failure::{Failure, Outcome};
use crate::output::show;
use crate::render::Show;
use crate::render::operations::is_finished;
use crate::watch::{self, Audience, Detach, Watcher};
use quorate_proto::v1::{ApplyResponse, Code, ListOperationsRequest, OperationInfo, Problem};
use quorate_text::clean;
use std::time::Duration;
use tokio::time::Instant;

/// The wait without `--timeout`. The coordinator fails a stalled operation within a day.
pub const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

pub struct Change<'a> {
    api: &'a Api<'a>,
    args: ChangeArgs,
    /// The format of the plan, if nothing is to be started.
    pub dry_run: Option<Format>,
    pub audience: Audience,
    /// What is left of `--timeout`, which covers both waiting and watching.
    remaining: Duration,
    /// The Ctrl-C handler, once it is installed.
    detach: Option<Detach>,
    /// The last refusal said that the cluster was busy, but no operation was running.
    idle: bool,
}

impl<'a> Change<'a> {
    pub fn new(api: &'a Api<'a>, args: ChangeArgs) -> Self {
        Change {
            api,
            args,
            dry_run: None,
            audience: Audience::Operator,
            remaining: args.watch.timeout.unwrap_or(MAX_WAIT),
            detach: None,
            idle: false,
        }
    }

    pub fn planned(api: &'a Api<'a>, args: &DryRunArgs) -> Self {
        Change {
            dry_run: args.dry_run(),
            ..Change::new(api, args.change)
        }
    }

    /// Whether the command follows the operation to its end.
    pub fn waits(&self) -> bool {
        !self.args.no_wait
    }

    /// Prints what is about to happen. `--quiet` hides it only together with `--yes`, because a prompt needs it.
    pub fn present(&self, text: &str) {
        if self.args.yes {
            self.api.streams.note(text.trim_end());
        } else {
            self.api.streams.alert(text.trim_end());
        }
    }

    /// Prints a plan. The command ends here if this is a dry run or the plan is refused.
    pub fn present_plan(&self, plan: &impl Show, refusals: &[Problem]) -> Outcome<()> {
        let streams = self.api.streams;
        let refused = exit::refused(refusals);
        if let Some(format) = self.dry_run {
            show(streams, format, plan)?;
            return Err(Failure::silent(refused.unwrap_or(Exit::Ok)));
        }
        let text = plan.table(&streams.err_style());
        if let Some(exit) = refused {
            streams.alert(text.trim_end());
            return Err(Failure::silent(exit));
        }
        self.present(&text);
        Ok(())
    }

    pub fn confirm(&self, question: &str) -> Outcome<()> {
        confirm::yes(self.api.streams, &format!("\n{question}"), self.args.yes)
    }

    pub fn confirm_typed(&self, warning: &str, name: &str) -> Outcome<()> {
        confirm::typed(
            self.api.streams,
            &format!("\n{warning}"),
            name,
            self.args.yes,
        )
    }

    /// Starts the operation and watches it. Fails if the cluster is busy.
    pub async fn run<R>(
        mut self,
        method: impl Method<R, ApplyResponse>,
        request: R,
    ) -> Outcome<Exit> {
        let response = self.start(LONG, method, request).await?;
        self.follow(response).await
    }

    /// Like [`Self::run`], but waits and retries while the cluster is busy. For requests without a plan.
    pub async fn run_when_idle<R: Clone>(
        mut self,
        method: impl Method<R, ApplyResponse>,
        request: R,
    ) -> Outcome<Exit> {
        loop {
            match self.start(LONG, method, request.clone()).await {
                Err(failure) if self.wait_if_busy(&failure.problems).await? => {}
                response => return self.follow(response?).await,
            }
        }
    }

    /// Sends the request. From here on, Ctrl-C detaches from the operation instead of terminating the process.
    pub async fn start<R>(
        &mut self,
        limit: Duration,
        method: impl Method<R, ApplyResponse>,
        request: R,
    ) -> Outcome<ApplyResponse> {
        self.detach.get_or_insert_with(watch::interrupt);
        self.api.within(limit, method, request).await
    }

    /// Whether to plan again, because another operation started first and has now finished. Only with `--yes`: a user
    /// who confirmed the outdated plan gets the error instead.
    pub async fn should_replan(&mut self, response: &Outcome<ApplyResponse>) -> Outcome<bool> {
        match response {
            Err(failure) if self.args.yes => self.wait_if_busy(&failure.problems).await,
            Err(_) | Ok(_) => Ok(false),
        }
    }

    /// Waits for the running operation if it is the only reason for the refusals, and returns whether to retry. It does
    /// not wait for an operation that failed halfway, because only an operator can resolve that.
    pub async fn wait_if_busy(&mut self, refusals: &[Problem]) -> Outcome<bool> {
        let is_busy = |refusal: &Problem| refusal.code == Code::RefusedBusy;
        let waits = !self.args.no_wait && self.dry_run.is_none() && refusals.iter().all(is_busy);
        let Some(first) = refusals.first().filter(|_| waits) else {
            return Ok(false);
        };
        let request = ListOperationsRequest {};
        let list = self.api.call(Client::list_operations, request).await?;
        let blocks = |it: &OperationInfo| {
            !is_finished(it) && it.cluster == first.r#where && !it.kind.starts_with("coordinator-")
        };
        let Some(operation) = list.operations.into_iter().find(blocks) else {
            // The operation may have finished since the refusal, so retry once.
            return Ok(!std::mem::replace(&mut self.idle, true));
        };
        self.idle = false;
        self.wait_for(operation).await
    }

    async fn wait_for(&mut self, operation: OperationInfo) -> Outcome<bool> {
        self.api.streams.note(format!(
            "waiting for operation {} ({} of {})",
            clean(&operation.id),
            clean(&operation.kind),
            clean(&operation.cluster)
        ));
        let started = Instant::now();
        let detach = match &self.detach {
            Some(_) => watch::interrupt(),
            None => watch::never(),
        };
        let args = WatchArgs {
            timeout: Some(self.remaining),
            ..self.args.watch
        };
        let watcher = Watcher::new(self.api, &operation.id, args);
        let finished = watcher.wait_silently(detach).await?;
        self.remaining = self.remaining.saturating_sub(started.elapsed());
        if !finished {
            self.api
                .streams
                .note("stopped waiting; nothing was changed");
        }
        Ok(finished)
    }

    /// Watches the started operation for the rest of the timeout, or prints its ID with `--no-wait`.
    pub async fn follow(self, response: ApplyResponse) -> Outcome<Exit> {
        let streams = self.api.streams;
        if response.nothing_to_do {
            streams.note("Nothing to do.");
            return Ok(Exit::Ok);
        }
        if self.args.no_wait {
            let id = clean(&response.operation);
            streams.print(&format!("{id}\n"))?;
            streams.note(format!("To watch it, run: quorate operation watch {id}"));
            return Ok(Exit::Ok);
        }
        let mut args = self.args.watch;
        args.timeout = args.timeout.map(|_| self.remaining);
        let detach = self.detach.unwrap_or_else(watch::interrupt);
        let mut watcher = Watcher::new(self.api, &response.operation, args);
        watcher.audience = self.audience;
        watcher.until_finished(detach).await
    }
}

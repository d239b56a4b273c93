//! The steps shared by commands that start an operation: show the plan, confirm, start, and watch.
//!
//! A cluster runs one operation at a time, and the coordinator refuses others instead of queueing them. Some commands
//! therefore wait for the running operation and retry. A user who interrupts that wait has requested nothing.

use crate::cli::args::{ChangeArgs, Format, WatchArgs};
use crate::cli::confirm;
use crate::cli::connect::{Client, LONG, SHORT, call};
use crate::cli::exit::{self, Exit};
use crate::cli::failure::Outcome;
use crate::cli::output::show;
use crate::cli::render::Show;
use crate::cli::render::operations::is_finished;
use crate::cli::streams::Streams;
use crate::cli::watch::{self, Detach, Watcher};
use crate::context_file::ContextFile;
use crate::text::clean;
use quorate_proto::v1::{ApplyResponse, Code, ListOperationsRequest, OperationInfo, Problem};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Response, Status};

/// The wait without `--timeout`. The coordinator fails a stalled operation within a day.
pub const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

type Started = Result<Response<ApplyResponse>, Status>;

pub struct Change<'a> {
    streams: &'a Streams,
    context: &'a ContextFile,
    client: Client,
    args: &'a ChangeArgs,
    /// What is left of `--timeout`, which covers both waiting and watching.
    remaining: Duration,
    /// The Ctrl-C handler, once it is installed.
    detach: Option<Detach>,
    /// The last refusal said that the cluster was busy, but no operation was running.
    idle: bool,
}

impl<'a> Change<'a> {
    pub fn new(
        streams: &'a Streams,
        context: &'a ContextFile,
        client: &Client,
        args: &'a ChangeArgs,
    ) -> Self {
        Change {
            streams,
            context,
            client: client.clone(),
            args,
            remaining: args.watch.timeout.unwrap_or(MAX_WAIT),
            detach: None,
            idle: false,
        }
    }

    /// Prints what is about to happen. `--quiet` hides it only together with `--yes`, because a prompt needs it.
    pub fn present(&self, text: &str) {
        if self.args.yes {
            self.streams.note(text.trim_end());
        } else {
            self.streams.alert(text.trim_end());
        }
    }

    /// Prints a plan. Returns an exit code if the command ends here, because this is a dry run or the plan is refused.
    pub fn present_plan(
        &self,
        plan: &impl Show,
        refusals: &[Problem],
        dry_run: Option<Format>,
    ) -> Outcome<Option<Exit>> {
        let refused = refused(refusals);
        if let Some(format) = dry_run {
            show(self.streams, format, plan)?;
            return Ok(Some(refused.unwrap_or(Exit::Ok)));
        }
        let text = plan.table(&self.streams.err_style());
        match refused {
            Some(_) => self.streams.alert(text.trim_end()),
            None => self.present(&text),
        }
        Ok(refused)
    }

    pub fn confirm(&self, question: &str) -> Outcome<()> {
        confirm::yes(self.streams, &format!("\n{question}"), self.args.yes)
    }

    pub fn confirm_typed(&self, warning: &str, name: &str) -> Outcome<()> {
        confirm::typed(self.streams, &format!("\n{warning}"), name, self.args.yes)
    }

    /// Starts the operation and watches it. Fails if the cluster is busy.
    pub async fn run(mut self, request: impl Future<Output = Started>) -> Outcome<Exit> {
        let response = self.start(LONG, request).await?;
        self.follow(response).await
    }

    /// Like [`Self::run`], but waits and retries while the cluster is busy. For requests without a plan.
    pub async fn run_when_idle(
        mut self,
        mut request: impl AsyncFnMut() -> Started,
    ) -> Outcome<Exit> {
        loop {
            match self.start(LONG, request()).await {
                Err(failure) if self.wait_if_busy(&failure.problems).await? => {}
                response => return self.follow(response?).await,
            }
        }
    }

    /// Sends the request. From here on, Ctrl-C detaches from the operation instead of terminating the process.
    pub async fn start(
        &mut self,
        limit: Duration,
        request: impl Future<Output = Started>,
    ) -> Outcome<ApplyResponse> {
        self.detach.get_or_insert_with(watch::interrupt);
        call(self.context, limit, request).await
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
        let waits = !self.args.no_wait && refusals.iter().all(|it| it.code == Code::RefusedBusy);
        let Some(first) = refusals.first().filter(|_| waits) else {
            return Ok(false);
        };
        let list = self.client.list_operations(ListOperationsRequest {});
        let list = call(self.context, SHORT, list).await?;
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
        self.streams.note(format!(
            "waiting for operation {} ({} of {})",
            clean(&operation.id),
            clean(&operation.kind),
            clean(&operation.cluster)
        ));
        let started = Instant::now();
        let follow = Watcher {
            streams: self.streams,
            context: self.context,
            client: self.client.clone(),
            id: operation.id,
            args: WatchArgs {
                timeout: Some(self.remaining),
                progress: self.args.watch.progress,
            },
            detach: match &self.detach {
                Some(_) => watch::interrupt(),
                None => Box::pin(std::future::pending()),
            },
        };
        let finished = follow.wait_silently().await?;
        self.remaining = self.remaining.saturating_sub(started.elapsed());
        if !finished {
            self.streams.note("stopped waiting; nothing was changed");
        }
        Ok(finished)
    }

    /// Watches the started operation for the rest of the timeout, or prints its ID with `--no-wait`.
    pub async fn follow(self, response: ApplyResponse) -> Outcome<Exit> {
        let streams = self.streams;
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
        let follow = Watcher {
            streams,
            context: self.context,
            client: self.client,
            id: response.operation,
            args: WatchArgs {
                timeout: self.args.watch.timeout.map(|_| self.remaining),
                progress: self.args.watch.progress,
            },
            detach: self.detach.unwrap_or_else(watch::interrupt),
        };
        follow.until_finished().await
    }
}

/// The exit code of a plan that a safety rule refuses or that is invalid.
pub fn refused(refusals: &[Problem]) -> Option<Exit> {
    if refusals.is_empty() {
        None
    } else if refusals.iter().any(exit::is_quorum_loss) {
        Some(Exit::Quorum)
    } else if refusals.iter().any(exit::is_refusal) {
        Some(Exit::Refused)
    } else {
        Some(Exit::Failure)
    }
}

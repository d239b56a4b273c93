//! Watches an operation until it finishes, the timeout expires or the user presses Ctrl-C, and reconnects if the
//! coordinator restarts. The operation continues in every case.

mod activity_lines;
mod changes;
mod lines;
mod rows;
pub mod status;
mod status_cache;
mod summary;
mod view;

use super::args::WatchArgs;
use super::connect::{Client, failed};
use super::exit::{self, Exit};
use super::failure::{Failure, Outcome};
use super::render::operations::{is_finished, result_line, succeeded};
use super::streams::Streams;
use crate::context_file::ContextFile;
use crate::text::clean;
use quorate_proto::v1::{Code, OperationInfo, Problem, WatchOperationRequest};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::Status;
use view::View;

/// A coordinator restarts well within this time.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay between reconnection attempts.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// The timeout if the user set none.
const FOREVER: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Resolves when the user wants to detach.
pub type Detach = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Installs a Ctrl-C handler. Until this call, Ctrl-C terminates the process.
pub fn interrupt() -> Detach {
    match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt()) {
        Ok(mut signal) => Box::pin(async move {
            signal.recv().await;
        }),
        Err(_) => Box::pin(std::future::pending()),
    }
}

pub struct Watcher<'a> {
    pub streams: &'a Streams,
    pub context: &'a ContextFile,
    pub client: Client,
    pub id: String,
    pub args: WatchArgs,
    pub detach: Detach,
}

/// Why a watch attempt ended.
enum Stop {
    Finished(Box<OperationInfo>),
    /// The stream ended or broke before the operation did.
    Broken(Option<Status>),
    Detached,
    TimedOut,
}

impl Watcher<'_> {
    pub async fn until_finished(mut self) -> Outcome<Exit> {
        let view = View::new(self.streams, self.args.progress);

        match self.watch(view).await? {
            Stop::Finished(operation) => Ok(self.report(&operation)),
            Stop::TimedOut => {
                let failure = Problem::new(
                    Code::TimeUp,
                    "timed out waiting for the operation, which is still running",
                );
                Err(Failure::new(
                    Exit::StillRunning,
                    failure.next(self.watch_command()),
                ))
            }
            Stop::Detached | Stop::Broken(_) => {
                self.streams.alert(&format!(
                    "Detached. The operation is still running: {}",
                    self.watch_command()
                ));
                Ok(Exit::StillRunning)
            }
        }
    }

    /// Shows only the progress, for a caller that reports the outcome itself.
    pub async fn show_progress(mut self) -> Outcome<()> {
        let mut view = View::new(self.streams, self.args.progress);
        view.hides_failures = true;
        self.watch(view).await.map(drop)
    }

    /// Waits without showing progress. Returns false on a timeout or Ctrl-C.
    pub async fn wait_silently(mut self) -> Outcome<bool> {
        let view = View::silent(self.streams);

        let stop = self.watch(view).await?;
        Ok(matches!(stop, Stop::Finished(_)))
    }

    async fn watch(&mut self, mut view: View<'_>) -> Outcome<Stop> {
        let deadline = Instant::now() + self.args.timeout.unwrap_or(FOREVER);
        let mut give_up = Instant::now() + RECONNECT_TIMEOUT;
        loop {
            let before = view.events();
            let stop = self.attempt(&mut view, deadline).await?;
            let Stop::Broken(status) = stop else {
                return Ok(stop);
            };
            if view.events() > before {
                give_up = Instant::now() + RECONNECT_TIMEOUT;
            }
            let failure = match &status {
                Some(status) => failed(status, self.context).await,
                None => ended_early(),
            };
            // A retry would get the same error.
            if failure.exit != Exit::Unreachable {
                return Err(failure);
            }
            let retry_at = Instant::now() + RECONNECT_DELAY;
            if retry_at > give_up {
                return Err(self.lost(failure));
            }
            view.note("lost connection to the coordinator; reconnecting");
            tokio::select! {
                () = sleep_until(retry_at) => {}
                () = sleep_until(deadline) => return Ok(Stop::TimedOut),
                () = &mut self.detach => return Ok(Stop::Detached),
            }
        }
    }

    async fn attempt(&mut self, view: &mut View<'_>, deadline: Instant) -> Outcome<Stop> {
        let request = WatchOperationRequest {
            id: self.id.clone(),
            changes: true,
        };
        let mut client = self.client.clone();
        let opened = tokio::select! {
            opened = client.watch_operation(request) => opened,
            () = sleep_until(deadline) => return Ok(Stop::TimedOut),
            () = &mut self.detach => return Ok(Stop::Detached),
        };
        let mut events = match opened {
            Ok(response) => response.into_inner(),
            Err(status) => return Ok(Stop::Broken(Some(status))),
        };
        loop {
            let next = tokio::select! {
                next = events.message() => next,
                () = sleep_until(deadline) => return Ok(Stop::TimedOut),
                () = &mut self.detach => return Ok(Stop::Detached),
            };
            match next {
                Ok(Some(event)) => {
                    view.show(&event)?;
                    if let Some(operation) = event.operation.filter(is_finished) {
                        return Ok(Stop::Finished(Box::new(operation)));
                    }
                }
                Ok(None) => return Ok(Stop::Broken(None)),
                Err(status) => return Ok(Stop::Broken(Some(status))),
            }
        }
    }

    fn lost(&self, mut failure: Failure) -> Failure {
        let lost = Problem::new(
            Code::WatchLost,
            "stopped watching; the operation may still be running",
        );
        failure.problems.push(lost.next(self.watch_command()));
        failure
    }

    fn report(&self, operation: &OperationInfo) -> Exit {
        let text = result_line(operation, &self.streams.err_style());
        if succeeded(operation) {
            self.streams.note(text.trim_end());
            return Exit::Ok;
        }
        self.streams.alert(text.trim_end());
        self.streams.note(next_commands(operation));
        match &operation.problem {
            Some(problem) if exit::is_refusal(problem) => Exit::Refused,
            Some(_) | None => Exit::Failure,
        }
    }

    fn watch_command(&self) -> String {
        format!("quorate operation watch {}", clean(&self.id))
    }
}

/// The commands that help to diagnose a failed operation.
fn next_commands(operation: &OperationInfo) -> String {
    let node = operation.problem_nodes.first().map(String::as_str);
    let (id, cluster) = (clean(&operation.id), clean(&operation.cluster));
    if operation.cluster == quorate_proto::coordinators::CLUSTER {
        return format!(
            "Steps and failed attempts: quorate operation show {id}\nCoordinators:              quorate coordinator list"
        );
    }
    format!(
        "Steps and failed attempts: quorate operation show {id}\n\
         Node logs:                 quorate logs {} [COMPONENT]\n\
         Cluster status:            quorate status {cluster}; quorate check {cluster}",
        clean(node.unwrap_or("NODE"))
    )
}

fn ended_early() -> Failure {
    let what = "the coordinator keeps closing the watch before the operation finishes";
    Failure::new(Exit::Unreachable, Problem::new(Code::WatchEnded, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_suggests_steps_and_node_logs() {
        let operation = OperationInfo {
            problem_nodes: vec!["cp2".into(), "cp3".into()],
            ..crate::cli::fixtures::operation("failed")
        };
        let text = next_commands(&operation);
        assert!(text.contains("quorate operation show 01k9\n"), "{text}");
        assert!(text.contains("quorate logs cp2 [COMPONENT]\n"), "{text}");
    }
}

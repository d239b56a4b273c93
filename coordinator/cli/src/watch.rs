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

use super::args::{ProgressMode, WatchArgs};
use super::connect::{Api, Client};
use super::exit::{self, Exit};
use super::failure::{Failure, Outcome};
use super::render::operations::{is_finished, result_line, succeeded};
use quorate_proto::v1::{Code, OperationInfo, Problem, WatchOperationRequest};
use quorate_text::clean;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, sleep};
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
        Err(_) => never(),
    }
}

pub fn never() -> Detach {
    Box::pin(std::future::pending())
}

/// Who reads a plan and its progress.
#[derive(Clone, Copy, PartialEq)]
pub enum Audience {
    Operator,
    /// Someone who runs a vendor's installer, and knows neither Kubernetes nor the cluster file.
    Customer,
}

pub struct Watcher<'a> {
    pub audience: Audience,
    api: &'a Api<'a>,
    id: &'a str,
    args: WatchArgs,
}

/// Why a watch ended.
enum Stop {
    Finished(Box<OperationInfo>),
    Detached,
    TimedOut,
}

impl<'a> Watcher<'a> {
    pub fn new(api: &'a Api<'a>, id: &'a str, args: WatchArgs) -> Self {
        Watcher {
            audience: Audience::Operator,
            api,
            id,
            args,
        }
    }

    pub async fn until_finished(self, detach: Detach) -> Outcome<Exit> {
        let is_brief =
            self.audience == Audience::Customer && self.args.progress != ProgressMode::Json;
        let view = match is_brief {
            true => View::silent(self.api.streams),
            false => View::new(self.api.streams, self.args.progress),
        };
        match self.watch(view, detach).await? {
            Stop::Finished(operation)
                if is_brief && succeeded(&operation) && operation.pending_settings.is_empty() =>
            {
                Ok(Exit::Ok)
            }
            Stop::Finished(operation) => Ok(self.report(&operation)),
            Stop::TimedOut => Err(Failure::still_running(
                Code::TimeUp,
                "timed out waiting for the operation, which is still running",
                &self.watch_command(),
            )),
            Stop::Detached => {
                self.api.streams.alert(&format!(
                    "Detached. The operation is still running: {}",
                    self.watch_command()
                ));
                Ok(Exit::StillRunning)
            }
        }
    }

    /// Shows only the progress, for a caller that reports the outcome itself.
    pub async fn show_progress(self) -> Outcome<()> {
        let mut view = View::new(self.api.streams, self.args.progress);
        view.hides_failures = true;
        self.watch(view, never()).await.map(drop)
    }

    /// Waits without showing progress. Returns false on a timeout or Ctrl-C.
    pub async fn wait_silently(self, detach: Detach) -> Outcome<bool> {
        let view = View::silent(self.api.streams);

        let stop = self.watch(view, detach).await?;
        Ok(matches!(stop, Stop::Finished(_)))
    }

    async fn watch(&self, view: View<'_>, detach: Detach) -> Outcome<Stop> {
        tokio::select! {
                    operation = self.follow(view) => Ok(Stop::Finished(Box::new(operation?))),
                    () = sleep(self.args.timeout.unwrap_or(FOREVER)) => Ok(Stop::TimedOut),
                    () = detach => Ok(Stop::Detached),
        }
    }

    async fn follow(&self, mut view: View<'_>) -> Outcome<OperationInfo> {
        let mut lost_since = None;
        loop {
            let before = view.events();
            let failure = match self.attempt(&mut view).await {
                Err(failure) if failure.exit == Exit::Unreachable => failure,
                // A retry would get the same error.
                result => return result,
            };
            if view.events() > before || lost_since.is_none() {
                view.note("lost connection to the coordinator; reconnecting");
                lost_since = Some(Instant::now());
            }
            if lost_since.is_some_and(|since| since.elapsed() > RECONNECT_TIMEOUT) {
                return Err(self.lost(failure));
            }
            sleep(RECONNECT_DELAY).await;
        }
    }

    async fn attempt(&self, view: &mut View<'_>) -> Outcome<OperationInfo> {
        let request = WatchOperationRequest {
            id: self.id.to_owned(),
        };
        let mut events = self.api.call(Client::watch_operation, request).await?;
        while let Some(event) = self.api.next(&mut events).await? {
            view.show(&event)?;
            if let Some(operation) = event.operation.filter(is_finished) {
                return Ok(operation);
            }
        }
        Err(ended_early())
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
        let text = result_line(operation, &self.api.streams.err_style());
        if succeeded(operation) {
            self.api.streams.note(text.trim_end());
            return Exit::Ok;
        }
        self.api.streams.alert(text.trim_end());
        self.api.streams.note(next_commands(operation));
        exit::refused(operation.problem.as_slice()).unwrap_or(Exit::Failure)
    }

    fn watch_command(&self) -> String {
        format!("quorate operation watch {}", clean(self.id))
    }
}

/// The commands that help to diagnose a failed operation.
fn next_commands(operation: &OperationInfo) -> String {
    let node = operation.problem_nodes.first().map(String::as_str);
    let id = clean(&operation.id);
    let cluster = clean(&operation.cluster);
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
            ..crate::fixtures::operation("failed")
        };
        let text = next_commands(&operation);
        assert!(text.contains("quorate operation show 01k9\n"), "{text}");
        assert!(text.contains("quorate logs cp2 [COMPONENT]\n"), "{text}");
    }
}

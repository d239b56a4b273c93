//! Shows the steps of the application's running change until it ends.

use super::narration::Narration;
use super::{Answers, Application, POLL};
use crate::args::{ProgressMode, WatchArgs};
use crate::commands::change;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::render::application::kept_data;
use crate::watch::{self, Watcher};
use quorate_proto::v1::{ApplicationState, Code, StepState};
use quorate_system::clock;
use quorate_text::clean;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the coordinators may be silent, because an update restarts them.
const MAX_SILENCE: Duration = Duration::from_secs(300);

impl Application<'_> {
    pub(super) async fn follow_earlier_change(
        &self,
        answers: &Answers,
        args: &WatchArgs,
    ) -> Outcome<()> {
        let streams = self.api.streams;
        if answers.is_empty() {
            return self.follow(args).await;
        }
        streams.alert(
            "A change is already running, with the settings that it began with. Yours are applied once it has succeeded.\n\
             To stop it instead: quorate application stop",
        );
        let followed = self.follow(args).await;
        if followed.is_err() {
            streams.alert(
                "The settings of this command have not been applied. To apply them, run it again.",
            );
        }
        followed
    }

    pub(super) async fn follow(&self, args: &WatchArgs) -> Outcome<()> {
        tokio::select! {
            result = self.show_steps(args.progress) => return result,
            () = watch::interrupt() => {}
            () = sleep(args.timeout.unwrap_or(change::MAX_WAIT)) => {}
        }
        let what = "stopped watching; the change continues";
        let next = "quorate application status";
        Err(Failure::still_running(Code::WatchLost, what, next))
    }

    async fn show_steps(&self, progress: ProgressMode) -> Outcome<()> {
        let streams = self.api.streams;
        let shows_operations = progress == ProgressMode::Json || streams.verbose;
        let mut narration = Narration::default();
        let mut watched = BTreeSet::new();
        let mut heard = Instant::now();
        loop {
            sleep(POLL).await;
            let status = match self.status().await {
                Err(_) if heard.elapsed() < MAX_SILENCE => continue,
                status => status?,
            };
            for line in narration.lines(&status.steps, clock::unix_ms()) {
                streams.note(clean(&line));
            }
            if !status.busy {
                let Some(problem) = status.failure else {
                    return Ok(());
                };
                streams.print_error(&problem.into());
                let title = &status.title;
                let version = &status.version;
                if status.state.parse() == Ok(ApplicationState::Ready) {
                    streams.alert(&clean(&format!("{title} {version} is running.")));
                } else if !version.is_empty() {
                    streams.alert(&clean(&format!(
                        "{title} is not known to be ready: quorate application status"
                    )));
                }
                if let Some(kept) = &status.kept_data {
                    streams.alert(kept_data(kept).trim_end());
                }
                return Err(Failure::silent(Exit::Failure));
            }
            for step in status
                .steps
                .into_iter()
                .filter(|step| step.state.parse() == Ok(StepState::Running))
            {
                if shows_operations
                    && !step.operation.is_empty()
                    && watched.insert(step.operation.clone())
                {
                    let args = WatchArgs {
                        timeout: None,
                        progress,
                    };
                    let watcher = Watcher::new(&self.api, &step.operation, args);
                    // The operation's outcome is ignored, because the status has the final one, after any rollback.
                    let _ = watcher.show_progress().await;
                }
            }
            heard = Instant::now();
        }
    }
}

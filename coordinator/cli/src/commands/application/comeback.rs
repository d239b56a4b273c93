//! Shows the progress of a restore or of a return to earlier data, until the application is ready.

use super::narration::Narration;
use super::{Application, POLL};
use crate::args::{ProgressMode, WatchArgs};
use crate::commands::change;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::watch::{self, Audience};
use quorate_proto::v1::{ApplicationState, ApplicationStatus, Code, Comeback};
use quorate_system::clock;
use quorate_text::clean;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the coordinator may be silent.
const MAX_SILENCE: Duration = Duration::from_secs(300);

pub struct Follower<'a> {
    application: &'a Application<'a>,
    args: WatchArgs,
    narration: Narration,
}

impl<'a> Follower<'a> {
    pub fn new(application: &'a Application<'a>, args: WatchArgs) -> Self {
        Follower {
            application,
            args,
            narration: Narration::default(),
        }
    }

    /// For whom the operation is watched. A customer's watch is silent, because [`Self::during`] speaks.
    pub fn audience(&self) -> Audience {
        match self.application.api.streams.verbose {
            true => Audience::Operator,
            false => Audience::Customer,
        }
    }

    /// Shows the progress of the operation that `work` starts and watches.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        if self.audience() == Audience::Operator || self.args.progress == ProgressMode::Json {
            return work.await;
        }
        tokio::select! {
            result = work => result,
            never = self.keep_narrating() => match never {},
        }
    }

    /// Fails with the cause unless the application gets ready.
    pub async fn until_ready(&mut self) -> Outcome<()> {
        let limit = self.args.timeout.unwrap_or(change::MAX_WAIT);
        tokio::select! {
            status = self.await_end() => return self.conclude(status?),
            () = watch::interrupt() => {}
            () = sleep(limit) => {}
        }
        let what = "stopped watching; the data is in place, and the application is starting";
        let next = "quorate application status";
        Err(Failure::still_running(Code::WatchLost, what, next))
    }

    async fn keep_narrating(&mut self) -> Infallible {
        loop {
            sleep(POLL).await;
            if let Ok(status) = self.application.status().await {
                self.narrate(&status);
            }
        }
    }

    async fn await_end(&mut self) -> Outcome<ApplicationStatus> {
        let mut heard = Instant::now();
        loop {
            match self.application.status().await {
                Err(_) if heard.elapsed() < MAX_SILENCE => {}
                status => {
                    let status = status?;
                    self.narrate(&status);
                    if !status.comeback.as_ref().is_some_and(|it| it.busy) {
                        return Ok(status);
                    }
                    heard = Instant::now();
                }
            }
            sleep(POLL).await;
        }
    }

    fn narrate(&mut self, status: &ApplicationStatus) {
        let earlier = self.application.before.comeback.as_ref();
        let is_own = |it: &&Comeback| earlier.is_none_or(|old| old.operation != it.operation);
        if let Some(comeback) = status.comeback.as_ref().filter(is_own) {
            for line in self.narration.lines(&comeback.steps, clock::unix_ms()) {
                self.application.api.streams.note(clean(&line));
            }
        }
    }

    fn conclude(&self, status: ApplicationStatus) -> Outcome<()> {
        let streams = self.application.api.streams;
        let title = &status.title;
        if status.state.parse() == Ok(ApplicationState::Ready) {
            streams.note(clean(&format!("{title} {} is ready.", status.version)));
            return Ok(());
        }
        streams.alert(&clean(&format!(
            "The data is in place, but {title} is not ready: quorate application status"
        )));
        Err(match status.comeback.and_then(|it| it.failure) {
            Some(problem) => Failure::all(Exit::Failure, vec![problem]),
            None => Failure::silent(Exit::Failure),
        })
    }
}

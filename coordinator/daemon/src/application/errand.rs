//! The work of the steps that have no operation. It runs beside the change's loop, and is not stored, so a new leader repeats it.

use super::{Application, refused};
use quorate_engine::api::preparation::Imports;
use quorate_planner::application::Attempt;
use quorate_proto::v1::Problem;
use quorate_text::names::named;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// A backup or an import has limits of its own, which are shorter unless the data is very large.
const LONGEST: Duration = Duration::from_secs(24 * 3_600);
/// How long, in all, no node may import while some lack images. It outlasts the pauses between the attempts of an import.
const IDLE_IMPORTS_FOR: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_secs(1);

pub enum Errand {
    /// The set has one task, which ends when the set is dropped.
    Running(JoinSet<Result<(), Problem>>),
    Ended(Result<(), Problem>),
}

impl Errand {
    fn spawn(work: impl Future<Output = Result<(), Problem>> + Send + 'static) -> Self {
        let mut tasks = JoinSet::new();
        tasks.spawn(async {
            let overdue = |_| refused("it has not ended within a day", "quorate status");
            timeout(LONGEST, work).await.map_err(overdue)?
        });
        Errand::Running(tasks)
    }

    pub fn attempt(&mut self) -> Attempt {
        if let Errand::Running(tasks) = self
            && let Some(joined) = tasks.try_join_next()
        {
            *self = Errand::Ended(joined.unwrap_or_else(|error| Err(Problem::internal(error))));
        }
        match self {
            Errand::Running(_) => Attempt::Running,
            Errand::Ended(Ok(())) => Attempt::Done,
            Errand::Ended(Err(_)) => Attempt::Failed,
        }
    }

    pub fn into_failure(self) -> Option<Problem> {
        match self {
            Errand::Running(_) => None,
            Errand::Ended(result) => result.err(),
        }
    }
}

impl Application {
    pub(super) fn start_backup(&self, who: String, cluster: String) -> Errand {
        let engine = Arc::clone(&self.engine);
        let off_site = Arc::clone(&self.off_site);
        Errand::spawn(async move {
            engine.await_reports(&cluster).await?;
            off_site.back_up(&who, &cluster).await
        })
    }

    /// The cluster's loop imports the images by itself, as soon as they are among the artifacts.
    pub(super) fn await_imports(&self, cluster: String) -> Errand {
        let engine = Arc::clone(&self.engine);
        Errand::spawn(async move {
            engine.await_reports(&cluster).await?;
            let mut idle = Duration::ZERO;
            loop {
                match engine.imports(&cluster)? {
                    Imports::Done => return Ok(()),
                    Imports::Running => {}
                    Imports::Idle(_) if idle < IDLE_IMPORTS_FOR => idle += POLL,
                    Imports::Idle(nodes) => {
                        let what = format!("the images have not reached {}", named(&nodes));
                        return Err(refused(what, "quorate status"));
                    }
                }
                sleep(POLL).await;
            }
        })
    }
}

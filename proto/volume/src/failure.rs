//! Why work on a volume's files has ended early, and the limits that end it.

use quorate_proto::v1::{Code, Problem};
use std::io;
use std::time::Instant;
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub enum Failure {
    Io(io::Error),
    /// Boxed, because each level of a walk has many results on the stack.
    Problem(Box<Problem>),
    /// The [`Limit`] was reached.
    Stopped,
}

pub type Result<T> = std::result::Result<T, Failure>;

/// Is called before so many bytes are written to a disk, and fails if they must not be.
pub type Spend<'a> = &'a (dyn Fn(u64) -> Result<()> + Sync);

/// What a file counts for besides its content.
pub const ENTRY_BYTES: u64 = 4096;

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        error
            .downcast::<Problem>()
            .map_or_else(Failure::Io, Failure::from)
    }
}

impl From<rustix::io::Errno> for Failure {
    fn from(errno: rustix::io::Errno) -> Self {
        Failure::Io(errno.into())
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Failure::Problem(Box::new(problem))
    }
}

impl Failure {
    /// `place` is the volume, or its claim.
    pub fn explain(self, task: &str, place: &str) -> Problem {
        match self {
            Failure::Io(error) if is_full(&error) => {
                Problem::new(Code::VolumeNoRoom, format!("cannot {task}: {error}"))
                    .at(place)
                    .next("free some space on that disk")
            }
            Failure::Io(error) => {
                Problem::new(Code::File, format!("cannot {task}: {error}")).at(place)
            }
            Failure::Problem(problem) if problem.r#where.is_empty() => problem.at(place),
            Failure::Problem(problem) => *problem,
            Failure::Stopped => {
                Problem::new(Code::OrderCancelled, "the step was cancelled").at(place)
            }
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

/// Ends work when its order is dropped, or at a deadline.
#[derive(Clone, Default)]
pub struct Limit {
    pub cancelled: CancellationToken,
    pub deadline: Option<Instant>,
}

impl Limit {
    pub fn until(&self, deadline: Instant) -> Limit {
        Limit {
            cancelled: self.cancelled.clone(),
            deadline: Some(deadline),
        }
    }

    pub fn check(&self) -> Result<()> {
        let is_late = self.deadline.is_some_and(|it| Instant::now() >= it);
        match is_late || self.cancelled.is_cancelled() {
            true => Err(Failure::Stopped),
            false => Ok(()),
        }
    }
}

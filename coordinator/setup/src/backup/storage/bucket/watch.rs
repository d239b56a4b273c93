//! Ends a call on a bucket once it has spent too long without progress. A transfer may take any time while its bytes move.

use super::refusal::unexpected;
use std::io::{self, Error, ErrorKind};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, timeout_at};

/// One sends a part while the other serves the remaining calls.
const THREADS: usize = 2;
/// They resolve names, which can hang.
const MAX_BLOCKING_THREADS: usize = 8;

/// The callers need not have a runtime.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(THREADS)
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_name("bucket")
        .enable_all()
        .build()
});

tokio::task_local! {
    static CURRENT: Watch;
}

pub fn runtime() -> io::Result<&'static Runtime> {
    RUNTIME.as_ref().map_err(Error::other)
}

#[derive(Clone)]
pub struct Watch {
    patience: Duration,
    state: Arc<Mutex<State>>,
}

struct State {
    /// When bytes last moved, or the attempt began.
    moved: Instant,
    /// The silence at the end of the earlier attempts. It stays counted, because sending the same bytes again is no progress.
    lost: Duration,
    /// Why the last attempt failed. `object_store` would keep only its text.
    failure: Option<Error>,
}

impl Watch {
    pub fn new(patience: Duration) -> Self {
        let state = State {
            moved: Instant::now(),
            lost: Duration::ZERO,
            failure: None,
        };
        Watch {
            patience,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// The watch of the call that is being run.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Watch::clone).ok()
    }

    pub fn block_on<T>(self, call: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        runtime()?.block_on(self.run(call))
    }

    pub async fn run<T>(
        self,
        call: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        self.note_progress();
        let mut call = Box::pin(CURRENT.scope(self.clone(), call));
        while Instant::now() < self.deadline() {
            if let Ok(result) = timeout_at(self.deadline(), &mut call).await {
                let failure = self.state().failure.take();
                return result.map_err(|error| failure.unwrap_or_else(|| unexpected(error)));
            }
        }
        let time = quorate_text::units::duration(self.patience);
        let mut cause = format!("the store has made no progress for {time}");
        if let Some(failure) = self.state().failure.take() {
            cause = format!("{cause}: {}", quorate_text::error_chain(&failure));
        }
        Err(Error::new(ErrorKind::TimedOut, cause))
    }

    pub fn note_attempt(&self) {
        let mut state = self.state();
        let silence = state.moved.elapsed();
        state.lost += silence;
        state.moved += silence;
    }

    pub fn note_progress(&self) {
        self.state().moved = Instant::now();
    }

    pub fn note_outcome(&self, failure: Option<Error>) {
        self.state().failure = failure;
    }

    fn deadline(&self) -> Instant {
        let state = self.state();
        state.moved + self.patience.saturating_sub(state.lost)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

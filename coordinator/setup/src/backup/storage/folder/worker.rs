//! A thread for the calls on a directory. A call on a hung network mount cannot be interrupted, so its caller stops waiting instead.

use std::io::{self, Error, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// For each directory. Below this limit a new call is tried, because the share may have been mounted again.
pub const MAX_STUCK: usize = 64;

static STUCK: Mutex<Vec<Stuck>> = Mutex::new(Vec::new());

struct Stuck {
    root: PathBuf,
    thread: JoinHandle<()>,
    since: Instant,
}

type Job<S> = Box<dyn FnOnce(&mut Option<S>) + Send>;

/// The thread owns a state, such as an open file, because closing a file can hang too.
pub struct Worker<S: 'static> {
    root: PathBuf,
    patience: Duration,
    jobs: Sender<Job<S>>,
    /// `None` once it is stuck.
    thread: Option<JoinHandle<()>>,
}

pub fn once<T: Send + 'static>(
    root: &Path,
    patience: Duration,
    job: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    Worker::open(root, patience, || Ok(()))?.run(|()| job())
}

impl<S: 'static> Worker<S> {
    pub fn open(
        root: &Path,
        patience: Duration,
        open: impl FnOnce() -> io::Result<S> + Send + 'static,
    ) -> io::Result<Self> {
        admit(root, patience)?;
        let (jobs, queue) = mpsc::channel::<Job<S>>();
        let thread = thread::Builder::new().spawn(move || {
            let mut state = None;
            queue.into_iter().for_each(|job| job(&mut state));
        })?;
        let mut worker = Worker {
            root: root.to_owned(),
            patience,
            jobs,
            thread: Some(thread),
        };
        worker.call(patience, |state| open().map(|it| *state = Some(it)))?;
        Ok(worker)
    }

    pub fn run<T: Send + 'static>(
        &mut self,
        job: impl FnOnce(&mut S) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.run_longer(Duration::ZERO, job)
    }

    pub fn run_longer<T: Send + 'static>(
        &mut self,
        extra: Duration,
        job: impl FnOnce(&mut S) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.call(self.patience + extra, |state| {
            job(state.as_mut().ok_or(ErrorKind::NotConnected)?)
        })
    }

    fn call<T: Send + 'static>(
        &mut self,
        patience: Duration,
        job: impl FnOnce(&mut Option<S>) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if self.thread.is_none() {
            return Err(silent(self.patience));
        }
        let (answer, answers) = mpsc::channel();
        // If the thread has ended, that shows as a missing answer.
        let _ = self
            .jobs
            .send(Box::new(move |state| drop(answer.send(job(state)))));
        match answers.recv_timeout(patience) {
            Ok(result) => result,
            Err(RecvTimeoutError::Disconnected) => Err(Error::other("its thread has failed")),
            Err(RecvTimeoutError::Timeout) => {
                stuck().extend(self.thread.take().map(|thread| Stuck {
                    root: self.root.clone(),
                    thread,
                    since: Instant::now(),
                }));
                Err(silent(patience))
            }
        }
    }
}

impl<S: 'static> Drop for Worker<S> {
    fn drop(&mut self) {
        let _ = self.call(self.patience, |state| {
            *state = None;
            Ok(())
        });
    }
}

/// The calls that follow a silent one fail at once, so that their waits do not add up.
fn admit(root: &Path, patience: Duration) -> io::Result<()> {
    let mut all = stuck();
    all.retain(|it| !it.thread.is_finished());
    let here = Vec::from_iter(all.iter().filter(|it| it.root == root));
    if here.len() >= MAX_STUCK {
        let cause = format!(
            "{MAX_STUCK} earlier calls still hang; if the share was mounted again since, restart quorate-coordinator"
        );
        return Err(Error::new(ErrorKind::TimedOut, cause));
    }
    match here.iter().any(|it| it.since.elapsed() < patience) {
        true => Err(silent(patience)),
        false => Ok(()),
    }
}

fn stuck() -> MutexGuard<'static, Vec<Stuck>> {
    STUCK.lock().unwrap_or_else(PoisonError::into_inner)
}

fn silent(patience: Duration) -> Error {
    let time = quorate_text::units::duration(patience);
    let cause = format!("the directory has not answered for {time}");
    Error::new(ErrorKind::TimedOut, cause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, RwLock};

    #[test]
    fn stuck_threads_are_bounded_and_calls_resume_with_the_mount() {
        let root = Path::new("stuck threads");
        let patience = Duration::from_millis(1);
        let mount = Arc::new(RwLock::new(()));
        let hang = mount.write().unwrap();
        let call = |patience| {
            let mount = mount.clone();
            once(root, patience, move || {
                drop(mount.read());
                Ok(())
            })
        };
        while !call(patience).unwrap_err().to_string().contains("restart") {
            assert!(Arc::strong_count(&mount) <= 1 + MAX_STUCK);
            thread::sleep(patience);
        }
        drop(hang);
        let deadline = Instant::now() + Duration::from_secs(20);
        while call(Duration::from_secs(60)).is_err() {
            assert!(Instant::now() < deadline);
            thread::sleep(patience);
        }
    }
}

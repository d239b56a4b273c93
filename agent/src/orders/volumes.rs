//! The orders that work on the directories of volumes on this node.

pub mod backup;
pub mod copy;
#[cfg(test)]
pub mod tests;
pub mod transfer;

use crate::context::{Context, Done, Outcome, malformed};
use crate::paths::Paths;
use crate::volumes::directories::Directory;
use crate::volumes::failure::{self, Limit};
use crate::volumes::mounts::Mounts;
use crate::volumes::pause::Find;
use crate::volumes::pods::{self, User};
use crate::volumes::tree::Folder;
use quorate_proto::v1::{ChangeDirectories, Claim, Code, Problem, VolumeSource};
use std::path::{Path, PathBuf};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;
use tokio::runtime::Handle;

pub async fn change_directories(context: &Context, order: &ChangeDirectories) -> Done {
    let paths = context.paths.clone();
    let order = order.clone();
    on_thread(move |_| change(&paths, &order)).await?;
    Ok(Outcome::done())
}

fn change(paths: &Paths, order: &ChangeDirectories) -> Result<(), Problem> {
    let mut first = Ok(());
    let mut attempt = |task, path: &str, work: &dyn Fn(Directory) -> failure::Result<()>| {
        let done =
            Directory::at(paths, path).and_then(|it| work(it).map_err(|it| it.explain(task, path)));
        if first.is_ok() {
            first = done;
        }
    };
    for wanted in &order.make {
        attempt("make a volume's directory", &wanted.path, &|it| {
            it.make(wanted)
        });
    }
    for wanted in &order.mark {
        attempt(
            "record the state of a volume's directory",
            &wanted.path,
            &|it| it.mark(wanted),
        );
    }
    for path in &order.delete {
        attempt("delete a volume's directory", path, &|it| it.delete());
    }
    first
}

/// Starts work that blocks. Its limit is reached when the future is dropped, as it is when the order is cancelled or times out.
fn on_thread<T: Send + 'static>(
    work: impl FnOnce(&Limit) -> T + Send + 'static,
) -> impl Future<Output = T> {
    let limit = Limit::default();
    let cancel = limit.cancelled.clone().drop_guard();
    let thread = tokio::task::spawn_blocking(move || work(&limit));
    async move {
        let _cancel = cancel;
        match thread.await {
            Ok(done) => done,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }
}

/// Repeats a chore on another thread while the work runs, until it fails.
fn beside<T>(
    every: Duration,
    chore: impl Fn() -> failure::Result<()> + Send,
    work: impl FnOnce() -> T,
) -> failure::Result<T> {
    let (running, ended) = std::sync::mpsc::channel::<()>();
    std::thread::scope(|scope| {
        let repeating = scope.spawn(move || {
            while ended.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
                chore()?;
            }
            failure::Result::Ok(())
        });
        let done = work();
        drop(running);
        let repeated = repeating.join();
        repeated.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(done)
    })
}

/// The place of a volume that quorate may not have made.
fn source_path(paths: &Paths, path: &str) -> Result<PathBuf, Problem> {
    match path.starts_with('/') && !path.split('/').any(|part| part == "..") {
        true => Ok(paths.at(path)),
        false => Err(malformed("the order names a volume without a plain absolute path").at(path)),
    }
}

fn open_source(path: &Path) -> failure::Result<Folder> {
    if !path.is_dir() {
        let problem = Problem::new(
            Code::VolumeMissing,
            "the volume's path is not a directory on this node",
        );
        return Err(problem
            .at(path.display().to_string())
            .next("quorate volume list")
            .into());
    }
    Folder::top(path)
}

/// The pods that run on the claims now.
fn users(context: &Context, claims: &[String]) -> failure::Result<Vec<User>> {
    let finding = pods::find(&context.paths, &context.node()?.name, claims);
    Ok(Handle::current().block_on(finding)?)
}

fn locate(context: &Context, claim: &Claim, find: Find) -> failure::Result<PathBuf> {
    match claim.source() {
        VolumeSource::Own | VolumeSource::Path => Ok(source_path(&context.paths, &claim.path)?),
        VolumeSource::Driver => {
            let users = find()?;
            let mounts = Mounts::read()?;
            let unmounted = || {
                Problem::new(
                    Code::VolumeMissing,
                    "no pod on this node has the volume mounted",
                )
                .at(&claim.name)
                .because("the volume of a CSI driver can be read only through a pod's mount")
                .next("start its pod, then try again")
            };
            if users.is_empty() {
                return Err(unmounted().into());
            }
            let volume =
                Handle::current().block_on(pods::volume_of(&context.paths, &claim.name))?;
            let found = users
                .iter()
                .find_map(|it| mounts.of_driver(&it.uid, &volume));
            Ok(found.ok_or_else(unmounted)?)
        }
        VolumeSource::Block | VolumeSource::Unspecified => {
            Err(malformed("the order names a volume that has no files on a node").into())
        }
    }
}

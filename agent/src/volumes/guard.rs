//! Resumes pods when the order that copies their volumes is killed or hangs. The guard is a process in a unit of its own.
//!
//! The two share a directory on tmpfs. The order writes its [`Duty`] there before it acts, and each holds a lock while it lives. The
//! guard never waits for the order, and leaves a mark before it thaws anything.

use super::failure::{Failure, Limit, Result};
use super::hooks::Hook;
use super::locks::{self, Lock, POLL};
use crate::host::cgroups::Cgroup;
use crate::host::tool::{Tool, own_program};
use crate::host::{boot_clock, files};
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use ulid::Ulid;

pub const COMMAND: &str = "guard-pods";
const DUTY: &str = "duty.json";
const ORDER_LOCK: &str = "order";
const GUARD_LOCK: &str = "guard";
const INTERVENED: &str = "intervened";
/// A pod's order locks its cgroup, and the guard this file in it.
const POD_LOCK: &str = "cgroup.procs";
/// For a guard on a busy machine to take its locks.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const PROPERTIES: [&str; 3] = ["Restart=on-failure", "OOMScoreAdjust=-1000", "LimitCORE=0"];

/// What must be undone.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Duty {
    pub pods: Vec<Cgroup>,
    pub frozen: Vec<Cgroup>,
    pub owed: Vec<Hook>,
    /// By the boot clock.
    pub deadline_ms: u64,
}

/// Starts a process that calls [`run`] with the directory.
pub type Launch = fn(&Paths, &Path) -> Result<()>;

pub fn launch_in_unit(paths: &Paths, folder: &Path) -> Result<()> {
    let id = folder.file_name().unwrap_or_default().to_string_lossy();
    let start = Tool::new("systemd-run")
        .args([
            "--quiet",
            "--no-ask-password",
            "--collect",
            "--service-type=exec",
        ])
        .arg(format!("--unit=quorate-{id}.service"))
        .arg("--description=quorate resumes pods after the copy of a volume")
        .args(PROPERTIES.map(|it| format!("--property={it}")))
        .arg("--")
        .arg(own_program()?.display().to_string())
        .arg(format!("--root={}", paths.root().display()))
        .args([COMMAND.to_owned(), folder.display().to_string()]);
    Handle::current().block_on(start.ok())?;
    Ok(())
}

/// The order's side. When it is dropped, the guard does what is left of the duty and ends.
pub struct Guard {
    folder: PathBuf,
    _locks: Vec<Lock>,
}

impl Guard {
    /// Waits for other copies of the pods, and for their guards. `duty.pods` are sorted, so that two copies cannot wait for each other.
    pub fn start(paths: &Paths, duty: &Duty, launch: Launch, limit: &Limit) -> Result<Guard> {
        let mut held = Vec::new();
        for pod in &duty.pods {
            held.extend(lock_unless_ended(pod, pod.path(), limit)?);
            lock_unless_ended(pod, &pod.path().join(POD_LOCK), limit)?;
        }
        let folder = paths
            .runtime()
            .join(format!("guard-{}", Ulid::generate()).to_lowercase());
        for name in [ORDER_LOCK, GUARD_LOCK] {
            files::write_atomic(&folder.join(name), b"", 0o600)?;
        }
        held.push(locks::take(&folder.join(ORDER_LOCK), limit)?);
        let guard = Guard {
            folder,
            _locks: held,
        };
        let started = guard
            .set(duty)
            .and_then(|()| launch(paths, &guard.folder))
            .and_then(|()| guard.await_start(limit));
        if started.is_err() {
            files::remove_tree(&guard.folder)?;
        }
        started.map(|()| guard)
    }

    fn await_start(&self, limit: &Limit) -> Result<()> {
        let began = Instant::now();
        while !self.is_waiting() && began.elapsed() < START_TIMEOUT {
            limit.check()?;
            std::thread::sleep(POLL);
        }
        self.check()
    }

    pub fn set(&self, duty: &Duty) -> Result<()> {
        Ok(files::write_json(&self.folder.join(DUTY), duty)?)
    }

    fn is_waiting(&self) -> bool {
        let lives = locks::is_held(&self.folder.join(GUARD_LOCK)).unwrap_or(false);
        lives && !self.folder.join(INTERVENED).exists()
    }

    /// Fails unless the guard lives and has done nothing.
    pub fn check(&self) -> Result<()> {
        if self.is_waiting() {
            return Ok(());
        }
        Err(Problem::new(Code::VolumeInconsistent, "the pods were not kept paused for the copy")
            .because("the process that resumes them at the deadline has done so, or is not running")
            .next("try again when the node is less busy; on the node, see: journalctl -u 'quorate-guard-*'")
            .into())
    }
}

fn lock_unless_ended(pod: &Cgroup, path: &Path, limit: &Limit) -> Result<Option<Lock>> {
    match locks::take(path, limit) {
        Err(Failure::Io(_)) if !pod.path().exists() => Ok(None),
        taken => taken.map(Some),
    }
}

/// Tries them all. A container that has ended needs no thaw.
pub fn thaw(containers: &[Cgroup]) -> std::io::Result<()> {
    let thaw = |it: &Cgroup| {
        it.thaw().or_else(|error| {
            if it.path().exists() {
                Err(error)
            } else {
                Ok(())
            }
        })
    };
    Vec::from_iter(containers.iter().map(thaw))
        .into_iter()
        .collect()
}

/// The guard's side.
pub async fn run(paths: &Paths, folder: &Path) -> std::result::Result<(), Problem> {
    let place = folder.display().to_string();
    let watched = watch(paths, folder).await;
    watched.map_err(|failure| failure.explain("resume the pods", &place))
}

async fn watch(paths: &Paths, folder: &Path) -> Result<()> {
    let read = || files::read_valid_json::<Duty>(&folder.join(DUTY));
    let Some(first) = read()? else {
        return Ok(());
    };
    let mut stop = signal(SignalKind::terminate())?;
    let limit = Limit::default().until(Instant::now() + START_TIMEOUT);
    let mut held = Vec::new();
    // After a restart of the guard, the pods must resume even if another copy has their locks.
    for pod in &first.pods {
        held.extend(locks::take(&pod.path().join(POD_LOCK), &limit).ok());
    }
    held.push(locks::take(&folder.join(GUARD_LOCK), &limit)?);
    let mut done = Vec::new();
    loop {
        let is_stopped = tokio::time::timeout(POLL, stop.recv()).await.is_ok();
        // An order that has hung can still freeze a container when it wakes, so the guard stays until it is gone.
        let is_last = is_stopped || !locks::is_held(&folder.join(ORDER_LOCK))?;
        let duty = read()?.unwrap_or_default();
        if is_last || boot_clock::now_ms() >= duty.deadline_ms {
            intervene(paths, folder, duty, &mut done).await?;
        }
        if is_last {
            return Ok(files::remove_tree(folder)?);
        }
    }
}

async fn intervene(paths: &Paths, folder: &Path, duty: Duty, done: &mut Vec<Hook>) -> Result<()> {
    let marked = File::create(folder.join(INTERVENED));
    thaw(&duty.frozen)?;
    for hook in duty.owed {
        if !done.contains(&hook) {
            let warn =
                |problem| tracing::warn!(%problem, "cannot run the command for after a copy");
            hook.run(paths).await.unwrap_or_else(warn);
            done.push(hook);
        }
    }
    Ok(marked.map(|_| ())?)
}

//! Repairs a dpkg that was interrupted. dpkg itself does not wait for its lock, so the lock is taken here, as apt does.

use crate::context::Context;
use crate::host::files;
use crate::host::tool::Tool;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use quorate_proto::v1::{Code, Problem};
use std::fs::{File, OpenOptions};
use std::path::Path;
use std::time::{Duration, Instant};

/// Another apt run, such as unattended-upgrades after boot, ends well within this.
pub const LOCK_WAIT: Duration = Duration::from_secs(300);
/// Nothing signals the release of an fcntl lock, so it is polled.
const LOCK_RETRY: Duration = Duration::from_millis(500);
/// Configuring unpacked packages can take as long as an installation.
const CONFIGURE_TIMEOUT: Duration = Duration::from_secs(900);

const FRONTEND: &str = "/var/lib/dpkg/lock-frontend";
/// dpkg's journal of changes to its records; files named by digits are left by an interruption.
const UPDATES: &str = "/var/lib/dpkg/updates";

/// Finishes an interrupted dpkg run. `broken` lists the packages that dpkg records as partly installed.
pub async fn repair(context: &Context, broken: &[String]) -> Result<(), Problem> {
    if broken.is_empty() && !interrupted(&context.paths.at(UPDATES)) {
        return Ok(());
    }
    context.say(match broken {
        [] => "dpkg: finishing an interrupted run".to_owned(),
        _ => format!(
            "dpkg: finishing an interrupted run of {}",
            broken.join(", ")
        ),
    });
    let _held = lock(context).await?;
    locked_dpkg()
        .args(["--configure", "-a"])
        .timeout(CONFIGURE_TIMEOUT)
        .ok()
        .await
        .map_err(|problem| {
            Problem {
                code: Code::DpkgInterrupted.into(),
                ..problem
            }
            .because("dpkg was interrupted earlier and cannot finish")
            .next("run `dpkg --configure -a` on the node and fix the errors that it reports")
        })?;
    Ok(())
}

/// Waits for other package managers, and excludes them until the file is dropped.
pub async fn lock(context: &Context) -> Result<File, Problem> {
    acquire_lock(&context.paths.at(FRONTEND), LOCK_WAIT).await
}

/// dpkg without questions, for a caller that holds the [`lock`].
pub fn locked_dpkg() -> Tool<'static> {
    Tool::new("dpkg")
        .args(["--force-confold", "--force-confdef"])
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("NEEDRESTART_SUSPEND", "1")
        .env("DPKG_FRONTEND_LOCKED", "1")
}

fn interrupted(updates: &Path) -> bool {
    let is_number = |name: &String| name.bytes().all(|it| it.is_ascii_digit());
    files::entries(updates).is_ok_and(|names| names.iter().any(is_number))
}

/// Holds the lock until the file is dropped.
async fn acquire_lock(path: &Path, timeout: Duration) -> Result<File, Problem> {
    let broken = |what: String| Problem::new(Code::DpkgLock, what).at(path.display().to_string());
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
        .map_err(|error| broken(format!("cannot open dpkg's lock: {error}")))?;
    let until = Instant::now() + timeout;
    loop {
        match try_lock(&file) {
            Ok(()) => return Ok(file),
            Err(Errno::EAGAIN | Errno::EACCES) if Instant::now() < until => {
                tokio::time::sleep(LOCK_RETRY).await;
            }
            Err(Errno::EAGAIN | Errno::EACCES) => {
                let waited = timeout.as_secs();
                return Err(broken(format!("dpkg is still locked after {waited} s"))
                    .because("another package manager is running on the node")
                    .next("let it finish or stop it; the order is then tried again"));
            }
            Err(error) => return Err(broken(format!("cannot lock dpkg: {error}"))),
        }
    }
}

/// Takes an open file description lock. Unlike a process lock, it survives when another descriptor of the file is closed.
fn try_lock(file: &File) -> nix::Result<()> {
    let whole = libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    };
    fcntl(file, FcntlArg::F_OFD_SETLK(&whole)).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbered_files_are_an_interruption() {
        let folder = tempfile::tempdir().expect("folder");
        assert!(!interrupted(&folder.path().join("absent")));
        std::fs::write(folder.path().join("tmp.i"), "").expect("write");
        assert!(!interrupted(folder.path()));
        std::fs::write(folder.path().join("0001"), "").expect("write");
        assert!(interrupted(folder.path()));
    }

    #[tokio::test]
    async fn waits_for_a_held_lock_until_the_timeout() {
        let folder = tempfile::tempdir().expect("folder");
        let path = folder.path().join("lock");
        let held = acquire_lock(&path, Duration::ZERO).await.expect("free");
        let problem = acquire_lock(&path, Duration::ZERO).await.expect_err("held");
        assert_eq!(problem.code, "dpkg-lock");
        let waiting = acquire_lock(&path, Duration::from_secs(20));
        let release = async {
            tokio::task::yield_now().await;
            drop(held);
        };
        let (taken, ()) = tokio::join!(waiting, release);
        assert!(taken.is_ok());
    }
}

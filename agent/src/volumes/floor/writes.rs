//! Refuses the writes of a pod, by giving each of its processes a file size limit of 0. That binds root too, and children inherit it.
//! The pod can still read and delete.
//!
//! Only the soft limit changes, because raising a hard one again needs `CAP_SYS_RESOURCE`, which a node in a container may lack.

use crate::host::cgroups::Cgroup;
use nix::libc::{EPERM, ESRCH};
use rlimit::{Resource, prlimit};
use rustix::thread::{Gid, Uid, set_thread_res_gid, set_thread_res_uid};
use std::io;

/// Chooses a process's soft limit from its soft and hard limits.
type Choice = fn(u64, u64) -> u64;

pub fn refuse(pod: &Cgroup) -> io::Result<()> {
    set_all(pod, |_, _| 0).map(drop)
}

/// Returns how many processes could not write.
pub fn allow(pod: &Cgroup) -> io::Result<usize> {
    set_all(pod, |soft, hard| if soft == 0 { hard } else { soft })
}

/// Tries every process, and returns how many have got another limit.
fn set_all(pod: &Cgroup, choose: Choice) -> io::Result<usize> {
    let mut changed = Ok(0);
    for process in pod.processes().into_iter().map(|it| it.as_raw()) {
        let is_set = set(process, choose).or_else(|error| match error.raw_os_error() {
            Some(EPERM) => as_user_of(process, || set(process, choose)),
            _ => Err(error),
        });
        match is_set {
            Ok(is_set) => changed = changed.map(|count| count + usize::from(is_set)),
            Err(error) if has_exited(&error) => {}
            Err(error) => changed = Err(error),
        }
    }
    changed
}

fn set(process: i32, choose: Choice) -> io::Result<bool> {
    let (mut soft, mut hard) = (0, 0);
    prlimit(process, Resource::FSIZE, None, Some((&mut soft, &mut hard)))?;
    let wanted = choose(soft, hard);
    if wanted != soft {
        prlimit(process, Resource::FSIZE, Some((wanted, hard)), None)?;
    }
    Ok(wanted != soft)
}

/// Without that capability, the kernel lets only a process's own user set its limits. It compares the real IDs, so this thread keeps its
/// effective ones.
fn as_user_of<T>(process: i32, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let status = std::fs::read(format!("/proc/{process}/status"))?;
    let status = String::from_utf8_lossy(&status);
    let id = |key: &str| {
        let ids = status.lines().find_map(|line| line.strip_prefix(key));
        let real = ids.and_then(|ids| ids.split_whitespace().next()?.parse().ok());
        real.ok_or(io::ErrorKind::InvalidData)
    };
    let done = set_real_ids(id("Uid:")?, id("Gid:")?).and_then(|()| work());
    set_real_ids(0, 0).and(done)
}

fn set_real_ids(user: u32, group: u32) -> io::Result<()> {
    set_thread_res_gid(Gid::from_raw(group), None, None)?;
    Ok(set_thread_res_uid(Uid::from_raw(user), None, None)?)
}

fn has_exited(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(ESRCH)
}

//! Drops root's file privileges while it works in another user's directory. That user could plant a link there at any time, so the work
//! runs with that user's permissions and the kernel enforces them.

use nix::unistd::{Gid, Uid, geteuid, setfsgid, setfsuid, setgroups};
use quorate_proto::v1::Problem;
use quorate_system::files::problem;
use std::fs::metadata;
use std::io::{Error, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::panic::resume_unwind;
use std::path::Path;
use std::thread;
use tokio::runtime::Builder;

/// Runs `work` on a new thread with the file system UID and GID of the directory's owner. The store's and sled's threads inherit them, and
/// may outlive the work.
pub async fn as_owner<T: Send>(
    folder: &Path,
    work: impl Future<Output = Result<T, Problem>> + Send,
) -> Result<T, Problem> {
    if other_owner(folder)?.is_none() {
        return work.await;
    }
    with_owner(folder, || {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime
            .map_err(|error| problem("use", folder, &error))?
            .block_on(work)
    })
}

/// Like [`as_owner`], for work that blocks.
pub(crate) fn with_owner<T: Send>(
    folder: &Path,
    work: impl FnOnce() -> Result<T, Problem> + Send,
) -> Result<T, Problem> {
    let fail = |error: Error| problem("use", folder, &error);
    let Some((uid, gid)) = other_owner(folder)? else {
        return work();
    };
    // Supplementary groups are process-wide. Root does not need them.
    setgroups(&[]).map_err(|errno| fail(errno.into()))?;
    thread::scope(|scope| {
        let working = scope.spawn(|| {
            drop_privileges(uid, gid).map_err(fail)?;
            work()
        });
        working.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// `None` unless this is root in another user's directory.
fn other_owner(folder: &Path) -> Result<Option<(Uid, Gid)>, Problem> {
    let found = metadata(folder).map_err(|error| problem("use", folder, &error))?;
    let uid = Uid::from_raw(found.uid());
    let gid = Gid::from_raw(found.gid());
    Ok((!uid.is_root() && geteuid().is_root()).then_some((uid, gid)))
}

/// setfsuid and setfsgid report no errors but return the previous ID, so a second call verifies the first.
fn drop_privileges(uid: Uid, gid: Gid) -> Result<(), Error> {
    setfsgid(gid);
    setfsuid(uid);
    match (setfsuid(uid), setfsgid(gid)) == (uid, gid) {
        true => Ok(()),
        false => Err(ErrorKind::PermissionDenied.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::unistd::User;
    use std::fs::{Permissions, create_dir, set_permissions, write};
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    #[tokio::test]
    #[ignore = "needs root"]
    async fn root_is_limited_to_the_owners_permissions() {
        assert!(geteuid().is_root(), "this test needs root");
        let nobody = User::from_name("nobody").unwrap().unwrap();
        let uid = nobody.uid.as_raw();
        let gid = nobody.gid.as_raw();
        let location = tempfile::tempdir().unwrap();
        set_permissions(location.path(), Permissions::from_mode(0o755)).unwrap();
        let folder = location.path().join("state");
        let outside = location.path().join("shadow");
        let own = folder.join("own");
        let link = folder.join("link");
        create_dir(&folder).unwrap();
        chown(&folder, Some(uid), Some(gid)).unwrap();
        write(&outside, "root's").unwrap();
        symlink(&outside, &link).unwrap();
        let work = async {
            write(&own, "").unwrap();
            let later = link.clone();
            let later = thread::spawn(move || write(later, "").is_err());
            Ok((write(&link, "").is_err(), later.join().unwrap()))
        };
        assert_eq!(as_owner(&folder, work).await.unwrap(), (true, true));
        let made = metadata(&own).unwrap();
        assert_eq!((made.uid(), made.gid()), (uid, gid));
        // The calling thread is still root.
        write(&outside, "").unwrap();
    }
}

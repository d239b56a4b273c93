//! Checks who owns the data in the data directory. etcd uses any data that it finds, and another member's or cluster's data corrupts it.

use super::environment::{self, Identity, StartMode};
use super::{data_folder, environment_file, unit};
use crate::context::Context;
use crate::host::{files, service};
use crate::instance::Instance;
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag};
use nix::sys::stat::Mode;
use nix::unistd::{Gid, Group, Uid, User, chown, fchownat, geteuid};
use quorate_proto::v1::{Code, Problem};
use std::ffi::CString;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// What to do with the data directory before etcd starts.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// The directory is empty, or holds this member's data.
    Use,
    /// The data belongs to a removed member of this cluster. The new member has its address, and etcd allows each address only once.
    Discard,
    /// The data belongs to another cluster, to a cluster bootstrapped on this node, or to an unknown owner.
    Refuse(&'static str),
}

pub fn decide(
    has_data: bool,
    owner: Option<&Identity>,
    cluster: &str,
    start: StartMode,
) -> Decision {
    if !has_data {
        return Decision::Use;
    }
    let Some(owner) = owner else {
        return Decision::Refuse(
            "the etcd data directory contains data that quorate did not create",
        );
    };
    if owner.cluster != cluster {
        return Decision::Refuse("the etcd data directory contains data from another cluster");
    }
    if owner.member == start.identity() {
        return Decision::Use;
    }
    match start {
        StartMode::New => {
            Decision::Refuse("this node has etcd data from an earlier join of the cluster")
        }
        StartMode::Join(_) if owner.member == StartMode::New.identity() => {
            Decision::Refuse("this node has etcd data from bootstrapping the cluster")
        }
        StartMode::Join(_) => Decision::Discard,
    }
}

/// Prepares the data directory so that etcd can start in it.
pub async fn prepare(context: &Context, cluster: &str, start: StartMode) -> Result<(), Problem> {
    let folder = data_folder(&context.paths);
    let owner = files::read_optional(&environment_file(&context.paths))?
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .and_then(|text| environment::identity(&text));
    let has_data = folder.join("member").exists();
    match decide(has_data, owner.as_ref(), cluster, start) {
        Decision::Use => {}
        Decision::Discard => {
            context.say("removing the etcd data from this node's earlier membership");
            service::stop(unit::name()).await?;
            files::remove_tree(&folder.join("member"))?;
        }
        Decision::Refuse(why) => {
            return Err(Problem::new(Code::EtcdDataInTheWay, why)
                .at(folder.display().to_string())
                .next("reset the node; this removes that data"));
        }
    }
    make_folder(&folder)
}

/// Creates the data directory if it is missing, and lets etcd reach it.
pub fn make_folder(folder: &Path) -> Result<(), Problem> {
    files::make_folder(folder, 0o700)?;
    // The package sets etcd's home to mode 0700, but leaves root as the owner if it already existed, as a mount point does.
    let is_roots = |home: &&Path| home.metadata().is_ok_and(|meta| meta.uid() == 0);
    if let Some(home) = folder.parent().filter(is_roots) {
        chown_to_etcd(home)?;
    }
    chown_to_etcd(folder)
}

/// Lets etcd's group read a file or directory. Root remains its owner.
pub fn set_etcd_group(path: &Path) -> Result<(), Problem> {
    change_owner(path, false)
}

/// Makes etcd the owner of a directory tree. The etcd user can write there, so the tree may contain symlinks to anywhere.
pub fn chown_tree_to_etcd(path: &Path) -> Result<(), Problem> {
    chown_to_etcd(path)?;
    let Some(owner) = account()? else {
        return Ok(());
    };
    Dir::open(path, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())
        .and_then(|folder| chown_entries(folder, owner))
        .map_err(|errno| failed(path, errno))
}

/// Changes each entry's owner relative to the open directory, and never follows a symlink.
fn chown_entries(mut folder: Dir, (user, group): (Uid, Gid)) -> Result<(), Errno> {
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let entries = folder.iter();
    let names = entries.map(|entry| entry.map(|it| it.file_name().to_owned()));
    let names: Vec<CString> = names.collect::<Result<_, Errno>>()?;
    for name in names {
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let name = name.as_c_str();
        let no_follow = AtFlags::AT_SYMLINK_NOFOLLOW;
        fchownat(&folder, name, Some(user), Some(group), no_follow)?;
        match Dir::openat(&folder, name, flags, Mode::empty()) {
            Ok(below) => chown_entries(below, (user, group))?,
            // The entry is a file or a symlink.
            Err(Errno::ENOTDIR | Errno::ELOOP) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(())
}

fn chown_to_etcd(path: &Path) -> Result<(), Problem> {
    change_owner(path, true)
}

fn change_owner(path: &Path, user_too: bool) -> Result<(), Problem> {
    let Some((user, group)) = account()? else {
        return Ok(());
    };
    chown(path, user_too.then_some(user), Some(group)).map_err(|errno| failed(path, errno))
}

fn failed(path: &Path, errno: Errno) -> Problem {
    Problem::new(Code::File, format!("cannot change a file's owner: {errno}"))
        .at(path.display().to_string())
}

/// The etcd user and group. `None` if not running as root, which happens only in tests. Files then keep their owner.
fn account() -> Result<Option<(Uid, Gid)>, Problem> {
    if !geteuid().is_root() {
        return Ok(None);
    }
    let name = Instance::current().etcd_account();
    match (User::from_name(name), Group::from_name(name)) {
        (Ok(Some(user)), Ok(Some(group))) => Ok(Some((user.uid, group.gid))),
        _ => Err(Problem::new(
            Code::EtcdNotInstalled,
            "the etcd user or group does not exist on this node",
        )
        .because("the package etcd-server is not installed")
        .next("install etcd-server, or list it among the cluster's packages")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{create_dir_all, symlink_metadata, write};
    use std::os::unix::fs::symlink;

    #[test]
    #[ignore = "needs root"]
    fn chown_does_not_follow_symlinks() {
        assert!(geteuid().is_root(), "this test needs root");
        let nobody = User::from_name("nobody").unwrap().unwrap();
        let location = tempfile::tempdir().unwrap();
        let at = |name: &str| location.path().join(name);
        create_dir_all(at("data/member/snap")).unwrap();
        create_dir_all(at("etc")).unwrap();
        write(at("data/member/snap/db"), "").unwrap();
        write(at("etc/shadow"), "").unwrap();
        symlink(at("etc"), at("data/member/folder")).unwrap();
        symlink(at("etc/shadow"), at("data/member/file")).unwrap();
        let folder = Dir::open(&at("data"), OFlag::O_DIRECTORY, Mode::empty()).unwrap();
        chown_entries(folder, (nobody.uid, nobody.gid)).unwrap();
        for (name, given) in [
            ("data/member", true),
            ("data/member/snap/db", true),
            ("etc", false),
            ("etc/shadow", false),
        ] {
            let owner = symlink_metadata(at(name)).unwrap().uid();
            assert_eq!(owner == nobody.uid.as_raw(), given, "{name}");
        }
    }

    #[test]
    fn existing_data_is_used_discarded_or_refused_by_owner() {
        let of = |cluster: &str, member: &str| {
            Some(Identity {
                cluster: cluster.into(),
                member: member.into(),
            })
        };
        for (has_data, owner, start, expected) in [
            (false, None, StartMode::New, "use"),
            (false, of("other", "first"), StartMode::Join(7), "use"),
            (true, None, StartMode::New, "refuse"),
            (true, None, StartMode::Join(7), "refuse"),
            (true, of("other", "first"), StartMode::New, "refuse"),
            (true, of("other", "7"), StartMode::Join(7), "refuse"),
            (true, of("c", "first"), StartMode::New, "use"),
            (true, of("c", "first"), StartMode::Join(7), "refuse"),
            (true, of("c", "7"), StartMode::Join(7), "use"),
            (true, of("c", "7"), StartMode::New, "refuse"),
            (true, of("c", "6"), StartMode::Join(7), "discard"),
        ] {
            let decision = decide(has_data, owner.as_ref(), "c", start);
            let got = match &decision {
                Decision::Use => "use",
                Decision::Discard => "discard",
                Decision::Refuse(_) => "refuse",
            };
            assert_eq!(got, expected, "{has_data} {owner:?} {start:?}");
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn etcd_can_enter_a_home_that_root_mounted() {
        let (etcd, _) = account()
            .unwrap()
            .expect("this test needs root and the user etcd");
        let home = tempfile::tempdir().unwrap();
        create_dir_all(home.path().join("lost+found")).unwrap();
        make_folder(&home.path().join("quorate")).unwrap();
        let owner = |name: &str| home.path().join(name).metadata().unwrap().uid();
        let owners = [".", "quorate", "lost+found"].map(owner);
        assert_eq!(owners, [etcd.as_raw(), etcd.as_raw(), 0]);
    }
}

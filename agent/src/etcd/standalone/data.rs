//! Checks whose data is in the data directory. etcd uses any data that it finds, and that of another member or cluster corrupts it.

use super::environment::{self, Identity, Start};
use super::{data_folder, environment_file, unit};
use crate::context::Context;
use crate::host::{files, service};
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag};
use nix::sys::stat::Mode;
use nix::unistd::{Gid, Group, Uid, User, chown, fchownat, geteuid};
use quorate_proto::v1::Problem;
use std::ffi::CString;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The Debian package's user and group.
const ACCOUNT: &str = "etcd";

/// What to do with the data folder before etcd is started in it.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// Empty, or of this very member.
    Use,
    /// Of a member of this cluster that is no more: its address has been given to the new one, and etcd takes each address once.
    Discard,
    /// Of another cluster, of a cluster formed here, or of nobody known.
    Refuse(&'static str),
}

pub fn decide(has_data: bool, owner: Option<&Identity>, cluster: &str, start: Start) -> Decision {
    if !has_data {
        return Decision::Use;
    }
    let Some(owner) = owner else {
        return Decision::Refuse("the folder holds data that quorate did not put there");
    };
    if owner.cluster != cluster {
        return Decision::Refuse("the folder holds data of another cluster");
    }
    if owner.member == start.identity() {
        return Decision::Use;
    }
    match start {
        Start::New => Decision::Refuse("this node has joined the cluster before"),
        Start::Join(_) if owner.member == Start::New.identity() => {
            Decision::Refuse("this node has formed the cluster before")
        }
        Start::Join(_) => Decision::Discard,
    }
}

/// Brings the data folder to where etcd may be started in it.
pub async fn settle(context: &Context, cluster: &str, start: Start) -> Result<(), Problem> {
    let folder = data_folder(&context.paths);
    let owner = files::read_optional(&environment_file(&context.paths))?
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .and_then(|text| environment::identity(&text));
    let has_data = folder.join("member").exists();
    match decide(has_data, owner.as_ref(), cluster, start) {
        Decision::Use => {}
        Decision::Discard => {
            context.say("removing the data of this node's earlier membership");
            service::stop(unit::NAME).await?;
            files::remove_tree(&folder.join("member"))?;
        }
        Decision::Refuse(why) => {
            return Err(Problem::new("etcd-data-in-the-way", why)
                .at(folder.display().to_string())
                .next("reset the node; this removes that data"));
        }
    }
    make_folder(&folder)
}

/// Creates the data directory if it is missing, and lets etcd reach it.
pub fn make_folder(folder: &Path) -> Result<(), Problem> {
    files::make_folder(folder, 0o700)?;
    // The package sets etcd's home to mode 0700, but leaves it root's if it existed before, as a mount point does.
    let is_roots = |home: &&Path| home.metadata().is_ok_and(|meta| meta.uid() == 0);
    if let Some(home) = folder.parent().filter(is_roots) {
        give_to_etcd(home)?;
    }
    give_to_etcd(folder)
}

/// Lets etcd's group read a file or folder that stays root's.
pub fn show_to_etcd(path: &Path) -> Result<(), Problem> {
    change_owner(path, false)
}

/// The folder with all in it. etcd's user may write there, and could have put a link to anywhere in it.
pub fn give_tree_to_etcd(path: &Path) -> Result<(), Problem> {
    give_to_etcd(path)?;
    let Some(owner) = account()? else {
        return Ok(());
    };
    Dir::open(path, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())
        .and_then(|folder| give_entries(folder, owner))
        .map_err(|errno| not_given(path, errno))
}

/// Each by its name in the opened folder, and a link as such: what it leads to is not etcd's.
fn give_entries(mut folder: Dir, (user, group): (Uid, Gid)) -> Result<(), Errno> {
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let entries = folder.iter();
    let names = entries.map(|entry| entry.map(|it| it.file_name().to_owned()));
    let names: Vec<CString> = names.collect::<Result<_, Errno>>()?;
    for name in names {
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let (name, as_such) = (name.as_c_str(), AtFlags::AT_SYMLINK_NOFOLLOW);
        fchownat(&folder, name, Some(user), Some(group), as_such)?;
        match Dir::openat(&folder, name, flags, Mode::empty()) {
            Ok(below) => give_entries(below, (user, group))?,
            // A file, or a link.
            Err(Errno::ENOTDIR | Errno::ELOOP) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(())
}

fn give_to_etcd(path: &Path) -> Result<(), Problem> {
    change_owner(path, true)
}

fn change_owner(path: &Path, user_too: bool) -> Result<(), Problem> {
    let Some((user, group)) = account()? else {
        return Ok(());
    };
    chown(path, user_too.then_some(user), Some(group)).map_err(|errno| not_given(path, errno))
}

fn not_given(path: &Path, errno: Errno) -> Problem {
    Problem::new("file", format!("cannot change a file's owner: {errno}"))
        .at(path.display().to_string())
}

/// None: only root can give files away, and orders run as root, so this is a test, whose files stay its own.
fn account() -> Result<Option<(Uid, Gid)>, Problem> {
    if !geteuid().is_root() {
        return Ok(None);
    }
    let user = User::from_name(ACCOUNT).ok().flatten();
    let group = Group::from_name(ACCOUNT).ok().flatten();
    match (user, group) {
        (Some(user), Some(group)) => Ok(Some((user.uid, group.gid))),
        (None, _) | (_, None) => Err(Problem::new(
            "etcd-not-installed",
            "this machine has no user and group etcd",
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
    fn what_a_link_leads_to_is_not_given() {
        assert!(geteuid().is_root(), "this test needs root");
        let nobody = User::from_name("nobody").unwrap().unwrap();
        let place = tempfile::tempdir().unwrap();
        let at = |name: &str| place.path().join(name);
        create_dir_all(at("data/member/snap")).unwrap();
        create_dir_all(at("etc")).unwrap();
        write(at("data/member/snap/db"), "").unwrap();
        write(at("etc/shadow"), "").unwrap();
        symlink(at("etc"), at("data/member/folder")).unwrap();
        symlink(at("etc/shadow"), at("data/member/file")).unwrap();
        let folder = Dir::open(&at("data"), OFlag::O_DIRECTORY, Mode::empty()).unwrap();
        give_entries(folder, (nobody.uid, nobody.gid)).unwrap();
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
    fn whose_data() {
        let of = |cluster: &str, member: &str| {
            Some(Identity {
                cluster: cluster.into(),
                member: member.into(),
            })
        };
        let refused = |decision: &Decision| matches!(decision, Decision::Refuse(_));
        for (has_data, owner, start, expected) in [
            (false, None, Start::New, "use"),
            (false, of("other", "first"), Start::Join(7), "use"),
            (true, None, Start::New, "refuse"),
            (true, None, Start::Join(7), "refuse"),
            (true, of("other", "first"), Start::New, "refuse"),
            (true, of("other", "7"), Start::Join(7), "refuse"),
            (true, of("c", "first"), Start::New, "use"),
            (true, of("c", "first"), Start::Join(7), "refuse"),
            (true, of("c", "7"), Start::Join(7), "use"),
            (true, of("c", "7"), Start::New, "refuse"),
            (true, of("c", "6"), Start::Join(7), "discard"),
        ] {
            let decision = decide(has_data, owner.as_ref(), "c", start);
            let got = match &decision {
                Decision::Use => "use",
                Decision::Discard => "discard",
                Decision::Refuse(_) => "refuse",
            };
            assert_eq!(got, expected, "{has_data} {owner:?} {start:?}");
            assert_eq!(refused(&decision), expected == "refuse");
        }
    }

    #[test]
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

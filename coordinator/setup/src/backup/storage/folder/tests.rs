use super::modes::{mode, set_mode};
use super::*;
use crate::backup::storage::{Storage, is_on_this_machine};
use quorate_proto::v1::Code;
use quorate_spec::backups::Location;
use std::os::unix::fs::chown;
use std::process::Command;
use std::time::{Instant, SystemTime};

fn put(folder: &Folder, name: &str) {
    folder.write(name, &mut |to| to.write_all(b"x")).unwrap();
}

fn count(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}

/// Runs the test again under `wrapper`, which needs root's privileges. Returns true in that run.
fn is_inside(wrapper: &[&str], test: &str) -> bool {
    const MARK: &str = "QUORATE_TEST_INSIDE";
    if std::env::var_os(MARK).is_some() {
        return true;
    }
    let wrapped = || {
        let mut command = Command::new(wrapper[0]);
        command.args(&wrapper[1..]).env(MARK, "1");
        command
    };
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root || !wrapped().arg("true").status().is_ok_and(|it| it.success()) {
        eprintln!("skipped: this user cannot run {wrapper:?}");
        return false;
    }
    let program = std::env::current_exe().unwrap();
    let output = wrapped().arg(program).arg(test).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("ok. 1 passed"), "{printed}");
    false
}

#[test]
fn backups_at_any_depth_are_open_to_whoever_may_write_to_the_location() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path();
    for (location, expected) in [
        (0o755, [0o700, 0o700, 0o600]),
        (0o2775, [0o770, 0o777, 0o644]),
        (0o711, [0o700, 0o777, 0o644]),
        (0o770, [0o777, 0o777, 0o644]),
        (0o1777, [0o700, 0o777, 0o644]),
        (0o777, [0o777, 0o777, 0o644]),
        (0o750, [0o700, 0o777, 0o644]),
    ] {
        set_mode(root, location);
        put(
            &Folder::new(root),
            &format!("c/sites/{location:o}/points/a.age"),
        );
        let names = ["c", "c/sites/755/points", "c/sites/755/points/a.age"];
        let modes = names.map(|name| mode(&root.join(name)));
        assert_eq!(modes, expected, "{location:o}");
    }
    let later = ["c/sites/777", "c/sites/777/points/a.age"];
    assert_eq!(later.map(|name| mode(&root.join(name))), [0o777, 0o644]);
}

#[test]
fn a_file_is_written_while_another_is_under_way() {
    let root = tempfile::tempdir().unwrap();
    let folder = Folder::new(root.path());
    let content = Vec::from_iter((0..=250).cycle().take(READ_BYTES + 9));
    let long = folder.write("c/long", &mut |to| {
        to.write_all(&content)?;
        put(&folder, "c/short");
        assert_eq!(folder.list("c/")?, ["short"]);
        Ok(())
    });
    long.unwrap();
    let mut read = Vec::new();
    let mut file = folder.read("c/long").unwrap();
    file.read_to_end(&mut read).unwrap();
    assert!(read == content);
    assert_eq!(count(&root.path().join("c")), 2);
}

#[test]
fn parts_of_interrupted_writes_do_not_accumulate() {
    let root = tempfile::tempdir().unwrap();
    let folder = Folder::new(root.path());
    let user = nix::unistd::geteuid().as_raw();
    let leave = |directory: &str, owner: u32, days: u64| {
        let directory = root.path().join(directory);
        fs::create_dir_all(&directory).unwrap();
        let path = directory.join(format!("{}{owner}-earlier", part::PREFIX));
        let modified = SystemTime::now() - Duration::from_secs(days * 86_400);
        File::create(&path).unwrap().set_modified(modified).unwrap();
        path
    };
    let crashed = leave("c/a", user, 0);
    let running = leave("c/a", user + 1, 0);
    let abandoned = leave("c/b/volumes", user + 1, 2);
    let failed = folder.write("c/a/file", &mut |_| Err(ErrorKind::BrokenPipe.into()));
    assert_eq!(failed.unwrap_err().kind(), ErrorKind::BrokenPipe);
    folder.share("c").unwrap();
    let left = [crashed, running, abandoned].map(|it| it.exists());
    assert_eq!(left, [false, true, false]);
    assert_eq!(count(&root.path().join("c/a")), 1);
}

#[test]
fn a_call_that_hangs_fails_and_the_next_does_not_wait_again() {
    let root = tempfile::tempdir().unwrap();
    let pipe = root.path().join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let _writer = File::options().read(true).write(true).open(&pipe).unwrap();
    let folder = Folder {
        tidied: Default::default(),
        root: root.path().to_owned(),
        patience: Duration::from_secs(2),
    };
    let error = folder.read("pipe").unwrap().read(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    let start = Instant::now();
    assert_eq!(folder.list("").unwrap_err().kind(), ErrorKind::TimedOut);
    assert!(start.elapsed() < folder.patience);
}

#[test]
fn a_write_leaves_a_reserve_in_which_small_files_fit() {
    let test = "a_write_leaves_a_reserve_in_which_small_files_fit";
    if !is_inside(&["unshare", "--mount"], test) {
        return;
    }
    let root = tempfile::tempdir().unwrap();
    let mount = ["-t", "tmpfs", "-o", "size=100m", "small"];
    let mounted = Command::new("mount").args(mount).arg(root.path()).status();
    assert!(mounted.unwrap().success());
    let location = Location::Folder(root.path().to_owned());
    assert!(is_on_this_machine(&location).unwrap());
    let storage = Storage::open(&location).unwrap();
    let write = |name, mib: usize| storage.write(name, &mut |to| to.write_all(&vec![0; mib << 20]));
    assert_eq!(write("c/a", 97).unwrap_err().code, Code::BackupLocationFull);
    assert_eq!(count(&root.path().join("c")), 0);
    fs::write(root.path().join("other"), vec![0; 97 << 20]).unwrap();
    write("c/entry", 1).unwrap();
    storage.delete("other").unwrap();
    write("c/a", 90).unwrap();
    nix::mount::umount(root.path()).unwrap();
}

#[test]
fn root_reads_a_share_that_denies_root() {
    let squashed = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"];
    if !is_inside(&squashed, "root_reads_a_share_that_denies_root") {
        return;
    }
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path();
    put(&Folder::new(root), "c/points/a");
    let own = |user, group| {
        for name in ["c/points/a", "c/points", "c"] {
            chown(root.join(name), Some(user), Some(group)).unwrap();
        }
    };
    own(4321, 4321);
    set_mode(root, 0o770);
    chown(root, Some(1234), Some(7443)).unwrap();
    assert!(fs::read_dir(root).is_err());

    let storage = Storage::open(&Location::Folder(root.to_owned())).unwrap();
    assert_eq!(storage.list("c/points/").unwrap(), ["a"]);
    let content = io::read_to_string(storage.read("c/points/a").unwrap());
    assert_eq!(content.unwrap(), "x");
    let advice = storage.delete("c/points/a").unwrap_err().next;
    assert!(advice.contains("root_squash"), "{advice}");
    for name in ["", "c", "c/points"] {
        chown(root.join(name), Some(0), Some(0)).unwrap();
    }
}

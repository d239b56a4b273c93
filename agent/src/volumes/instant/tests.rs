use super::*;
use crate::volumes::mirror::Mirror;
use crate::volumes::pause::writable_inodes;
use crate::volumes::testing::{describe, populate, room, temp_folder};
use quorate_volume::writers::SETTLED_AFTER;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use tempfile::TempDir;

const LONG: Duration = Duration::from_secs(600);

/// A writer runs while it can take `turn`.
struct Fake<'a> {
    source: &'a Path,
    turn: &'a Mutex<()>,
    frozen: Option<MutexGuard<'a, ()>>,
    at_freeze: BTreeMap<PathBuf, String>,
    command: Option<&'static str>,
    calls: Vec<&'static str>,
}

impl Pods for Fake<'_> {
    fn mapped(&self) -> Result<HashSet<u64>> {
        Ok(HashSet::new())
    }

    fn prepare(&mut self, _: &Limit) -> Result<Preparation> {
        self.calls.push("prepare");
        Ok(Preparation::Running {
            tolerance: LONG,
            commands: self
                .command
                .map(|it| vec![Run::observe(&[it.to_owned()], || shell(self.source, it)).1]),
        })
    }

    fn check_same(&self) -> Result<()> {
        Ok(())
    }

    fn are_held(&self) -> bool {
        false
    }

    fn freeze(&mut self, _: Duration, _: &Limit) -> Result<()> {
        self.calls.push("freeze");
        self.frozen = Some(self.turn.lock().unwrap());
        self.at_freeze = describe(self.source);
        Ok(())
    }

    fn check_frozen(&self) -> Result<()> {
        Ok(())
    }

    fn thaw(&mut self) -> Result<()> {
        self.calls.push("thaw");
        self.frozen = None;
        Ok(())
    }

    fn finish(&mut self, _: &Limit) -> Result<()> {
        self.calls.push("finish");
        Ok(())
    }
}

fn fake<'a>(source: &'a Path, turn: &'a Mutex<()>, command: Option<&'static str>) -> Fake<'a> {
    let (at_freeze, calls) = Default::default();
    Fake {
        source,
        turn,
        frozen: None,
        at_freeze,
        command,
        calls,
    }
}

fn shell(folder: &Path, script: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(folder);
    assert!(shell.status().unwrap().success());
}

fn mirror(from: Folder, to: &Folder) -> Mirror {
    Mirror::new(from, to, room(to)).unwrap()
}

fn run(mirror: Mirror, pods: &mut Fake, max_pause: Duration) -> Result<Copied> {
    Copy {
        replicas: &mut [mirror],
        pods,
        peers: None,
        set_priority: &drop,
        limit: &Limit::default(),
        max_pause,
    }
    .run()
}

/// Peers that never reach one stage.
struct Late(Option<BackupStage>, Mutex<Vec<BackupStage>>);

impl Peers for Late {
    fn reach(&self, stage: BackupStage) -> Result<()> {
        self.1.lock().unwrap().push(stage);
        Ok(())
    }

    fn have_reached(&self, stage: BackupStage, _: &Limit) -> Result<bool> {
        Ok(self.0 != Some(stage))
    }
}

#[test]
fn a_copy_goes_on_alone_when_its_peers_are_late_and_says_so() {
    use BackupStage::{Alone, CaughtUp, Frozen, Prepared, Ready, Sent};
    for (missed, expected) in [
        (None, &[Sent, Prepared, CaughtUp, Ready, Frozen][..]),
        (Some(Prepared), &[Sent, Prepared, Alone]),
        (
            Some(Frozen),
            &[Sent, Prepared, CaughtUp, Ready, Frozen, Alone],
        ),
    ] {
        let ((source, from), (_target, to), turn) = (temp_folder(), temp_folder(), Mutex::new(()));
        let (peers, mut pods) = (
            Late(missed, Mutex::default()),
            fake(source.path(), &turn, None),
        );
        let copied = Copy {
            replicas: &mut [mirror(from, &to)],
            pods: &mut pods,
            peers: Some(&peers),
            set_priority: &drop,
            limit: &Limit::default(),
            max_pause: LONG,
        }
        .run()
        .unwrap();
        assert_eq!(copied.consistency(), Consistency::Paused);
        assert_eq!(copied.at_common_instant, missed.is_none());
        assert_eq!(*peers.1.lock().unwrap(), expected);
        assert_eq!(pods.calls, ["prepare", "freeze", "thaw", "finish"]);
    }
}

/// Changes one of a few names at random. Most attempts meet the wrong kind of file, and fail.
fn change(top: &Path, outside: &Path) -> std::io::Result<()> {
    let name = || top.join(["a", "b", "c", "sub/a", "sub/b"][rand::random_range(0..5)]);
    let path = name();
    let other = name();
    let is_link = path.is_symlink();
    let open = || {
        File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
    };
    match rand::random_range(0..12) {
        0 => fs::rename(&path, other),
        1 => fs::hard_link(&path, other),
        2 => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
        3 => symlink(outside, &path),
        _ if is_link => fs::remove_file(&path),
        4 => fs::create_dir(&path).and_then(|()| fs::write(path.join("inner"), "inner")),
        5 => open()?.set_len(rand::random_range(0..400_000)),
        _ => open()?.write_all_at(&[rand::random(); 5_000], rand::random_range(0..400_000)),
    }
}

#[test]
fn the_copy_equals_the_source_at_the_pause_whatever_a_writer_does() {
    let ((source, from), (outside, _)) = (temp_folder(), temp_folder());
    populate(source.path());
    fs::write(outside.path().join("secret"), "secret").unwrap();
    let turn = Mutex::new(());
    let is_over = AtomicBool::new(false);
    let write = || {
        while !is_over.load(Ordering::Relaxed) {
            let _ = turn
                .lock()
                .map(|_turn| change(source.path(), outside.path()));
            std::thread::yield_now();
        }
    };
    let copy = |_| {
        let ((target, to), mut pods) = (temp_folder(), fake(source.path(), &turn, None));
        let copied = run(mirror(from.again().unwrap(), &to), &mut pods, LONG);
        (copied, describe(target.path()), pods.at_freeze)
    };
    let rounds = std::thread::scope(|scope| {
        scope.spawn(write);
        let rounds = scope.spawn(|| Vec::from_iter((0..20).map(copy))).join();
        is_over.store(true, Ordering::Relaxed);
        rounds.unwrap()
    });
    for (copied, found, expected) in rounds {
        assert_eq!(copied.unwrap().consistency(), Consistency::Paused);
        assert_eq!(found, expected);
    }
}

/// Copies a volume without a pause, while its pod runs `work` again and again with the number of the round as `$n`.
fn copy_unpaused(command: Option<&'static str>, work: &str) -> (Result<Copied>, TempDir) {
    let ((source, from), (target, to), turn) = (temp_folder(), temp_folder(), Mutex::new(()));
    populate(source.path());
    shell(
        source.path(),
        "mkdir global log dumps; seq 2000 | tee dump global/control >/dev/null",
    );
    let mut pods = fake(source.path(), &turn, command);
    let is_over = AtomicBool::new(false);
    let copied = std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..).take_while(|_: &u32| !is_over.load(Ordering::Relaxed)) {
                shell(source.path(), &format!("n={round}; {work}; sleep 0.02"));
            }
        });
        let copied = run(mirror(from, &to), &mut pods, Duration::ZERO);
        is_over.store(true, Ordering::Relaxed);
        copied
    });
    assert_eq!(pods.calls, ["prepare", "finish"]);
    (copied, target)
}

const DATABASE: &str = "echo $n >>table";
const LOG: &str = "echo $n >>log/current";
/// It changes a file in place, and creates a small one and a segment of the log.
const CHECKPOINT: &str =
    "echo x >>global/control; cp global/control log/next; echo x | dd of=origin status=none";
const UPLOADS: &str = "seq 2000 >upload-$n";

#[test]
fn an_unpaused_copy_fails_unless_the_command_has_left_a_dump() {
    for (command, work, advice) in [
        (None, DATABASE, "name a command"),
        (Some("true"), "true", "it has left none"),
        (Some("sleep 0.3"), DATABASE, "it has left none"),
        (Some("sleep 0.3"), UPLOADS, "it has left none"),
        (Some(CHECKPOINT), LOG, "it has left none"),
        (Some("touch dump"), DATABASE, "it has left none"),
    ] {
        let (copied, _) = copy_unpaused(command, work);
        let problem = copied.unwrap_err().explain("copy", "");
        assert_eq!(problem.code, "volume-inconsistent", "{command:?} {work}");
        assert!(problem.next.contains(advice), "{problem}");
    }
}

#[test]
fn an_unpaused_copy_has_the_dump_of_its_command() {
    for (command, work, dump) in [
        ("echo all >dump", DATABASE, "dump"),
        ("echo all >dumps/db", UPLOADS, "dumps/db"),
        ("cp global/control dumps/new", LOG, "dumps/new"),
    ] {
        let (copied, target) = copy_unpaused(Some(command), work);
        assert_eq!(copied.unwrap().consistency(), Consistency::Command);
        let text = fs::read_to_string(target.path().join(dump)).unwrap();
        let end = if command.starts_with("cp") {
            "2000\n"
        } else {
            "all\n"
        };
        assert!(text.ends_with(end), "{command}");
    }
}

#[test]
fn a_settled_file_is_read_again_only_if_it_is_mapped_or_has_changed() {
    const SCRIPT: &str = "import mmap, sys
file = open('mapped', 'r+b')
data = mmap.mmap(file.fileno(), 0)
for line in sys.stdin: data[0] = ord(line[0]); print(flush=True)";
    let ((source, from), (target, to)) = (temp_folder(), temp_folder());
    for name in ["mapped", "still", "edited"] {
        fs::write(source.path().join(name), "0").unwrap();
    }
    let mut python = Command::new("python3");
    python.args(["-c", SCRIPT]).current_dir(&source);
    let mut writer = python
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = writer.stdin.take().unwrap();
    let mut output = BufReader::new(writer.stdout.take().unwrap());
    let mut write = move |text: &str| {
        writeln!(input, "{text}").unwrap();
        assert_eq!(output.read_line(&mut String::new()).unwrap(), 1);
    };
    let maps = format!("/proc/{}/maps", writer.id());
    let observe =
        || Writers::observe(|| Ok(writable_inodes(&fs::read_to_string(&maps)?).collect())).unwrap();
    let mut mirror = mirror(from, &to);
    let limit = Limit::default();
    write("1");
    std::thread::sleep(SETTLED_AFTER + Duration::from_millis(100));
    mirror.pass(&observe(), &limit).unwrap();
    assert!(mirror.is_current(&limit).unwrap());

    write("2");
    drop(write);
    writer.wait().unwrap();
    fs::write(source.path().join("edited"), "1").unwrap();
    fs::write(target.path().join("still"), "x").unwrap();
    assert!(!mirror.is_current(&limit).unwrap());
    mirror
        .pass(&Writers::observe(|| Ok(HashSet::new())).unwrap(), &limit)
        .unwrap();
    let read = |name| fs::read_to_string(target.path().join(name)).unwrap();
    assert_eq!(["mapped", "still", "edited"].map(read), ["2", "x", "1"]);
}

#[test]
fn a_tree_that_is_too_deep_is_refused() {
    let ((source, from), (_target, to), turn) = (temp_folder(), temp_folder(), Mutex::new(()));
    fs::create_dir_all(source.path().join("d/".repeat(300))).unwrap();
    let mut pods = fake(source.path(), &turn, None);
    let failure = run(mirror(from, &to), &mut pods, LONG).unwrap_err();
    assert!(failure.explain("copy", "").what.contains("nested"));
}

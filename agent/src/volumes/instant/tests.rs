use super::*;
use crate::volumes::mirror::SETTLED_AFTER;
use crate::volumes::pause::writable_inodes;
use crate::volumes::testing::{describe, populate, temp_folder};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

const LONG: Duration = Duration::from_secs(600);

/// A writer runs while it can take `turn`.
struct Fake<'a> {
    source: &'a Path,
    turn: &'a Mutex<()>,
    frozen: Option<MutexGuard<'a, ()>>,
    at_freeze: BTreeMap<PathBuf, String>,
    by_command: bool,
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
            by_command: self.by_command,
        })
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

fn fake<'a>(source: &'a Path, turn: &'a Mutex<()>, by_command: bool) -> Fake<'a> {
    let (at_freeze, calls) = Default::default();
    Fake {
        source,
        turn,
        frozen: None,
        at_freeze,
        by_command,
        calls,
    }
}

fn run(mirror: Mirror, pods: &mut Fake, max_pause: Duration) -> Result<Copied> {
    Copy {
        mirrors: &mut [mirror],
        pods,
        limit: &Limit::default(),
        max_pause,
    }
    .run()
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
        let ((target, to), mut pods) = (temp_folder(), fake(source.path(), &turn, false));
        let copied = run(
            Mirror::new(from.again().unwrap(), &to).unwrap(),
            &mut pods,
            LONG,
        );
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

#[test]
fn a_pause_that_cannot_fit_does_not_begin() {
    for by_command in [false, true] {
        let ((source, from), (target, to), turn) = (temp_folder(), temp_folder(), Mutex::new(()));
        populate(source.path());
        let mut pods = fake(source.path(), &turn, by_command);
        let copied = run(Mirror::new(from, &to).unwrap(), &mut pods, Duration::ZERO);
        assert_eq!(pods.calls, ["prepare", "finish"]);
        let outcome = copied
            .map(|it| it.consistency())
            .map_err(|it| it.explain("copy", "").code);
        match by_command {
            true => assert_eq!(outcome, Ok(Consistency::Command)),
            false => assert_eq!(outcome, Err("volume-inconsistent".to_owned())),
        }
        assert_eq!(describe(target.path()), describe(source.path()));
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
    let mut mirror = Mirror::new(from, &to).unwrap();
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
    let mut pods = fake(source.path(), &turn, false);
    let failure = run(Mirror::new(from, &to).unwrap(), &mut pods, LONG).unwrap_err();
    assert!(failure.explain("copy", "").what.contains("nested"));
}

use super::*;
use crate::testing::temp_root::temp_paths;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// A pod in plain files, with a real shell that runs each line that it gets.
struct Pod {
    shell: Child,
    mount: PodMount,
}

impl Pod {
    fn start(paths: &Paths, uid: &str) -> Pod {
        Pod::start_with(paths, uid, &mut Command::new("sh"))
    }

    fn start_with(paths: &Paths, uid: &str, shell: &mut Command) -> Pod {
        let point = paths.at(&format!("/volumes/{uid}"));
        let cgroup = paths.at(&format!("/sys/fs/cgroup/kubepods/pod{uid}/container"));
        for folder in [&point, &cgroup, &paths.state()] {
            fs::create_dir_all(folder).unwrap();
        }
        let script = r#"ulimit -c 0; while read -r line; do sh -c "$line"; echo $?; done"#;
        shell.args(["-c", &format!("cd {}; {script}", point.display())]);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        let shell = shell.stderr(Stdio::null()).spawn().unwrap();
        fs::write(cgroup.join("cgroup.procs"), shell.id().to_string()).unwrap();
        let pod_uid = uid.to_owned();
        let mount = PodMount { pod_uid, point };
        Pod { shell, mount }
    }

    fn can(&mut self, line: &str) -> bool {
        writeln!(self.shell.stdin.as_ref().unwrap(), "{line}").unwrap();
        let mut status = String::new();
        let mut output = BufReader::new(self.shell.stdout.as_mut().unwrap());
        output.read_line(&mut status).unwrap();
        status == "0\n"
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.shell.wait();
    }
}

/// A floor that is above all that is free.
fn too_high(paths: &Paths) -> Floor {
    const LEVEL: u64 = 1 << 60;
    let levels = Levels {
        floor: LEVEL,
        low: LEVEL,
        reserve: LEVEL,
    };
    let mut floor = Floor::new(paths.clone());
    let device = paths.state().metadata().unwrap().dev();
    floor.levels.insert(device, levels);
    floor
}

#[test]
fn below_the_floor_a_pod_with_a_volume_can_read_and_delete_but_not_write() {
    let (_root, paths) = temp_paths();
    let mut filler = Pod::start(&paths, "a");
    let mut without_volume = Pod::start(&paths, "b");
    assert!(filler.can("echo data >file"));
    let rest = too_high(&paths).enforce(std::slice::from_ref(&filler.mount));
    assert_eq!(rest, MIN_REST);
    for write in ["echo more >>file", "echo new >new", "fallocate -l 1M large"] {
        assert!(!filler.can(write), "{write}");
    }
    assert!(filler.can("grep -qx data file && rm file"));
    assert!(without_volume.can("echo data >file"));
}

#[test]
fn a_pod_writes_again_once_there_is_room_even_if_the_service_has_restarted() {
    for has_restarted in [false, true] {
        let (_root, paths) = temp_paths();
        let mut pod = Pod::start(&paths, "a");
        let mut floor = too_high(&paths);
        floor.enforce(std::slice::from_ref(&pod.mount));
        assert!(!pod.can("echo data >file"));
        floor.levels.clear();
        if has_restarted {
            floor = Floor::new(paths);
        }
        floor.enforce(std::slice::from_ref(&pod.mount));
        assert!(pod.can("echo data >file"));
    }
}

#[test]
#[ignore = "needs root"]
fn the_processes_of_another_user_are_limited_too() {
    let (_root, paths) = temp_paths();
    let mut pod = Pod::start_with(&paths, "a", Command::new("sh").uid(1001).gid(1002));
    let mut floor = too_high(&paths);
    floor.enforce(std::slice::from_ref(&pod.mount));
    assert!(pod.can("[ $(ulimit -f) = 0 ]"));
    floor.enforce(&[]);
    assert!(pod.can("[ $(ulimit -f) = unlimited ]"));
    assert!(nix::unistd::getuid().is_root());
}

#[test]
fn the_spare_file_is_given_up_when_the_disk_runs_out_or_has_no_volume() {
    let (_root, paths) = temp_paths();
    fs::create_dir_all(paths.state()).unwrap();
    let device = paths.state().metadata().unwrap().dev();
    let levels = Levels {
        floor: 1 << 30,
        low: 2 << 30,
        reserve: 3 << 30,
    };
    for (free, is_kept) in [
        (Some(4 << 30), true),
        (Some(levels.floor - 1), true),
        (Some(0), false),
        (Some(levels.low), false),
        (Some(4 << 30), true),
        (None, false),
    ] {
        let disks = free.map(|free| (device, Disk { free, levels }));
        tend_spare(&paths, &disks.into_iter().collect()).unwrap();
        let allocated = spare_file(&paths)
            .metadata()
            .map_or(0, |it| it.blocks() * 512);
        assert_eq!(allocated >= SPARE_BYTES, is_kept, "{free:?}");
    }
}

use super::*;
use crate::host::cgroups;
use crate::host::files::testing::touch;
use crate::kubernetes::testing::object;
use crate::paths::Paths;
use crate::testing::temp_root::temp_context;
use crate::volumes::hooks::Hooks;
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

const LONG: Duration = Duration::from_secs(60);

fn launch_in_thread(paths: &Paths, folder: &Path) -> Result<()> {
    #[tokio::main(flavor = "current_thread")]
    async fn guard(paths: Paths, folder: PathBuf) {
        guard::run(&paths, &folder).await.unwrap();
    }
    let paths = paths.clone();
    let folder = folder.to_owned();
    std::thread::spawn(|| guard(paths, folder));
    Ok(())
}

/// A pod in plain files, whose container counts as stopped. Returns the files that freeze the pod and the container.
fn pod(paths: &Paths, hooks: Hooks) -> (User, [PathBuf; 2]) {
    let folder = paths.at("/sys/fs/cgroup/kubepods/poda-b");
    touch(&folder.join("cgroup.procs"));
    let freezers = ["cgroup.freeze", "container/cgroup.freeze"].map(|it| folder.join(it));
    freezers.iter().for_each(|it| touch(it));
    fs::write(folder.join("container/cgroup.events"), "frozen 1\n").unwrap();
    let user = User {
        name: "default/db".to_owned(),
        uid: "a-b".to_owned(),
        cgroup: cgroups::of_pods(paths).unwrap().remove("a-b").unwrap(),
        writes: true,
        tolerance: LONG,
        hooks,
    };
    (user, freezers)
}

fn await_text(path: &Path, text: &str) {
    let began = Instant::now();
    while fs::read_to_string(path).unwrap() != text {
        assert!(began.elapsed() < LONG, "{path:?} is not {text}");
        std::thread::sleep(FREEZE_POLL);
    }
}

#[test]
fn the_guard_thaws_the_containers_of_an_order_that_hangs_or_is_gone() {
    for is_gone in [false, true] {
        let ((_root, context), limit) = (temp_context(), Limit::default());
        let (user, [of_pod, of_container]) = pod(&context.paths, Hooks::default());
        let find = || Ok(vec![user.clone()]);
        let mut pause = Pause::new(&context, &find, launch_in_thread).unwrap();
        pause.prepare(&limit).unwrap();
        pause.freeze(10 * LONG, &limit).unwrap();
        pause.check_frozen().unwrap();
        await_text(&of_container, "1");
        fs::write(&of_pod, "1").unwrap();

        let mut second = Pause::new(&context, &find, launch_in_thread).unwrap();
        assert!(second.prepare(&limit.until(Instant::now())).is_err());
        match is_gone {
            true => pause.guard = None,
            false => pause.announce(Duration::ZERO).unwrap(),
        }
        await_text(&of_container, "0");
        await_text(&of_pod, "1");
        assert!(is_gone || pause.check_frozen().is_err());
        drop(pause);
        second.prepare(&limit).unwrap();
        second.finish(&limit).unwrap();
    }
}

#[test]
fn a_failed_command_fails_the_copy_unless_it_may_and_is_never_quoted() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _runtime = runtime.enter();
    for on_error in ["Fail", "Continue"] {
        let ((_root, context), limit) = (temp_context(), Limit::default());
        let annotations = json!({
            "pre.hook.backup.velero.io/command": "secret",
            "pre.hook.backup.velero.io/on-error": on_error,
            "post.hook.backup.velero.io/command": "secret",
        });
        let (user, _) = pod(
            &context.paths,
            Hooks::of(
                &object(json!({"metadata": {"annotations": annotations}})),
                "db",
            ),
        );
        let find = || Ok(vec![user.clone()]);
        let mut pause = Pause::new(&context, &find, launch_in_thread).unwrap();
        let prepared = pause.prepare(&limit);
        let counts_only_frozen =
            matches!(prepared, Ok(Preparation::Running { commands: None, .. }));
        assert_eq!(
            (prepared.is_ok(), counts_only_frozen),
            (on_error == "Continue", on_error == "Continue")
        );
        let problem = pause.finish(&limit).unwrap_err().explain("copy", "");
        assert_eq!(problem.code, "volume-command-failed");
        assert!(problem.what.contains("post.hook") && !problem.to_string().contains("secret"));
    }
}

/// Tries each version of cgroups that this machine has.
#[test]
#[ignore = "needs root"]
fn a_real_container_stops_and_resumes() {
    let roots = ["", "unified", "freezer"].map(|name| Path::new("/sys/fs/cgroup").join(name));
    let roots = Vec::from_iter(roots.iter().filter(|it| it.join("cgroup.procs").exists()));
    assert!(!roots.is_empty());
    for root in roots {
        let ((_root, context), limit) = (temp_context(), Limit::default());
        let path = root.join(format!("quorate-pause-test-{}", std::process::id()));
        let container = path.join("container");
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::create_dir_all(&container).unwrap();
        let script =
            "echo $$ > cgroup.procs; i=0; while [ $((i += 1)) -lt 9999999 ]; do echo; done";
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", script]).current_dir(&container);
        let mut writer = shell.stdout(log.reopen().unwrap()).spawn().unwrap();
        let grows = || {
            let length = || log.as_file().metadata().unwrap().len();
            let before = length();
            std::thread::sleep(Duration::from_millis(200));
            length() > before
        };
        let cgroup = json!({"path": path, "v1_root": root.ends_with("freezer").then_some(root)});
        let user = User {
            cgroup: serde_json::from_value(cgroup).unwrap(),
            ..pod(&context.paths, Hooks::default()).0
        };
        let find = || Ok(vec![user.clone()]);
        let mut pause = Pause::new(&context, &find, launch_in_thread).unwrap();
        assert!((0..50).any(|_| grows()));
        pause.prepare(&limit).unwrap();
        pause.freeze(LONG, &limit).unwrap();
        assert!(!grows() && pause.check_frozen().is_ok() && pause.mapped().is_ok());
        user.cgroup.freeze().unwrap();
        pause.finish(&limit).unwrap();
        assert!(!grows(), "a fenced pod stays frozen");
        user.cgroup.thaw().unwrap();
        assert!((0..50).any(|_| grows()));
        writer.kill().and(writer.wait()).unwrap();
        fs::remove_dir(&container)
            .and(fs::remove_dir(&path))
            .unwrap();
    }
}

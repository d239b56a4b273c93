//! Tests that the coordinator's files are private under any umask.

use crate::testing::*;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const CHILD_MARKER: &str = "QUORATE_TEST_UMASK";

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().permissions().mode() & 0o777
}

/// The child process of [`nothing_is_readable_by_others_under_any_umask`].
#[tokio::test]
#[ignore = "run by another test, under umask 000"]
async fn under_umask_000() {
    if std::env::var_os(CHILD_MARKER).is_none() {
        return;
    }
    let probe = tempfile::tempdir().unwrap();
    fs::write(probe.path().join("probe"), "").unwrap();
    assert_eq!(
        mode(&probe.path().join("probe")),
        0o666,
        "this test needs umask 000"
    );
    let env = TestEnv::new().await;
    env.node("n1").await;
    env.user("eve", "viewer").await;
    let env = env.restart().await;
    // Other users cannot enter the state directory.
    assert_eq!(mode(&env.state()), 0o700);
    let context = env.state().with_file_name("etc").join("context.yaml");
    assert_eq!(mode(&context), 0o600);
    let found = quorate_system::files::testing::tree(&env.state());
    let private = |path: &&PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        path.is_dir() && path.parent() == Some(&env.state())
            || name.ends_with(".key")
            || name.starts_with("tail-")
            || name.starts_with("export-")
    };
    let checked: Vec<&PathBuf> = found.iter().filter(private).collect();
    assert!(checked.len() >= 6, "{checked:?}");
    // Secret files are also private themselves, in case the directory's mode is changed.
    for path in checked {
        assert_eq!(mode(path) & 0o077, 0, "{} {:o}", path.display(), mode(path));
    }
}

#[test]
fn nothing_is_readable_by_others_under_any_umask() {
    let output = Command::new("sh")
        .args(["-c", r#"umask 000; exec "$0" "$@""#])
        .arg(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "serve::tests::security::permissions::under_umask_000",
            "--ignored",
            "--nocapture",
        ])
        .env(CHILD_MARKER, "1")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && said.contains("1 passed"),
        "{said}"
    );
}

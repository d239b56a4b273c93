//! `quorate coordinator backup` and `quorate coordinator restore`.

use super::harness::Harness;
use crate::commands::backup::verify_and_commit;
use crate::files::PrivateFile;
use nix::unistd::{User, geteuid};
use quorate_setup::config::Config;
use quorate_setup::init::initialize;
use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt, chown, symlink};

/// Initializes another coordinator, and backs it up into the file `b`.
async fn initialized(cli: &Harness) {
    let state = cli.path("state");
    let etc = cli.path("etc");
    initialize(&state, &etc, &["10.0.0.1:7443".to_owned()])
        .await
        .unwrap();
    cli.run(0, "backup @b --offline --config @etc/coordinator.yaml")
        .await;
}

#[tokio::test]
async fn backup_is_verified_before_it_gets_its_name() {
    let cli = Harness::new().await;
    cli.run(0, "coordinator backup @b")
        .await
        .err_has("PRIVATE KEY");
    let bytes = cli.read("b");
    assert_eq!(cli.mode("b"), 0o600);
    cli.run(1, "backup @b").await;
    let mut truncated = PrivateFile::create(&cli.path("b"), true).unwrap();
    truncated.write(&bytes[..bytes.len() - 9]).unwrap();
    let problem = &verify_and_commit(truncated).unwrap_err().problems[0];
    assert!(problem.to_string().contains("truncated"), "{problem}");
    assert_eq!(cli.read("b"), bytes);
    for entry in cli.folder.path().read_dir().unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(!name.starts_with(".quorate-"), "{name}");
    }
}

#[tokio::test]
async fn restores_under_new_addresses() {
    let cli = Harness::new().await;
    initialized(&cli).await;
    let line = "coordinator restore @b --advertise 10.0.0.2:7443 --advertise q.example:7443 \
                --state-dir @two/state --config-dir @two/etc --no-start";
    let output = cli.run(0, line).await;
    output.err_has("quorate-agent coordinator 10.0.0.2:7443 q.example:7443");
    let config = Config::load(&cli.path("two/etc/coordinator.yaml")).unwrap();
    assert_eq!(config.hosts().unwrap(), ["10.0.0.2", "q.example"]);
    assert_eq!(cli.read("two/state/ca/ca.key"), cli.read("state/ca/ca.key"));
    cli.run(1, line).await.err_has("--force");
    let forced = cli.run(0, &format!("{line} --force")).await;
    forced.err_has("Moved aside");
}

/// The daemon's user could replace a file with a symlink before root opens it for writing.
#[tokio::test]
#[ignore = "needs root"]
async fn root_does_not_follow_symlinks_in_the_state_directory() {
    assert!(geteuid().is_root(), "this test needs root");
    let cli = Harness::new().await;
    initialized(&cli).await;
    let lock = cli.path("state/store/lock");
    let outside = cli.path("made");
    std::fs::remove_file(&lock).unwrap();
    symlink(&outside, &lock).unwrap();
    std::fs::set_permissions(cli.folder.path(), Permissions::from_mode(0o755)).unwrap();
    let nobody = User::from_name("nobody").unwrap().unwrap();
    for folder in ["state", "state/store"] {
        chown(cli.path(folder), Some(nobody.uid.as_raw()), None).unwrap();
    }
    for line in [
        "backup @c --offline --config @etc/coordinator.yaml",
        "restore @b --force --state-dir @state --config-dir @etc --no-start",
    ] {
        cli.run(1, line).await.err_has("store/lock");
        assert!(!outside.exists(), "{line}");
    }
}

//! `quorate backup`, `quorate restore` and `quorate snapshot`.

use super::harness::Harness;
use crate::backup::{self, Installation};
use crate::config::Config;
use crate::init::initialize;
use crate::store::{Key, Store, Transaction};
use nix::unistd::{User, geteuid};
use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt, chown, symlink};

/// Initializes a coordinator and returns its backup.
async fn initialized(cli: &Harness) -> Vec<u8> {
    let (state, etc) = (cli.path("state"), cli.path("etc"));
    let report = initialize(&state, &etc, &["10.0.0.1:7443".to_owned()])
        .await
        .unwrap();
    let location = Installation::of(&Config::load(&report.config).unwrap()).unwrap();
    let store = Store::in_memory();
    let put = Transaction::new().put(Key::meta("x"), &1);
    store.commit(put).await.unwrap();
    let mut bytes = Vec::new();
    backup::write(location, &store.copy(), &mut bytes).unwrap();
    bytes
}

#[tokio::test]
async fn backup_is_verified_before_it_gets_its_name() {
    let cli = Harness::new().await;
    let bytes = initialized(&cli).await;
    let chunks = |bytes: &[u8]| bytes.chunks(1000).map(<[u8]>::to_vec).collect();
    cli.state().download = chunks(&bytes[..bytes.len() - 9]);
    cli.run(1, "backup @b").await.err_has("truncated");
    assert!(!cli.path("b").exists());
    cli.state().download = chunks(&bytes);
    cli.run(0, "backup @b").await.err_has("PRIVATE KEY");
    assert_eq!(cli.mode("b"), 0o600);
    // The next download is empty, and must not replace the file even with --force.
    for line in ["backup @b", "backup @b --force"] {
        cli.run(1, line).await;
        assert_eq!(cli.read("b"), bytes);
    }
    for entry in cli.folder.path().read_dir().unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(!name.starts_with(".quorate-"), "{name}");
    }
}

#[tokio::test]
async fn restores_under_new_addresses() {
    let cli = Harness::new().await;
    initialized(&cli).await;
    let backup = "backup @b --offline --config @etc/coordinator.yaml";
    cli.run(0, backup).await;
    let line = "restore @b --advertise 10.0.0.2:7443 --advertise q.example:7443 \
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
async fn root_does_not_follow_symlinks_in_the_state_directory() {
    assert!(geteuid().is_root(), "this test needs root");
    let cli = Harness::new().await;
    let bytes = initialized(&cli).await;
    std::fs::write(cli.path("b"), bytes).unwrap();
    let (lock, outside) = (cli.path("state/store/lock"), cli.path("made"));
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

#[tokio::test]
async fn lists_and_creates_snapshots() {
    let cli = Harness::new().await;
    let list = cli.run(0, "snapshot list --cluster prod").await;
    for part in ["01K9SNAP", "cp3 (disconnected)", "20 MiB", "4711"] {
        list.out_has(part);
    }
    assert_eq!(cli.run(0, "snapshot list -o name").await.out, "01K9SNAP\n");
    // The snapshot fails on one of the two members.
    let output = cli.run(3, "snapshot create --cluster prod").await;
    output.err_has("01K9SNAP on cp2: 20 MiB at revision 4711");
    output.err_has("no room on this node");
    cli.assert_calls(&["create-snapshot prod"]);
}

#[tokio::test]
async fn export_is_complete_or_absent() {
    let cli = Harness::new().await;
    let line = "snapshot export 01K9SNAP @s";
    cli.state().download = vec![b"sav".to_vec()];
    cli.run(1, line).await.err_has("cut short");
    assert!(!cli.path("s").exists());
    cli.state().download = vec![b"sav".to_vec(), b"ed".to_vec()];
    cli.run(0, line).await;
    assert_eq!((cli.read("s"), cli.mode("s")), (b"saved".to_vec(), 0o600));
    // cp2 is the connected node.
    cli.assert_calls(&["export 01K9SNAP of cp2"; 2]);
    let unknown = cli.run(1, "snapshot export 01K9OTHER @t").await;
    unknown.err_has("no such snapshot");
}

//! Tests that the agent's files are private to root, whatever the umask of the process.

use super::*;
use crate::paths::Paths;
use crate::runner::sealed;
use crate::state::journal::{Entry, State};
use crate::testing::fake_coordinator::agent_identity;
use crate::testing::fixtures::ca;
use crate::testing::temp_root::mode;
use quorate_proto::v1::{Order, OrderResult};
use std::process::Command;

const UMASK_VARIABLE: &str = "QUORATE_TEST_UMASK";
const ID: &str = "01JD0000000000000000000001";

/// Runs as a child process of [`modes_are_exact_under_any_umask`].
#[test]
#[ignore = "run by another test, under umask 000 and 077"]
fn under_another_umask() {
    let Ok(umask) = std::env::var(UMASK_VARIABLE) else {
        return;
    };
    let root = tempfile::tempdir().expect("folder");
    let probe = root.path().join("probe");
    fs::write(&probe, "").expect("written");
    let expected = if umask == "000" { 0o666 } else { 0o600 };
    assert_eq!(mode(&probe), expected, "the umask must be in effect");

    let paths = Paths::under(root.path());
    let identity = agent_identity(&ca(), "n1", &["localhost:7443"]);
    identity.save(&paths).expect("saved");
    let order = Order {
        id: ID.to_owned(),
        ..Order::default()
    };
    let entry = Entry::new(order, State::Accepted);
    crate::state::journal::write_result(&paths, &entry, OrderResult::default()).expect("written");
    sealed::put(&paths, ID, b"secret").expect("written");
    let mut seen = 0;
    let all = walk(root.path()).expect("listed");
    for path in all.iter().filter(|path| path.is_file()) {
        let name = path
            .file_name()
            .expect("a name")
            .to_string_lossy()
            .into_owned();
        if name.ends_with(".key")
            || name.ends_with("key.pem")
            || name == ID
            || name.ends_with(".json")
        {
            seen += 1;
            assert_eq!(mode(path), 0o600, "{}", path.display());
            let folder = path.parent().expect("a folder");
            assert_eq!(mode(folder), 0o700, "{}", folder.display());
        }
    }
    assert!(seen >= 3, "{seen}: a key, a record and a sealed part");

    let public = root.path().join("public/deep/file");
    write_atomic(&public, b"x", 0o644).expect("written");
    assert_eq!(mode(&public), 0o644);
    assert_eq!(mode(public.parent().expect("a folder")), 0o755);
    assert!(!write_if_changed(&public, b"x", 0o644).expect("read"));
    assert!(write_if_changed(&public, b"x", 0o600).expect("written"));
    assert_eq!(mode(&public), 0o600);
}

#[test]
fn modes_are_exact_under_any_umask() {
    for umask in ["000", "077"] {
        let output = Command::new("sh")
            .args(["-c", &format!(r#"umask {umask}; exec "$0" "$@""#)])
            .arg(std::env::current_exe().expect("this program"))
            .args([
                "--exact",
                "host::files::tests::under_another_umask",
                "--ignored",
                "--nocapture",
            ])
            .env(UMASK_VARIABLE, umask)
            .output()
            .expect("started");
        let printed = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && printed.contains("1 passed"),
            "{umask}: {printed} {errors}"
        );
    }
}

#[test]
fn flush_covers_the_tree_but_not_link_targets() {
    let root = tempfile::tempdir().expect("folder");
    let at = |name: &str| root.path().join(name);
    fs::create_dir_all(at("pki/etcd")).expect("made");
    for name in ["elsewhere", "pki/ca.crt", "pki/etcd/ca.key"] {
        fs::write(at(name), "x").expect("written");
    }
    std::os::unix::fs::symlink(at("elsewhere"), at("pki/link")).expect("linked");
    let mut parts = walk(&at("pki")).expect("read");
    parts.sort();
    let expected = ["pki", "pki/ca.crt", "pki/etcd", "pki/etcd/ca.key"];
    assert_eq!(parts, expected.map(at));
    flush(&at("pki")).expect("flushed");
    flush(&at("missing")).expect("nothing to do");
}

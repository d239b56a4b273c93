use super::*;
use crate::host::tool::Output;
use crate::orders::testing::{context_at, with_programs, write_at};
use crate::testing::temp_root::temp_paths;
use std::cell::RefCell;
use std::rc::Rc;

const ID: &str = "01JB0000000000000000000000";
const OTHER_ID: &str = "01JB0000000000000000000001";
const CLAIM: &str = "0b1f6a52-3c1d-4c56-9d0e-5a7a1f7e9c11";

fn order(delete_data: bool) -> Uninstall {
    Uninstall {
        cluster_id: ID.to_owned(),
        volume_roots: vec![format!("/data/{ID}")],
        delete_data,
        removes_coordinator: true,
    }
}

/// A machine after the reset of its node. The administrator has edited the sysctls.
fn machine(paths: &Paths) {
    owned_files::begin(paths).unwrap();
    for path in [
        kubelet_unit::UNIT,
        kernel::MODULES_FILE,
        kernel::SYSCTL_FILE,
    ] {
        write_at(paths, path, "quorate's");
    }
    owned_files::end(paths).unwrap();
    write_at(paths, kernel::SYSCTL_FILE, "edited");
    for path in [
        format!("/data/{ID}/{CLAIM}/page"),
        format!("{DEFAULT_DIRECTORY}/{OTHER_ID}/{CLAIM}/page"),
        format!("/var/lib/quorate-agent/snapshots/{ID}/1.db"),
        format!("{}/kubectl", kubelet_unit::FOLDER),
    ] {
        write_at(paths, &path, "content");
    }
}

/// Returns what is left, and the command lines. No program runs.
async fn uninstall(paths: &Paths, order: &Uninstall) -> (Vec<Leftover>, Vec<String>) {
    let lines = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&lines);
    let play = move |words: &[&str], _: &str| {
        seen.borrow_mut().push(words.join(" "));
        Some(match words[0] {
            "dpkg-query" => Output::fake(
                0,
                "haproxy\t2\thold\tinstalled\t\nvim\t9\tinstall\tinstalled\t\n",
            ),
            _ => Output::fake(0, ""),
        })
    };
    let context = context_at(paths);
    let left = with_programs(play, Box::pin(remove(&context, order))).await;
    (left.unwrap(), lines.take())
}

fn names(left: &[Leftover]) -> Vec<String> {
    left.iter().map(|leftover| leftover.name.clone()).collect()
}

#[test]
pub fn a_second_removal_finds_the_same() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let (_root, paths) = temp_paths();
        machine(&paths);
        let (left, _) = uninstall(&paths, &order(false)).await;
        let expected = [
            format!("/data/{ID}"),
            format!("{DEFAULT_DIRECTORY}/{OTHER_ID}"),
            format!("/var/lib/quorate-agent/snapshots/{ID}"),
            kernel::SYSCTL_FILE.to_owned(),
            "/usr/local/bin/kubectl".to_owned(),
            "haproxy".to_owned(),
        ];
        assert_eq!(names(&left), expected);
        assert!(left[0].bytes.is_some());
        assert!(!paths.at(kubelet_unit::UNIT).exists());
        assert!(!paths.at(kernel::MODULES_FILE).exists());
        assert_eq!(uninstall(&paths, &order(false)).await.0, left);
    });
}

#[tokio::test]
async fn only_the_clusters_own_data_is_deleted() {
    let (_root, paths) = temp_paths();
    machine(&paths);
    write_at(&paths, "/data/mine", "content");
    let (left, _) = uninstall(&paths, &order(true)).await;
    assert!(
        !names(&left).iter().any(|name| name.contains(ID)),
        "{left:?}"
    );
    assert!(!paths.at(&format!("/data/{ID}")).exists());
    assert!(!paths.snapshots().exists());
    assert!(paths.at("/data/mine").exists());
    assert!(
        paths
            .at(&format!("{DEFAULT_DIRECTORY}/{OTHER_ID}/{CLAIM}/page"))
            .exists()
    );
}

#[tokio::test]
async fn another_cluster_keeps_running() {
    let (_root, paths) = temp_paths();
    machine(&paths);
    markers::update(&paths, |markers| markers.cluster_id = OTHER_ID.to_owned()).unwrap();
    let (left, lines) = uninstall(&paths, &order(false)).await;
    assert_eq!(left[0].name, "another cluster");
    assert!(paths.at(kubelet_unit::UNIT).exists());
    assert!(
        !lines.iter().any(|line| line.contains("kubelet")),
        "{lines:?}"
    );
}

#[tokio::test]
async fn a_node_that_has_missed_the_reset_is_reset() {
    let (_root, paths) = temp_paths();
    machine(&paths);
    write_at(&paths, "/etc/kubernetes/kubelet.conf", "a key");
    markers::update(&paths, |markers| markers.cluster_id = ID.to_owned()).unwrap();
    let (left, _) = uninstall(&paths, &order(false)).await;
    assert!(!paths.kubernetes(KUBELET_CONF).exists());
    assert!(!paths.at(kubelet_unit::UNIT).exists());
    assert_eq!(left[0].name, format!("/data/{ID}"));
}

#[tokio::test]
async fn a_coordinator_that_is_still_set_up_is_not_purged() {
    let (_root, paths) = temp_paths();
    let purge = format!("dpkg --purge {PACKAGE}");
    assert!(uninstall(&paths, &order(false)).await.1.contains(&purge));
    write_at(&paths, coordinator::CONFIG, "listen: 0.0.0.0:7443");
    assert!(!uninstall(&paths, &order(false)).await.1.contains(&purge));
}

#[tokio::test]
async fn the_file_that_blocks_the_hosts_etcd_is_listed() {
    use crate::etcd::standalone::unit::DROP_IN_FILE;
    let (_root, paths) = temp_paths();
    write_at(&paths, DROP_IN_FILE, "[Unit]");
    let (left, _) = uninstall(&paths, &order(false)).await;
    assert!(names(&left).contains(&DROP_IN_FILE.to_owned()), "{left:?}");
}

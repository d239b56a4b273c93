//! Completion markers record the steps that this node has finished, each with the digest of its input. Every report carries them, so
//! the coordinator decides from the state of the nodes and not from its own memory.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Markers, Problem};

pub fn load(paths: &Paths) -> Result<Markers, Problem> {
    let stored = files::read_json(&paths.markers(), |error| {
        let what = format!("cannot parse the node's completion markers: {error}");
        Problem::new(Code::MarksUnreadable, what)
            .next("remove the file; finished steps are then run again, which is safe")
    })?;
    Ok(stored.unwrap_or_default())
}

/// Updates the markers durably. It takes a lock, because orders in the daemon and in a unit write concurrently.
pub fn update(paths: &Paths, change: impl FnOnce(&mut Markers)) -> Result<(), Problem> {
    let _lock = files::lock(&paths.state().join("marks.lock"))?;
    let mut markers = load(paths)?;
    change(&mut markers);
    let bytes = serde_json::to_vec_pretty(&markers)
        .map_err(|error| Problem::new(Code::MarksUnwritable, error.to_string()))?;
    files::write_atomic(&paths.markers(), &bytes, 0o600)
}

/// Whether the node is a control plane or a worker of a cluster.
pub fn has_joined(markers: &Markers) -> bool {
    !markers.finished.is_empty() || !markers.worker.is_empty()
}

/// The problem of an order for a cluster that has not claimed this node.
pub fn not_prepared() -> Problem {
    let what = "this node has not been prepared for the cluster";
    Problem::new(Code::NotPrepared, what)
        .because("an earlier step did not run, or the node has been reset since")
}

/// Clears the `finished` marker. A node that starts with empty etcd data must be finished again, even if it was a member before.
pub fn clear_finished(paths: &Paths) -> Result<(), Problem> {
    match load(paths)?.finished.is_empty() {
        true => Ok(()),
        false => update(paths, |markers| markers.finished.clear()),
    }
}

/// Clears the cluster's markers. Keeps those of preflight, installation and HAProxy, which outlast membership.
pub fn forget_cluster(markers: &mut Markers) {
    *markers = Markers {
        preflight: std::mem::take(&mut markers.preflight),
        install: std::mem::take(&mut markers.install),
        load_balancer: std::mem::take(&mut markers.load_balancer),
        local_proxy: std::mem::take(&mut markers.local_proxy),
        packages: std::mem::take(&mut markers.packages),
        ..Markers::default()
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn a_former_member_must_be_finished_again() {
        let (_root, paths) = temp_paths();
        clear_finished(&paths).unwrap();
        assert!(!paths.markers().exists(), "nothing to write");
        update(&paths, |markers| {
            (markers.prepared, markers.finished) = ("p".into(), "f".into());
        })
        .unwrap();
        clear_finished(&paths).unwrap();
        let markers = load(&paths).unwrap();
        assert_eq!((&*markers.prepared, &*markers.finished), ("p", ""));
    }

    #[test]
    fn concurrent_updates_are_not_lost() {
        let (_root, paths) = temp_paths();
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let paths = &paths;
                scope.spawn(move || {
                    for number in 0..5 {
                        let node = format!("{writer}-{number}");
                        let add = |markers: &mut Markers| {
                            markers.configured_nodes.insert(node, String::new());
                        };
                        update(paths, add).unwrap();
                    }
                });
            }
        });
        assert_eq!(load(&paths).unwrap().configured_nodes.len(), 20);
    }

    #[test]
    fn forgetting_the_cluster_keeps_the_installation_markers() {
        let mut markers = Markers {
            cluster_id: "c".to_owned(),
            preflight: "p".to_owned(),
            install: "i".to_owned(),
            ca: "a".to_owned(),
            init: "n".to_owned(),
            prepared: "r".to_owned(),
            finished: "f".to_owned(),
            worker: "w".to_owned(),
            load_balancer: "l".to_owned(),
            manifests: "m".to_owned(),
            configured_nodes: [("n".to_owned(), "d".to_owned())].into(),
            stopped: "c".to_owned(),
            images: "a".to_owned(),
            files: "f".to_owned(),
            prepared_update: "u".to_owned(),
            patch: 1,
            etcd_servers: vec!["e".to_owned()],
            local_proxy: "x".to_owned(),
            packages: "k".to_owned(),
        };
        forget_cluster(&mut markers);
        let expected = Markers {
            preflight: "p".to_owned(),
            install: "i".to_owned(),
            load_balancer: "l".to_owned(),
            local_proxy: "x".to_owned(),
            packages: "k".to_owned(),
            ..Markers::default()
        };
        assert_eq!(markers, expected);
    }
}

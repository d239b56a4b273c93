//! Ensures that a node belongs to at most one cluster. Files of another cluster are never overwritten.

use super::layout::{BOOTSTRAP_KUBELET, KUBECONFIGS, KUBELET_SETTINGS, SUPER_ADMIN};
use super::pki;
use super::user_settings::Documents;
use crate::context::Context;
use crate::host::files;
use crate::state::markers;
use quorate_proto::v1::{Code, Problem};
use std::path::{Path, PathBuf};

/// Accompanies all advice to run `kubeadm reset`.
pub const RESET_WARNING: &str = "`kubeadm reset` also deletes your own files in /etc/kubernetes/pki, /etc/kubernetes/manifests and /var/lib/kubelet, so copy them first";

/// Records that this node belongs to the order's cluster. Call it before writing any file for that cluster.
pub fn claim(context: &Context) -> Result<(), Problem> {
    let wanted = context.cluster()?.id.clone();
    let recorded = markers::load(&context.paths)?;
    decide(&recorded.cluster_id, &wanted, &leftovers(context)?)?;
    if recorded.cluster_id != wanted {
        move_conflicts_aside(context, context.node()?.member)?;
        markers::update(&context.paths, |recorded| recorded.cluster_id = wanted)?;
    }
    Ok(())
}

/// Fails unless an earlier order has claimed this node for the cluster.
pub fn require(context: &Context) -> Result<(), Problem> {
    let wanted = &context.cluster()?.id;
    match markers::load(&context.paths)?.cluster_id == *wanted {
        true => Ok(()),
        false => Err(markers::not_prepared()),
    }
}

/// Whether a file is at least as new as the node's copy of the cluster CA. An older one cannot have been created for this cluster.
pub fn written_since_join(context: &Context, file: &Path) -> bool {
    let modified = |file: &Path| file.symlink_metadata().ok()?.modified().ok();
    let joined = modified(&context.paths.pki().join("ca.crt"));
    joined.is_some() && modified(file) >= joined
}

fn decide(present: &str, wanted: &str, leftovers: &[String]) -> Result<(), Problem> {
    let occupied = |what: String| {
        Problem::new(Code::NodeOccupied, what).next(format!(
            "remove the node from its cluster, or run `kubeadm reset` on it; {RESET_WARNING}"
        ))
    };
    match (present.is_empty(), leftovers.is_empty()) {
        (false, _) if present == wanted => Ok(()),
        (false, _) => Err(occupied(format!("this node belongs to cluster {present}"))),
        (true, true) => Ok(()),
        (true, false) => Err(occupied(
            "this node has files from a cluster that quorate did not create".to_owned(),
        )
        .at(leftovers.join(", "))),
    }
}

/// The files that show that this node is or was part of a Kubernetes cluster.
fn leftovers(context: &Context) -> Result<Vec<String>, Problem> {
    let paths = &context.paths;
    let mut candidates = vec![
        paths.pki().join("ca.crt"),
        paths.kubernetes("kubelet.conf"),
        paths.kubernetes(BOOTSTRAP_KUBELET),
        paths.etcd_manifest(),
    ];
    if context.node()?.member {
        let documents = Documents::of(context.cluster()?)?;
        candidates.push(context.paths.at(documents.etcd_data()).join("member"));
    }
    let found = candidates.into_iter().filter(|path| path.exists());
    Ok(found.map(|path| path.display().to_string()).collect())
}

/// Renames existing files that kubeadm would overwrite, such as another cluster's admin.conf.
fn move_conflicts_aside(context: &Context, control_plane: bool) -> Result<(), Problem> {
    for file in written_by_kubeadm(context, control_plane) {
        if file.symlink_metadata().is_err() {
            continue;
        }
        let kept = displaced(&file);
        if kept.symlink_metadata().is_ok() {
            let what = format!("{} and {} both exist", file.display(), kept.display());
            return Err(Problem::new(Code::NodeOccupied, what)
                .because("kubeadm overwrites the first file, and quorate needs the second name for its backup")
                .next("move one of them away, then apply again"));
        }
        files::rename(&file, &kept)?;
        context.say(format!(
            "moved {} to {} until this node is reset",
            file.display(),
            kept.display()
        ));
    }
    Ok(())
}

/// Undoes [`move_conflicts_aside`], once the node belongs to no cluster.
pub fn restore_displaced(context: &Context) -> Result<(), Problem> {
    for file in written_by_kubeadm(context, true) {
        let kept = displaced(&file);
        if kept.symlink_metadata().is_ok() && file.symlink_metadata().is_err() {
            files::rename(&kept, &file)?;
        }
    }
    Ok(())
}

fn written_by_kubeadm(context: &Context, control_plane: bool) -> Vec<PathBuf> {
    let paths = &context.paths;
    let mut all = Vec::from(KUBELET_SETTINGS.map(|name| paths.kubelet(name)));
    if control_plane {
        let kubeconfigs = KUBECONFIGS.iter().chain([&SUPER_ADMIN]);
        all.extend(kubeconfigs.map(|name| paths.kubernetes(name)));
        all.extend(pki::file_names().map(|name| paths.pki().join(name)));
    }
    all
}

fn displaced(file: &Path) -> PathBuf {
    files::with_suffix(file, ".before-quorate")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_context;

    #[test]
    fn the_advice_says_what_kubeadm_reset_deletes() {
        let next = decide("b", "a", &[]).unwrap_err().next;
        assert!(next.contains("/etc/kubernetes/pki"), "{next}");
    }

    #[test]
    fn a_node_belongs_to_at_most_one_cluster() {
        let left = vec!["/etc/kubernetes/pki/ca.crt".to_owned()];
        let foreign = "this node has files from a cluster that quorate did not create";
        for (present, leftovers, expected) in [
            ("", &[][..], None),
            ("a", &[], None),
            ("a", &left[..], None),
            ("b", &[], Some("this node belongs to cluster b")),
            ("b", &left, Some("this node belongs to cluster b")),
            ("", &left, Some(foreign)),
        ] {
            let what = decide(present, "a", leftovers)
                .err()
                .map(|problem| problem.what);
            assert_eq!(what.as_deref(), expected, "{present} {leftovers:?}");
        }
    }

    #[test]
    fn a_file_with_one_of_kubeadms_names_comes_back_after_a_reset() {
        let (_root, context) = temp_context();
        let file = context.paths.kubernetes("admin.conf");
        files::write_atomic(&file, b"mine", 0o600).unwrap();
        move_conflicts_aside(&context, false).unwrap();
        assert!(file.exists(), "kubeadm writes none on a worker");
        for _ in 0..2 {
            move_conflicts_aside(&context, true).unwrap();
            assert!(!file.exists());
        }
        files::write_atomic(&file, b"another", 0o600).unwrap();
        assert_eq!(
            move_conflicts_aside(&context, true).unwrap_err().code,
            "node-occupied"
        );
        files::remove(&file).unwrap();
        restore_displaced(&context).unwrap();
        assert_eq!(files::read(&file).unwrap(), b"mine");
    }
}

//! Removes Kubernetes from a node. It never talks to the cluster and never changes etcd's membership.
//!
//! Only what quorate, kubeadm, the kubelet and etcd created is deleted, by name. `kubeadm reset` is not used: it empties whole
//! directories, including the administrator's files and volumes that are still mounted.

mod cni;
mod firewall;
pub mod kubelet_data;

use super::control_plane::kubelet_server;
use super::control_plane::recover;
use crate::containerd::sandboxes;
use crate::context::Context;
use crate::etcd::DISCARDED_DATA;
use crate::host::files;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::{
    BOOTSTRAP_KUBELET, ETCD_DATA, KUBECONFIGS, KUBELET_CONF, STATIC_PODS, SUPER_ADMIN,
};
use crate::kubeadm::{baseline, etcd_manifest, kubelet, pending_restarts, pki, root_kubeconfig};
use crate::kubernetes::local_api_server::KEPT_MANIFEST;
use crate::state::markers;
use quorate_proto::v1::Problem;

pub async fn run(context: &Context) -> Result<(), Problem> {
    if let Err(problem) = kubelet::stop().await {
        context.say(format!("cannot stop the kubelet: {problem}"));
    }
    sandboxes::remove_all(context).await;
    let networks = remove_files(context)?;
    firewall::clean(context, &networks).await;
    Ok(())
}

/// Returns the network configurations that stay.
fn remove_files(context: &Context) -> Result<Vec<String>, Problem> {
    let paths = &context.paths;
    kubelet_data::remove(context)?;
    let networks = cni::retire(context)?;
    if is_control_plane(context)? {
        remove_control_plane(context)?;
    }
    for name in [KUBELET_CONF, BOOTSTRAP_KUBELET] {
        files::remove(&paths.kubernetes(name))?;
    }
    files::remove(&paths.pki().join("ca.crt"))?;
    let backups = paths.kubernetes("tmp");
    files::remove_entries(&backups, |name| name.starts_with("kubeadm-"))?;
    files::remove_if_empty(&backups);
    baseline::remove(paths)?;
    files::remove(&pending_restarts::record_file(paths))?;
    files::remove_tree(&paths.runtime().join("kubeadm"))?;
    Ok(networks)
}

/// On a worker, an admin.conf or etcd data was put there by the administrator.
fn is_control_plane(context: &Context) -> Result<bool, Problem> {
    let markers = markers::load(&context.paths)?;
    let steps = [markers.ca, markers.init, markers.prepared, markers.finished];
    let listed_as_worker = context.node().is_ok_and(|it| it.worker && !it.member);
    Ok(steps.iter().any(|it| !it.is_empty()) || markers.worker.is_empty() && !listed_as_worker)
}

fn remove_control_plane(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    // The data goes before the manifest that says where it is.
    files::remove_entries(&paths.at(&etcd_data(context)), |name| {
        !context.has_external_etcd()
            && (["member", DISCARDED_DATA].contains(&name) || recover::is_backup(name))
    })?;
    if let Some(wal) = etcd_manifest::wal_dir(&recover::manifest(paths).unwrap_or_default()) {
        files::remove_entries(&paths.at(&wal), is_wal)?;
    }
    files::remove(&paths.member_record())?;
    crate::kubeadm::security::remove_policies(paths)?;
    for folder in [paths.manifests(), paths.kubernetes("tmp")] {
        files::remove_entries(&folder, |name| {
            STATIC_PODS.contains(&name) || [KEPT_MANIFEST, kubelet_server::RECORD].contains(&name)
        })?;
    }
    root_kubeconfig::remove(paths)?;
    for name in KUBECONFIGS.iter().chain([&SUPER_ADMIN]) {
        files::remove(&paths.kubernetes(name))?;
    }
    pki::remove(paths)
}

/// etcd names the segments of its write-ahead log by two hexadecimal numbers, and allocates the next one under a temporary name.
fn is_wal(name: &str) -> bool {
    let is_number = |text: &str| text.len() == 16 && u64::from_str_radix(text, 16).is_ok();
    let stem = name.trim_end_matches(".broken").strip_suffix(".wal");
    stem.is_some_and(|stem| stem.split('-').all(is_number)) || matches!(name, "0.tmp" | "1.tmp")
}

/// The data directory of etcd's static pod, or the configured one if there is no pod yet.
fn etcd_data(context: &Context) -> String {
    let manifest = recover::manifest(&context.paths);
    let in_use = manifest
        .and_then(|text| etcd_manifest::data_dir(&text))
        .ok();
    let configured = || Some(Config::of(context).ok()?.etcd_data().to_owned());
    let folder = in_use.or_else(configured);
    folder.unwrap_or_else(|| ETCD_DATA.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files::testing::{bind, in_mount_namespace, touch};
    use crate::orders::testing::{context_at, write_file};
    use crate::paths::Paths;
    use crate::testing::temp_root::temp_paths;
    use std::fs::{self, File};
    use std::time::{Duration, SystemTime};

    const OF_EVERY_NODE: [&str; 8] = [
        "/etc/kubernetes/pki/ca.crt",
        "/etc/kubernetes/kubelet.conf",
        "/etc/kubernetes/tmp/kubeadm-kubelet-config123/config.yaml",
        "/var/lib/kubelet/config.yaml",
        "/var/lib/kubelet/cpu_manager_state",
        "/var/lib/kubelet/pki/kubelet-client-2026-11-20-23-50-48.pem",
        "/var/lib/kubelet/pods/a/etc-hosts",
        "/etc/cni/net.d/10-calico.conflist",
    ];
    const OF_A_CONTROL_PLANE: [&str; 9] = [
        "/etc/kubernetes/admin.conf",
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/tmp/kube-scheduler.yaml",
        "/etc/kubernetes/pki/sa.key",
        "/etc/kubernetes/pki/etcd/peer.key",
        "/etc/kubernetes/pki/.quorate-next.apiserver.key",
        "/var/lib/etcd/member/snap/db",
        "/var/lib/etcd/before-01JD0000000000000000000001/member/snap/db",
        "/var/lib/etcd/before-01JD0000000000000000000002-part/member/snap/db",
    ];
    const OF_THE_ADMINISTRATOR: [&str; 14] = [
        "/etc/kubernetes/audit-policy.yaml",
        "/etc/kubernetes/pki/oidc-ca.pem",
        "/etc/kubernetes/pki/etcd/backup-client.crt",
        "/etc/kubernetes/manifests/kube-vip.yaml",
        "/etc/kubernetes/tmp/notes",
        "/etc/cni/net.d/87-podman.conflist",
        "/var/lib/cni/networks/podman/10.88.0.2",
        "/var/lib/etcd/lost+found/#12",
        "/var/lib/etcd/before-upgrade/db",
        "/var/lib/etcd/default/member/snap/db",
        "/var/lib/kubelet/config.json",
        "/var/lib/kubelet/pki/registry-ca.pem",
        "/var/lib/kubelet/seccomp/audit.json",
        "/root/.kube/config",
    ];

    fn create(paths: &Paths, lists: &[&[&str]]) {
        for file in lists.concat() {
            touch(&paths.at(file));
        }
    }

    /// Resets twice, and returns those of the files that still exist.
    fn survivors<'a>(paths: &Paths, lists: &[&[&'a str]]) -> Vec<&'a str> {
        let context = context_at(paths);
        for _ in 0..2 {
            remove_files(&context).unwrap();
        }
        let mut all = lists.concat();
        all.retain(|file| paths.at(file).exists());
        all
    }

    const ALL: [&[&str]; 3] = [&OF_EVERY_NODE, &OF_A_CONTROL_PLANE, &OF_THE_ADMINISTRATOR];

    #[test]
    fn a_control_plane_keeps_the_administrators_files() {
        let (_root, paths) = temp_paths();
        create(&paths, &ALL);
        assert_eq!(survivors(&paths, &ALL), OF_THE_ADMINISTRATOR);
    }

    #[test]
    #[ignore = "needs root"]
    fn directories_may_be_mount_points() {
        in_mount_namespace(|root| {
            let paths = Paths::under(root);
            for (disk, folder) in [
                ("a", "/var/lib/etcd"),
                ("b", "/var/lib/kubelet"),
                ("c", "/etc/kubernetes/pki"),
                ("d", "/etc/kubernetes/manifests"),
            ] {
                fs::create_dir(root.join(disk)).unwrap();
                bind(&root.join(disk), &paths.at(folder));
            }
            create(&paths, &ALL);
            assert_eq!(survivors(&paths, &ALL), OF_THE_ADMINISTRATOR);
        });
    }

    #[test]
    fn a_worker_keeps_files_that_only_look_like_a_control_planes() {
        let (_root, paths) = temp_paths();
        markers::update(&paths, |markers| markers.worker = "digest".into()).unwrap();
        create(&paths, &ALL);
        assert_eq!(survivors(&paths, &ALL), ALL[1..].concat());
    }

    #[test]
    fn only_the_data_directory_of_the_pod_is_cleared() {
        let (_root, paths) = temp_paths();
        let data = ["/srv/etcd/member/snap/db", "/var/lib/etcd/member/snap/db"];
        create(&paths, &[&data]);
        let text = etcd_manifest::SAMPLE.replace("/var/lib/etcd", "/srv/etcd");
        write_file(&paths.etcd_manifest(), &text, 0o600);
        remove_files(&context_at(&paths)).unwrap();
        assert_eq!(data.map(|file| paths.at(file).exists()), [false, true]);
    }

    #[test]
    fn a_network_is_removed_only_if_it_was_written_after_the_join() {
        let leases = [
            "/var/lib/cni/networks/pods/10.244.1.2",
            "/var/lib/cni/results/pods-0a1b-eth0",
        ];
        let others = ["/var/lib/cni/results/pods-two-0a1b-eth0"];
        for (name, before_join, expected) in [
            ("10-flannel.conflist", false, None),
            ("10-flannel.conflist", true, Some("10-flannel.conflist")),
            ("10-own.conflist", true, Some("10-own.conflist")),
            (
                "10-own.conflist",
                false,
                Some("10-own.conflist.quorate-removed"),
            ),
        ] {
            let (_root, paths) = temp_paths();
            let later = ["/etc/kubernetes/pki/ca.crt", "/etc/cni/net.d/99-mine.conf"];
            create(&paths, &[&later, &leases, &others]);
            let folder = paths.at("/etc/cni/net.d");
            fs::write(folder.join(name), r#"{"name": "pods"}"#).unwrap();
            if before_join {
                let earlier = SystemTime::now() - Duration::from_secs(60);
                let file = File::open(folder.join(name)).unwrap();
                file.set_modified(earlier).unwrap();
            }
            let left = survivors(&paths, &[&leases, &others]);
            assert_eq!(left.len(), if before_join { 3 } else { 1 }, "{name}");
            let expected: Vec<&str> = expected.into_iter().chain(["99-mine.conf"]).collect();
            assert_eq!(files::entries(&folder).unwrap(), expected);
        }
    }

    #[test]
    fn a_separate_write_ahead_log_is_removed_where_the_pod_keeps_it() {
        let logs = [
            "/srv/disk/wal/0000000000000000-000000000000001f.wal",
            "/srv/disk/wal/0.tmp",
        ];
        let others = [
            "/srv/disk/wal/mine.wal",
            "/fast/wal/0000000000000000-0000000000000000.wal",
        ];
        for (mounted_at, kept) in [("/fast", 2), ("/elsewhere", 4)] {
            let (_root, paths) = temp_paths();
            create(&paths, &[&others, &logs]);
            let text = etcd_manifest::SAMPLE.replace("--name=n2", "--wal-dir=/fast/wal");
            let volume = serde_json::json!({"name": "wal", "hostPath": {"path": "/srv/disk"}});
            let mount = serde_json::json!({"name": "wal", "mountPath": mounted_at});
            let text = etcd_manifest::with_volume(&text, &volume, &mount)
                .unwrap()
                .unwrap();
            write_file(&paths.etcd_manifest(), &text, 0o600);
            let left = survivors(&paths, &[&others, &logs]);
            assert_eq!(left.len(), kept, "{mounted_at}");
            assert!(left.starts_with(&others), "{left:?}");
        }
    }
}

//! Finds the programs besides quorate that change a cluster. They are only named.

use crate::host::files;
use crate::kubeadm::duplicate_pods;
use crate::kubeadm::layout::STATIC_PODS;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use quorate_proto::v1::Problem;

const KUBE_VIP: &str = "holds a virtual IP, which quorate neither moves nor sets up on new nodes";
/// A part of a workload's name, the program, and what it does.
const WORKLOADS: [(&str, &str, &str); 4] = [
    (
        "ekc-operator",
        "EKCO",
        "renews certificates and can purge nodes and etcd members",
    ),
    ("kube-vip", "kube-vip", KUBE_VIP),
    ("kured", "kured", "drains and reboots nodes"),
    (
        "system-upgrade-controller",
        "system-upgrade-controller",
        "upgrades nodes",
    ),
];
const CRON_FOLDERS: [&str; 5] = [
    "/etc/cron.d",
    "/etc/cron.daily",
    "/etc/cron.weekly",
    "/etc/cron.monthly",
    "/var/spool/cron/crontabs",
];
const UNITS: &str = "/etc/systemd/system";

pub async fn in_cluster(client: &Client) -> Result<Vec<String>, Problem> {
    let deployments = Api::<Slim<Deployment>>::all(client.clone());
    let daemon_sets = Api::<Slim<DaemonSet>>::all(client.clone());
    let mut found = deployments.list_map(&everything(), describe).await?;
    found.extend(daemon_sets.list_map(&everything(), describe).await?);
    Ok(found)
}

fn describe(workload: impl ObjectExt) -> Option<String> {
    let (_, program, does) = WORKLOADS.iter().find(|it| workload.name().contains(it.0))?;
    Some(format!("{program} ({}) {does}", workload.qualified_name()))
}

pub fn on_node(paths: &Paths) -> Vec<String> {
    let entries = |folder: &str| files::entries(&paths.at(folder)).unwrap_or_default();
    let renews = |file: &str| {
        let text = files::text_or_empty(&paths.at(file));
        let mut lines = text.lines().filter(|it| !it.trim_start().starts_with('#'));
        lines.any(|it| it.contains("renew") && ["kube", "k8s"].iter().any(|word| it.contains(word)))
    };
    let mut found = Vec::new();
    for timer in entries(&format!("{UNITS}/timers.target.wants")) {
        let service = format!("{UNITS}/{}", timer.replace(".timer", ".service"));
        found.extend(renews(&service).then(|| format!("the timer {timer} renews certificates")));
    }
    let jobs = CRON_FOLDERS.iter().flat_map(|folder| {
        entries(folder)
            .into_iter()
            .map(move |it| format!("{folder}/{it}"))
    });
    for file in jobs
        .chain(["/etc/crontab".to_owned()])
        .filter(|it| renews(it))
    {
        found.push(format!("a cron job in {file} renews certificates"));
    }
    let mut manifests = files::entries(&paths.manifests()).unwrap_or_default();
    let copies = duplicate_pods::find(paths);
    manifests.retain(|name| !copies.iter().any(|it| it.ends_with(name)));
    for name in manifests {
        if name.contains("kube-vip") {
            found.push(format!("kube-vip (the static pod {name}) {KUBE_VIP}"));
        } else if !name.starts_with('.') && !STATIC_PODS.contains(&name.as_str()) {
            found.push(format!(
                "the static pod {name} is kept, and new nodes do not get it"
            ));
        }
    }
    found
}

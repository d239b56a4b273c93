//! Container images that no artifact holds: they are here already, or have to come from their registries.

use super::reachability::{Answer, connect};
use crate::containerd::host_config;
use crate::containerd::images::listed;
use crate::findings::{fatal, ok, warning};
use crate::paths::Paths;
use quorate_proto::kubeadm::is_image;
use quorate_proto::v1::{Finding, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinSet;

/// kubeadm's name.
pub const NAME: &str = "ImagePull";
const HTTPS: u32 = 443;
/// Where containerd is told of mirrors, a folder a registry.
const MIRRORS: &str = "/etc/containerd/certs.d";
/// Where its unit, or every unit, is told of a proxy.
const DROP_INS: [&str; 2] = [
    "/etc/systemd/system/containerd.service.d",
    "/etc/systemd/system.conf.d",
];
/// A proxy, or a file that may name one.
const OF_PROXY: [&str; 2] = ["_proxy=", "environmentfile="];

/// `registries`: whether the drop-ins of the cluster file tell containerd of registries.
pub async fn check(paths: &Paths, images: &[String], registries: bool) -> Finding {
    let absent = match images {
        [] => BTreeSet::new(),
        images => absent(images, &listed().await),
    };
    let named: BTreeSet<&str> = absent.iter().map(|image| registry(image)).collect();
    let named = named.into_iter().map(str::to_owned);
    let tries: JoinSet<_> = named.map(silence).collect();
    let silent: BTreeMap<_, _> = tries.join_all().await.into_iter().collect();
    judge(&absent, &silent, |registry| {
        registries || leads_around(paths, registry)
    })
}

/// Why the registry cannot be reached, if so.
async fn silence(registry: String) -> (String, Option<String>) {
    let (host, port) = address(&registry);
    let reason = match connect(host, port).await {
        Answer::Accepted => None,
        Answer::Refused => Some("it refuses connections".to_owned()),
        Answer::Silent(reason) => Some(reason),
    };
    (registry, reason)
}

pub fn absent<'a>(images: &'a [String], there: &BTreeSet<String>) -> BTreeSet<&'a str> {
    let is_there = |wanted: &str| there.iter().any(|image| is_image(image, wanted));
    let images = images.iter().map(String::as_str);
    images.filter(|image| !is_there(image)).collect()
}

fn registry(image: &str) -> &str {
    image
        .split_once('/')
        .map_or(image, |(registry, _)| registry)
}

fn address(registry: &str) -> (&str, u32) {
    let named = registry.rsplit_once(':');
    let named = named.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match named {
        Some(named) => named,
        // Where its images really are.
        None if registry == "docker.io" => ("registry-1.docker.io", HTTPS),
        None => (registry, HTTPS),
    }
}

/// Whether containerd may get there where we do not: by a mirror or by a proxy.
fn leads_around(paths: &Paths, registry: &str) -> bool {
    let config = host_config::current(paths);
    let folders = config.config_path().unwrap_or_else(|| MIRRORS.to_owned());
    let describes = |folder: &str| {
        let mut named = ["_default", registry].into_iter();
        named.any(|name| paths.at(folder).join(name).is_dir())
    };
    let mirrored = config
        .mirrored()
        .iter()
        .any(|it| it == registry || it == "*");
    mirrored || folders.split(':').any(describes) || has_proxy(paths)
}

fn has_proxy(paths: &Paths) -> bool {
    let folders = DROP_INS.iter().map(|it| std::fs::read_dir(paths.at(it)));
    let files = folders.flatten().flatten().flatten();
    let mut texts = files.filter_map(|file| std::fs::read_to_string(file.path()).ok());
    texts.any(|text| {
        let text = text.to_lowercase();
        OF_PROXY.iter().any(|it| text.contains(it))
    })
}

/// `silent`: each registry, and why it cannot be reached.
fn judge(
    absent: &BTreeSet<&str>,
    silent: &BTreeMap<String, Option<String>>,
    leads_around: impl Fn(&str) -> bool,
) -> Finding {
    if absent.is_empty() {
        return ok(NAME, "all images are here or among the artifacts");
    }
    let why = |image: &&str| silent.get(registry(image))?.clone();
    let missing: Vec<&str> = absent
        .iter()
        .filter(|image| why(image).is_some())
        .copied()
        .collect();
    if missing.is_empty() {
        let registries: Vec<&str> = silent.keys().map(String::as_str).collect();
        let from = registries.join(", ");
        return ok(NAME, format!("{} images come from {from}", absent.len()));
    }
    let reasons: Vec<String> = silent
        .iter()
        .filter_map(|(registry, why)| Some(format!("{registry}: {}", why.as_ref()?)))
        .collect();
    let problem = Problem::new(
        "images-missing",
        format!("no source for the images {}", missing.join(", ")),
    )
    .at(reasons.join("; "));
    if missing.iter().all(|image| leads_around(registry(image))) {
        return warning(
            NAME,
            problem
                .because("no artifact holds them, and their registry is not reached directly; containerd is told of another way, by a mirror or a proxy")
                .next("nothing, if that has them"),
        );
    }
    fatal(
        NAME,
        problem
            .because("no artifact holds them, and their registry does not answer this node")
            .next("save them where there is a network (`docker save`, `ctr images export`; `kubeadm config images list` names kubeadm's own) and run `quorate artifacts add FOLDER`"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn what_is_neither_here_nor_to_be_had_is_named_at_once() {
        const ETCD: &str = "registry.k8s.io/etcd";
        const CNI: &str = "docker.io/flannel/flannel:v1";
        let away = || Some("no route".to_owned());
        type Row<'a> = (&'a [&'a str], [Option<String>; 2], &'a str, &'a [&'a str]);
        let table: [(Row, _); 6] = [
            ((&[], [away(), away()], "", &[]), Good),
            ((&[ETCD, CNI], [None, None], "", &[]), Good),
            ((&[ETCD, CNI], [away(), away()], "", &[ETCD, CNI]), Fatal),
            ((&[ETCD, CNI], [None, away()], "", &[CNI]), Fatal),
            ((&[ETCD, CNI], [None, away()], "docker.io", &[CNI]), Warning),
            ((&[ETCD, CNI], [away(), away()], "docker.io", &[CNI]), Fatal),
        ];
        for ((absent, [kubernetes, docker], around, named), expected) in table {
            let silent = [("registry.k8s.io", kubernetes), ("docker.io", docker)];
            let silent = silent.map(|(registry, why)| (registry.to_owned(), why));
            let silent = BTreeMap::from(silent);
            let absent = absent.iter().copied().collect();
            let finding = judge(&absent, &silent, |registry| registry == around);
            assert_eq!(finding.severity(), expected, "{absent:?} {silent:?}");
            let what = finding.problem.expect("problem").what;
            assert!(named.iter().all(|image| what.contains(image)), "{what}");
        }
    }

    #[test]
    fn images_that_containerd_has_are_not_absent() {
        let there = ["registry.k8s.io/etcd:3.5.24-0", "docker.io/a/b:v1"].map(str::to_owned);
        let there = BTreeSet::from(there);
        let images = [
            "registry.k8s.io/etcd",
            "docker.io/a/b:v1",
            "docker.io/a/b:v2",
        ];
        let images = images.map(str::to_owned);
        assert_eq!(
            absent(&images, &there),
            BTreeSet::from(["docker.io/a/b:v2"])
        );
    }

    #[test]
    fn registries_are_found_where_they_are() {
        for (image, expected) in [
            ("registry.k8s.io/etcd:3", ("registry.k8s.io", 443)),
            ("10.0.0.9:5000/a/b:v1", ("10.0.0.9", 5000)),
            ("docker.io/a/b:v1", ("registry-1.docker.io", 443)),
        ] {
            assert_eq!(address(registry(image)), expected, "{image}");
        }
    }

    #[test]
    fn mirrors_and_proxies_lead_around() {
        let root = tempfile::tempdir().expect("folder");
        let paths = Paths::under(root.path());
        let around = || leads_around(&paths, "registry.k8s.io");
        assert!(!around());
        std::fs::create_dir_all(paths.at(MIRRORS).join("docker.io")).expect("folder");
        assert!(!around());
        std::fs::create_dir(paths.at(MIRRORS).join("registry.k8s.io")).expect("folder");
        assert!(around());
        std::fs::remove_dir_all(paths.at(MIRRORS)).expect("removed");
        for (folder, text) in [
            (DROP_INS[0], "Environment=HTTPS_PROXY=http://proxy:3128"),
            (DROP_INS[0], "EnvironmentFile=/etc/default/proxy"),
            (DROP_INS[1], "DefaultEnvironment=https_proxy=http://proxy"),
        ] {
            assert!(!around(), "{text}");
            let folder = paths.at(folder);
            std::fs::create_dir_all(&folder).expect("folder");
            std::fs::write(folder.join("proxy.conf"), text).expect("written");
            assert!(around(), "{text}");
            std::fs::remove_dir_all(folder).expect("removed");
        }
    }
}

//! Checks that each container image without an artifact is already on the node or has a reachable registry.

use crate::containerd::host_config;
use crate::containerd::images::list_or_empty;
use crate::findings::ok;
use crate::net::dial::{DialResult, connect};
use crate::paths::Paths;
use quorate_proto::kubeadm::is_image;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinSet;

/// The name of kubeadm's check.
pub const NAME: CheckName = CheckName::ImagePull;
const HTTPS: u32 = 443;
/// containerd's mirror configuration, with one directory per registry.
const MIRRORS: &str = "/etc/containerd/certs.d";
/// The systemd drop-ins that can set a proxy for containerd.
const DROP_INS: [&str; 2] = [
    "/etc/systemd/system/containerd.service.d",
    "/etc/systemd/system.conf.d",
];
/// Matches a proxy variable, or an environment file that may set one.
const PROXY_HINTS: [&str; 2] = ["_proxy=", "environmentfile="];

/// `registries`: whether the cluster file's containerd drop-ins configure registries.
pub async fn check(paths: &Paths, images: &[String], registries: bool) -> Finding {
    let absent = match images {
        [] => BTreeSet::new(),
        images => absent(images, &list_or_empty().await),
    };
    let named: BTreeSet<&str> = absent.iter().map(|image| registry(image)).collect();
    let named = named.into_iter().map(str::to_owned);
    let tries: JoinSet<_> = named.map(probe_registry).collect();
    let failures: BTreeMap<_, _> = tries.join_all().await.into_iter().collect();
    evaluate(&absent, &failures, |registry| {
        registries || has_mirror_or_proxy(paths, registry)
    })
}

/// Why the registry cannot be reached, if so.
async fn probe_registry(registry: String) -> (String, Option<String>) {
    let (host, port) = address(&registry);
    let reason = match connect(host, port).await {
        DialResult::Accepted => None,
        DialResult::Refused => Some("it refuses connections".to_owned()),
        DialResult::NoResponse(reason) => Some(reason),
    };
    (registry, reason)
}

pub fn absent<'a>(images: &'a [String], present: &BTreeSet<String>) -> BTreeSet<&'a str> {
    let is_present = |wanted: &str| present.iter().any(|image| is_image(image, wanted));
    let images = images.iter().map(String::as_str);
    images.filter(|image| !is_present(image)).collect()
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
        // Docker Hub serves its images from this host.
        None if registry == "docker.io" => ("registry-1.docker.io", HTTPS),
        None => (registry, HTTPS),
    }
}

/// Whether containerd may reach the registry through a mirror or a proxy.
fn has_mirror_or_proxy(paths: &Paths, registry: &str) -> bool {
    let config = host_config::current(paths);
    let folders = config.config_path().unwrap_or_else(|| MIRRORS.to_owned());
    let describes = |folder: &str| {
        let mut named = ["_default", registry].into_iter();
        named.any(|name| paths.at(folder).join(name).is_dir())
    };
    let mirrored = config
        .mirrored_registries()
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
        PROXY_HINTS.iter().any(|it| text.contains(it))
    })
}

/// `failures`: each registry and, if it is unreachable, the reason.
fn evaluate(
    absent: &BTreeSet<&str>,
    failures: &BTreeMap<String, Option<String>>,
    has_mirror_or_proxy: impl Fn(&str) -> bool,
) -> Finding {
    if absent.is_empty() {
        return ok(NAME, "all images are on the node or among the artifacts");
    }
    let why = |image: &&str| failures.get(registry(image))?.clone();
    let missing: Vec<&str> = absent
        .iter()
        .filter(|image| why(image).is_some())
        .copied()
        .collect();
    if missing.is_empty() {
        let registries: Vec<&str> = failures.keys().map(String::as_str).collect();
        let from = registries.join(", ");
        return ok(NAME, format!("{} images come from {from}", absent.len()));
    }
    let reasons: Vec<String> = failures
        .iter()
        .filter_map(|(registry, why)| Some(format!("{registry}: {}", why.as_ref()?)))
        .collect();
    let problem = Problem::new(
        Code::ImagesMissing,
        format!("no source for the images {}", missing.join(", ")),
    )
    .at(reasons.join("; "));
    if missing
        .iter()
        .all(|image| has_mirror_or_proxy(registry(image)))
    {
        return problem
            .because("no artifact contains them, and their registry is not directly reachable, but containerd has a mirror or a proxy configured")
            .next("no action is needed if the mirror or proxy serves these images")
            .warning(NAME);
    }
    problem
        .because("no artifact contains them, and this node cannot reach their registry")
        .next("save them on a machine with network access (`docker save`, `ctr images export`; `kubeadm config images list` lists kubeadm's images) and run `quorate artifacts add FOLDER`")
        .fatal(NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_at;
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn all_unavailable_images_are_reported_together() {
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
            let failures = [("registry.k8s.io", kubernetes), ("docker.io", docker)];
            let failures = failures.map(|(registry, why)| (registry.to_owned(), why));
            let failures = BTreeMap::from(failures);
            let absent = absent.iter().copied().collect();
            let finding = evaluate(&absent, &failures, |registry| registry == around);
            assert_eq!(finding.severity(), expected, "{absent:?} {failures:?}");
            let what = finding.problem.expect("problem").what;
            assert!(named.iter().all(|image| what.contains(image)), "{what}");
        }
    }

    #[test]
    fn images_that_containerd_has_are_not_absent() {
        let present = ["registry.k8s.io/etcd:3.5.24-0", "docker.io/a/b:v1"].map(str::to_owned);
        let present = BTreeSet::from(present);
        let images = [
            "registry.k8s.io/etcd",
            "docker.io/a/b:v1",
            "docker.io/a/b:v2",
        ];
        let images = images.map(str::to_owned);
        assert_eq!(
            absent(&images, &present),
            BTreeSet::from(["docker.io/a/b:v2"])
        );
    }

    #[test]
    fn an_image_name_gives_its_registry_address() {
        for (image, expected) in [
            ("registry.k8s.io/etcd:3", ("registry.k8s.io", 443)),
            ("10.0.0.9:5000/a/b:v1", ("10.0.0.9", 5000)),
            ("docker.io/a/b:v1", ("registry-1.docker.io", 443)),
        ] {
            assert_eq!(address(registry(image)), expected, "{image}");
        }
    }

    #[test]
    fn mirrors_and_proxies_are_detected() {
        let (_root, paths) = temp_paths();
        let around = || has_mirror_or_proxy(&paths, "registry.k8s.io");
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
            write_at(&paths, &format!("{folder}/proxy.conf"), text);
            assert!(around(), "{text}");
            std::fs::remove_dir_all(paths.at(folder)).expect("removed");
        }
    }
}

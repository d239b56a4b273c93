//! Checks that every image that kubeadm runs is present or can be pulled. Only kubeadm knows its versions of etcd and CoreDNS, and a
//! missing image would make an order wait until it times out.
//!
//! A joining node pulls them in advance, as `kubeadm join` does. Its kubelet would pull them one at a time, after those of all
//! DaemonSets, and only once etcd is a learner, which gets half a minute to start.

use crate::activity::{INTERVAL, Meter, Task};
use crate::containerd::cri::Cri;
use crate::containerd::host_config;
use crate::context::Context;
use crate::etcd::writeback;
use crate::findings;
use crate::host::files;
use crate::kubeadm::command;
use crate::kubeadm::config::Config;
use crate::orders::preflight::images;
use crate::paths::Paths;
use quorate_proto::releases::{Version, parse_version};
use quorate_proto::v1::{Code, Finding, Problem, Severity};

const LIST: [&str; 3] = ["config", "images", "list"];

pub async fn ensure_present(context: &Context, config: &Config) -> Result<(), Problem> {
    let mut wanted = list(context, command::KUBEADM, config).await?;
    wanted.extend(host_config::current(&context.paths).sandbox_image());
    ensure_source(context, &wanted).await
}

/// The images that this kubeadm would run.
pub async fn list(
    context: &Context,
    kubeadm: &str,
    config: &Config,
) -> Result<Vec<String>, Problem> {
    let text = config.for_init();
    let output = command::run(context, kubeadm, &LIST, &text, &|_| ()).await?;
    Ok(wanted(&output.stdout))
}

/// Fails at once for the images that are missing and whose registry cannot be reached.
pub async fn ensure_source(context: &Context, wanted: &[String]) -> Result<(), Problem> {
    let wanted = Vec::from_iter(wanted.iter().filter(|it| is_comparable(it)).cloned());
    let found = images::check(&context.paths, &wanted, false).await;
    unless_ignored(found, &context.cluster()?.ignore_preflight_errors)
}

/// Pulls the missing images of a control plane.
pub async fn pull(context: &Context, config: &Config) -> Result<(), Problem> {
    pull_missing(context, &list(context, command::KUBEADM, config).await?).await
}

pub async fn pull_missing(context: &Context, wanted: &[String]) -> Result<(), Problem> {
    let mut cri = Cri::new(&context.paths);
    let mut missing = Vec::new();
    for image in wanted {
        if cri.has(image, context.time_left()).await != Ok(true) {
            missing.push(image);
        }
    }
    let mut meter = Meter::default();
    let total = missing.len() as u64;
    for (done, image) in (0..).zip(missing) {
        let sample = || Some(Task::PullImages.at(done, total, image));
        let pull = cri.pull_if_missing(image, context.time_left());
        let pull = writeback::during(&context.paths, pull);
        match meter.during(context, sample, pull).await {
            Ok(true) => context.say(format!("pulled {image}")),
            Ok(false) => {}
            Err(cause) => {
                let problem = Problem::new(Code::ImagesMissing, format!("cannot pull {image}"))
                    .because(cause)
                    .next("correct the image's name or the access to its registry, or add it with `quorate artifacts add`");
                // The kubelet may have credentials that containerd lacks.
                let ignored = &context.cluster()?.ignore_preflight_errors;
                unless_ignored(findings::fatal(images::NAME, problem), ignored)?;
            }
        }
    }
    Ok(())
}

/// Awaits `work`, and meanwhile reports the kubelet's pulls for the static pods. The first control plane pulls nothing in advance.
pub async fn report_pulls_during<T>(context: &Context, work: impl Future<Output = T>) -> T {
    let report = async {
        let mut cri = Cri::new(&context.paths);
        let mut meter = Meter::default();
        loop {
            let wanted = of_static_pods(&context.paths);
            let mut done = 0;
            let total = wanted.len() as u64;
            for image in &wanted {
                // An image counts as missing only if containerd says so.
                done += u64::from(cri.has(image, context.time_left()).await != Ok(false));
            }
            let sample = || (done < total).then(|| Task::PullImages.at(done, total, ""));
            let pause = tokio::time::sleep(INTERVAL);
            meter.during(context, sample, pause).await;
        }
    };
    tokio::select! {
        biased;
        result = Box::pin(work) => result,
        never = Box::pin(report) => never,
    }
}

fn of_static_pods(paths: &Paths) -> Vec<String> {
    let folder = paths.manifests();
    let mut images = Vec::new();
    for name in files::entries(&folder).unwrap_or_default() {
        let text = files::text_or_empty(&folder.join(name));
        let lines = text.lines().map(|it| it.trim_start_matches([' ', '-']));
        images.extend(lines.filter_map(|it| Some(it.strip_prefix("image: ")?.to_owned())));
    }
    images
}

fn unless_ignored(found: Finding, ignored: &[String]) -> Result<(), Problem> {
    match found.severity() == Severity::Fatal && !findings::is_ignored(ignored, &found.name) {
        true => Err(found.problem.unwrap_or_default()),
        false => Ok(()),
    }
}

/// The version in an image's tag.
pub fn tag_version(image: &str) -> Option<Version> {
    parse_version(image.split('@').next()?.rsplit_once(':')?.1)
}

/// Whether containerd lists the image under exactly this name, which requires a registry and no digest.
fn is_comparable(image: &str) -> bool {
    let registry = image.split_once('/').map(|it| it.0);
    registry.is_some_and(|it| it.contains(['.', ':'])) && !image.contains('@')
}

/// Skips the pause image, because containerd's configuration selects it.
fn wanted(listed: &str) -> Vec<String> {
    let images = listed.lines().map(str::trim);
    images
        .filter(|image| image.contains('/') && !image.contains("/pause:"))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::strings;

    #[test]
    fn parses_kubeadms_image_list() {
        let listed = "registry.k8s.io/kube-proxy:v1.33.13\nregistry.k8s.io/pause:3.10\nregistry.k8s.io/etcd:3.5.24-0\n\n";
        let expected = [
            "registry.k8s.io/kube-proxy:v1.33.13",
            "registry.k8s.io/etcd:3.5.24-0",
        ];
        assert_eq!(wanted(listed), expected);
    }

    #[test]
    fn a_failed_pull_can_be_ignored() {
        let refused = || findings::fatal(images::NAME, Problem::new(Code::KubeadmFailed, "401"));
        let ignored = |names: &[&str]| unless_ignored(refused(), &strings(names)).is_ok();
        assert!(!ignored(&[]) && !ignored(&["Swap"]));
        assert!(ignored(&["ImagePull"]) && ignored(&["all"]));
    }
}

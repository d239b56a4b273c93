//! Checks that every image that kubeadm runs is present or can be pulled. Only kubeadm knows its versions of etcd and CoreDNS, and a
//! missing image would make an order wait until it times out.
//!
//! A joining node pulls them in advance, as `kubeadm join` does. Its kubelet would pull them one at a time, after those of all
//! DaemonSets, and only once etcd is a learner, which gets half a minute to start.

use crate::containerd::host_config;
use crate::containerd::images::list_or_empty as there;
use crate::context::Context;
use crate::findings;
use crate::kubeadm::command;
use crate::kubeadm::config::Config;
use crate::orders::preflight::images;
use quorate_proto::v1::{Finding, Problem, Severity};
use std::collections::BTreeSet;

const LIST: [&str; 3] = ["config", "images", "list"];
const PULL: [&str; 3] = ["config", "images", "pull"];

pub async fn ensure_present(context: &Context, config: &Config) -> Result<(), Problem> {
    let listed = command::capture_stdout(context, &LIST, &config.for_init()).await?;
    let mut wanted = wanted(&listed);
    // Require the exact tag, because containerd uses no other.
    wanted.extend(
        host_config::current(&context.paths)
            .sandbox_image()
            .filter(|it| is_comparable(it)),
    );
    let found = images::check(&context.paths, &wanted, false).await;
    unless_ignored(found, &context.cluster()?.ignore_preflight_errors)
}

/// Pulls the missing images.
pub async fn pull(context: &Context, config: &Config) -> Result<(), Problem> {
    let text = config.for_init();
    let listed = command::capture_stdout(context, &LIST, &text).await?;
    if !lacks_any(&listed, &there().await) {
        return Ok(());
    }
    context.say("pulling the control plane's images");
    match command::kubeadm(context, &PULL, &text).await {
        Ok(()) => Ok(()),
        // The kubelet may have registry access that kubeadm lacks.
        Err(problem) => unless_ignored(
            findings::fatal(images::NAME, problem),
            &context.cluster()?.ignore_preflight_errors,
        ),
    }
}

fn lacks_any(listed: &str, there: &BTreeSet<String>) -> bool {
    !images::absent(&wanted(listed), there).is_empty()
}

fn unless_ignored(found: Finding, ignored: &[String]) -> Result<(), Problem> {
    let mut findings = [found];
    findings::ignore(&mut findings, ignored);
    let [found] = findings;
    match found.severity() {
        Severity::Fatal => Err(found.problem.unwrap_or_default()),
        Severity::Ok | Severity::Warning | Severity::Ignored | Severity::Unspecified => Ok(()),
    }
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
    fn a_joining_node_pulls_if_any_image_is_missing() {
        const PROXY: &str = "registry.k8s.io/kube-proxy:v1";
        let listed =
            "registry.k8s.io/kube-proxy:v1\nregistry.k8s.io/pause:3\nregistry.k8s.io/etcd:3\n";
        for (there, lacks) in [
            (&[PROXY, "registry.k8s.io/etcd:3"][..], false),
            (&[PROXY, "registry.k8s.io/etcd:2"], true),
            (&[], true),
        ] {
            let there = there.iter().map(|image| (*image).to_owned()).collect();
            assert_eq!(lacks_any(listed, &there), lacks, "{there:?}");
        }
    }

    #[test]
    fn a_failed_pull_can_be_ignored() {
        let refused = || findings::fatal(images::NAME, Problem::new("kubeadm-failed", "401"));
        let ignored = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            unless_ignored(refused(), &names).is_ok()
        };
        assert!(!ignored(&[]) && !ignored(&["Swap"]));
        assert!(ignored(&["ImagePull"]) && ignored(&["all"]));
    }
}

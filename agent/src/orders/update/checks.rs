//! Decides whether a cluster can be updated. Pure.

use crate::findings::ok;
use quorate_proto::releases::{self, Minor, Version, dotted};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};

/// Finds the APIs that clients have requested since the API server started, and that a version after `from` and up to `to` removes.
pub fn removed_apis(metrics: &str, from: Version, to: Version) -> Finding {
    let removed = |line: &str| {
        let labels = line.strip_prefix("apiserver_requested_deprecated_apis{")?;
        let label = |name: &str| {
            let value = labels
                .split(',')
                .find_map(|it| it.strip_prefix(name)?.strip_prefix("=\""));
            value?.split('"').next()
        };
        let removal = Minor::parse(label("removed_release")?)?;
        let affected = Minor::of(from) < removal && removal <= Minor::of(to);
        let name = format!(
            "{}/{} {}",
            label("group")?,
            label("version")?,
            label("resource")?
        );
        affected.then_some(name)
    };
    let names: Vec<String> = metrics.lines().filter_map(removed).collect();
    if names.is_empty() {
        return ok(CheckName::RemovedAPIs, "no removed API is in use");
    }
    let what = format!(
        "clients use APIs that Kubernetes {} does not serve: {}",
        Minor::of(to),
        names.join(", ")
    );
    let next =
        "move the clients to the newer APIs; the API server remembers a request until it restarts";
    Problem::new(Code::ApiRemoved, what)
        .next(next)
        .fatal(CheckName::RemovedAPIs)
}

/// `target` is the version in the tag of the image that kubeadm has chosen.
pub fn etcd(running: Version, target: Version) -> Finding {
    const NAME: CheckName = CheckName::EtcdVersion;
    let from = Minor::of(running);
    let to = Minor::of(target);
    let seen = format!("etcd {}", dotted(running));
    let problem = |verb: &str, needed: String| {
        Problem::new(Code::EtcdTooOld, format!("{seen} {verb} be upgraded to {needed} before etcd {to}"))
            .next("upgrade etcd first; with kubeadm, set etcd.local.imageTag in the ClusterConfiguration for that step")
    };
    if to > from.next() {
        return problem("must", from.next().to_string()).fatal(NAME);
    }
    let or_later = |version| format!("{} or later", dotted(version));
    match releases::etcd_upgrade(to).filter(|_| from < to) {
        Some(rule) if rule.applies_to(running) => {
            problem("must", or_later(rule.required)).fatal(NAME)
        }
        Some(rule) if running < rule.through => {
            problem("should", or_later(rule.through)).warning(NAME)
        }
        Some(_) | None => ok(NAME, seen),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity;

    #[test]
    fn only_an_api_that_the_target_removes_is_fatal() {
        let metrics = r#"apiserver_requested_deprecated_apis{group="flowcontrol.apiserver.k8s.io",removed_release="1.32",resource="flowschemas",subresource="",version="v1beta3"} 1
apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"} 1"#;
        let severity = |to| removed_apis(metrics, (1, 31, 2), to).severity();
        assert_eq!(severity((1, 32, 0)), Severity::Fatal);
        assert_eq!(severity((1, 31, 9)), Severity::Ok);
    }

    #[test]
    fn a_minor_release_of_etcd_needs_a_recent_patch_release_of_the_one_before() {
        for (running, target, severity) in [
            ((3, 5, 24), (3, 5, 21), Severity::Ok),
            ((3, 5, 25), (3, 6, 5), Severity::Fatal),
            ((3, 5, 26), (3, 6, 5), Severity::Warning),
            ((3, 5, 32), (3, 6, 5), Severity::Ok),
            ((3, 5, 32), (3, 7, 0), Severity::Fatal),
            ((3, 6, 5), (3, 6, 8), Severity::Ok),
            ((3, 6, 8), (3, 7, 0), Severity::Fatal),
            ((3, 6, 11), (3, 7, 0), Severity::Ok),
            ((3, 7, 3), (3, 8, 0), Severity::Ok),
        ] {
            assert_eq!(etcd(running, target).severity(), severity, "{running:?}");
        }
    }
}

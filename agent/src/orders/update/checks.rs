//! Decides whether a cluster can be updated. Pure.

use crate::findings::{fatal, ok, warning};
use crate::host::version::parse_version;
use crate::json::array;
use crate::kube::objects::qualified_name;
use quorate_proto::v1::{Finding, Problem};
use serde_json::Value;

pub type Version = (u32, u32, u32);

pub const REMOVED_APIS: &str = "RemovedAPIs";
/// With an older etcd, removed members can reappear after the upgrade to 3.6.
const ETCD_REQUIRED: Version = (3, 5, 26);
/// The version that etcd's upgrade guide asks for.
const ETCD_RECOMMENDED: Version = (3, 5, 32);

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
        let (major, minor, _) = parse_version(label("removed_release")?)?;
        let affected = (from.0, from.1) < (major, minor) && (major, minor) <= (to.0, to.1);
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
        return ok(REMOVED_APIS, "no removed API is in use");
    }
    let what = format!(
        "clients use APIs that Kubernetes {}.{} does not serve: {}",
        to.0,
        to.1,
        names.join(", ")
    );
    let next =
        "move the clients to the newer APIs; the API server remembers a request until it restarts";
    fatal(REMOVED_APIS, Problem::new("api-removed", what).next(next))
}

/// The minor version of etcd that kubeadm installs by default.
pub fn default_etcd(kubernetes: Version) -> Version {
    match kubernetes >= (1, 34, 0) {
        true => (3, 6, 0),
        false => (3, 5, 0),
    }
}

pub fn etcd(running: Version, target: Version) -> Finding {
    const NAME: &str = "EtcdVersion";
    let seen = format!("etcd {}.{}.{}", running.0, running.1, running.2);
    let problem = |needs: &str| {
        Problem::new("etcd-too-old", format!("{seen} {needs} before etcd {}.{}", target.0, target.1))
            .next("upgrade etcd first; with kubeadm, set etcd.local.imageTag in the ClusterConfiguration for that step")
    };
    if (target.0, target.1) > (running.0, running.1.saturating_add(1)) {
        return fatal(NAME, problem("must be upgraded to the next minor version"));
    }
    let crosses = running < (3, 6, 0) && target >= (3, 6, 0);
    if crosses && running < ETCD_REQUIRED {
        return fatal(NAME, problem("must be upgraded to 3.5.26 or later"));
    }
    if crosses && running < ETCD_RECOMMENDED {
        return warning(NAME, problem("should be upgraded to 3.5.32 or later"));
    }
    ok(NAME, seen)
}

/// Finds the budgets that allow no eviction even when all of their pods are healthy.
pub fn budgets(list: &Value) -> Finding {
    const NAME: &str = "DisruptionBudgets";
    let mut names = Vec::new();
    for budget in array(&list["items"]) {
        let count = |field: &str| budget["status"][field].as_u64().unwrap_or(0);
        if count("expectedPods") > 0 && count("desiredHealthy") >= count("expectedPods") {
            names.push(qualified_name(budget));
        }
    }
    if names.is_empty() {
        return ok(NAME, "every disruption budget can be met");
    }
    let what = format!(
        "these PodDisruptionBudgets never allow an eviction: {}",
        names.join(", ")
    );
    let next = "add replicas, relax the budgets, or set rollout.forceDrain";
    fatal(NAME, Problem::new("drain-blocked", what).next(next))
}

/// The pods that a drain would lose for good, because nothing recreates them.
pub fn without_controller(list: &Value) -> impl Iterator<Item = String> {
    let is_lost = |pod: &&Value| {
        let mut owners = array(&pod["metadata"]["ownerReferences"]).iter();
        let has_ended = matches!(
            pod["status"]["phase"].as_str(),
            Some("Succeeded" | "Failed")
        );
        !has_ended && !owners.any(|it| it["controller"] == true)
    };
    array(&list["items"])
        .iter()
        .filter(is_lost)
        .map(qualified_name)
}

pub fn unmanaged_pods(names: &[String]) -> Finding {
    const NAME: &str = "UnmanagedPods";
    const NAMED: usize = 20;
    if names.is_empty() {
        return ok(NAME, "every pod has a controller");
    }
    let what = format!(
        "a drain would delete pods that no controller recreates: {}",
        names[..names.len().min(NAMED)].join(", ")
    );
    let next = "delete those pods, or set rollout.forceDrain";
    fatal(NAME, Problem::new("drain-blocked", what).next(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity;
    use serde_json::json;

    #[test]
    fn only_an_api_that_the_target_removes_is_fatal() {
        let metrics = r#"apiserver_requested_deprecated_apis{group="flowcontrol.apiserver.k8s.io",removed_release="1.32",resource="flowschemas",subresource="",version="v1beta3"} 1
apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"} 1"#;
        let severity = |to| removed_apis(metrics, (1, 31, 2), to).severity();
        assert_eq!(severity((1, 32, 0)), Severity::Fatal);
        assert_eq!(severity((1, 31, 9)), Severity::Ok);
    }

    #[test]
    fn etcd_3_6_needs_a_recent_3_5() {
        for (running, kubernetes, severity) in [
            ((3, 5, 24), (1, 33, 4), Severity::Ok),
            ((3, 5, 25), (1, 34, 0), Severity::Fatal),
            ((3, 5, 26), (1, 34, 0), Severity::Warning),
            ((3, 5, 32), (1, 34, 0), Severity::Ok),
            ((3, 6, 5), (1, 35, 0), Severity::Ok),
        ] {
            assert_eq!(etcd(running, default_etcd(kubernetes)).severity(), severity);
        }
    }

    #[test]
    fn a_budget_that_needs_all_of_its_pods_is_fatal() {
        for (expected, desired, severity) in [
            (1, 1, Severity::Fatal),
            (2, 1, Severity::Ok),
            (0, 1, Severity::Ok),
        ] {
            let list = json!({"items": [{"status": {"expectedPods": expected, "desiredHealthy": desired}}]});
            assert_eq!(budgets(&list).severity(), severity);
        }
    }

    #[test]
    fn only_running_pods_without_a_controller_are_lost_in_a_drain() {
        let pod = |name: &str, phase: &str, controller: bool| {
            let owners = [serde_json::json!({"controller": controller})];
            serde_json::json!({"metadata": {"namespace": "a", "name": name, "ownerReferences": owners}, "status": {"phase": phase}})
        };
        let pods = [
            pod("bare", "Running", false),
            pod("ended", "Succeeded", false),
            pod("owned", "Running", true),
        ];
        let list = serde_json::json!({"items": pods});
        assert_eq!(Vec::from_iter(without_controller(&list)), ["a/bare"]);
    }
}

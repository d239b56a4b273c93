//! A Deployment with a disruption budget, and a record of how many of its pods were ready.

use super::kubernetes::{by_name, kubectl};
use crate::kit::BUSYBOX;
use crate::lab::{Background, Host, eventually};
use anyhow::{Result, ensure};
use std::time::Duration;

/// The name of the Deployment, with which its pods' names begin.
pub const DEPLOYMENT: &str = "guarded";
pub const BUDGET: &str = "keep-serving";
pub const REPLICAS: usize = 2;
const MANIFEST: &str = "/root/guarded.yaml";
const READY: Duration = Duration::from_secs(90);
/// Prints each state of the Deployment. A watch ends when its API server stops, so it is opened again.
const WATCH: &str = r#"while :; do
    kubectl --kubeconfig /etc/kubernetes/admin.conf get deployment "$1" --watch \
        --output 'jsonpath=ready=0{.status.readyReplicas}{"\n"}' 2>/dev/null
    sleep 0.2
done"#;

/// Starts the pods or changes their budget, and waits until all are ready. They prefer the node `on`, so that its drain would take
/// all of them at once if it ignored the budget.
pub fn deploy(host: &Host, on: &str, min_available: usize) -> Result<()> {
    let manifest = format!(
        r#"apiVersion: apps/v1
kind: Deployment
metadata: {{name: {DEPLOYMENT}}}
spec:
  replicas: {REPLICAS}
  selector: {{matchLabels: {{app: {DEPLOYMENT}}}}}
  template:
    metadata: {{labels: {{app: {DEPLOYMENT}}}}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations:
        - {{key: node-role.kubernetes.io/control-plane, operator: Exists}}
        - {{key: tier, operator: Exists}}
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference: {{matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [{on}]}}]}}
      containers: [{{name: shell, image: {BUSYBOX}, command: [sleep, "2147483647"]}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{name: {BUDGET}}}
spec:
  minAvailable: {min_available}
  selector: {{matchLabels: {{app: {DEPLOYMENT}}}}}
"#
    );
    host.write(MANIFEST, manifest, 0o644)?;
    kubectl(host, &["apply", "-f", MANIFEST])?;
    eventually(READY, "the pods with a budget to be ready", || {
        let format = "--output=jsonpath={.status.currentHealthy} {.status.desiredHealthy}";
        let counts = kubectl(host, &["get", "poddisruptionbudget", BUDGET, format])?;
        ensure!(counts == format!("{REPLICAS} {min_available}"), "{counts}");
        Ok(Some(()))
    })
}

pub fn remove(host: &Host) -> Result<()> {
    kubectl(host, &["delete", "-f", MANIFEST]).map(drop)
}

/// The name and the node of each pod.
pub fn pods(host: &Host) -> Result<Vec<(String, String)>> {
    let selector = format!("--selector=app={DEPLOYMENT}");
    by_name(host, &["pods", &selector], "{.spec.nodeName}").map(Vec::from_iter)
}

/// Records the number of ready pods, from a control plane that is not rebooted meanwhile.
pub struct Watch(Background);

impl Watch {
    pub fn start(host: &Host) -> Result<Self> {
        let watch = Watch(host.spawn(["sh", "-c", WATCH, "watch", DEPLOYMENT])?);
        eventually(READY, "the watch of the Deployment", || watch.fewest())?;
        Ok(watch)
    }

    /// The lowest number so far, if there is any.
    pub fn fewest(&self) -> Result<Option<usize>> {
        Ok(fewest_in(&self.0.printed()?))
    }
}

fn fewest_in(printed: &str) -> Option<usize> {
    // The last line may be incomplete.
    let lines = printed.split_inclusive('\n');
    let count = |line: &str| {
        line.strip_prefix("ready=")?
            .strip_suffix('\n')?
            .parse()
            .ok()
    };
    lines.filter_map(count).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_count_is_zero_unless_its_line_is_incomplete() {
        assert_eq!(fewest_in(""), None);
        assert_eq!(fewest_in("ready=02\nready=01\nready=0"), Some(1));
        assert_eq!(fewest_in("ready=02\nready=0\nready=02\n"), Some(0));
    }
}

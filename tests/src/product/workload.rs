//! A small application that shows whether cluster DNS, services and the pod network work.

use super::kubernetes::kubectl;
use crate::kit::BUSYBOX;
use crate::lab::{Host, eventually};
use anyhow::{Result, ensure};
use std::time::Duration;

/// Asks the Deployment by its service name. The answer names the node that served it.
pub const REQUEST: [&str; 8] = [
    "exec",
    "client",
    "--",
    "timeout",
    "5",
    "wget",
    "-qO-",
    "http://hello",
];
const ANSWERED: Duration = Duration::from_secs(90);

/// Starts the Deployment `hello` on another node that runs workloads, its Service, and the pod `client` on the control plane `host`.
pub fn deploy(host: &Host) -> Result<()> {
    let manifest = format!(
        r#"apiVersion: apps/v1
kind: Deployment
metadata: {{name: hello}}
spec:
  selector: {{matchLabels: {{app: hello}}}}
  template:
    metadata: {{labels: {{app: hello}}}}
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchFields: [{{key: metadata.name, operator: NotIn, values: [{host}]}}]
      containers:
        - name: httpd
          image: {BUSYBOX}
          env: [{{name: NODE, valueFrom: {{fieldRef: {{fieldPath: spec.nodeName}}}}}}]
          command: [sh, -c, 'echo "hello from $NODE" >/dev/shm/index.html; exec httpd -f -p 8080 -h /dev/shm']
---
apiVersion: v1
kind: Service
metadata: {{name: hello}}
spec:
  selector: {{app: hello}}
  ports: [{{port: 80, targetPort: 8080}}]
---
apiVersion: v1
kind: Pod
metadata: {{name: client}}
spec:
  nodeName: {host}
  terminationGracePeriodSeconds: 1
  containers: [{{name: shell, image: {BUSYBOX}, command: [sleep, "2147483647"]}}]
"#
    );
    host.write("/root/hello.yaml", manifest, 0o644)?;
    kubectl(host, &["apply", "-f", "/root/hello.yaml"]).map(drop)
}

/// Waits until the pod on `host` gets an answer from another node, and returns the answer.
pub fn answer(host: &Host) -> Result<String> {
    eventually(ANSWERED, "a pod to reach a service by its name", || {
        let answer = kubectl(host, &REQUEST)?;
        let node = answer.trim().strip_prefix("hello from ");
        ensure!(node.is_some_and(|it| it != host.name()), "{answer:?}");
        Ok(Some(answer))
    })
}

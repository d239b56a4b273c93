//! Charts and manifests.

use crate::support::fleets::{FORM, edit};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, kubernetes};

const CHART: &str = "apiVersion: v2\nname: sizes\nversion: 1.0.0\n";
const TEMPLATE: &str =
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: sizes}\ndata:\n  size: {{ .Values.size }}\n";

/// No package has Calico. This has the names by which its manifest is recognized.
const CALICO: &str = "
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: calico-node, namespace: default}
spec:
  selector: {matchLabels: {k8s-app: calico-node}}
  template:
    metadata: {labels: {k8s-app: calico-node}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: calico-node
          image: lab.example/busybox:1
          command: [sleep, '3600']
          envFrom: [{configMapRef: {name: kubernetes-services-endpoint, optional: true}}]
          env: [{name: IP, value: autodetect}]
";

pub fn calico_is_told_to_use_the_nodes_address(fleet: &Fleet) -> Result<()> {
    let file = fleet.applied()?;
    let n1 = fleet.node("n1")?;
    fleet.write_file("calico.yaml", CALICO)?;
    fleet.apply(&edit(&file, "[cni.yaml]", "[cni.yaml, calico.yaml]")?, FORM)?;
    let variables = kubectl(n1, &["exec", "daemonset/calico-node", "--", "env"]);
    fleet.apply(&file, FORM)?;
    kubectl(
        n1,
        &["delete", "--ignore-not-found", "daemonset/calico-node"],
    )?;
    let variables = variables?;
    ensure!(
        variables.contains("IP_AUTODETECTION_METHOD=kubernetes-internal-ip"),
        "{variables}"
    );
    Ok(())
}

pub fn helm_4_upgrades_an_edited_object(fleet: &Fleet) -> Result<()> {
    let file = fleet.applied()?;
    let co = &fleet.coordinator;
    let n1 = fleet.node("n1")?;
    co.push(&kit::helm("4.2")?, "/var/tmp/helm", 0o755)?;
    fleet.quorate(&["artifacts", "add", "/var/tmp/helm"])?;
    co.ok(["mkdir", "-p", "/root/sizes/templates"])?;
    fleet.write_file("sizes/Chart.yaml", CHART)?;
    fleet.write_file("sizes/templates/sizes.yaml", TEMPLATE)?;
    let apply = |size: &str| {
        let addons = format!("[cni.yaml, {{chart: sizes, values: {{size: {size}}}}}]");
        fleet.apply(&file.replacen("[cni.yaml]", &addons, 1), FORM)
    };
    let upgraded = apply("small").and_then(|_| {
        let patch = r#"--patch={"data": {"size": "edited"}}"#;
        kubectl(n1, &["patch", "configmap/sizes", patch])?;
        apply("large")?;
        kubernetes::field(n1, "configmap/sizes", ".data.size")
    });
    fleet.apply(&file, FORM)?;
    let size = upgraded?;
    ensure!(size == "large", "the size is {size}");
    Ok(())
}

//! A cluster with `cloud-provider: external`, and a script in place of the cloud's controller.

use crate::support::expect::{
    all_ready, ensure_nodes, ensure_says, says_nothing_to_do, system_field,
};
use crate::support::failover::wait_self_fencing;
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, kubernetes_fleet, sh};
use crate::support::nodes::node_command;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

const WAITING: &str = "no cloud controller manager has initialized";
const ZONE: &str = r".metadata.labels.topology\.kubernetes\.io/zone";
/// Like Calico's controllers, it does not tolerate the taint of a node that waits for its cloud.
const WEB: &str = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: 'lab.example/busybox:1', command: [httpd, -f]}]}}}}";

pub fn nodes_wait_for_a_cloud_controller() -> Steps<Fleet> {
    Steps::on(hosts_and_one_without_an_agent)
        .chain(steps![
            forms_without_it,
            is_the_last_addon,
            joins_with_its_zone,
            machine_is_destroyed,
        ])
        .with_checkpoints()
}

fn hosts_and_one_without_an_agent() -> Result<Fleet> {
    let mut fleet = kubernetes_fleet(&["n1", "w1"])?;
    fleet.nodes.push(fleet.lab.host("w2")?);
    Ok(fleet)
}

fn forms_without_it(fleet: &Fleet) -> Result<()> {
    fleet.write_file("web.yaml", &format!("---\n{WEB}"))?;
    let documents = ["Init", "Join"]
        .map(|kind| {
            format!(
                "    ---\n    apiVersion: kubeadm.k8s.io/v1beta4\n    kind: {kind}Configuration
    nodeRegistration: {{kubeletExtraArgs: [{{name: cloud-provider, value: external}}]}}\n"
            )
        })
        .concat();
    let more = "  kubeletCertificateNames: ['*.cloud.internal']\nsecurity: {profile: default, podSecurity: baseline}\ndeadNodes: {policy: fence}";
    let text = kubernetes::file(fleet, CLUSTER, &["n1"], &["w1"], None)?;
    let text = edit(&text, "\nnodes:", &format!("\n{documents}{more}\nnodes:"))?;
    let text = edit(&text, "zone: a", "zone: a, providerID: 'lab://i-1'")?;
    let text = edit(&text, "[cni.yaml]", "[cni.yaml, web.yaml]")?;
    ensure_says(&fleet.apply(&text, FORM)?, 0, &[WAITING])?;
    for command in ["status", "check"] {
        eventually(SOON, "the waiting nodes to be named", || {
            ensure_says(&fleet.quorate_output(&[command], SOON)?, 3, &[WAITING]).map(Some)
        })?;
    }
    Ok(())
}

fn is_the_last_addon(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    sh(
        n1,
        "mkdir -p /root/cloud; cd /root/cloud; echo a >i-1; echo b >w1; echo c >i-3",
    )?;
    fleet.write_file("ccm.yaml", include_str!("cloud_controller/controller.yaml"))?;
    let text = fleet
        .applied()?
        .replace("web.yaml]", "{path: web.yaml, wait: true}, ccm.yaml]");
    fleet.apply(&text, FORM)?;
    ensure!(
        !kubernetes::dns_nodes(n1)?.is_empty(),
        "no DNS pod is ready"
    );
    fleet.apply(&text.replace("zone: a", "zone: wrong"), SOON)?;
    ensure!(system_field(n1, "node/n1", ZONE)? == "a");
    Ok(())
}

fn joins_with_its_zone(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w2 = fleet.node("w2")?;
    if !w2.disk().join("etc/kubernetes/kubelet.conf").exists() {
        fleet.add_agent_package()?;
        let line = fleet.quorate(&[
            "token",
            "create",
            "--install",
            "--cluster=prod",
            "--role=worker",
        ])?;
        sh(
            w2,
            &format!("QUORATE_ZONE=c; QUORATE_PROVIDER_ID=lab://i-3; {line}"),
        )?;
    }
    all_ready(fleet, &["n1", "w1", "w2"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    ensure!(system_field(n1, "node/w2", ".spec.providerID")? == "lab://i-3");
    eventually(SOON, "the kubelet to serve with a certificate", || {
        kubernetes::kubectl(n1, &["get", "--raw=/api/v1/nodes/w2/proxy/healthz"]).map(Some)
    })?;
    let text = fleet.quorate(&["cluster", "export", CLUSTER])?;
    ensure!(
        text.contains("zone: c") && text.contains("lab://i-3"),
        "{text}"
    );
    says_nothing_to_do(&fleet.apply(&text, SOON)?)
}

fn machine_is_destroyed(fleet: &Fleet) -> Result<()> {
    wait_self_fencing(fleet)?;
    fleet.node("w2")?.power_cut()?;
    sh(fleet.node("n1")?, "rm -f /root/cloud/i-3")?;
    eventually(2 * SOON, "the controller to delete the Node", || {
        ensure_nodes(fleet, &["n1", "w1"]).map(Some)
    })?;
    let plan = fleet
        .quorate_output(&["plan", "-f", "/root/cluster.yaml"], SOON)?
        .printed();
    let status = fleet.quorate_output(&["status", CLUSTER], SOON)?;
    println!("{plan}{}", status.printed());
    ensure!(!plan.contains("putting back"), "{plan}");
    node_command(fleet, &["remove", "w2", "--dead"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

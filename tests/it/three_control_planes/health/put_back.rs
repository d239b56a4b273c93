//! What an operator has deleted or damaged returns with `apply` or `repair`.

use crate::support::expect::{says_nothing_to_do, system_field, wait_for_texts};
use crate::support::fleets::{FORM, SOON, edit, sh};
use crate::support::production::{LEASE_HOLDERS, Production};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::eventually;
use quorate_tests::{runner::Steps, steps};
use std::time::Instant;

const COPIES: &str = "/var/lib/quorate-agent/object-copies.json";
const PLAIN: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: plain}}";
const TEMPLATE: &str = "apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: on-host}
spec:
  selector: {matchLabels: {app: on-host}}
  template:
    metadata: {labels: {app: on-host}}
    spec:
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: 'lab.example/busybox:1', command: [sleep, '9999']}]
";

pub fn what_the_file_asks_for_is_put_back() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![
        an_addon_gets_its_level_and_deleted_objects_return,
        a_member_with_zeroed_pages_is_rebuilt,
        deleted_nodes_return_although_a_host_was_renamed,
        a_node_without_a_copy_keeps_its_pods_although_its_kubelet_hangs,
    ])
}

/// Waits until the copies of every control plane have this word.
fn copied(cluster: &Production, word: &str) -> Result<()> {
    let grep = ["grep", "-q", word, COPIES];
    ["n1", "n2", "n3"].iter().try_for_each(|name| {
        eventually(2 * SOON, "a copy of the edit", || {
            cluster.node(name)?.ok(grep).map(|_| Some(()))
        })
    })
}

fn an_addon_gets_its_level_and_deleted_objects_return(cluster: &Production) -> Result<()> {
    const APPLY: &str = "apply -f /root/cluster.yaml --yes";
    let fleet = &cluster.fleet;
    let n1 = cluster.node("n1")?;
    let kubectl = |words: &str| cluster.kubectl(&Vec::from_iter(words.split(' ')));
    cluster.may_restart(
        &["kube-proxy", "coredns", "on-host"],
        "the test deletes them",
    );
    n1.push(&kit::helm("3.19")?, "/var/tmp/helm", 0o755)?;
    sh(
        n1,
        "quorate artifacts add /var/tmp/helm; mkdir -p /root/own/templates",
    )?;
    fleet.write_file(
        "own/Chart.yaml",
        "{apiVersion: v2, name: own, version: 1.0.0}",
    )?;
    fleet.write_file("own/templates/all.yaml", TEMPLATE)?;
    fleet.write_file("plain.yaml", &format!("---\n{PLAIN}\n"))?;
    let original = fleet.applied()?;
    let list = |more: &str| {
        let addons =
            format!("  addons:\n    - plain.yaml\n    - {{chart: own, namespace: own{more}}}\n");
        fleet.write_file("cluster.yaml", &edit(&original, "  addons:\n", &addons)?)
    };
    list("")?;
    cluster.says(APPLY, 1, &["own uses hostNetwork", "violates PodSecurity"])?;
    kubectl("-n kube-system annotate configmap/coredns edited=yes")?;
    list(", podSecurity: privileged")?;
    kubectl("label namespace own pod-security.kubernetes.io/enforce=restricted")?;
    let advice = "label namespace own pod-security.kubernetes.io/enforce-";
    cluster.says(APPLY, 1, &["which quorate has not set", advice])?;
    kubectl(advice)?;
    cluster.says(APPLY, 0, &[])?;

    kubectl("-n own scale deployment/on-host --replicas=2")?;
    kubectl("-n own delete configmap/settings")?;
    kubectl("delete configmap/plain")?;
    kubectl("-n kube-system delete daemonset/kube-proxy configmap/kubelet-config")?;
    let named = [
        "back DaemonSet kube-system/kube-proxy",
        "back ConfigMap own/settings",
        "back ConfigMap default/plain",
    ];
    cluster.says(APPLY, 0, &named)?;
    ensure!(kubectl("-n own get deployment/on-host -o=jsonpath={.spec.replicas}")? == "2");

    kubectl("delete namespace own")?;
    copied(cluster, "edited")?;
    kubectl("-n kube-system delete deployment/coredns configmap/coredns service/kube-dns")?;
    cluster.may_restart(&["kube-scheduler-n3"], "the test deletes its manifest");
    sh(
        cluster.node("n3")?,
        "rm /etc/kubernetes/manifests/kube-scheduler.yaml",
    )?;
    for view in ["check", "status prod"] {
        cluster.says(
            view,
            3,
            &[
                "lacks Deployment kube-system/coredns",
                "kube-scheduler.yaml is missing",
            ],
        )?;
    }
    cluster.says(
        "repair --yes",
        0,
        &[
            "back Deployment own/on-host",
            "back Service kube-system/kube-dns",
        ],
    )?;
    let left = cluster.status()?["conditions"].to_string();
    ensure!(!left.contains("object-missing"), "{left}");
    ensure!(system_field(n1, "configmap/coredns", ".metadata.annotations.edited")? == "yes");

    kubectl("delete clusterrolebinding kubeadm:cluster-admins --wait=false")?;
    cluster.says(
        APPLY,
        0,
        &["back ClusterRoleBinding kubeadm:cluster-admins"],
    )?;
    says_nothing_to_do(&fleet.apply(&fleet.applied()?, FORM)?)?;
    fleet.apply(&original, FORM)?;
    kubectl("delete namespace/own configmap/plain").map(drop)
}

fn a_member_with_zeroed_pages_is_rebuilt(cluster: &Production) -> Result<()> {
    cluster.may_restart(&["etcd-n3", "kube-apiserver-n3"], "its data is destroyed");
    cluster.may_restart(&LEASE_HOLDERS, "their API server loses its etcd");
    sh(
        cluster.node("n3")?,
        "dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4k seek=2 count=4000 conv=notrunc; \
         ss -Hltnp sport = :2379 | grep -om1 'pid=[0-9]*' | cut -c5- | xargs -r kill -9 || true",
    )?;
    eventually(SOON, "the rebuild of another member to be refused", || {
        let plan = cluster.quorate_output(&["repair", "--rebuild-member=n2", "--dry-run"], FORM)?;
        Ok(plan.printed().contains("Cannot proceed").then_some(()))
    })?;
    cluster.says("check", 3, &["quorate repair"])?;
    cluster.says("repair --rebuild-member n3 --yes", 0, &[])
}

/// The lab's pod network ignores the Nodes' subnets, so they are only compared.
fn deleted_nodes_return_although_a_host_was_renamed(cluster: &mut Production) -> Result<()> {
    const FIELDS: &str =
        "-o=jsonpath={range .items[*]}{.metadata.labels}{.metadata.annotations}{.spec}{end}";
    let worker = cluster.add_worker("w1")?;
    cluster.kubectl(&["taint", "node", "w1", "by-hand=yes:PreferNoSchedule"])?;
    copied(cluster, "by-hand")?;
    cluster.may_restart(&["kube-proxy"], "it exits when its Node changes");
    let nodes = || cluster.kubectl(&["get", "nodes", FIELDS]);
    let before = nodes()?;
    sh(&worker, "hostname renamed")?;
    cluster.kubectl(&["delete", "node", "n2", "w1"])?;
    cluster.says("repair --yes", 0, &["back Node n2", "back Node w1"])?;
    eventually(SOON, "the Nodes to be as they were", || {
        let after = nodes()?;
        ensure!(after == before, "{before}\n{after}");
        Ok(Some(()))
    })?;
    sh(
        &worker,
        "grep -q hostname-override=w1 /proc/$(systemctl show -P MainPID kubelet)/cmdline",
    )?;
    kubelets_register_first(cluster)?;
    cluster.healthy()?;
    cluster.remove_worker("w1")
}

/// The worker gets an address of its Node's subnet, as it would from Flannel.
fn kubelets_register_first(cluster: &Production) -> Result<()> {
    let worker = cluster.node("w1")?;
    sh(
        worker,
        "ip address add $(sed s,0/24,1/32, /run/quorate-agent/pod-subnet) dev lo",
    )?;
    cluster.kubectl(&["delete", "node", "n2", "w1"])?;
    for name in ["n2", "w1"] {
        sh(cluster.node(name)?, "systemctl restart kubelet")?;
    }
    let found = || Ok(cluster.status()?["conditions"].to_string());
    wait_for_texts(2 * SOON, &["role of Node n2", "pod-subnet-changed"], found)?;
    cluster.may_restart(&["w1"], "it is drained and rebooted");
    std::thread::scope(|scope| {
        // A lab host powers off when it reboots itself.
        scope.spawn(|| {
            worker.wait_off(SOON)?;
            worker.boot()
        });
        cluster.says(
            "repair --yes",
            0,
            &["back the role of Node n2", "rebooting it"],
        )
    })
}

fn a_node_without_a_copy_keeps_its_pods_although_its_kubelet_hangs(
    cluster: &Production,
) -> Result<()> {
    let n2 = cluster.node("n2")?;
    let processes = || sh(n2, "pidof etcd kube-apiserver");
    let before = processes()?;
    cluster.may_restart(&["kube-proxy"], "it exits when its Node changes");
    sh(n2, "systemctl kill --kill-who=main --signal=STOP kubelet")?;
    cluster.kubectl(&["delete", "node", "n2"])?;
    for name in ["n1", "n2", "n3"] {
        cluster.node(name)?.ok(["rm", "--force", COPIES])?;
    }
    let began = Instant::now();
    cluster.says("repair --yes", 0, &["back Node n2"])?;
    ensure!(
        began.elapsed().as_secs() >= 30,
        "repair did not wait for the kubelet"
    );
    cluster.healthy()?;
    ensure!(
        processes()? == before,
        "the kubelet stopped its static pods"
    );
    let room = cluster.kubectl(&[
        "get",
        "node",
        "n2",
        "-o=jsonpath={.status.allocatable.pods}",
    ])?;
    ensure!(room == "110", "the Node has room for {room} pods");
    Ok(())
}

//! Tests applying add-ons against a fake API server and a fake kubectl.

use super::changed::Changed;
use super::network::excludes_coredns;
use super::roll_out::parse;
use super::waiter::{AddonWaiter, DNS_GRACE, Phase};
use super::*;
use crate::host::tool::Output;
use crate::kubernetes::health::addons::record_addons;
use crate::kubernetes::health::dns;
use crate::kubernetes::health::findings::check_cluster_and_addons;
use crate::kubernetes::health::fixtures::{ago, crashing, pod, put_workload, running, waiting};
use crate::kubernetes::health::pod::PodHealth;
use crate::kubernetes::health::workload::{Controller, Rollout};
use crate::kubernetes::testing::{FakeApi, object};
use crate::orders::testing::{context_at, recording_at, with_programs};
use jiff::Timestamp;
use quorate_proto::v1::Severity;
use serde_json::json;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

const WEBHOOK: &str = "Error from server (InternalError): failed calling webhook \"pools.example\": connection refused";

fn file(yaml: &str) -> Manifest {
    Manifest {
        name: "x.yaml".to_owned(),
        yaml: yaml.to_owned(),
        ..Default::default()
    }
}

/// Installs the files with a kubectl that prints these errors in turn, and then succeeds. An empty error is a success too.
/// Returns the result, the files that kubectl was given and the progress lines.
async fn installed(
    api: &FakeApi,
    files: &[&str],
    errors: &[&'static str],
    wait_seconds: u32,
) -> (Result<(), Problem>, Vec<String>, String) {
    let (mut context, said) = recording_at(&api.paths);
    Arc::make_mut(&mut context.order).node = Some(Default::default());
    let applied = Rc::new(RefCell::new(Vec::new()));
    let inputs = Rc::clone(&applied);
    let mut errors = Vec::from(errors).into_iter();
    let play = move |words: &[&str], input: &str| {
        assert!(words.contains(&"--force-conflicts"), "{words:?}");
        inputs.borrow_mut().push(input.to_owned());
        let stderr = errors.next().unwrap_or_default().to_owned();
        Some(Output {
            code: i32::from(!stderr.is_empty()),
            stderr,
            ..Output::default()
        })
    };
    let action = ApplyManifests {
        manifests: files
            .iter()
            .map(|yaml| Manifest {
                wait: yaml.ends_with("# wait"),
                ..file(yaml)
            })
            .collect(),
        wait_seconds,
        ..ApplyManifests::default()
    };
    let cluster = LiveCluster::new(&context).unwrap();
    let result = with_programs(play, install(&context, &cluster, &action)).await;
    (result, applied.take(), said.lines().join("\n"))
}

#[track_caller]
fn assert_permanent(problem: &Problem, cause: &str) {
    assert!(problem.is_permanent(), "{problem}");
    assert!(problem.cause.contains(cause), "{problem}");
}

#[test]
fn finds_the_workloads_and_skips_empty_files() {
    let yaml = "
kind: Deployment
metadata: {name: a}
---
kind: List
items:
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: b, namespace: kube-system}}
- {apiVersion: apps.kruise.io/v1beta1, kind: StatefulSet, metadata: {name: c}}
- {kind: Service, metadata: {name: d}}
---
";
    let manifests = [file(yaml), file("# nothing yet\n---\n")];
    let files = parse(&manifests).unwrap();
    let all = objects::read(yaml);
    let names = Vec::from_iter(
        all.iter()
            .filter_map(Workload::from_object)
            .map(|workload| workload.to_string()),
    );
    assert_eq!(names, ["Deployment default/a", "DaemonSet kube-system/b"]);
    assert_eq!(files.len(), 1);
    assert_eq!(parse(&[file("a: [")]).unwrap_err().r#where, "x.yaml");
}

#[tokio::test]
async fn a_file_rejected_by_a_starting_webhook_is_reapplied_with_the_later_files() {
    let api = FakeApi::start().await;
    let files = ["kind: A", "kind: B", "kind: C"];
    let (result, applied, _) = installed(&api, &files, &["", WEBHOOK], 30).await;
    assert_eq!(result, Ok(()));
    assert_eq!(
        applied,
        ["kind: A", "kind: B", "kind: C", "kind: B", "kind: C"]
    );
}

#[tokio::test]
async fn an_invalid_file_fails_immediately_and_permanently() {
    let api = FakeApi::start().await;
    let files = ["kind: A", "kind: B"];
    let (result, applied, _) = installed(&api, &files, &["spec.x: Required value"], 30).await;
    assert_permanent(&result.unwrap_err(), "Required value");
    assert_eq!(applied, ["kind: A"]);
}

#[tokio::test]
async fn the_order_succeeds_only_when_dns_resolves() {
    let api = FakeApi::start().await;
    put_workload(&api, &Workload::coredns(), &[running(60)]);
    dns::serve(&api, 2).await;
    let problem = installed(&api, &["kind: A"], &[], 1).await.0.unwrap_err();
    assert!(problem.cause.contains("SERVFAIL"), "{problem}");
    dns::serve(&api, 0).await;
    let (result, _, said) = installed(&api, &["kind: A"], &[], 1).await;
    assert_eq!(result, Ok(()), "{said}");
    assert!(said.contains("resolves kubernetes.default"), "{said}");
}

#[tokio::test]
async fn dns_fails_permanently_after_the_grace_period() {
    let api = FakeApi::start().await;
    let context = context_at(&api.paths);
    dns::serve(&api, 2).await;
    let log = "/api/v1/namespaces/kube-system/pods/coredns-0/log";
    api.reply(log, 200, "Still waiting on: kubernetes");
    let mut unready = running(60);
    unready["ready"] = json!(false);
    let creating = || waiting("ContainerCreating");
    for (coredns, proxy, failing_for, cause) in [
        (running(60), running(60), DNS_GRACE, Some("SERVFAIL")),
        (unready, running(60), DNS_GRACE, Some("Still waiting on")),
        (running(60), running(60), Duration::ZERO, None),
        (creating(), running(60), DNS_GRACE, None),
        (running(60), creating(), DNS_GRACE, None),
    ] {
        put_workload(&api, &Workload::coredns(), &[coredns]);
        put_workload(&api, &Workload::kube_proxy(), &[proxy]);
        let changed = Changed::new(&context, Vec::new(), Duration::ZERO).unwrap();
        let mut wait = AddonWaiter::new(&context, 0, Vec::new(), changed, Duration::MAX).unwrap();
        let since = Instant::now().checked_sub(failing_for);
        wait.phase = since.map(|since| (Phase::DnsFailing, since));
        let result = wait.poll(false).await;
        if let Some(cause) = cause {
            assert_permanent(&result.unwrap_err(), cause);
        } else {
            assert!(result.unwrap().is_some());
        }
    }
}

#[tokio::test]
async fn a_crashing_coredns_fails_the_order_with_its_log() {
    let api = FakeApi::start().await;
    put_workload(&api, &Workload::coredns(), &[crashing(2)]);
    let pod = "/api/v1/namespaces/kube-system/pods/coredns-0";
    api.put(pod, json!({"metadata": {"uid": "coredns-0"}}));
    let log = format!("{pod}/log");
    api.reply(&log, 200, "[FATAL] plugin/loop: Loop detected");
    let problem = installed(&api, &["kind: A"], &[], 50).await.0.unwrap_err();
    assert_permanent(&problem, "plugin/loop");
    assert!(
        api.get(pod).is_null(),
        "a pod that was already failing is recreated"
    );
}

#[tokio::test]
async fn addons_without_a_pod_network_end_with_a_warning() {
    let api = FakeApi::start().await;
    api.put(dns::SERVICE, json!({}));
    let ready = json!({"type": "Ready", "status": "False", "message": "container runtime network not ready: NetworkReady=false"});
    api.put(
        "/api/v1/nodes",
        json!({"items": [{"status": {"conditions": [ready]}}]}),
    );
    let (result, _, said) = installed(&api, &["kind: A"], &[], 1).await;
    assert_eq!(result, Ok(()), "{said}");
    assert!(said.contains("has no pod network"), "{said}");

    let plugin = json!({
        "metadata": {"namespace": "calico-system", "ownerReferences": [{"kind": "DaemonSet", "name": "calico-node"}]},
        "spec": {"hostNetwork": true, "volumes": [{"hostPath": {"path": "/etc/cni/net.d"}}]},
    });
    api.put("/api/v1/pods", json!({"items": [plugin]}));
    let problem = installed(&api, &["kind: A"], &[], 1).await.0.unwrap_err();
    assert!(problem.what.contains("has no pod network"), "{problem}");
}

#[test]
fn only_a_lasting_taint_means_that_no_node_can_run_coredns() {
    for (key, expected) in [
        ("node-role.kubernetes.io/control-plane", false),
        ("node.kubernetes.io/not-ready", false),
        ("node.cilium.io/agent-not-ready", false),
        ("dedicated", true),
    ] {
        let node = json!({"spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}});
        assert_eq!(excludes_coredns(&object(node)), expected, "{key}");
    }
}

#[tokio::test]
async fn an_unchanged_addon_that_is_unwell_holds_no_later_one_back() {
    let api = FakeApi::start().await;
    let cni = Workload::system(Controller::DaemonSet, "cni");
    let first = "{kind: DaemonSet, metadata: {name: cni, namespace: kube-system}} # wait";
    let changed = format!("{first} # wait");
    for (yaml, container, applied) in [
        (first, running(60), 2),
        (first, waiting("ContainerCreating"), 2),
        (&*changed, waiting("ContainerCreating"), 1),
    ] {
        put_workload(&api, &cni, &[container]);
        let (_, files, _) = installed(&api, &[yaml, "kind: Service"], &[], 0).await;
        assert_eq!(files.len(), applied);
    }
}

fn pending_pod(seconds: i64) -> Value {
    let refusal = json!({"type": "PodScheduled", "status": "False", "message": "Insufficient cpu"});
    json!({
        "metadata": {"name": "pending", "uid": "pending", "creationTimestamp": ago(seconds)},
        "status": {"conditions": [refusal]},
    })
}

#[test]
fn only_a_traefik_that_lacks_nothing_but_nodes_is_excused() {
    let ready = || pod("ready", running(60));
    let crashes = || pod("crashes", crashing(2));
    let creating = || pod("creating", waiting("ContainerCreating"));
    // The last value says whether it is excused if it is unchanged, and if it is changed.
    for (pods, lost, expected) in [
        (vec![ready(), pending_pod(600)], "other", [true, true]),
        (vec![ready(), pending_pod(5)], "other", [true, false]),
        (vec![pending_pod(600)], "other", [true, false]),
        (vec![creating()], "n1", [true, false]),
        (vec![creating()], "other", [false, false]),
        (vec![crashes(), pending_pod(600)], "other", [false, false]),
        (vec![ready()], "other", [false, false]),
    ] {
        let read = |pod: &Value| PodHealth::read(&object(pod.clone()), Timestamp::now());
        let rollout = Rollout {
            newest: 1,
            pods: pods.iter().filter_map(read).collect(),
            ..Rollout::default()
        };
        let excused = [false, true].map(|it| traefik::is_excused(&rollout, &[lost], it));
        assert_eq!(excused, expected, "{pods:?}");
    }
}

#[tokio::test]
async fn a_pending_pod_of_traefik_is_a_warning_and_holds_no_apply_up() {
    let api = FakeApi::start().await;
    let own = Workload::traefik();
    let deployment = json!({
        "metadata": {"name": "traefik"},
        "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "traefik"}}},
        "status": {"replicas": 2, "updatedReplicas": 1, "availableReplicas": 1},
    });
    api.put(&own.path(), deployment);
    let pods = json!({"items": [pod("ready", running(60)), pending_pod(600)]});
    let list = "/api/v1/namespaces/traefik/pods?labelSelector=app%3Dtraefik";
    api.put(list, pods);
    for has_traefik in [false, true] {
        let (context, said) = recording_at(&api.paths);
        let changed = Changed::new(&context, Vec::new(), Duration::ZERO).unwrap();
        let addons = vec![own.clone()];
        let mut wait = AddonWaiter::new(&context, 0, addons, changed, Duration::MAX).unwrap();
        wait.has_traefik = has_traefik;
        assert_eq!(wait.poll(true).await.unwrap().is_none(), has_traefik);
        let said = said.lines().join("\n");
        assert_eq!(said.contains("goes on without"), has_traefik, "{said}");
    }

    let record = Addon {
        applied: true,
        workloads: vec![own],
        ..Addon::default()
    };
    let client = api.kube();
    record_addons(&client, &[record]).await.unwrap();
    let (_, each) = check_cluster_and_addons(&client, &api.paths).await.unwrap();
    assert_eq!(each[0].severity(), Severity::Warning, "{each:?}");
}

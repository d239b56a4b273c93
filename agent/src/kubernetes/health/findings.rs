//! The state of the cluster's components as findings. A fatal finding means that the component is down.

use super::addons::recorded_addons;
use super::causes::{explain, last_lines, read_pods};
use super::crashes;
use super::dns::{self, Resolution};
use super::pod::{PodHealth, START_SECONDS, State};
use super::workload::{Controller, Rollout, Workload};
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::{Node, Pod};
use quorate_proto::mask::Secrets;
use quorate_proto::problem::LOG_WITHHELD;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, Reason, Severity};

/// The finding name and the static pod of each controller on a control plane.
pub const CONTROLLERS: [(CheckName, &str); 2] = [
    (CheckName::ControllerManager, "kube-controller-manager"),
    (CheckName::Scheduler, "kube-scheduler"),
];

type Verdict = (Severity, Problem);

/// Returns the findings of DNS, kube-proxy and all add-ons together, and one finding for each add-on.
pub async fn check_cluster_and_addons(
    client: &Client,
    paths: &Paths,
) -> Result<(Vec<Finding>, Vec<Finding>), Problem> {
    let proxy = assess(client, &Workload::kube_proxy()).await?;
    let mut findings = vec![
        of_component(CheckName::DNS, check_dns(client, paths).await?),
        of_component(CheckName::KubeProxy, proxy),
    ];
    let mut each = Vec::new();
    let recorded = match recorded_addons(client).await {
        // A damaged record hides nothing else, and its problem says how to mend it.
        Err(damaged) if damaged.code == Code::ClusterObject => {
            findings.push(finding(CheckName::Addons, (Severity::Warning, damaged)));
            None
        }
        recorded => recorded?,
    };
    if let Some(addons) = recorded {
        let mut worst = ok(format!(
            "{0} of {0} workloads available",
            addons.iter().flat_map(|it| &it.workloads).count()
        ));
        let mut crash_loops = crashes::of_charts(client, &addons).await?;
        for addon in addons {
            let mut verdict = check_addons(client, &addon.workloads).await?;
            // A pod that is unready between its crashes is still in the same loop.
            if let Some(problem) = crash_loops.remove(&addon.name)
                && (verdict.0 != Severity::Fatal || verdict.1.code == Code::RolloutIncomplete)
            {
                verdict = (Severity::Fatal, problem);
            }
            if addon.has_values && verdict.1.code == Code::CrashLoop {
                verdict.1.cause = LOG_WITHHELD.to_owned();
            }
            if verdict.0 > worst.0 {
                worst = verdict.clone();
            }
            if !addon.applied && verdict.0 == Severity::Ok {
                verdict = (
                    Severity::Warning,
                    Problem::new(Code::AddonPending, "it has not been applied yet")
                        .next("apply the cluster file"),
                );
            }
            each.push(Finding {
                name: addon.name,
                ..finding(CheckName::Addons, verdict)
            });
        }
        findings.push(finding(CheckName::Addons, worst));
    }
    Ok((findings, each))
}

/// The controller manager and the scheduler of a control plane.
pub async fn check_node(
    client: &Client,
    paths: &Paths,
    node: &str,
) -> Result<Vec<Finding>, Problem> {
    let mut findings = Vec::new();
    for (name, component) in CONTROLLERS {
        findings.push(finding(
            name,
            check_static_pod(client, paths, component, node).await?,
        ));
    }
    Ok(findings)
}

async fn check_static_pod(
    client: &Client,
    paths: &Paths,
    component: &str,
    node: &str,
) -> Result<Verdict, Problem> {
    let unready = |cause: &str| {
        Problem::new(Code::StaticPodNotReady, format!("{component} is not ready"))
            .at(node)
            .because(cause)
            .next(format!("quorate logs {node} {component}"))
    };
    let manifest = format!("/etc/kubernetes/manifests/{component}.yaml");
    let pods = Api::<Pod>::namespaced(client.clone(), "kube-system");
    let object = pods.find(&format!("{component}-{node}")).await?;
    let pods = read_pods(client, object.as_slice()).await?;
    let Some(pod) = pods.first() else {
        return Ok(match paths.at(&manifest).exists() {
            true => (
                Severity::Warning,
                unready("the kubelet has not reported its pod yet"),
            ),
            false => (
                Severity::Fatal,
                unready(&format!("{manifest} is missing")).next("quorate repair StaticPods"),
            ),
        });
    };
    Ok(match &pod.state {
        State::Failing(failure) => {
            let lines = last_lines(client, pod, failure).await;
            (
                Severity::Fatal,
                explain(pod, failure, &lines, &Secrets::default()),
            )
        }
        _ if pod.is_ready() => ok("ready"),
        // Its first probe comes ten seconds after its start.
        _ if is_starting(pod) => ok("starting"),
        State::Ready | State::Unschedulable(_) | State::Creating | State::Running { .. } => (
            Severity::Fatal,
            unready("its container has exited, or fails its health probe"),
        ),
    })
}

/// A component without a verdict is not installed.
fn of_component(name: CheckName, verdict: Option<Verdict>) -> Finding {
    match verdict {
        Some(verdict) => finding(name, verdict),
        None => finding(name, ok("not installed")).with_reason(Reason::NotInstalled),
    }
}

/// `None` if the cluster has no DNS.
async fn check_dns(client: &Client, paths: &Paths) -> Result<Option<Verdict>, Problem> {
    let pods = assess(client, &Workload::coredns()).await?;
    let pods = pods.filter(|(severity, _)| *severity != Severity::Ok);
    Ok(Some(match (dns::resolve(client, paths).await?, pods) {
        (Resolution::NotInstalled, _) => return Ok(None),
        (Resolution::Failed(_), Some((_, problem))) => {
            (Severity::Fatal, without_network(client, problem).await?)
        }
        (Resolution::Failed(problem), None) => (Severity::Fatal, problem),
        (Resolution::Resolved(_) | Resolution::PodOnly(_), Some(verdict)) => verdict,
        (Resolution::PodOnly(problem), None) => (Severity::Warning, problem),
        (Resolution::Resolved(sentence), None) => ok(sentence),
    }))
}

/// Reports a missing pod network if that is why CoreDNS's pods wait.
async fn without_network(client: &Client, problem: Problem) -> Result<Problem, Problem> {
    if problem.code != Code::RolloutIncomplete {
        return Ok(problem);
    }
    let nodes = Api::<Node>::all(client.clone())
        .list_cached(&everything())
        .await?;
    Ok(match lacks_network(&nodes) {
        true => no_network(),
        false => problem,
    })
}

/// Whether no node is ready, and a kubelet says that it has no network plugin.
pub fn lacks_network(nodes: &[Node]) -> bool {
    let conditions = nodes.iter().filter_map(|node| node.condition("Ready"));
    let mut reasons = conditions.filter_map(|ready| Reason::of_unready_node(text(&ready.message)));
    !nodes.iter().any(Node::is_ready) && reasons.any(|it| it == Reason::NetworkPluginMissing)
}

pub fn no_network() -> Problem {
    Problem::new(
        Code::PodNetworkMissing,
        "the cluster has no pod network, so CoreDNS cannot run",
    )
    .because("no node has a CNI plugin configured")
    .next(
        "list a pod network's manifest under kubernetes.addons, then apply the cluster file again",
    )
}

/// The most severe verdict among the add-ons.
async fn check_addons(client: &Client, addons: &[Workload]) -> Result<Verdict, Problem> {
    let mut worst = ok(format!("{0} of {0} workloads available", addons.len()));
    for addon in addons {
        let verdict = assess(client, addon).await?.unwrap_or_else(|| {
            let problem = Problem::new(Code::AddonMissing, format!("{addon} does not exist"))
                .because("it was deleted, or its manifest was rejected")
                .next("quorate repair Addons; or remove it from kubernetes.addons");
            (Severity::Fatal, problem)
        });
        if verdict.0 == Severity::Fatal {
            return Ok(verdict);
        }
        if verdict.0 == Severity::Warning {
            worst = verdict;
        }
    }
    Ok(worst)
}

/// `None` if the workload does not exist.
async fn assess(client: &Client, workload: &Workload) -> Result<Option<Verdict>, Problem> {
    let Some(mut rollout) = workload.rollout(client).await? else {
        return Ok(None);
    };
    let available = rollout.available;
    let desired = rollout.desired;
    let lacks_pods = available < desired;
    // An apply does not wait for a new pod of Traefik that finds no node, so nothing else shows that the old pods still serve.
    let may_be_stuck = *workload == Workload::traefik() && !rollout.updated;
    if lacks_pods || may_be_stuck {
        rollout.pods = workload.pods(client, &rollout).await?;
    }
    let is_stuck = |pod: &PodHealth| !pod.is_ready() && !is_starting(pod);
    if !lacks_pods && !rollout.pods.iter().any(is_stuck) {
        return Ok(Some(ok(format!("{available} of {desired} pods available"))));
    }
    let severity = match lacks_pods && is_down(workload.kind, &rollout) {
        true => Severity::Fatal,
        false => Severity::Warning,
    };
    // Only the order that applies the add-ons has their secrets. The coordinator masks them in a report.
    let problem = rollout.problem(client, workload, &Secrets::default()).await;
    Ok(Some((severity, problem)))
}

/// A pod that is still starting, as on a node that has just joined, does not make a workload count as down. Nor does a spare replica
/// that has no node.
fn is_down(kind: Controller, rollout: &Rollout) -> bool {
    let is_down = |pod: &PodHealth| match &pod.state {
        State::Failing(failure) => failure.kind.is_definite() || !is_starting(pod),
        State::Unschedulable(_) => kind == Controller::DaemonSet && !is_starting(pod),
        State::Creating | State::Running { ready: false } => !is_starting(pod),
        State::Ready | State::Running { ready: true } => false,
    };
    let none_ready = rollout.available == 0 && !rollout.pods.iter().any(PodHealth::is_ready);
    none_ready || rollout.pods.iter().any(is_down)
}

fn is_starting(pod: &PodHealth) -> bool {
    pod.age < START_SECONDS
}

fn ok(seen: impl Into<String>) -> Verdict {
    (Severity::Ok, Problem::new(Code::Ok, seen))
}

fn finding(name: CheckName, (severity, problem): Verdict) -> Finding {
    Finding::new(name, severity, Some(problem))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::addons::{Addon, record_addons};
    use crate::kubernetes::health::fixtures::{ago, crashing, pod, put_workload, running, waiting};
    use crate::kubernetes::testing::{FakeApi, object};
    use jiff::Timestamp;
    use serde_json::json;

    async fn found(api: &FakeApi, name: &str) -> (Severity, String) {
        let client = api.kube();
        let mut all = check_cluster_and_addons(&client, &api.paths)
            .await
            .unwrap()
            .0;
        all.extend(check_node(&client, &api.paths, "n1").await.unwrap());
        let finding = all.into_iter().find(|it| it.name == name).unwrap();
        (finding.severity(), finding.problem.unwrap().to_string())
    }

    async fn assert_dns_is_down(api: &FakeApi, cause: &str) {
        let (severity, text) = found(api, "DNS").await;
        assert_eq!(severity, Severity::Fatal, "{cause}: {text}");
        assert!(text.contains(cause), "{cause}: {text}");
    }

    #[tokio::test]
    async fn dns_is_healthy_only_if_it_resolves_a_service() {
        let api = FakeApi::start().await;
        assert_eq!(
            found(&api, "DNS").await,
            (Severity::Ok, "not installed".into())
        );
        put_workload(&api, &Workload::coredns(), &[running(60)]);
        dns::serve(&api, 0).await;
        let resolved = "127.0.0.1 resolves kubernetes.default.svc.cluster.local";
        assert_eq!(found(&api, "DNS").await, (Severity::Ok, resolved.into()));

        dns::serve(&api, 3).await;
        assert_dns_is_down(&api, "NXDOMAIN").await;

        put_workload(&api, &Workload::coredns(), &[crashing(4)]);
        let log = "/api/v1/namespaces/kube-system/pods/coredns-0/log";
        api.reply(log, 200, "[FATAL] plugin/loop: Loop detected");
        assert_dns_is_down(&api, "plugin/loop").await;
    }

    #[tokio::test]
    async fn dns_is_down_if_kube_proxy_does_not_route_its_service() {
        let api = FakeApi::start().await;
        put_workload(&api, &Workload::coredns(), &[running(60)]);
        dns::serve(&api, 0).await;
        let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut service = api.get(dns::SERVICE);
        service["spec"]["ports"][0]["port"] = json!(silent.local_addr().unwrap().port());
        api.put(dns::SERVICE, service);
        assert_eq!(found(&api, "DNS").await.0, Severity::Warning);
        put_workload(&api, &Workload::kube_proxy(), &[running(60)]);
        assert_eq!(found(&api, "DNS").await.0, Severity::Fatal);
    }

    #[tokio::test]
    async fn the_log_of_a_chart_with_values_is_not_reported() {
        let api = FakeApi::start().await;
        let web = Workload::system(Controller::Deployment, "web");
        put_workload(&api, &web, &[crashing(3)]);
        let chart = Addon {
            has_values: true,
            workloads: vec![web],
            ..Default::default()
        };
        record_addons(&api.kube(), &[chart]).await.unwrap();
        let found = check_cluster_and_addons(&api.kube(), &api.paths).await;
        let (mut all, mut each) = found.unwrap();
        assert_eq!(
            [all.pop(), each.pop()].map(|found| found.unwrap().problem.unwrap().cause),
            [LOG_WITHHELD; 2]
        );
    }

    #[tokio::test]
    async fn addons_kube_proxy_and_controllers_are_reported_when_they_are_down() {
        let api = FakeApi::start().await;
        let addon = Workload::system(Controller::DaemonSet, "cni");
        let applied = Addon {
            name: "cni".to_owned(),
            applied: true,
            workloads: vec![addon.clone()],
            ..Default::default()
        };
        record_addons(&api.kube(), &[applied]).await.unwrap();
        let scheduler = "/api/v1/namespaces/kube-system/pods/kube-scheduler-n1";
        for (container, expected) in [
            (running(60), Severity::Ok),
            (crashing(3), Severity::Fatal),
            (waiting("ErrImagePull"), Severity::Fatal),
        ] {
            for workload in [&addon, &Workload::kube_proxy()] {
                put_workload(&api, workload, &[running(60), container.clone()]);
            }
            api.put(scheduler, pod("kube-scheduler-n1", container));
            for name in ["Addons", "KubeProxy", "Scheduler"] {
                assert_eq!(found(&api, name).await.0, expected, "{name}");
            }
        }
        assert!(
            found(&api, "ControllerManager")
                .await
                .1
                .contains("is missing")
        );
    }

    #[tokio::test]
    async fn the_oldest_record_is_read_and_a_damaged_one_is_a_warning() {
        let api = FakeApi::start().await;
        let record = "/api/v1/namespaces/kube-system/configmaps/quorate-addons";
        let oldest = r#"[{"name":"cni","applied":true,"workloads":[{"kind":"DaemonSet","namespace":"a","name":"b"}]}]"#;
        for (records, expected, says) in [
            (oldest, Severity::Fatal, "DaemonSet a/b does not exist"),
            ("[{", Severity::Warning, "is damaged"),
        ] {
            api.put(record, json!({"data": {"addons": records}}));
            let (severity, text) = found(&api, "Addons").await;
            assert_eq!(severity, expected, "{text}");
            assert!(text.contains(says), "{text}");
        }
    }

    #[test]
    fn a_pod_that_starts_on_a_new_node_is_not_an_outage() {
        for (age, expected) in [(5, false), (500, true)] {
            let mut new = pod("new", waiting("ContainerCreating"));
            new["metadata"]["creationTimestamp"] = json!(ago(age));
            let rollout = Rollout {
                available: 3,
                pods: Vec::from_iter(PodHealth::read(&object(new), Timestamp::now())),
                ..Rollout::default()
            };
            assert_eq!(is_down(Controller::DaemonSet, &rollout), expected);
        }
    }
}

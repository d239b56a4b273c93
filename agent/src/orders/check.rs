//! Runs this node's health checks. Each failed check reports its cause and the next step.

mod certificates;
mod crashes;
mod disk_usage;
mod drift;
mod etcd;
mod host;
mod kube;
mod load_balancer;
mod resolver;
mod services;

use super::kubeadm::approve_csrs;
use crate::context::{Context, Done, Outcome};
use crate::findings::{ignore, ok, warning};
use crate::haproxy::Instance;
use crate::kubeadm::user_settings::Documents;
use crate::kubernetes::client;
use crate::kubernetes::evictions;
use crate::observe;
use crate::state::markers;
use quorate_proto::v1::{
    Check, CheckName, ClusterConfig, Code, Distribution, Finding, LoadBalancerView, Markers,
    NodeConfig, Problem,
};
use std::time::{Duration, SystemTime};

/// HAProxy has checked all of its servers by then, if it was just reloaded.
const SECOND_LOOK: Duration = Duration::from_secs(1);

pub async fn run(context: &Context, action: &Check) -> Done {
    if !action.drains.is_empty() {
        let findings = evictions::check(&client::admin(&context.paths)?, &action.drains).await?;
        return Ok(Outcome::with(|result| result.findings = findings));
    }
    // A node outside any cluster can be checked too.
    let cluster = context.order.cluster.clone().unwrap_or_default();
    let node = context.order.node.clone().unwrap_or_default();
    let markers = markers::load(&context.paths)?;
    let documents = Documents::of(&cluster)?;
    let mut findings = check_all(context, action, &cluster, &node, &markers, &documents).await;
    if let Some(order) = &action.serving {
        findings.extend(approve_csrs::check(context, order).await);
    }
    // `all` applies only to preflight. A health check must be ignored by name, so that an unhealthy cluster is still reported.
    let mut ignored = cluster.ignore_preflight_errors;
    ignored.retain(|check| !check.eq_ignore_ascii_case("all"));
    findings.extend(drift::owned_files(&context.paths, &ignored));
    ignore(&mut findings, &ignored);
    Ok(Outcome::with(|result| result.findings = findings))
}

async fn check_all(
    context: &Context,
    action: &Check,
    cluster: &ClusterConfig,
    node: &NodeConfig,
    markers: &Markers,
    documents: &Documents,
) -> Vec<Finding> {
    let roles = Roles::of(cluster.distribution(), markers, action.voter);
    let paths = &context.paths;
    let local_etcd = roles.etcd && !context.has_external_etcd();
    let (services, clock, disks, causes) = tokio::join!(
        services::check(cluster.distribution(), markers, action.voter),
        host::clock(),
        host::disks(context, documents, local_etcd, roles.containers),
        crashes::find(context, roles.containers, roles.etcd),
    );
    // These have short timeouts, so they must not compete with the measurement of etcd's disk.
    let is_balanced = |it: &LoadBalancerView| it.running && it.backends.iter().all(|it| it.up);
    let (etcd, kube, balancer, proxy) = tokio::join!(
        confirmed(|| observe::etcd::view(paths, markers), |it| it.linearizable),
        confirmed(
            || async { observe::kube::view(paths, markers, &client::admin(paths)).await },
            |it| it.kubelet_healthy && (it.api_ready || !roles.etcd)
        ),
        confirmed(|| observe::load_balancer::view(paths, markers), is_balanced),
        confirmed(
            || observe::load_balancer::of(paths, Instance::LocalProxy, markers),
            is_balanced
        ),
    );
    let mut findings = services;
    if findings.is_empty() {
        findings.push(ok(
            CheckName::Role,
            "no cluster component runs on this node yet",
        ));
    }
    findings.extend(host::address(node));
    if local_etcd {
        findings.extend(unfinished(&cluster.name, markers));
        let view = etcd.unwrap_or_default();
        findings.extend(etcd::evaluate(&view));
        etcd::explain_corruption(paths, &view, &mut findings).await;
    }
    if roles.containers && local_etcd {
        findings.extend(etcd::evaluate_pod(paths));
        findings.extend(etcd::evaluate_hash_check(paths));
    }
    if roles.containers && roles.etcd && !markers.finished.is_empty() {
        findings.push(drift::static_pods(paths));
    }
    if roles.containers {
        findings.extend(kube::evaluate(&kube.unwrap_or_default(), roles.etcd));
        findings.extend(host::installed(context, cluster, documents).await);
        findings.extend(kube::local_edits(paths));
        // In an outage, each waits for its timeout.
        let (damage, dns, flannel, host_ports, fencing) = tokio::join!(
            crashes::containerd(),
            resolver::check(paths, &node.name),
            kube::flannel_address(paths),
            crate::host_ports::check(paths),
            crate::isolation::check(paths, &node.name)
        );
        findings.extend(
            [damage, dns, flannel, host_ports]
                .into_iter()
                .flatten()
                .chain(fencing),
        );
        findings.extend(crate::traffic::node_ports::check(paths, &node.name).await);
        crashes::add(&mut findings, causes);
    }
    if local_etcd {
        etcd::offer_rebuild(context, &mut findings).await;
    }
    if roles.load_balancer {
        findings.extend(load_balancer::evaluate(balancer.as_ref()));
        findings.extend(host::nft(paths));
    }
    if let Some(proxy) = &proxy {
        findings.push(load_balancer::evaluate_local_proxy(proxy));
    }
    findings.extend(certificates::check(paths, SystemTime::now()));
    findings.extend(disks);
    disk_usage::explain(paths, action.disk_pressure.as_ref(), &mut findings).await;
    findings.push(clock);
    findings
}

/// Looks again at a component that seems unhealthy, because a busy node can miss one probe.
async fn confirmed<T, F: Future<Output = Option<T>>>(
    look: impl Fn() -> F,
    is_healthy: impl Fn(&T) -> bool,
) -> Option<T> {
    if let Some(view) = Some(look().await?).filter(is_healthy) {
        return Some(view);
    }
    tokio::time::sleep(SECOND_LOOK).await;
    look().await
}

/// A promoted member counts toward the quorum even if the rest of its join has not finished.
fn unfinished(cluster: &str, markers: &Markers) -> Option<Finding> {
    if !markers.finished.is_empty() {
        return None;
    }
    let problem = Problem::new(
        Code::JoinUnfinished,
        "this node votes in etcd, but its join has not finished",
    )
    .because("a join step after the promotion to voter has failed or is still running")
    .next(format!(
        "quorate status {cluster}; if the join has failed, fix the reported problem and apply the cluster file again"
    ));
    Some(warning(CheckName::Join, problem))
}

/// What runs on this node according to its markers and etcd's member list, regardless of the desired state.
#[derive(Debug, PartialEq, Eq)]
struct Roles {
    etcd: bool,
    containers: bool,
    load_balancer: bool,
}

impl Roles {
    fn of(distribution: Distribution, markers: &Markers, voter: bool) -> Self {
        let member = !markers.init.is_empty() || !markers.finished.is_empty() || voter;
        let worker = !markers.worker.is_empty();
        let (etcd, containers) = match distribution {
            Distribution::Kubeadm => (member, member || worker),
            Distribution::Etcd => (member, false),
            Distribution::Unspecified => (false, false),
        };
        Roles {
            etcd,
            containers,
            load_balancer: !markers.load_balancer.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::marked;

    #[test]
    fn roles_follow_from_markers_and_voter_status() {
        use Distribution::{Etcd, Kubeadm, Unspecified};
        let member = marked(&["finished"]);
        let worker = marked(&["worker", "load_balancer"]);
        let prepared = marked(&["prepared", "install"]);
        for (distribution, markers, voter, expected) in [
            (Kubeadm, &member, true, (true, true, false)),
            (Kubeadm, &member, false, (true, true, false)),
            (Kubeadm, &worker, false, (false, true, true)),
            (Kubeadm, &prepared, false, (false, false, false)),
            (Kubeadm, &prepared, true, (true, true, false)),
            (Etcd, &member, false, (true, false, false)),
            (Etcd, &prepared, true, (true, false, false)),
            (Unspecified, &member, true, (false, false, false)),
        ] {
            let roles = Roles::of(distribution, markers, voter);
            let seen = (roles.etcd, roles.containers, roles.load_balancer);
            assert_eq!(seen, expected, "{distribution:?} {markers:?} {voter}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_missed_probe_is_no_finding() {
        for (probes, expected, left) in [
            ([true, false], true, 1),
            ([false, true], true, 0),
            ([false, false], false, 0),
        ] {
            let probes = std::cell::RefCell::new(probes.into_iter());
            let seen = confirmed(|| async { probes.borrow_mut().next() }, |it| *it).await;
            assert_eq!((seen, probes.borrow().len()), (Some(expected), left));
        }
    }

    #[test]
    fn an_unfinished_join_is_reported_with_a_next_step() {
        let mut markers = marked(&["prepared"]);
        let finding = unfinished("c1", &markers).expect("a finding");
        let problem = finding.problem.expect("problem");
        assert!(problem.what.contains("has not finished"), "{problem}");
        assert!(problem.next.contains("quorate status c1"), "{problem}");
        markers.finished = "sha256:0".to_owned();
        assert_eq!(unfinished("c1", &markers), None);
    }
}

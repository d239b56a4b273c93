//! Order check: every health check that this node can make of itself now, each finding with its cause and the next step.

mod certificates;
mod crashes;
mod etcd;
mod host;
mod kube;
mod load_balancer;
mod services;

use crate::context::{Context, Done, Outcome};
use crate::findings::{ignore, ok, warning};
use crate::kubeadm::user_settings::Documents;
use crate::observe;
use crate::state::markers;
use quorate_proto::v1::{Check, ClusterConfig, Distribution, Finding, Marks, NodeConfig, Problem};
use std::time::SystemTime;

pub async fn run(context: &Context, action: &Check) -> Done {
    // A node outside any cluster can be checked too.
    let cluster = context.order.cluster.clone().unwrap_or_default();
    let node = context.order.node.clone().unwrap_or_default();
    let marks = markers::load(&context.paths)?;
    let documents = Documents::of(&cluster)?;
    let mut findings = check_all(context, action, &cluster, &node, &marks, &documents).await;
    // By name only: who accepts "all" of a machine's shortcomings still wants to know of an ill cluster.
    let named = |check: &&String| !check.eq_ignore_ascii_case("all");
    let ignored: Vec<String> = cluster
        .ignore_preflight_errors
        .iter()
        .filter(named)
        .cloned()
        .collect();
    ignore(&mut findings, &ignored);
    let mut outcome = Outcome::done();
    outcome.result.findings = findings;
    Ok(outcome)
}

async fn check_all(
    context: &Context,
    action: &Check,
    cluster: &ClusterConfig,
    node: &NodeConfig,
    marks: &Marks,
    documents: &Documents,
) -> Vec<Finding> {
    let roles = Roles::of(cluster.distribution(), marks, action.voter);
    let paths = &context.paths;
    let (services, clock, disks, etcd, kube, balancer, causes) = tokio::join!(
        services::check(cluster.distribution(), marks, action.voter),
        host::clock(),
        host::disks(context, documents, roles.etcd, roles.containers),
        observe::etcd::view(paths, marks),
        observe::kube::view(paths, marks, &Ok(())),
        observe::load_balancer::view(paths, marks),
        crashes::find(context, roles.containers, roles.etcd),
    );
    let mut findings = services;
    if findings.is_empty() {
        findings.push(ok("Role", "this node has no running part of a cluster yet"));
    }
    if roles.etcd {
        findings.extend(unfinished(&cluster.name, marks));
        findings.extend(etcd::judge(&etcd.unwrap_or_default()));
    }
    if roles.containers && roles.etcd {
        findings.extend(etcd::judge_pod(paths));
    }
    if roles.containers {
        findings.extend(kube::judge(
            &kube.unwrap_or_default(),
            &node.name,
            roles.etcd,
        ));
        findings.extend(host::installed(context, cluster, documents).await);
        crashes::add(&mut findings, causes);
    }
    if roles.load_balancer {
        findings.extend(load_balancer::judge(balancer.as_ref()));
    }
    findings.extend(certificates::check(paths, SystemTime::now()));
    findings.extend(disks);
    findings.push(clock);
    findings
}

/// Of a member: promoted to a voter it counts for the quorum, whether the rest of its join was done or not.
fn unfinished(cluster: &str, marks: &Marks) -> Option<Finding> {
    if !marks.finished.is_empty() {
        return None;
    }
    let problem = Problem::new(
        "join-unfinished",
        "this node votes in etcd, but its join has not finished",
    )
    .because("a step of the join failed after etcd had given the node its vote, or is still under way")
    .next(format!(
        "quorate status {cluster}; if the join has failed, correct what is named and apply the cluster file again"
    ));
    Some(warning("Join", problem))
}

/// What runs here by the node's own marks and by etcd's member list, whatever the order says that it should become.
#[derive(Debug, PartialEq, Eq)]
struct Roles {
    etcd: bool,
    containers: bool,
    load_balancer: bool,
}

impl Roles {
    fn of(distribution: Distribution, marks: &Marks, voter: bool) -> Self {
        let marked = [&marks.init, &marks.finished]
            .iter()
            .any(|mark| !mark.is_empty());
        let member = marked || voter;
        let worker = !marks.worker.is_empty();
        let (etcd, containers) = match distribution {
            Distribution::Kubeadm => (member, member || worker),
            Distribution::Etcd => (member, false),
            Distribution::Unspecified => (false, false),
        };
        Roles {
            etcd,
            containers,
            load_balancer: !marks.load_balancer.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_a_vote_tell_what_runs_here() {
        let mark = || "sha256:0".to_owned();
        let member = Marks {
            finished: mark(),
            ..Marks::default()
        };
        let worker = Marks {
            worker: mark(),
            load_balancer: mark(),
            ..Marks::default()
        };
        let prepared = Marks {
            prepared: mark(),
            install: mark(),
            ..Marks::default()
        };
        for (distribution, marks, voter, expected) in [
            (Distribution::Kubeadm, &member, true, (true, true, false)),
            (Distribution::Kubeadm, &member, false, (true, true, false)),
            (Distribution::Kubeadm, &worker, false, (false, true, true)),
            (
                Distribution::Kubeadm,
                &prepared,
                false,
                (false, false, false),
            ),
            (Distribution::Kubeadm, &prepared, true, (true, true, false)),
            (Distribution::Etcd, &member, false, (true, false, false)),
            (Distribution::Etcd, &prepared, true, (true, false, false)),
            (
                Distribution::Unspecified,
                &member,
                true,
                (false, false, false),
            ),
        ] {
            let roles = Roles::of(distribution, marks, voter);
            let seen = (roles.etcd, roles.containers, roles.load_balancer);
            assert_eq!(seen, expected, "{distribution:?} {marks:?} {voter}");
        }
    }

    #[test]
    fn a_join_that_never_ended_is_told_with_what_to_do() {
        let mut marks = Marks {
            prepared: "sha256:0".to_owned(),
            ..Marks::default()
        };
        let finding = unfinished("c1", &marks).expect("a finding");
        let problem = finding.problem.expect("problem");
        assert!(problem.what.contains("has not finished"), "{problem}");
        assert!(problem.next.contains("quorate status c1"), "{problem}");
        marks.finished = "sha256:0".to_owned();
        assert_eq!(unfinished("c1", &marks), None);
    }
}

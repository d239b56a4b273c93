//! Finds the fewest nodes that explain what the trial pods could not reach. Pure.

use quorate_proto::check::{fatal, inconclusive, ok};
use quorate_proto::v1::{CheckName, Code, Finding, NetworkProbed, Problem};
use std::collections::{BTreeMap, BTreeSet};

/// A node's answer, with the nodes that it has tried.
pub type Answers = BTreeMap<String, (NetworkProbed, Vec<String>)>;

/// Forgets the failures of what had worked the first time.
pub fn keep_confirmed(answers: &mut Answers, first: &Answers) {
    for (node, (probed, _)) in answers {
        let Some((before, _)) = first.get(node) else {
            continue;
        };
        probed
            .unreached
            .retain(|peer| before.unreached.contains(peer));
        if before.service_error.is_empty() {
            probed.service_error.clear();
        }
        if before.dns_error.is_empty() {
            probed.dns_error.clear();
        }
    }
}

/// `is_restricted`: a network policy may apply to the pods. It treats them all alike, so it does not explain what works on another node.
pub fn findings(answers: &Answers, is_restricted: bool, control_planes: &[String]) -> Vec<Finding> {
    // Even an isolated pod may reach the API server of its own node, so one control plane proves nothing about a worker.
    let (working, failing): (Vec<_>, Vec<_>) = answers
        .iter()
        .partition(|(_, answer)| answer.0.service_error.is_empty());
    let allows_services = !is_restricted
        || working
            .iter()
            .any(|(node, _)| !control_planes.contains(node))
        || (!working.is_empty()
            && failing
                .iter()
                .all(|(node, _)| control_planes.contains(node)));
    let allows_dns = !is_restricted || answers.values().any(|answer| answer.0.dns_error.is_empty());
    let cuts = cuts(answers);
    let allows_peers = !is_restricted || cuts.iter().all(|cut| !cut.r#where.is_empty());
    let is_cut = |node: &str| {
        cuts.iter()
            .any(|cut| ["", node].contains(&cut.r#where.as_str()))
    };
    let services = Problem::new(Code::ServicesUnreachable, "Services do not work")
        .next("read the log of kube-proxy or its replacement: kubectl -n kube-system logs -l k8s-app=kube-proxy --prefix");
    let services = failures(
        answers,
        &services,
        |probed| &probed.service_error,
        |node, _| is_cut(node),
    );
    let dns = Problem::new(Code::DnsUnavailable, "pods cannot resolve names").next(
        "check the kubelet's clusterDNS, and read: kubectl -n kube-system logs -l k8s-app=kube-dns",
    );
    // The DNS pods may be behind any cut.
    let dns = failures(
        answers,
        &dns,
        |probed| &probed.dns_error,
        |_, probed| !cuts.is_empty() || (allows_services && !probed.service_error.is_empty()),
    );
    let mut findings = Vec::new();
    for (name, is_allowed, problems) in [
        (
            CheckName::PodNetwork,
            allows_peers,
            (!cuts.is_empty()).then_some(cuts),
        ),
        (CheckName::PodServices, allows_services, services),
        (CheckName::PodDNS, allows_dns, dns),
    ] {
        if problems.is_none() && !answers.is_empty() {
            findings.push(ok(name, format!("no fault on {} nodes", answers.len())));
        }
        for problem in problems.into_iter().flatten() {
            let doubt = format!(
                "{}, which a network policy may intend: {}",
                problem.what, problem.cause
            );
            findings.push(match is_allowed {
                true => fatal(name, problem),
                false => inconclusive(name, &problem.r#where, doubt),
            });
        }
    }
    findings
}

/// `None` if no node has the error. Otherwise the problems that no other fault explains: one for each node, or one for all.
fn failures(
    answers: &Answers,
    problem: &Problem,
    error: fn(&NetworkProbed) -> &String,
    is_explained: impl Fn(&str, &NetworkProbed) -> bool,
) -> Option<Vec<Problem>> {
    let all = answers
        .iter()
        .map(|(node, answer)| (node.as_str(), &answer.0));
    let mut failed = Vec::from_iter(all.filter(|(_, probed)| !error(probed).is_empty()));
    let (_, first) = *failed.first()?;
    failed.retain(|(node, probed)| !is_explained(node, probed));
    let on = |place: &str, probed: &NetworkProbed| Problem {
        what: format!("{} on {place}", problem.what),
        ..problem.clone().because(error(probed))
    };
    Some(match failed.len() > 1 && failed.len() == answers.len() {
        true => vec![on("any node", first)],
        false => failed
            .iter()
            .map(|(node, probed)| on(node, probed).at(*node))
            .collect(),
    })
}

fn cuts(answers: &Answers) -> Vec<Problem> {
    let mut broken = BTreeMap::<[&str; 2], &String>::new();
    let mut any_works = false;
    for (node, (probed, tried)) in answers {
        // Nothing has listened in a pod whose own node has not answered.
        for peer in tried.iter().filter(|peer| answers.contains_key(*peer)) {
            match probed.unreached.contains(peer) {
                true => broken.extend([([node.as_str(), peer.as_str()], &probed.peer_error)]),
                false => any_works = true,
            }
        }
    }
    let mut cuts = Vec::new();
    // The node with the most broken paths explains them best, and of two such nodes the one with a firewall.
    while let Some((node, (probed, _))) = answers.iter().rev().max_by_key(|(node, answer)| {
        let paths = broken.keys().filter(|path| path.contains(&node.as_str()));
        (paths.count(), !answer.0.hint.is_empty())
    }) {
        let own: BTreeMap<_, _>;
        (own, broken) = broken
            .into_iter()
            .partition(|(path, _)| path.contains(&node.as_str()));
        let Some(error) = own.values().next() else {
            break;
        };
        let reason = match probed.hint.as_str() {
            "" => "the pod network does not run or uses the wrong address, or a firewall drops its packets".to_owned(),
            hint => format!("on {node}, {hint}"),
        };
        let cut = |what: String| {
            Problem::new(Code::PodsUnreachable, what)
                .because(format!("{error}; {reason}"))
                .next("let the firewall forward the pod subnet's packets, open the pod network's ports between the nodes, and read the logs of its pods")
        };
        if !any_works
            && (probed.hint.is_empty() || answers.values().all(|answer| !answer.0.hint.is_empty()))
        {
            cuts.push(cut("no node reaches the pods of another".to_owned()));
            break;
        }
        let others = BTreeSet::from_iter(
            own.keys()
                .flatten()
                .copied()
                .filter(|other| *other != node.as_str()),
        );
        let others = Vec::from_iter(others).join(", ");
        cuts.push(
            cut(format!(
                "pod traffic does not pass between {node} and {others}"
            ))
            .at(node),
        );
    }
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity;

    fn answers(count: usize, change: impl Fn(&str, &mut NetworkProbed, &[String])) -> Answers {
        let names = Vec::from_iter((1..=count).map(|at| format!("n{at}")));
        let answers = names.iter().map(|name| {
            let tried = Vec::from_iter(names.iter().filter(|peer| *peer != name).cloned());
            let mut probed = NetworkProbed::default();
            change(name, &mut probed, &tried);
            (name.clone(), (probed, tried))
        });
        answers.collect()
    }

    fn faults(answers: &Answers, is_restricted: bool) -> Vec<String> {
        let mut found = findings(answers, is_restricted, &["n1".into()]);
        found.retain(|finding| finding.severity() == Severity::Fatal);
        found
            .into_iter()
            .map(|finding| finding.problem.unwrap().what)
            .collect()
    }

    fn firewall_on_n2(name: &str, probed: &mut NetworkProbed, tried: &[String]) {
        (probed.unreached, probed.dns_error) = (vec!["n2".into()], "no answer".into());
        if name == "n2" {
            (probed.unreached, probed.hint) = (tried.to_vec(), "a firewall".into());
            probed.service_error = "timed out".into();
        }
    }

    #[test]
    fn a_fault_names_its_node_once() {
        let no_rules = answers(50, |name, probed, _| {
            probed
                .service_error
                .extend((name == "n7").then_some("timed out"))
        });
        assert_eq!(faults(&no_rules, false), ["Services do not work on n7"]);
        let no_dns = answers(50, |_, probed, _| probed.dns_error = "SERVFAIL".into());
        assert_eq!(
            faults(&no_dns, false),
            ["pods cannot resolve names on any node"]
        );
        for (count, others) in [(2, "n1"), (4, "n1, n3, n4")] {
            let expected = format!("pod traffic does not pass between n2 and {others}");
            assert_eq!(faults(&answers(count, firewall_on_n2), false), [expected]);
        }
    }

    #[test]
    fn a_policy_does_not_explain_what_works_elsewhere() {
        let partly = answers(3, |name, probed, _| {
            probed
                .service_error
                .extend((name == "n2").then_some("timed out"));
            probed
                .dns_error
                .extend((name == "n3").then_some("no answer"));
        });
        assert_eq!(
            faults(&partly, true),
            [
                "Services do not work on n2",
                "pods cannot resolve names on n3"
            ]
        );
        let isolated = answers(3, |name, probed, _| {
            probed
                .service_error
                .extend((name != "n1").then_some("timed out"));
        });
        assert!(faults(&isolated, true).is_empty());
    }

    #[test]
    fn a_policy_a_lost_pod_and_a_single_failure_are_no_faults() {
        let mut all = answers(50, |_, probed, tried| probed.unreached = tried.to_vec());
        assert_eq!(faults(&all, false), ["no node reaches the pods of another"]);
        assert_eq!(
            findings(&all, true, &[]).remove(0).problem.unwrap().code,
            Code::PodNetworkUnknown
        );
        keep_confirmed(
            &mut all,
            &answers(50, |_, probed, _| probed.unreached = vec!["n3".into()]),
        );
        all.remove("n3");
        assert!(faults(&all, false).is_empty());
    }
}

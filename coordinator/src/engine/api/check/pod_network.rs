//! Has each node connect to a Service and to pods of the other nodes, and names the nodes that cannot.

use super::CHECK_SECONDS;
use crate::engine::execute::orders;
use crate::engine::observe::{Observation, components};
use crate::engine::shared::Shared;
use crate::engine::state::ClusterRecord;
use quorate_planner::health::api_control_plane;
use quorate_planner::model::{Capability, NodeName};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const NAME: CheckName = CheckName::PodNetwork;
/// Each node connects to this many others, so the work in a larger cluster grows only with its size.
const MAX_PEERS: usize = 64;
/// A fault must show twice, this far apart. A pod may have ended, or a node's kube-proxy may have been starting.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

/// A node's answer, with the nodes that it has tried.
type Answers = BTreeMap<String, (NetworkProbed, Vec<String>)>;

pub async fn check(shared: Arc<Shared>, record: ClusterRecord) -> Vec<CheckLine> {
    let mut answers = probe(&shared, &record).await;
    if answers.as_ref().is_ok_and(|it| !faults(it).is_empty()) {
        tokio::time::sleep(CONFIRM_AFTER).await;
        answers = probe(&shared, &record).await;
    }
    let (severity, problems) = match answers.map(|it| (faults(&it), it)) {
        Ok((_, answers)) if answers.is_empty() => return Vec::new(),
        Ok((faults, answers)) if faults.is_empty() => (Severity::Ok, vec![summary(&answers)]),
        Ok((faults, _)) => (Severity::Fatal, faults),
        Err(problem) => {
            let what = "the pod network could not be tested";
            let untested = Problem::new(Code::PodNetworkUnknown, what).because(problem.to_string());
            let untested = untested.next("run the check again");
            (Severity::Warning, vec![untested])
        }
    };
    let severity = if record.spec.ignores(NAME) && severity != Severity::Ok {
        Severity::Ignored
    } else {
        severity
    };
    let finding = |problem| Finding::new(NAME, severity, Some(problem));
    let line = |problem| components::line(Category::Cluster, &record.name, finding(problem));
    problems.into_iter().map(line).collect()
}

/// A node that is down is left out, because its own checks report that.
async fn probe(shared: &Arc<Shared>, record: &ClusterRecord) -> Result<Answers, Problem> {
    let Observation { desired, facts, .. } = Observation::of(shared, record)?;
    let is_able = |name: &NodeName| {
        facts.node(name).connected && facts.is_able(name, Capability::ProbeNetwork)
    };
    let Some(via) = api_control_plane(&facts, &desired)
        .filter(|it| record.spec.has_kubernetes() && is_able(it))
    else {
        return Ok(Answers::new());
    };
    let ask = |node: &str, action| {
        let order = orders::standalone(shared, record, node, CHECK_SECONDS, action);
        let (shared, node) = (Arc::clone(shared), node.to_owned());
        async move {
            let result = shared.query(&node, order).await?.result.unwrap_or_default();
            result.problem.clone().map_or(Ok(result), Err)
        }
    };
    let mut nodes = ask(&via.0, Action::SurveyNetwork(SurveyNetwork {}))
        .await?
        .network_nodes;
    nodes.retain(|it| record.spec.node(&it.name).is_some() && is_able(&NodeName(it.name.clone())));
    let mut tasks = JoinSet::new();
    for (at, own) in nodes.iter().enumerate() {
        let others = nodes[at + 1..].iter().chain(&nodes[..at]);
        let others = others.filter(|it| !it.pod_address.is_empty());
        let peers = Vec::from_iter(others.take(MAX_PEERS).cloned());
        let tried = peers.iter().map(|it| it.name.clone()).collect();
        let (name, own) = (own.name.clone(), Some(own.clone()));
        let answer = ask(&name, Action::ProbeNetwork(ProbeNetwork { own, peers }));
        tasks.spawn(async move {
            let probed = answer.await.map_err(|it| it.at(&name))?.network_probed;
            Ok((name, (probed.unwrap_or_default(), tried)))
        });
    }
    tasks.join_all().await.into_iter().collect()
}

fn summary(answers: &Answers) -> Problem {
    let all = answers.len();
    let pods = answers.values().filter(|it| it.0.from_pod).count();
    let what = format!("no fault on {all} nodes, {pods} of them tested from a pod");
    Problem::new(Code::Ok, what)
}

fn faults(answers: &Answers) -> Vec<Problem> {
    let mut faults = Vec::new();
    for (node, (probed, _)) in answers.iter().filter(|it| !it.1.0.service_error.is_empty()) {
        let source = if probed.from_pod { "a pod" } else { "the host" };
        faults.push(
            Problem::new(Code::ServicesUnreachable, format!("Services do not work on {node}"))
                .at(node)
                .because(format!("{source} cannot connect to the Service kubernetes at {}", probed.service_error))
                .next(format!("read the log of kube-proxy, or of its replacement, on {node}: kubectl -n kube-system get pods --field-selector spec.nodeName={node}")),
        );
    }
    // A pod that its own node has not found is gone, so nothing follows from its silence.
    let exists = |name: &&String| answers.get(*name).is_some_and(|it| it.0.from_pod);
    let (mut broken, mut any_works) = (BTreeSet::new(), false);
    for (node, (probed, tried)) in answers {
        for peer in tried.iter().filter(exists) {
            match probed.unreached.contains(peer) {
                true => broken.extend([(node.as_str(), peer.as_str())]),
                false => any_works = true,
            }
        }
    }
    let cut = |what: String| {
        Problem::new(Code::PodsUnreachable, what)
            .because("the pod network does not run or uses the wrong address, or a firewall drops its packets, such as VXLAN's")
            .next("read the logs of the pod network's pods, and open its ports between the nodes")
    };
    // The node with the most broken paths explains them best.
    while let Some(node) = answers.keys().rev().max_by_key(|it| {
        broken
            .iter()
            .filter(|path| path.0 == *it || path.1 == *it)
            .count()
    }) {
        let own: BTreeSet<_>;
        (own, broken) = broken
            .into_iter()
            .partition(|it| it.0 == node || it.1 == node);
        let others =
            BTreeSet::from_iter(own.iter().map(|it| if it.0 == node { it.1 } else { it.0 }));
        if others.is_empty() {
            break;
        }
        if !any_works && !broken.is_empty() {
            faults.push(cut("no node reaches the pods of another".to_owned()));
            break;
        }
        let others = Vec::from_iter(others).join(", ");
        let what = format!("pod traffic does not pass between {node} and {others}");
        faults.push(cut(what).at(node));
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(count: usize, change: impl Fn(&str, &mut NetworkProbed, &[String])) -> Vec<String> {
        let names = Vec::from_iter((1..=count).map(|it| format!("n{it}")));
        let answers = names.iter().map(|name| {
            let tried = Vec::from_iter(names.iter().filter(|it| *it != name).cloned());
            let mut probed = NetworkProbed {
                from_pod: true,
                ..NetworkProbed::default()
            };
            change(name, &mut probed, &tried);
            (name.clone(), (probed, tried))
        });
        faults(&answers.collect())
            .into_iter()
            .map(|it| it.what)
            .collect()
    }

    #[test]
    fn a_fault_names_its_node_once() {
        assert!(found(50, |_, _, _| {}).is_empty());
        let no_rules = found(50, |name, it, _| {
            it.service_error
                .extend((name == "n7").then_some("timed out"))
        });
        assert_eq!(no_rules, ["Services do not work on n7"]);
        let cut_off = found(4, |name, it, tried| {
            it.unreached = if name == "n3" {
                tried.to_vec()
            } else {
                vec!["n3".into()]
            }
        });
        assert_eq!(
            cut_off,
            ["pod traffic does not pass between n3 and n1, n2, n4"]
        );
        let all = found(50, |_, it, tried| it.unreached = tried.to_vec());
        assert_eq!(all, ["no node reaches the pods of another"]);
    }

    #[test]
    fn a_pod_that_has_ended_is_no_fault() {
        let faults = found(3, |name, it, _| match name {
            "n3" => it.from_pod = false,
            _ => it.unreached = vec!["n3".into()],
        });
        assert!(faults.is_empty(), "{faults:?}");
    }
}

//! Checks this node's kubelet, API server and Node object, and lists its local edits.

use crate::findings::{fatal, ok, warning};
use crate::keepalived;
use crate::kubeadm::{baseline, flannel};
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Cure, Finding, KubeView, Problem};

/// `control_plane`: whether this node runs an API server.
pub fn evaluate(view: &KubeView, node: &str, control_plane: bool) -> Vec<Finding> {
    let mut findings = vec![evaluate_kubelet(view)];
    if control_plane {
        findings.push(evaluate_api(view));
        findings.extend(evaluate_node(view, node));
    }
    findings
}

pub fn local_edits(paths: &Paths) -> Option<Finding> {
    match baseline::load(paths).and_then(|it| baseline::edits(paths, &it)) {
        Ok(edits) if edits.is_empty() => None,
        Ok(edits) => Some(ok(
            CheckName::LocalEdits,
            format!("updates keep these edits: {}", edits.join("; ")),
        )),
        Err(problem) => Some(warning(CheckName::LocalEdits, problem)),
    }
}

/// Reports a Flannel that has registered the virtual IP, and that the agent could not correct.
pub async fn flannel_address(paths: &Paths) -> Option<Finding> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
    let address = keepalived::address(paths)?;
    let is_wrong = tokio::time::timeout(TIMEOUT, flannel::node::has_registered(paths, address));
    let problem = Problem::new(Code::FlannelVirtualIp, format!("Flannel uses the virtual IP {address} as this node's address"))
        .because("the node's pods are cut off whenever another load balancer holds it")
        .next("give flanneld the variable FLANNELD_IFACE from the field status.hostIP, instead of any --iface flag");
    (is_wrong.await == Ok(true)).then(|| warning(CheckName::Flannel, problem))
}

fn evaluate_kubelet(view: &KubeView) -> Finding {
    const NAME: CheckName = CheckName::Kubelet;
    if view.kubelet_healthy {
        return ok(NAME, "healthy");
    }
    fatal(
        NAME,
        Problem::new(Code::KubeletUnhealthy, "the kubelet's health check failed")
            .at("http://127.0.0.1:10248/healthz")
            .because("it is down, or cannot reach containerd or the API server")
            .next("quorate logs NODE kubelet"),
    )
}

fn evaluate_api(view: &KubeView) -> Finding {
    const NAME: CheckName = CheckName::ApiServer;
    if view.api_ready {
        return ok(NAME, format!("ready, {}", view.api_version));
    }
    let problem = view.api_problem.clone().unwrap_or_else(|| {
        Problem::new(
            Code::ApiNotReady,
            "kube-apiserver on this node is not ready",
        )
    });
    let problem = match problem.cause.is_empty() {
        true => problem.because("it is starting, stopped, or waiting for etcd"),
        false => problem,
    };
    let problem = match problem.next.is_empty() {
        true => problem.next("quorate logs NODE kube-apiserver"),
        false => problem,
    };
    fatal(NAME, problem)
}

fn evaluate_node(view: &KubeView, name: &str) -> Option<Finding> {
    const NAME: CheckName = CheckName::NodeReady;
    if !view.nodes_known {
        return None;
    }
    let problem = |what: String| Problem::new(Code::NodeNotReady, what).at(name);
    Some(match view.nodes.iter().find(|node| node.name == name) {
        None => fatal(
            NAME,
            problem(format!("the Node object {name} does not exist"))
                .because("it was deleted, or the kubelet registered under another name"),
        )
        .with_cure(Cure::RestartKubelet),
        Some(node) if !node.ready => fatal(
            NAME,
            problem(format!(
                "Kubernetes reports this node as not ready: {}",
                node.reason
            ))
            .because("the pod network is not ready, or the kubelet is not posting its status")
            .next(format!("kubectl describe node {name}")),
        ),
        Some(node) if node.unschedulable => warning(
            NAME,
            problem("this node is cordoned and accepts no new pods".into())
                .because("it was drained or cordoned, and has not been uncordoned")
                .next(format!(
                    "once its maintenance is finished: quorate node uncordon {name}"
                )),
        ),
        Some(node) => ok(NAME, format!("ready, kubelet {}", node.kubelet_version)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{assert_explained, severities};
    use quorate_proto::v1::KubeNode;
    use quorate_proto::v1::Severity::{self, Fatal, Ok as Good, Warning};

    fn view(node: KubeNode) -> KubeView {
        KubeView {
            api_ready: true,
            kubelet_healthy: true,
            nodes: vec![node],
            nodes_known: true,
            ..KubeView::default()
        }
    }

    fn node(ready: bool, unschedulable: bool) -> KubeNode {
        KubeNode {
            name: "n1".into(),
            ready,
            unschedulable,
            ..KubeNode::default()
        }
    }

    #[test]
    fn each_control_plane_state_has_the_expected_severities_and_advice() {
        let api_down = KubeView {
            nodes_known: false,
            api_ready: false,
            ..view(node(true, false))
        };
        let other = KubeNode {
            name: "n2".into(),
            ..node(true, false)
        };
        let table: Vec<(KubeView, Vec<Severity>)> = vec![
            (view(node(true, false)), vec![Good, Good, Good]),
            (view(node(true, true)), vec![Good, Good, Warning]),
            (view(node(false, false)), vec![Good, Good, Fatal]),
            (view(other), vec![Good, Good, Fatal]),
            (api_down, vec![Good, Fatal]),
            (KubeView::default(), vec![Fatal, Fatal]),
        ];
        for (view, expected) in table {
            let findings = evaluate(&view, "n1", true);
            assert_eq!(severities(&findings), expected, "{view:?}");
            for finding in findings.iter().filter(|it| it.severity() != Good) {
                assert_explained(finding.problem.as_ref().expect("problem"));
            }
        }
        let worker = KubeView {
            kubelet_healthy: true,
            ..KubeView::default()
        };
        assert_eq!(evaluate(&worker, "n1", false).len(), 1);
    }
}

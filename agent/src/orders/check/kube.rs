//! Checks this node's kubelet and API server, and lists its local edits.

use crate::findings::{fatal, ok, warning};
use crate::keepalived;
use crate::kubeadm::{baseline, flannel};
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Finding, KubeView, Problem};

/// `control_plane`: whether this node runs an API server.
pub fn evaluate(view: &KubeView, control_plane: bool) -> Vec<Finding> {
    let mut findings = vec![evaluate_kubelet(view)];
    if control_plane {
        findings.push(evaluate_api(view));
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
    Problem::new(Code::KubeletUnhealthy, "the kubelet's health check failed")
        .at("http://127.0.0.1:10248/healthz")
        .because("it is down, or cannot reach containerd or the API server")
        .next("quorate logs NODE kubelet")
        .fatal(NAME)
}

fn evaluate_api(view: &KubeView) -> Finding {
    const NAME: CheckName = CheckName::ApiServer;
    if view.api_ready {
        return ok(NAME, format!("ready, {}", view.api_version));
    }
    let mut problem = view.api_problem.clone().unwrap_or_else(|| {
        Problem::new(
            Code::ApiNotReady,
            "kube-apiserver on this node is not ready",
        )
    });
    if problem.cause.is_empty() {
        problem = problem.because("it is starting, stopped, or waiting for etcd");
    }
    if problem.next.is_empty() {
        problem = problem.next("quorate logs NODE kube-apiserver");
    }
    fatal(NAME, problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{assert_explained, severities};
    use quorate_proto::v1::Severity::{Fatal, Ok as Good};

    #[test]
    fn each_failure_has_advice_and_a_worker_needs_no_api_server() {
        let mut view = KubeView::default();
        for finding in evaluate(&view, true) {
            assert_eq!(finding.severity(), Fatal);
            assert_explained(&finding.problem.expect("problem"));
        }
        view.kubelet_healthy = true;
        assert_eq!(severities(&evaluate(&view, false)), [Good]);
        view.api_ready = true;
        assert_eq!(severities(&evaluate(&view, true)), [Good, Good]);
    }
}

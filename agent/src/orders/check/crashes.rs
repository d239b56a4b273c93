//! Reports containerd, the kubelet and the static pods that are not running, each with its cause.

use crate::containerd::{self, damage};
use crate::context::Context;
use crate::findings::fatal;
use crate::kubeadm::crash_loop;
use crate::kubernetes::health::quote;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, RepairKind, Severity};
use std::time::Duration;

/// The other checks must still be reported if containerd or the journal hangs.
const TIMEOUT: Duration = Duration::from_secs(8);

pub async fn find(context: &Context, kubelet: bool, etcd: bool) -> Vec<Finding> {
    let of_pod = async |name: CheckName, pod: &str| {
        let problem = crash_loop::pod_failure(context, pod)
            .await
            .filter(|_| etcd)?;
        Some((name, problem))
    };
    let all = async {
        if !kubelet {
            return Vec::new();
        }
        let kubelet = crash_loop::kubelet_failure(context).await;
        let pods = tokio::join!(
            of_pod(CheckName::EtcdContainer, crash_loop::ETCD),
            of_pod(CheckName::ApiServer, crash_loop::API_SERVER),
            of_pod(CheckName::ControllerManager, crash_loop::CONTROLLER_MANAGER),
            of_pod(CheckName::Scheduler, crash_loop::SCHEDULER),
        );
        let pods = <[_; 4]>::from(pods).into_iter().flatten();
        let pods = Vec::from_iter(pods.map(|(name, problem)| match &kubelet {
            Some(kubelet) => {
                let cause = "the kubelet is not running, so nothing starts it again";
                fatal(name, problem.because(cause).next(&kubelet.next))
            }
            None => fatal(name, problem),
        }));
        kubelet
            .map(|it| fatal(CheckName::Kubelet, it))
            .into_iter()
            .chain(pods)
            .collect()
    };
    tokio::time::timeout(TIMEOUT, all).await.unwrap_or_default()
}

pub async fn containerd() -> Option<Finding> {
    let line = tokio::time::timeout(TIMEOUT, damage::find()).await.ok()??;
    let problem = Problem::new(Code::ContainerdDamaged, "containerd's database is damaged")
        .at(containerd::UNIT)
        .because(quote(&[line]));
    let finding = fatal(CheckName::ContainerdData, problem);
    Some(finding.with_repair(RepairKind::ResetContainerd))
}

/// Replaces each failed finding, which reports only the symptom, with the cause of the same name.
pub fn add(findings: &mut Vec<Finding>, causes: Vec<Finding>) {
    for cause in causes {
        match findings.iter_mut().find(|it| it.name == cause.name) {
            Some(symptom) if symptom.severity() == Severity::Ok => {}
            Some(symptom) => *symptom = cause,
            None => findings.push(cause),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::ok;

    #[test]
    fn a_cause_replaces_its_symptom() {
        let failed = |name, what| fatal(name, Problem::unlisted("x", what));
        let mut findings = vec![
            ok(CheckName::Kubelet, "healthy"),
            failed(CheckName::ApiServer, "no answer"),
        ];
        let causes = vec![
            failed(CheckName::ApiServer, "unknown flag"),
            failed(CheckName::Scheduler, "panic"),
        ];
        add(&mut findings, causes.clone());
        assert_eq!(findings[1..], causes);
    }
}

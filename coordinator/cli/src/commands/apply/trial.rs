//! Tries the pod network of a new cluster. Its apply has ended at one answer of the DNS, which may have come from the same node.

use crate::connect::{Api, Client};

use crate::exit::Exit;
use crate::failure::Outcome;
use crate::render::check::failures;
use quorate_planner::model::StepKind;
use quorate_proto::v1::{CheckLine, CheckName, CheckRequest, PlanRequest, PlanResponse, Severity};
use quorate_spec::addons;
use quorate_spec::resolve::without_machines;
use quorate_text::clean;
use std::time::Duration;

/// The network of the last node may still be starting.
const ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_secs(5);

/// The trial follows the apply that bootstraps the cluster, which may be a later one than the first.
pub fn is_due(request: &PlanRequest, plan: &PlanResponse) -> bool {
    let bootstrap = StepKind::Bootstrap.properties().action;
    let mut steps = plan.stages.iter().flat_map(|stage| &stage.steps);
    let bootstraps = plan.revision == 0 || steps.any(|step| step.action == bootstrap);
    // Otherwise the user has yet to install a pod network or a DNS.
    let has_addons = !addons::sources(&request.file).is_empty();
    let lacks_dns = || {
        without_machines(&request.file, &request.attachments).is_ok_and(|spec| spec.disables_dns())
    };
    bootstraps && has_addons && !lacks_dns()
}

pub async fn run(api: &Api<'_>, cluster: &str) -> Outcome<Exit> {
    let streams = api.streams;
    let again = format!("quorate check {}", clean(cluster));
    streams.note("Trying the pod network.");
    let mut lines = Vec::new();
    for attempt in 1..=ATTEMPTS {
        let request = CheckRequest {
            cluster: cluster.to_owned(),
            without_pods: false,
        };
        let Ok(response) = api.long(Client::check, request).await else {
            streams.alert(&format!(
                "warning: the trial did not finish; to repeat it, run: {again}"
            ));
            return Ok(Exit::Ok);
        };
        lines = response.lines;
        if !has_network_fault(&lines) {
            return Ok(Exit::Ok);
        }
        if attempt < ATTEMPTS {
            tokio::time::sleep(PAUSE).await;
        }
    }
    lines.retain(|line| has_severity(line, Severity::Fatal));
    let faults = failures(&lines, usize::MAX, &streams.err_style());
    streams.alert(&format!(
        "{faults}The cluster has formed, but its pod network does not work. Correct that, then run: {again}"
    ));
    Ok(Exit::Pending)
}

fn has_severity(line: &CheckLine, severity: Severity) -> bool {
    line.finding
        .as_ref()
        .is_some_and(|it| it.severity() == severity)
}

/// The other checks may fail until the user has gone on. So may the DNS, whose pods wait for a cloud's controller.
fn has_network_fault(lines: &[CheckLine]) -> bool {
    let fails = |name| {
        let mut named = lines.iter().filter(|line| line.check() == Some(name));
        named.any(|line| has_severity(line, Severity::Fatal))
    };
    fails(CheckName::PodNetwork)
        || fails(CheckName::PodServices)
        || (fails(CheckName::PodDNS) && !fails(CheckName::CloudProvider))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{PlanStage, PlanStep};

    #[test]
    fn the_trial_follows_a_repeated_bootstrap_unless_the_dns_is_off() {
        let file = "name: c\ndistribution: kubeadm\nversion: 1.33.4\nnodes: [{name: n1, roles: [control-plane]}]\nkubernetes:\n  addons: [cni.yaml]\n";
        let without_dns = format!(
            "{file}  config: |\n    apiVersion: kubeadm.k8s.io/v1beta4\n    kind: ClusterConfiguration\n    dns: {{disabled: true}}\n"
        );
        for (file, action, expected) in [
            (file, "init", true),
            (file, "install", false),
            (&without_dns, "init", false),
        ] {
            let request = PlanRequest {
                file: file.to_owned(),
                ..PlanRequest::default()
            };
            let steps = vec![PlanStep {
                action: action.to_owned(),
                ..PlanStep::default()
            }];
            let plan = PlanResponse {
                revision: 1,
                stages: vec![PlanStage { steps }],
                ..PlanResponse::default()
            };
            assert_eq!(is_due(&request, &plan), expected, "{action} {file}");
        }
    }
}

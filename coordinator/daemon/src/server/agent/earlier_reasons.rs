//! Gives the findings of agents up to 0.4.0 the reasons that they do not send. The texts of those releases no longer change.

use quorate_proto::v1::agent_message::Message;
use quorate_proto::v1::{CheckName, Finding, Reason};

pub fn add(message: &mut Message) {
    if let Message::Report(report) = message
        && let Some(kube) = &mut report.kube
    {
        add_to(&mut kube.cluster_components);
        add_to(&mut kube.node_findings);
    }
    if let Message::Done(done) = message
        && let Some(result) = &mut done.result
    {
        add_to(&mut result.findings);
    }
}

fn add_to(findings: &mut [Finding]) {
    for finding in findings.iter_mut().filter(|it| it.reason.is_empty()) {
        if let Some(reason) = in_text(finding) {
            finding.reason = reason.to_string();
        }
    }
}

fn in_text(finding: &Finding) -> Option<Reason> {
    let problem = finding.problem.as_ref()?;
    if finding.name == CheckName::NodePressure && problem.what.contains("DiskPressure") {
        return Some(Reason::DiskPressure);
    }
    if finding.name == CheckName::PodStart && problem.cause.contains("Pull") {
        return Some(Reason::ImagePull);
    }
    let is_component = finding.name == CheckName::DNS || finding.name == CheckName::KubeProxy;
    (is_component && problem.what == "not installed").then_some(Reason::NotInstalled)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{Code, KubeView, NodeReport, Problem, Severity};

    #[test]
    fn a_report_of_0_4_0_gets_its_reasons() {
        let finding =
            |name, what: &str| Finding::new(name, Severity::Ok, Some(Problem::new(Code::Ok, what)));
        let kube = KubeView {
            cluster_components: vec![
                finding(CheckName::DNS, "2 of 2 pods available"),
                finding(CheckName::KubeProxy, "not installed"),
            ],
            node_findings: vec![finding(CheckName::NodePressure, "w1 has DiskPressure, so")],
            ..KubeView::default()
        };
        let mut message = Message::Report(Box::new(NodeReport {
            kube: Some(kube),
            ..NodeReport::default()
        }));
        add(&mut message);
        let Message::Report(report) = message else {
            panic!("not a report");
        };
        let kube = report.kube.unwrap();
        let all = kube.cluster_components.iter().chain(&kube.node_findings);
        assert_eq!(
            Vec::from_iter(all.map(Finding::reason)),
            [None, Some(Reason::NotInstalled), Some(Reason::DiskPressure)]
        );
    }
}

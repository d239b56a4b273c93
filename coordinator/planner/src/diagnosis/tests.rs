//! Tests of causes and identities. The engine's tests have the rules, on a modelled cluster.

use super::{Finding, causes};
use quorate_proto::check::{fatal, warning};
use quorate_proto::v1::{self, Category, CheckLine, CheckName, Code, Problem, Reason, RepairKind};

fn link_lines(lines: &mut [CheckLine]) {
    let mut findings = Vec::from_iter(lines.iter().map(Finding::from));
    causes::link(&mut findings);
    for (line, finding) in lines.iter_mut().zip(findings) {
        *line = finding.to_line("c");
    }
}

fn degraded_quorum() -> CheckLine {
    let finding = warning(CheckName::EtcdQuorum, Problem::new(Code::EtcdDegraded, ""));
    CheckLine::new(Category::Cluster, "c", finding)
}

#[test]
fn a_crashing_etcd_is_one_cause_and_hides_no_fault_of_another_node() {
    let problem = || Problem::unlisted("x", "x");
    let failed =
        |node, check: CheckName| CheckLine::new(Category::Node, node, fatal(check, problem()));
    let mut lines = [
        degraded_quorum(),
        CheckLine::new(
            Category::Node,
            "n1",
            warning(CheckName::Backends.of("api"), problem()),
        ),
        failed("n1", CheckName::Scheduler),
        failed("n2", CheckName::Scheduler),
        failed("n2", CheckName::ApiServer),
        failed("n2", CheckName::EtcdMember),
        failed("n2", CheckName::EtcdContainer),
    ];
    link_lines(&mut lines);
    assert_eq!(
        [lines[0].key(), lines[1].key()],
        ["n2/EtcdContainer", "n1/Scheduler"]
    );
    assert_eq!(lines[1].caused_by, "");
    assert!(
        lines[2..]
            .iter()
            .all(|line| line.caused_by == "n2/EtcdContainer"),
        "{lines:#?}"
    );
}

#[test]
fn a_scheduler_precedes_a_warning_and_explains_only_unscheduled_pods() {
    let failed = |category, node, check: CheckName| {
        CheckLine::new(category, node, fatal(check, Problem::default()))
    };
    let mut lines = [
        degraded_quorum(),
        failed(Category::Cluster, "c", CheckName::PodStart),
        failed(Category::Node, "n1", CheckName::PodStart),
        failed(Category::Node, "n1", CheckName::Scheduler),
    ];
    link_lines(&mut lines);
    assert_eq!(lines[3].caused_by, "n1/Scheduler");
    assert_eq!(
        lines.map(|line| line.key()),
        ["n1/Scheduler", "n1/PodStart", "c/EtcdQuorum", "c/PodStart"]
    );
}

#[test]
fn a_lost_node_precedes_a_slow_one() {
    let mut lines = [("n1", Code::AgentNoAnswer), ("n2", Code::AgentAway)].map(|(node, code)| {
        CheckLine::new(
            Category::Node,
            node,
            fatal(CheckName::Agent, Problem::new(code, "")),
        )
    });
    link_lines(&mut lines);
    assert_eq!(lines.map(|line| line.node), ["n2", "n1"]);
}

#[test]
fn neither_logs_nor_admission_explain_the_network() {
    let mut lines = [
        (CheckName::PodAdmission, Code::PodRefused),
        (CheckName::PodLogs, Code::PodLogsUnreadable),
        (CheckName::PodNetwork, Code::PodsUnreachable),
    ]
    .map(|(check, code)| {
        CheckLine::new(Category::Node, "w1", fatal(check, Problem::new(code, "")))
    });
    link_lines(&mut lines);
    assert!(lines.iter().all(|line| line.caused_by.is_empty()));
}

#[test]
fn an_identity_has_the_subject_and_not_the_text() {
    let id = |node: &str, what: &str| {
        let problem = Problem::new(Code::LoadBalancerDown, what).at(node);
        Finding::new(None, problem.fatal(CheckName::LoadBalancer)).id
    };
    assert_eq!(id("lb1", "down for 1 s"), id("lb1", "down for 2 s"));
    assert_ne!(id("lb1", "down"), id("lb2", "down"));
}

#[test]
fn a_line_comes_back_unchanged() {
    let problem = Problem::new(Code::Internal, "what").at("lb1");
    let file = fatal(CheckName::OwnedFile.of("/etc/a-b"), problem.clone());
    let file = file
        .with_repair(RepairKind::RestoreFiles)
        .with_reason(Reason::NotInstalled);
    for line in [
        CheckLine::new(Category::Node, "n1", file),
        CheckLine::new(
            Category::Cluster,
            "c",
            problem.fatal(CheckName::LoadBalancer),
        ),
    ] {
        assert_eq!(Finding::from(&line).to_line("c"), line);
    }
}

#[test]
fn a_failure_of_an_unknown_kind_still_counts() {
    let found = v1::Finding {
        name: "Future-x".into(),
        ..fatal(CheckName::Swap, Problem::default())
    };
    let finding = Finding::new(None, found);
    assert_eq!(finding.truth, Some(false));
    assert_eq!(finding.to_wire().name, "Check-Future-x");
}

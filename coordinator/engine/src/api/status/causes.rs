//! Links each failure to its cause, and puts the causes first (pure).

use quorate_proto::part::Part;
use quorate_proto::v1::{Category, CheckLine, CheckName, Code, Reason, Severity};
use std::collections::{BTreeMap, BTreeSet};

/// A code says more than the name of its check.
#[rustfmt::skip]
const BY_CODE: &[(Part, &[Code])] = &[
    (Part::EtcdData, &[Code::EtcdCorrupt]),
    (Part::Host, &[Code::CertificatesEnded]),
    (Part::Objects, &[Code::AddonMissing, Code::ObjectMissing, Code::PodRefused]),
    (Part::NetworkPlugin, &[Code::PodNetworkMissing]),
    (Part::Known, &[Code::Untried, Code::EndpointUnknown]),
];

fn part(line: &CheckLine) -> Part {
    let by_code = BY_CODE
        .iter()
        .find(|row| line.has_code(row.1))
        .map(|row| row.0);
    let part = by_code.or(line.check().map(CheckName::part));
    let part = part.unwrap_or(Part::Independent);
    let lacks_plugin = line.reason() == Some(Reason::NetworkPluginMissing);
    match line
        .finding
        .as_ref()
        .and_then(|finding| finding.subject(CheckName::Service))
    {
        Some(unit) if unit.contains("containerd") => Part::Host,
        Some(unit) if unit.contains("kubelet") => Part::KubeletService,
        Some(unit) if unit.contains("etcd") => Part::EtcdProcess,
        Some(_) => Part::BalancerService,
        None if line.truth().is_none() => Part::Known,
        None if part == Part::Quorum && line.severity() == Severity::Warning => Part::Voters,
        None if part == Part::Node && lacks_plugin => Part::NetworkPlugin,
        None if part != Part::Known
            && matches!(
                line.check(),
                Some(CheckName::ClusterObjects | CheckName::PodAdmission)
            ) =>
        {
            Part::Settings
        }
        None if part == Part::PodStart && line.category.parse() == Ok(Category::Cluster) => {
            Part::Scheduling
        }
        None => part,
    }
}

/// Sets `caused_by`. The false conditions without a cause come first, and the lines that pass keep their order.
pub fn link(lines: &mut [CheckLine]) {
    let is_node = |line: &CheckLine| line.category.parse() == Ok(Category::Node);
    let nodes = BTreeSet::from_iter(
        lines
            .iter()
            .filter(|line| is_node(line))
            .map(|line| line.node.clone()),
    );
    let mut failing = Vec::from_iter(lines.iter_mut().filter(|line| !line.passes()));
    failing.sort_by_cached_key(|line| part(line));
    // The first cause of each failed part, by node. `None` stands for the cluster.
    let mut roots = BTreeMap::<Part, BTreeMap<Option<&String>, String>>::new();
    for line in failing {
        let part = part(line);
        let place = match is_node(line) {
            // A load balancer reports on other nodes.
            true => nodes.get(&line.node).filter(|_| part != Part::Backends),
            false => line
                .problem()
                .and_then(|problem| nodes.get(&problem.r#where)),
        };
        let mut failed = part.needs().iter().filter_map(|needed| roots.get(needed));
        let root = failed.find_map(|places| match place {
            Some(_) => places.get(&place).or(places.get(&None)),
            None => places.values().next(),
        });
        let root = root.cloned().unwrap_or_else(|| line.key());
        if root != line.key() {
            line.caused_by.clone_from(&root);
        }
        if !line.holds() {
            roots.entry(part).or_default().entry(place).or_insert(root);
        }
    }
    lines.sort_by_cached_key(|line| {
        (
            line.holds(),
            (!line.holds()).then(|| {
                (
                    !line.caused_by.is_empty(),
                    line.severity() != Severity::Fatal,
                    part(line),
                    // A node may be slow to answer because it waits for one that is lost.
                    line.has_code(&[Code::AgentNoAnswer]),
                )
            }),
        )
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::components::line;
    use quorate_proto::check::{fatal, warning};
    use quorate_proto::v1::Problem;

    fn degraded_quorum() -> CheckLine {
        let finding = warning(CheckName::EtcdQuorum, Problem::new(Code::EtcdDegraded, ""));
        line(Category::Cluster, "c", finding)
    }

    #[test]
    fn a_crashing_etcd_is_one_cause_and_hides_no_fault_of_another_node() {
        let problem = || Problem::unlisted("x", "x");
        let failed = |node, check: CheckName| line(Category::Node, node, fatal(check, problem()));
        let mut lines = [
            degraded_quorum(),
            line(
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
        link(&mut lines);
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
            line(category, node, fatal(check, Problem::default()))
        };
        let mut lines = [
            degraded_quorum(),
            failed(Category::Cluster, "c", CheckName::PodStart),
            failed(Category::Node, "n1", CheckName::PodStart),
            failed(Category::Node, "n1", CheckName::Scheduler),
        ];
        link(&mut lines);
        assert_eq!(lines[3].caused_by, "n1/Scheduler");
        assert_eq!(
            lines.map(|line| line.key()),
            ["n1/Scheduler", "n1/PodStart", "c/EtcdQuorum", "c/PodStart"]
        );
    }

    #[test]
    fn a_lost_node_precedes_a_slow_one() {
        let mut lines =
            [("n1", Code::AgentNoAnswer), ("n2", Code::AgentAway)].map(|(node, code)| {
                line(
                    Category::Node,
                    node,
                    fatal(CheckName::Agent, Problem::new(code, "")),
                )
            });
        link(&mut lines);
        assert_eq!(lines.map(|line| line.node), ["n2", "n1"]);
    }

    #[test]
    fn neither_logs_nor_admission_explain_the_network() {
        let mut lines = [
            (CheckName::PodAdmission, Code::PodRefused),
            (CheckName::PodLogs, Code::PodLogsUnreadable),
            (CheckName::PodNetwork, Code::PodsUnreachable),
        ]
        .map(|(check, code)| line(Category::Node, "w1", fatal(check, Problem::new(code, ""))));
        link(&mut lines);
        assert!(lines.iter().all(|line| line.caused_by.is_empty()));
    }
}

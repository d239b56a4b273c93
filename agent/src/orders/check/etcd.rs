//! Checks the local etcd member's health, alarms and database size.

use crate::context::Context;
use crate::etcd::EtcdAccess;
use crate::etcd::hashes::{self, Comparison};
use crate::etcd::standalone::unit;
use crate::findings::{fatal, ok, warning};
use crate::host::{files, logs};
use crate::kubeadm::{crash_loop, etcd_data_guard, etcd_hash_check, etcd_manifest};
use crate::kubernetes::health::quote;
use crate::paths::Paths;
use quorate_proto::repair::{CORRUPT, NO_MEMBER};
use quorate_proto::v1::{CheckName, Code, EtcdView, Finding, Problem, RepairKind, Severity};

/// A healthy member applies committed entries within milliseconds.
const MAX_APPLY_LAG: u64 = 5000;
/// What etcd logs when it exits because of its data.
const DAMAGE: [&str; 8] = [
    "Was the raft log corrupted, truncated, or lost?",
    "found data inconsistency with peers",
    "failed to recover v3 backend from snapshot",
    "walpb: crc mismatch",
    "wal: crc mismatch",
    "wal: file not found",
    "freepages: failed to get all reachable pages",
    "invalid database",
];
/// Enough to see past a stack trace.
const LOG_LINES: usize = 60;

pub fn evaluate(view: &EtcdView) -> Vec<Finding> {
    let mut findings = vec![evaluate_member(view)];
    if view.running {
        findings.push(evaluate_alarms(view));
        findings.push(evaluate_size(view));
    }
    findings
}

/// Checks that etcd's static pod has the data guard. Returns `None` while the manifest is moved aside.
pub fn evaluate_pod(paths: &Paths) -> Option<Finding> {
    const NAME: CheckName = CheckName::EtcdData;
    let file = paths.etcd_manifest();
    let manifest = files::read_optional(&file).ok()??;
    if etcd_data_guard::has_data_guard(&String::from_utf8_lossy(&manifest)) {
        return Some(ok(NAME, "etcd does not start without its data"));
    }
    let what = "etcd would start even if its data were lost, which could corrupt the cluster";
    Some(
        Problem::new(Code::EtcdDataUnguarded, what)
            .at(file.display().to_string())
            .because(
                "`kubeadm upgrade` rewrote the manifest, or the cluster file has its own patches",
            )
            .warning(NAME)
            .with_repair(RepairKind::GuardEtcd),
    )
}

/// A member without the check passes, because earlier releases did not turn it on, and doing so restarts etcd.
pub fn evaluate_hash_check(paths: &Paths) -> Option<Finding> {
    const NAME: CheckName = CheckName::EtcdHashCheck;
    let manifest = files::read_text(&paths.etcd_manifest()).ok()?;
    match etcd_hash_check::added(&manifest).ok()? {
        Some(_) => Some(
            ok(NAME, "etcd compares its members' data only when it starts")
                .with_repair(RepairKind::GuardEtcd),
        ),
        None => etcd_hash_check::is_set(&manifest).then(|| ok(NAME, "set in etcd's manifest")),
    }
}

/// Gives the repair to the findings of a member whose data is damaged, or older than what it has acknowledged.
pub async fn offer_rebuild(context: &Context, findings: &mut [Finding]) {
    let manifest = files::read_text(&context.paths.etcd_manifest());
    let is_down =
        |it: &Finding| it.name == CheckName::EtcdMember && it.severity() == Severity::Fatal;
    if !findings.iter().any(is_down)
        || manifest
            .as_ref()
            .is_ok_and(|it| etcd_manifest::wal_dir(it).is_some())
    {
        return;
    }
    let lines = match manifest {
        Ok(_) => crash_loop::last_lines(&context.paths, crash_loop::ETCD),
        Err(_) => logs::unit_tail(unit::name(), LOG_LINES).await,
    };
    let Some(line) = lines
        .iter()
        .rfind(|line| DAMAGE.iter().any(|it| line.contains(it)))
    else {
        let node = context.node().map_or("NODE", |node| &node.name);
        let failed = findings
            .iter_mut()
            .filter(|finding| is_down(finding) || finding.name == CheckName::EtcdContainer);
        for problem in failed.filter_map(|finding| finding.problem.as_mut()) {
            let separator = if problem.next.is_empty() { "" } else { "; " };
            problem.next += &format!(
                "{separator}if its data is damaged: quorate repair --rebuild-member {node}"
            );
        }
        return;
    };
    let problem = Problem::new(
        Code::EtcdCorrupt,
        "etcd does not start, because its data is damaged or out of date",
    )
    .because(format!(
        "the machine was restored from an older copy, or its disk has lost writes: {}",
        quote(std::slice::from_ref(line))
    ));
    for finding in findings.iter_mut().filter(|it| is_down(it)) {
        *finding =
            fatal(CheckName::EtcdMember, problem.clone()).with_repair(RepairKind::RebuildMember);
    }
}

fn evaluate_member(view: &EtcdView) -> Finding {
    const NAME: CheckName = CheckName::EtcdMember;
    if !view.running {
        let problem = view.problem.clone().unwrap_or_else(|| {
            Problem::new(Code::EtcdDown, "etcd is not responding on this node")
                .because("etcd is stopped or still starting")
                .next("quorate logs NODE etcd")
        });
        return fatal(NAME, problem);
    }
    if let Some(problem) = &view.problem {
        return fatal(NAME, problem.clone());
    }
    let problem = |what: String| {
        Problem::new(Code::EtcdUnhealthy, what).at(format!("member {:x}", view.member_id))
    };
    if view.learner {
        return problem(
            "this member is still a learner and does not count toward the quorum".into(),
        )
        .because("its join is in progress or was abandoned")
        .next("quorate status shows what the cluster is waiting for")
        .warning(NAME);
    }
    if !view.linearizable {
        return problem(
            "etcd cannot serve linearizable reads: it cannot reach a majority of the members"
                .into(),
        )
        .because("members are down or the network between them is partitioned")
        .next(format!(
            "check the other members and TCP port {} between them",
            crate::etcd::ports().peer
        ))
        .fatal(NAME);
    }
    let lag = view.raft_index.saturating_sub(view.applied_index);
    if lag > MAX_APPLY_LAG {
        return problem(format!(
            "etcd is {lag} entries behind in applying the committed log"
        ))
        .because("its disk or CPU is too slow")
        .next("compare EtcdDiskLatency on this node with the other members")
        .warning(NAME);
    }
    let role = match view.leader == view.member_id {
        true => "leader",
        false => "follower",
    };
    ok(
        NAME,
        format!(
            "etcd {} is a {role} of {} members",
            view.version,
            view.members.len()
        ),
    )
}

fn evaluate_alarms(view: &EtcdView) -> Finding {
    const NAME: CheckName = CheckName::EtcdAlarms;
    if !view.alarms_known && !view.learner {
        return Problem::new(Code::EtcdAlarmsUnknown, "cannot list etcd's alarms")
            .because("etcd is overloaded or cannot reach the other members")
            .next("quorate logs NODE etcd")
            .warning(NAME);
    }
    if view.alarms.is_empty() {
        return ok(NAME, "no alarm");
    }
    let listed: Vec<String> = view
        .alarms
        .iter()
        .map(|alarm| match alarm.member_id {
            NO_MEMBER => alarm.kind.clone(),
            member => format!("{} of member {member:x}", alarm.kind),
        })
        .collect();
    let problem = Problem::new(
        Code::EtcdAlarm,
        format!("etcd has raised {}", listed.join(", ")),
    );
    if !view.has_alarm(CORRUPT) {
        let problem = problem.because("the database reached its quota, so etcd refuses writes");
        return fatal(NAME, problem).with_repair(RepairKind::Defragment);
    }
    problem
        .because("a member's data differs from the others', so etcd refuses writes")
        .fatal(NAME)
}

/// Gives the finding of a CORRUPT alarm its repair or its next step.
pub async fn explain_corruption(paths: &Paths, view: &EtcdView, findings: &mut [Finding]) {
    let Some(finding) = findings
        .iter_mut()
        .find(|it| it.name == CheckName::EtcdAlarms && view.has_alarm(CORRUPT))
    else {
        return;
    };
    let named = view.alarms.iter().filter(|it| it.kind == CORRUPT);
    let mut named = Vec::from_iter(named.map(|it| it.member_id));
    named.retain(|id| *id == NO_MEMBER || view.members.iter().any(|it| it.id == *id));
    let comparison = match EtcdAccess::required(paths) {
        Ok(access) if named.contains(&NO_MEMBER) => hashes::compare(&access).await,
        Ok(_) if !named.is_empty() => Comparison::Differ(named),
        Ok(_) if !view.members.is_empty() => Comparison::Same,
        Ok(_) | Err(_) => Comparison::Unknown,
    };
    *finding = with_comparison(finding.clone(), view.member_id, comparison);
}

fn with_comparison(mut finding: Finding, own: u64, comparison: Comparison) -> Finding {
    let next = match comparison {
        Comparison::Same => return finding.with_repair(RepairKind::DisarmAlarms),
        Comparison::Differ(members) if members.contains(&own) => {
            return finding.with_repair(RepairKind::RebuildMember);
        }
        Comparison::Differ(_) => "quorate repair EtcdAlarms",
        Comparison::Unknown => {
            "no majority is known to agree; bring all members up, or restore a snapshot: man quorate-recovery"
        }
    };
    finding.problem = finding.problem.map(|it| it.next(next));
    finding
}

fn evaluate_size(view: &EtcdView) -> Finding {
    const NAME: CheckName = CheckName::EtcdDatabase;
    let mebibytes = |bytes: u64| bytes / (1024 * 1024);
    let seen = format!(
        "{} MiB of {} MiB, {} MiB in use",
        mebibytes(view.db_size),
        mebibytes(view.db_quota),
        mebibytes(view.db_size_in_use)
    );
    let problem = Problem::new(
        Code::EtcdDatabase,
        format!("etcd's database is large: {seen}"),
    );
    if view.is_fragmented() {
        let problem = problem.because("much of the file is unused space left by deleted data");
        warning(NAME, problem).with_repair(RepairKind::Defragment)
    } else if view.is_nearly_full() {
        let problem = problem.because("etcd rejects writes once the database reaches its quota");
        warning(NAME, problem.next("delete the data that a client has piled up; with kubeadm, you can also apply a larger quota-backend-bytes in etcd.local.extraArgs"))
    } else {
        ok(NAME, seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeadm::etcd_manifest::SAMPLE;
    use crate::orders::testing::{severities, write_file};
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::EtcdAlarm;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn a_manifest_without_the_data_guard_is_a_warning() {
        let (_root, paths) = temp_paths();
        assert_eq!(evaluate_pod(&paths), None, "the manifest was moved aside");
        let file = paths.etcd_manifest();
        write_file(&file, SAMPLE, 0o600);
        let severity = || evaluate_pod(&paths).map(|it| it.severity());
        assert_eq!(severity(), Some(Warning));
        etcd_data_guard::restore(&paths).unwrap();
        assert_eq!(severity(), Some(Good));
    }

    fn healthy() -> EtcdView {
        EtcdView {
            running: true,
            linearizable: true,
            alarms_known: true,
            member_id: 1,
            leader: 1,
            raft_index: 100,
            applied_index: 100,
            db_size: 20 * 1024 * 1024,
            db_size_in_use: 10 * 1024 * 1024,
            db_quota: 2 << 30,
            ..EtcdView::default()
        }
    }

    /// The severities for a healthy member after `change`: those of the member, its alarms and its database.
    fn after(change: impl FnOnce(&mut EtcdView)) -> Vec<Severity> {
        let mut view = healthy();
        change(&mut view);
        severities(&evaluate(&view))
    }

    #[test]
    fn only_the_member_that_differs_is_rebuilt() {
        for (comparison, expected) in [
            (Comparison::Differ(vec![1]), Some(RepairKind::RebuildMember)),
            (Comparison::Differ(vec![2]), None),
            (Comparison::Same, Some(RepairKind::DisarmAlarms)),
            (Comparison::Unknown, None),
        ] {
            let alarm = fatal(CheckName::EtcdAlarms, Problem::new(Code::EtcdAlarm, ""));
            assert_eq!(with_comparison(alarm, 1, comparison).repair(), expected);
        }
    }

    #[test]
    fn each_etcd_state_has_the_expected_severities() {
        assert_eq!(severities(&evaluate(&healthy())), [Good, Good, Good]);
        assert_eq!(severities(&evaluate(&EtcdView::default())), [Fatal]);

        let no_leader =
            after(|it| it.problem = Some(Problem::new(Code::EtcdNoLeader, "no leader")));
        assert_eq!(no_leader, [Fatal, Good, Good]);
        let learner = after(|it| {
            it.learner = true;
            it.linearizable = false;
            it.alarms_known = false;
        });
        assert_eq!(learner, [Warning, Good, Good]);
        assert_eq!(after(|it| it.linearizable = false), [Fatal, Good, Good]);
        assert_eq!(after(|it| it.raft_index = 9_000), [Warning, Good, Good]);

        let alarm = EtcdAlarm {
            member_id: 2,
            kind: "NOSPACE".into(),
        };
        assert_eq!(after(|it| it.alarms = vec![alarm]), [Good, Fatal, Good]);
        assert_eq!(after(|it| it.alarms_known = false), [Good, Warning, Good]);

        let large = 1800 * 1024 * 1024;
        let fill = |it: &mut EtcdView| (it.db_size, it.db_size_in_use) = (large, large);
        assert_eq!(after(fill), [Good, Good, Warning]);
        let fragmented = after(|it| it.db_size = 600 * 1024 * 1024);
        assert_eq!(fragmented, [Good, Good, Warning]);
        let larger_quota = after(|it| {
            fill(it);
            it.db_quota = 8 << 30;
        });
        assert_eq!(larger_quota[2], Good);
    }
}

//! Checks the local etcd member's health, alarms and database size.

use crate::findings::{fatal, ok, warning};
use crate::host::files;
use crate::kubeadm::etcd_data_guard;
use crate::kubeadm::layout::Layout;
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, EtcdView, Finding, Problem};

/// Warn at this share of the quota. etcd rejects writes once it reaches the quota.
const FULL_PERCENT: u64 = 80;
/// Smaller databases are not worth defragmenting, even if more than half of the file is unused.
const WORTH_DEFRAGMENTING: u64 = 512 * 1024 * 1024;
/// A healthy member applies committed entries within milliseconds.
const MAX_APPLY_LAG: u64 = 5000;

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
    let file = Layout::of(paths).etcd_manifest();
    let manifest = files::read_optional(&file).ok()??;
    if etcd_data_guard::has_data_guard(&String::from_utf8_lossy(&manifest)) {
        return Some(ok(NAME, "etcd does not start without its data"));
    }
    let what = "etcd would start even if its data were lost, which could corrupt the cluster";
    Some(warning(
        NAME,
        Problem::new(Code::EtcdDataUnguarded, what)
            .at(file.display().to_string())
            .because(
                "`kubeadm upgrade` rewrote the manifest, or the cluster file has its own patches",
            )
            .next("on this node, while all other members are healthy: quorate-agent guard-etcd"),
    ))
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
        return warning(
            NAME,
            problem("this member is still a learner and does not count toward the quorum".into())
                .because("its join is in progress or was abandoned")
                .next("quorate status shows what the cluster is waiting for"),
        );
    }
    if !view.linearizable {
        return fatal(
            NAME,
            problem(
                "etcd cannot serve linearizable reads: it cannot reach a majority of the members"
                    .into(),
            )
            .because("members are down or the network between them is partitioned")
            .next("check the other members and TCP port 2380 between them"),
        );
    }
    let lag = view.raft_index.saturating_sub(view.applied_index);
    if lag > MAX_APPLY_LAG {
        return warning(
            NAME,
            problem(format!(
                "etcd is {lag} entries behind in applying the committed log"
            ))
            .because("its disk or CPU is too slow")
            .next("compare EtcdDiskLatency on this node with the other members"),
        );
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
        return warning(
            NAME,
            Problem::new(Code::EtcdAlarmsUnknown, "cannot list etcd's alarms")
                .because("etcd is overloaded or cannot reach the other members")
                .next("quorate logs NODE etcd"),
        );
    }
    if view.alarms.is_empty() {
        return ok(NAME, "no alarm");
    }
    let listed: Vec<String> = view
        .alarms
        .iter()
        .map(|alarm| format!("{} of member {:x}", alarm.kind, alarm.member_id))
        .collect();
    let next = match view.alarms.iter().any(|alarm| alarm.kind == "CORRUPT") {
        true => "remove the corrupt member and join it again",
        false => "compact and defragment, then `etcdctl alarm disarm`",
    };
    fatal(
        NAME,
        Problem::new(Code::EtcdAlarm, format!("etcd has raised {}", listed.join(", ")))
            .because("NOSPACE: the database reached its quota; CORRUPT: a member's data differs from the others'")
            .next(next),
    )
}

fn evaluate_size(view: &EtcdView) -> Finding {
    const NAME: CheckName = CheckName::EtcdDatabase;
    let mebibytes = |bytes: u64| bytes / (1024 * 1024);
    let percent = view
        .db_size
        .saturating_mul(100)
        .checked_div(view.db_quota)
        .unwrap_or(100);
    let seen = format!(
        "{} MiB of {} MiB, {} MiB in use",
        mebibytes(view.db_size),
        mebibytes(view.db_quota),
        mebibytes(view.db_size_in_use)
    );
    let fragmented = view.db_size >= WORTH_DEFRAGMENTING && view.db_size_in_use < view.db_size / 2;
    if percent < FULL_PERCENT && !fragmented {
        return ok(NAME, seen);
    }
    let problem = Problem::new(
        Code::EtcdDatabase,
        format!("etcd's database is large: {seen}"),
    );
    warning(
        NAME,
        match fragmented {
            true => problem
                .because("more than half of the file is unused space left by deleted data")
                .next("run `etcdctl defrag` on one member at a time"),
            false => problem
                .because("etcd rejects writes once the database reaches its quota")
                .next("find the client that writes this much data, or raise quota-backend-bytes"),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeadm::etcd_manifest::SAMPLE;
    use crate::orders::testing::{severities, write_file};
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::EtcdAlarm;
    use quorate_proto::v1::Severity::{self, Fatal, Ok as Good, Warning};

    #[test]
    fn a_manifest_without_the_data_guard_is_a_warning() {
        let (_root, paths) = temp_paths();
        assert_eq!(evaluate_pod(&paths), None, "the manifest was moved aside");
        let file = Layout::of(&paths).etcd_manifest();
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

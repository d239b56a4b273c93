//! Tests for building facts from reports.

use super::*;
use crate::observe::sources::OrderEnd;
use quorate_proto::v1::EtcdMember;

/// The bootstrap node lost its disk, and another member has no quorum. That member must not join the new cluster and lose the only data.
#[test]
fn a_cluster_that_was_bootstrapped_again_conflicts_with_the_old_one() {
    let view = |member_id, applied_index, linearizable| EtcdView {
        running: true,
        cluster_id: 7,
        member_id,
        applied_index,
        linearizable,
        members: vec![EtcdMember {
            id: 1,
            ..EtcdMember::default()
        }],
        ..EtcdView::default()
    };
    let bootstrap_node = view(1, 10, true);
    for (other, conflict) in [
        (view(2, 5_000, false), true),
        // This member was removed and has not noticed yet.
        (view(2, 9, false), false),
        // This member does not know its ID yet.
        (view(0, 5_000, false), false),
        (view(1, 11, false), false),
    ] {
        let list = member_list(&[("n1", &bootstrap_node), ("n2", &other)]);
        assert_eq!(
            matches!(list, MemberList::Conflict(_)),
            conflict,
            "{other:?}"
        );
    }
}

#[test]
fn an_etcd_that_is_receiving_its_data_counts_as_present() {
    for (running, receives, there) in [
        (true, false, true),
        (false, true, true),
        (false, false, false),
    ] {
        let view = EtcdView {
            running,
            receives,
            ..EtcdView::default()
        };
        assert_eq!(is_present(Some(&view)), there, "{view:?}");
    }
    assert!(!is_present(None));
}

#[test]
fn a_report_started_before_an_order_ended_is_outdated() {
    let ended = OrderEnd {
        at_ms: 1_000,
        report: 7,
    };
    for (reported_ms, sequence, after) in [
        (998, 7, false),
        (999, 6, false),
        (999, 7, true),
        (1_000, 6, false),
        (1_000, 7, true),
        (2_000, 6, false),
        (2_000, 8, true),
    ] {
        let agent = AgentState {
            reported_ms,
            ..AgentState::reporting(|report| report.sequence = sequence)
        };
        assert_eq!(ended.is_before(&agent), after, "{reported_ms} {sequence}");
    }
    assert!(!ended.is_before(&AgentState::default()));
}

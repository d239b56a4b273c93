//! Tests that a crash loop is distinguished from a slow start.

use super::*;
use crate::host::fault_injection;
use crate::host::tool::Output;
use crate::testing::temp_root::{temp_context, write_private};
use quorate_proto::v1::Code;

const SINCE_MS: i64 = 1_000_000;
const BAD_FLAG: &str = "Error: unknown flag: --nope";

/// A one-second run that started `second` seconds after the watch began.
fn exited(restarts: u64, second: i64, line: &str) -> StoppedPod {
    let first_ms = SINCE_MS + second * 1_000;
    StoppedPod {
        run: Some(Run {
            restarts,
            first_ms,
            last_ms: first_ms + 1_000,
            lines: vec![line.to_owned()],
            ..Run::default()
        }),
        errors: Vec::new(),
    }
}

fn verdict(polls: &[StoppedPod]) -> Option<Code> {
    let mut history = PodHistory::default();
    polls
        .iter()
        .find_map(|it| history.permanent_failure(it, SINCE_MS))
}

#[test]
fn the_third_exit_is_a_crash_loop() {
    let polls = [
        exited(0, 0, BAD_FLAG),
        exited(1, 2, BAD_FLAG),
        exited(2, 15, BAD_FLAG),
    ];
    assert_eq!(verdict(&polls[..2]), None);
    assert_eq!(verdict(&polls), Some(Code::CrashLoop));
}

#[test]
fn waiting_for_etcd_or_losing_a_lease_is_not_a_crash_loop() {
    for line in [
        "Error creating leases: context deadline exceeded",
        "leaderelection lost",
    ] {
        let polls: Vec<StoppedPod> = (0..6).map(|n| exited(n, n as i64 * 30, line)).collect();
        assert_eq!(verdict(&polls), None, "{line}");
    }
}

#[test]
fn an_api_server_that_cannot_connect_to_a_healthy_etcd_is_in_a_crash_loop() {
    let line = "Error creating leases: error creating storage factory: context deadline exceeded";
    // Each poll is a time in seconds and whether etcd was healthy then.
    let judged = |polls: &[(i64, bool)], restarts: u64| {
        let mut history = PodHistory::default();
        for (second, healthy) in polls {
            history.record_etcd_health(*healthy, SINCE_MS + second * 1_000);
        }
        history.permanent_failure(&exited(restarts, 21, line), SINCE_MS)
    };
    assert_eq!(judged(&[(2, true), (42, true)], 1), Some(Code::CrashLoop));
    assert_eq!(judged(&[(2, true), (42, true)], 0), None);
    assert_eq!(judged(&[(2, true), (30, false), (42, true)], 1), None);
}

#[test]
fn crashes_from_before_a_correction_do_not_fail_the_next_attempt() {
    let old = exited(7, -50, BAD_FLAG);
    assert_eq!(verdict(&[old.clone(), old.clone()]), None);
    let mut corrected = exited(8, 3, "shutting down");
    corrected.run.as_mut().unwrap().folder = "another pod".into();
    assert_eq!(verdict(&[old.clone(), corrected]), None);
    assert_eq!(
        verdict(&[old, exited(8, 3, BAD_FLAG)]),
        Some(Code::CrashLoop)
    );
}

#[test]
fn a_mount_that_keeps_failing_is_permanent() {
    let text = r#"Error: MountVolume.SetUp failed for volume "audit" pod "kube-apiserver-n1" : hostPath type check failed"#;
    assert!(is_start_error(text, "kube-apiserver-n1") && !is_start_error(text, "etcd-n1"));
    let failing_at = |seconds: &[i64]| StoppedPod {
        run: None,
        errors: seconds
            .iter()
            .map(|it| Line {
                unix_ms: SINCE_MS + it * 1_000,
                text: text.to_owned(),
            })
            .collect(),
    };
    assert_eq!(verdict(&[failing_at(&[-90, -30, 1, 16])]), None);
    let polls = [failing_at(&[1, 16]), failing_at(&[32])];
    assert_eq!(verdict(&polls), Some(Code::PodCannotStart));
    assert_eq!(polls[1].cause(), text);
}

#[test]
fn the_kubelet_loops_after_three_exits_during_the_watch() {
    let loops = |exits: &[Option<u64>]| {
        let mut history = KubeletHistory::default();
        exits.iter().any(|it| history.is_looping(*it))
    };
    assert!(loops(&[Some(0), Some(1), Some(3)]));
    assert!(loops(&[Some(40), Some(1), Some(4)]));
    assert!(!loops(&[Some(40), Some(41), Some(42)]));
    assert!(!loops(&[Some(0), Some(2), None, Some(4)]));
}

#[tokio::test]
async fn a_wait_ends_with_the_last_lines_of_the_crashing_container() {
    let (_root, context) = temp_context();
    let write = |location: &str, text: &str| write_private(&context.paths, location, text);
    write("/etc/kubernetes/manifests/kube-apiserver.yaml", "kind: Pod");
    // Neither containerd nor the journal lists anything.
    fault_injection::begin(|_| true, |_, _| Some(Output::default()), None);
    let kubelet = async {
        for restarts in 0..20 {
            let log = format!(
                "/var/log/pods/kube-system_kube-apiserver-n1_0a/kube-apiserver/{restarts}.log"
            );
            write(
                &log,
                &format!("{} stderr F {BAD_FLAG}\n", jiff::Timestamp::now()),
            );
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    };
    let problem = guard(&context, &[ETCD, API_SERVER], kubelet)
        .await
        .unwrap_err();
    fault_injection::end();
    assert!(problem.is_permanent());
    assert_eq!(problem.what, "kube-apiserver is in a crash loop");
    assert_eq!(problem.cause, BAD_FLAG);
}

#[test]
fn a_crash_stays_visible_while_the_next_run_starts() {
    let (_root, context) = temp_context();
    let log = |run: u32, seconds_ago: u64, text: &str| {
        let at = jiff::Timestamp::now() - Duration::from_secs(seconds_ago);
        let path = format!("/var/log/pods/kube-system_etcd-n1_0a/etcd/{run}.log");
        write_private(&context.paths, &path, &format!("{at} stderr F {text}\n"));
    };
    log(0, 600, "panic");
    log(1, 1, "starting");
    assert_eq!(last_lines(&context.paths, ETCD), ["panic", "starting"]);
    log(1, 300, "starting");
    assert_eq!(last_lines(&context.paths, ETCD), ["starting"]);
}

//! The expected output of each response.

mod endpoint;
mod escaping;
mod status;

use super::Show;
use crate::fixtures::{self, assert_contains};
use quorate_proto::v1::*;
use quorate_text::Style;

pub(super) const STYLE: Style = Style {
    color: false,
    width: Some(100),
    wide: false,
    now_ms: fixtures::NOW_MS,
};
const WIDE: Style = Style {
    wide: true,
    ..STYLE
};

fn terminal(width: u16) -> Style {
    Style {
        width: Some(width),
        ..STYLE
    }
}

#[test]
fn plan() {
    assert_eq!(
        fixtures::plan().table(&STYLE),
        "\
Plan for prod (new cluster)

  1 │  cp1  preflight    ports, packages, clock
    │  cp2  preflight    ports, packages, clock
  2 │  cp1  install      kubeadm, kubelet, containerd
    │  cp2  install      kubeadm, kubelet, containerd
  3  ! cp1  init         bootstraps the cluster
  4  ! cp2  add-learner  adds it as a learner through cp1
  5  ! cp2  promote      makes it a voter through cp1
  │ in parallel   ! etcd membership change, one at a time

Quorum
  CHANGE     VOTERS  QUORUM  TOLERATES
  cp1 votes  1       1       0 failures
  cp2 votes  2       2       0 failures

Availability  tolerates 0 failures
  LOSS OF            TAKES DOWN
  cp1, cp2           etcd
  lb1                endpoint (outside clients only)
  any other machine  nothing
  zone a, b          etcd
  ‼ single point of failure: the loss of any one of cp1, cp2 takes down etcd
    list three control planes
  note: nodes resolve api.example to 10.0.0.10

‼ 2 voters tolerate no more failures than 1

7 steps in 5 stages, 3 membership changes.
"
    );
}

#[test]
fn empty_and_refused_plans() {
    let mut plan = PlanResponse {
        cluster: "prod".into(),
        revision: 3,
        nothing_to_do: true,
        ..PlanResponse::default()
    };
    assert_eq!(
        plan.table(&STYLE),
        "Plan for prod (revision 3)\n✓ Nothing to do.\n"
    );
    let refusal = Problem::new(Code::RefusedOmission, "cp3 is not in the file")
        .at("cluster file, nodes")
        .next("put it back");
    (plan.refusals, plan.nothing_to_do) = (vec![refusal], false);
    assert_eq!(
        plan.table(&STYLE),
        "\
Plan for prod (revision 3)

× cp3 is not in the file
    where: cluster file, nodes
    next:  put it back

Cannot proceed: 1 error.
"
    );
}

#[test]
fn many_workers_share_a_line() {
    let mut steps: Vec<PlanStep> = (1..=300)
        .map(|i| fixtures::step(&format!("w{i:03}"), "join", "as a worker", false))
        .collect();
    steps.push(fixtures::step("cp2", "promote", "", true));
    let plan = PlanResponse {
        stages: vec![PlanStage { steps }],
        ..PlanResponse::default()
    };
    let text = plan.table(&STYLE);
    assert_contains(
        &text,
        "  1 │  w001 … w300 (300)  join     as a worker\n    │! cp2                promote\n",
    );
    assert_contains(&text, "301 steps in 1 stage, 1 membership change.");
    let wide = plan.table(&WIDE);
    assert!(wide.contains("w150") && wide.lines().count() > 300);
}

#[test]
fn check() {
    assert_eq!(
        fixtures::check().table(&STYLE),
        "\
failing
  × cp3  Port-6443: port 6443 is taken
      where: cp3

cluster
  ✓ prod  EtcdQuorum

node
  ✓ cp1  Agent
  ‼ cp2  ClockOffset: the clock is 3s ahead
      cause: no time synchronisation runs
      next:  on cp2: timedatectl set-ntp true
  ○ cp3  Swap: swap is on

5 checks: 2 passed, 1 with warnings, 1 failed, 1 ignored
"
    );
}

#[test]
fn nodes() {
    assert_eq!(
        fixtures::nodes().table(&STYLE),
        "\
NAME  AGENT      SEEN    CLUSTER  ROLES          ZONE  ADDRESS         CPUS  MEMORY  DISK FREE  READY  DETAIL
cp1   connected  4s ago  prod     control-plane  a     10.0.0.11       2     4 GiB   31 GiB     yes    -
new   lost       never   -        -              -     192.0.2.2:4000  -     -       -          -      -
"
    );
    let wide = fixtures::nodes().table(&WIDE);
    assert_contains(
        &wide,
        "2026-11-21T01:42:56Z  0.1.0    v1.33.13  -           3.5.24  -        -1s",
    );
}

#[test]
fn operations() {
    assert_eq!(
        fixtures::operations().table(&STYLE),
        "\
ID    CLUSTER  KIND   STATE    STARTED  DURATION  USER        SUBJECT  PROBLEM
01k9  prod     apply  running  46s ago  46s       admin/root  -        -
01k9  prod     apply  failed   46s ago  46s       admin/root  -        cp3 did not start
"
    );
}

#[test]
fn result_lines() {
    use super::operations::result_line;
    assert_eq!(
        result_line(&fixtures::operation("done"), &STYLE),
        "✓ prod: apply completed in 46s (membership changes: 5s)\n"
    );
    assert_eq!(
        result_line(&fixtures::operation("failed"), &STYLE),
        "× prod: failed after 46s\n  cp3 did not start\n    where: cp3\n    next:  journalctl -u kubelet\n"
    );
}

#[test]
fn measurements_of_a_drill() {
    let measured = Measured {
        writes: 512,
        failed: 3,
        longest_gap_ms: 1_420,
        away_ms: 20_300,
        dns_outage_ms: Some(8_100),
        detail: "connection reset".into(),
        ..Measured::default()
    };
    assert_eq!(
        measured.table(&STYLE),
        "\
Longest client outage:     1.4 s
Longest DNS outage:        8.1 s
Component downtime:        20.3 s
Writes acknowledged:       512
Writes failed:             3, last error: connection reset
Acknowledged writes lost:  none
"
    );
}

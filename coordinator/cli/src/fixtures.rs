//! Sample responses for the tests of rendering.

mod endpoint;

pub use endpoint::*;
pub use quorate_engine::testing::harness::assert_contains;

use quorate_proto::v1::*;

pub const NOW_MS: i64 = 1_795_225_380_000;
pub const NOW: i64 = NOW_MS / 1000;

pub fn step(node: &str, action: &str, detail: &str, membership_change: bool) -> PlanStep {
    PlanStep {
        node: node.into(),
        action: action.into(),
        detail: detail.into(),
        membership_change,
    }
}

fn stage(steps: &[PlanStep]) -> PlanStage {
    PlanStage {
        steps: steps.to_vec(),
    }
}

/// Two voters in two zones, and a load balancer.
fn availability() -> Availability {
    let loss = |machine: &str, zone: &str, part: &str| Loss {
        machine: machine.into(),
        zone: zone.into(),
        down: vec![part.into()],
        outside_clients_only: part == "endpoint",
    };
    let problem = Problem::new(
        Code::SinglePointEtcd,
        "the loss of any one of cp1, cp2 takes down etcd",
    );
    Availability {
        losses: vec![
            loss("cp1", "", "etcd"),
            loss("cp2", "", "etcd"),
            loss("lb1", "", "endpoint"),
            loss("", "a", "etcd"),
            loss("", "b", "etcd"),
        ],
        other_machines: 4,
        single_points_of_failure: vec![problem.next("list three control planes")],
        notes: vec!["nodes resolve api.example to 10.0.0.10".into()],
        ..Availability::default()
    }
}

pub fn plan() -> PlanResponse {
    let effect = |change: &str, voters, quorum, tolerance| QuorumEffect {
        change: change.into(),
        voters,
        quorum,
        tolerance,
    };
    let zone = |zone: &str, lost, kept| ZoneEffect {
        zone: zone.into(),
        voters_lost: lost,
        voters_left: 2 - lost,
        quorum_kept: kept,
    };
    PlanResponse {
        cluster: "prod".into(),
        revision: 0,
        stages: vec![
            stage(&[
                step("cp1", "preflight", "ports, packages, clock", false),
                step("cp2", "preflight", "ports, packages, clock", false),
            ]),
            stage(&[
                step("cp1", "install", "kubeadm, kubelet, containerd", false),
                step("cp2", "install", "kubeadm, kubelet, containerd", false),
            ]),
            stage(&[step("cp1", "init", "bootstraps the cluster", true)]),
            stage(&[step(
                "cp2",
                "add-learner",
                "adds it as a learner through cp1",
                true,
            )]),
            stage(&[step("cp2", "promote", "makes it a voter through cp1", true)]),
        ],
        warnings: vec!["2 voters tolerate no more failures than 1".into()],
        refusals: vec![],
        quorum: vec![effect("cp1 votes", 1, 1, 0), effect("cp2 votes", 2, 2, 0)],
        zones: vec![zone("a", 1, false), zone("b", 1, false)],
        availability: Some(availability()),
        ..PlanResponse::default()
    }
}

pub fn status() -> StatusResponse {
    let node = |name: &str, address: &str, phase: &str, detail: &str| ClusterNodeStatus {
        name: name.into(),
        roles: "member".into(),
        address: address.into(),
        zone: "a".into(),
        connected: phase != "failed",
        phase: phase.into(),
        version: "v1.33.13".into(),
        ready: phase == "ready",
        detail: detail.into(),
        ..ClusterNodeStatus::default()
    };
    let member = |id, name: &str, leader, learner, lag| EtcdRow {
        id,
        name: name.into(),
        peer_url: format!("https://{name}:2380"),
        leader,
        learner,
        lag,
        term: 3,
        applied_index: 1200 - lag,
        db_size: 21_495_808,
        version: "3.5.24".into(),
        healthy: !learner,
        ..EtcdRow::default()
    };
    let backend = |name: &str, up| BackendState {
        frontend: "kube-apiserver".into(),
        name: name.into(),
        up,
        detail: if up { String::new() } else { "L4CON".into() },
    };
    let certificate = |owner: &str, name: &str, days: i64| CertificateStatus {
        owner: owner.into(),
        name: name.into(),
        expires_unix: NOW + days * 86_400,
    };
    StatusResponse {
        clusters: vec![ClusterStatus {
            id: "01j".into(),
            name: "prod".into(),
            distribution: Distribution::Kubeadm as i32,
            version: "v1.33.13".into(),
            endpoint: Some(Endpoint::new("10.0.0.10", 6443)),
            health: "degraded".into(),
            nodes: vec![
                node("cp1", "10.0.0.11", "ready", ""),
                node("cp2", "10.0.0.12", "ready", ""),
                node("cp3", "10.0.0.13", "join", "in sync in about 2 s"),
            ],
            etcd: Some(EtcdStatus {
                known: true,
                voters: 2,
                healthy_voters: 2,
                learners: 1,
                quorum: 2,
                failure_tolerance: 0,
                members: vec![
                    member(0x8e9e_05c5_2164_694d, "cp1", true, false, 0),
                    member(2, "cp2", false, false, 0),
                    member(3, "cp3", false, true, 14),
                ],
            }),
            load_balancers: vec![LoadBalancerStatus {
                node: "lb1".into(),
                running: true,
                backends: vec![
                    backend("cp1", true),
                    backend("cp2", true),
                    backend("cp3", false),
                ],
                detail: String::new(),
                holds_virtual_ip: false,
            }],
            certificates: vec![
                certificate("cp2", "apiserver", 300),
                certificate("cp1", "agent", 3),
            ],
            operation: "01k9".into(),
            membership: "promote of cp3 holds the lock".into(),
            waiting_on: vec!["cp3 to be in sync".into()],
            orphans: vec![
                Problem::new(
                    Code::OrphanNode,
                    "the Node w9 belongs to no node of the cluster file",
                )
                .at("w9")
                .next("kubectl delete node w9"),
            ],
            own_certificates: Some(CertificateSummary {
                known: 31,
                not_ok: 2,
                first: vec![
                    certificate("cp2", "api-server", 300),
                    certificate("cp1", "etcd", 20),
                ],
            }),
            ..Default::default()
        }],
        epoch: 4,
        version: "0.1.0".into(),
        notices: vec![],
        next_page_token: String::new(),
    }
}

pub fn check() -> CheckResponse {
    let line = |node: &str, name: &str, severity: Severity, problem: Option<Problem>| {
        let finding = Finding {
            name: name.into(),
            severity: severity as i32,
            problem,
            ..Finding::default()
        };
        node_line(node, finding)
    };
    let taken = Problem::unlisted("port", "port 6443 is taken").at("cp3");
    let swap = Problem::unlisted("swap", "swap is on");
    let clock = Problem::new(Code::Clock, "the clock is 3s ahead")
        .because("no time synchronisation runs")
        .next("on cp2: timedatectl set-ntp true");
    CheckResponse {
        lines: vec![
            CheckLine {
                category: "cluster".into(),
                ..line("prod", "EtcdQuorum", Severity::Ok, None)
            },
            line("cp1", "Agent", Severity::Ok, None),
            line("cp2", "ClockOffset", Severity::Warning, Some(clock)),
            line("cp3", "Port-6443", Severity::Fatal, Some(taken)),
            line("cp3", "Swap", Severity::Ignored, Some(swap)),
        ],
    }
}

pub fn nodes() -> ListNodesResponse {
    ListNodesResponse {
        nodes: vec![
            NodeInfo {
                id: "n1".into(),
                name: "cp1".into(),
                connected: true,
                last_seen_unix_ms: NOW_MS - 4_000,
                peer_address: "192.0.2.1:4000".into(),
                agent_version: "0.1.0".into(),
                host: Some(HostFacts {
                    addresses: vec!["10.0.0.11".into()],
                    os: "Debian GNU/Linux 12 (bookworm)".into(),
                    kernel: "6.1.0".into(),
                    cpus: 2,
                    memory_bytes: 4 << 30,
                    disk_bytes: 40 << 30,
                    disk_free_bytes: 31 << 30,
                    versions: [("kubelet", "v1.33.13"), ("etcd", "3.5.24")]
                        .map(|(of, version)| (of.to_owned(), version.to_owned()))
                        .into(),
                    ..HostFacts::default()
                }),
                clock_offset_ms: -1500,
                cluster: "prod".into(),
                roles: "member".into(),
                zone: "a".into(),
                certificate_expires_unix: NOW + 86_400,
                revoked: false,
                distribution: Distribution::Kubeadm.into(),
                status: status().clusters[0].nodes.first().cloned(),
            },
            NodeInfo {
                id: "n2".into(),
                name: "new".into(),
                peer_address: "192.0.2.2:4000".into(),
                ..NodeInfo::default()
            },
        ],
        ..ListNodesResponse::default()
    }
}

pub fn operation(state: &str) -> OperationInfo {
    OperationInfo {
        id: "01k9".into(),
        cluster: "prod".into(),
        kind: "apply".into(),
        state: state.into(),
        ordered_by: "admin/root".into(),
        started_unix_ms: NOW_MS - 46_000,
        finished_unix_ms: if state == "running" { 0 } else { NOW_MS },
        problem: (state == "failed").then(|| {
            Problem::unlisted("join-failed", "cp3 did not start")
                .at("cp3")
                .next("journalctl -u kubelet")
        }),
        rejected_etcd_calls: 0,
        membership_held_ms: 5_200,
        ..OperationInfo::default()
    }
}

pub fn operations() -> ListOperationsResponse {
    ListOperationsResponse {
        operations: vec![operation("running"), operation("failed")],
    }
}

pub fn progress(node: &str, phase: &str, detail: &str) -> NodeProgress {
    NodeProgress {
        node: node.into(),
        phase: phase.into(),
        detail: detail.into(),
        ..NodeProgress::default()
    }
}

pub fn event(nodes: &[NodeProgress]) -> OperationEvent {
    OperationEvent {
        nodes: nodes.to_vec(),
        ..OperationEvent::default()
    }
}

pub fn node_line(node: &str, finding: Finding) -> CheckLine {
    CheckLine {
        category: "node".into(),
        node: node.into(),
        finding: Some(finding),
        ..CheckLine::default()
    }
}

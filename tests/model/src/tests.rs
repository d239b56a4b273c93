use crate::etcd::{Refusal, Settings};
use crate::kubernetes::StaticPod;
use crate::{Change, Execution, JOIN_SECRET, Model, REMOVAL_REFUSED, Step};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;

const VERSION: &str = "v1.33.13";

/// Builds an action from the fields that matter: `action!(DrainNode, name: "w1")`.
macro_rules! action {
    ($kind:ident $(, $field:ident: $value:expr)*) => {{
        #[allow(unused_mut, clippy::field_reassign_with_default)]
        let mut it = $kind::default();
        $(it.$field = $value.into();)*
        Action::$kind(it)
    }};
}

fn endpoint(host: &str) -> Endpoint {
    let host = host.to_owned();
    Endpoint { host, port: 6443 }
}

fn order(name: &str, action: Action) -> Order {
    Order {
        cluster: Some(ClusterConfig {
            id: "c".into(),
            distribution: Distribution::Kubeadm.into(),
            version: VERSION.into(),
            endpoint: Some(endpoint("old")),
            ..ClusterConfig::default()
        }),
        node: Some(NodeConfig {
            member: name.starts_with("cp"),
            ..NodeConfig::default()
        }),
        action: Some(action),
        ..Order::default()
    }
}

fn material() -> Option<JoinMaterial> {
    Some(JoinMaterial {
        token: JOIN_SECRET.into(),
        ..JoinMaterial::default()
    })
}

impl Model {
    /// A kubeadm cluster with the control planes cp1 to cp3 and the workers w1 and w2. The node cp4 is empty.
    fn formed() -> Model {
        let mut model = Model::default();
        for name in ["cp1", "cp2", "cp3", "cp4", "w1", "w2"] {
            model.add_node(name, name, ());
        }
        model.run("cp1", action!(CreateCa));
        model.run("cp1", action!(Init, digest: "d"));
        model.run("cp1", action!(FinishMember));
        for name in ["cp2", "cp3"] {
            let id = model.add_learner(name);
            model.run(name, model.start_member(id));
            model.run("cp1", action!(PromoteMember, member_id: id));
            model.run(name, action!(FinishMember));
        }
        model.run("w1", action!(JoinWorker));
        model.run("w2", action!(JoinWorker));
        model
    }

    fn add_learner(&mut self, name: &str) -> u64 {
        self.run(name, action!(PrepareMember));
        let add = action!(AddMember, peer_url: self.nodes[name].peer_url.clone());
        self.run("cp1", add).member_id
    }

    fn start_member(&self, id: u64) -> Action {
        let members = self.members().iter().map(|it| MemberAddress {
            name: it.name.clone(),
            peer_url: it.peer_url.clone(),
        });
        action!(StartMember, member_id: id, initial_cluster: members.collect::<Vec<_>>())
    }

    #[track_caller]
    fn run(&mut self, name: &str, action: Action) -> OrderResult {
        let (result, _) = self.execute(name, &order(name, action), material());
        assert_eq!(result.problem, None);
        result
    }

    #[track_caller]
    fn fail(&mut self, name: &str, action: Action) -> String {
        let (result, _) = self.execute(name, &order(name, action), None);
        result.problem.expect("a problem").code
    }

    fn power_off(&mut self, name: &str) {
        self.nodes.get_mut(name).unwrap().alive = false;
        self.settle_now();
    }

    fn kube(&self, name: &str) -> KubeView {
        self.report(name, &Pace::default()).kube.unwrap()
    }
}

#[test]
fn control_planes_and_workers_join() {
    let mut model = Model::formed();
    let view = model.kube("cp3");
    let nodes: Vec<_> = view.nodes.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(nodes, ["cp1", "cp2", "cp3", "w1", "w2"]);
    assert_eq!(view.api_version, VERSION);
    assert_eq!(model.etcd().unwrap().voters().count(), 3);
    assert_eq!(model.nodes["cp2"].kubeadm.static_pods.len(), 4);
    let worker = model.kube("w1");
    assert!(worker.kubelet_healthy && worker.nodes.is_empty());
    assert_eq!(model.fail("cp4", action!(JoinWorker)), "order-malformed");
}

#[test]
fn a_learner_runs_only_etcd_and_is_promoted_only_after_it_has_started() {
    let mut model = Model::formed();
    let id = model.add_learner("cp4");
    assert_eq!(model.add_learner("cp4"), id, "the order is idempotent");
    let promote = action!(PromoteMember, member_id: id);
    assert_eq!(model.fail("cp1", promote.clone()), "etcd-refused");
    model.run("cp4", model.start_member(id));
    let pods = model.nodes["cp4"].kubeadm.static_pods.keys();
    assert!(pods.eq(&[StaticPod::Etcd]));
    assert_eq!(model.read("cp4").err(), Some(Refusal::LearnerCannotServe));
    model.run("cp1", promote);
    assert!(model.read("cp4").is_ok());
}

#[test]
fn a_member_that_has_lost_its_data_cannot_start_again() {
    let mut model = Model::formed();
    let start = model.start_member(model.members()[2].id);
    model.nodes.get_mut("cp3").unwrap().etcd.discard_data();
    assert_eq!(model.fail("cp3", start), "order-timeout");
}

#[test]
fn a_strict_etcd_adds_one_learner_and_only_after_the_health_interval() {
    let mut model = Model::formed();
    model.clusters[0].settings = Settings {
        max_learners: Some(1),
        all_connected: true,
        strict: true,
    };
    let add = AddMember::default();
    let admit = |model: &Model| model.admit("cp1", Change::Add(&add));
    assert_eq!(admit(&model), Err(Refusal::Unhealthy));
    model.now_ms += 5_000;
    assert_eq!(admit(&model), Ok(()));
    model.add_learner("cp4");
    assert_eq!(admit(&model), Err(Refusal::TooManyLearners));
}

#[test]
fn a_cluster_without_a_quorum_serves_again_after_a_recovery() {
    let mut model = Model::formed();
    model.power_off("cp1");
    assert!(model.api_ready("cp3"), "the others elect a leader");
    model.power_off("cp2");
    assert_eq!(model.read("cp3").err(), Some(Refusal::NoLeader));
    assert_eq!(model.fail("cp3", action!(DrainNode)), "api-not-ready");
    model.run("cp3", action!(RecoverMember, recovery: "r"));
    assert!(model.api_ready("cp3") && model.members().len() == 1);
}

#[test]
fn a_control_plane_is_removed_in_stages() {
    let mut model = Model::formed();
    model.run("cp3", action!(StopServing));
    assert!(!model.api_ready("cp3") && model.read("cp3").is_ok());
    let voters: Vec<u64> = model.members().iter().map(|it| it.id).collect();
    let id = voters[2];
    let url = model.nodes["cp3"].peer_url.clone();
    let remove = action!(RemoveMember, member_id: id, peer_url: url, expected_voters: voters);
    assert_eq!(model.fail("cp3", remove.clone()), REMOVAL_REFUSED);
    model.run("cp1", remove);
    assert!(!model.nodes["cp3"].etcd.runs(), "a removed member exits");
    model.run("cp3", action!(Reset));
    model.run("cp1", action!(DeleteNode, name: "cp3"));
    let report = model.report("cp3", &Pace::default());
    assert_eq!((report.etcd, report.kube), (None, None));
    assert!(model.kube("cp1").nodes.iter().all(|it| it.name != "cp3"));
}

#[test]
fn a_drain_cordons_and_evicts_unless_a_budget_forbids_it() {
    for protected in [false, true] {
        let mut model = Model::formed();
        let w1 = model.kubernetes.nodes.get_mut("w1").unwrap();
        (w1.pods, w1.protected) = (5, protected);
        let drain = order("cp1", action!(DrainNode, name: "w1"));
        let (result, _) = model.execute("cp1", &drain, None);
        assert_eq!(result.problem.is_some(), protected);
        let nodes = &model.kubernetes.nodes;
        assert_eq!(nodes["w1"].node.unschedulable, !protected);
        assert_eq!(nodes["w1"].pods, if protected { 5 } else { 0 });
        assert_eq!(nodes.values().map(|it| it.pods).sum::<u32>(), 5);
    }
}

#[test]
fn a_node_is_not_tainted_if_it_has_renewed_its_lease() {
    let mut model = Model::formed();
    model.power_off("w1");
    model.now_ms += 10_000;
    model.heartbeat("w1");
    model.heartbeat("w2");
    let taint = |name: &str| action!(TaintNode, name: name, lease_unix_us: 0);
    model.run("cp1", taint("w1"));
    assert!(model.kubernetes.nodes["w1"].tainted);
    assert_eq!(model.fail("cp1", taint("w2")), "node-alive");
}

#[test]
fn a_worker_dials_the_old_endpoint_until_its_kubelet_and_kube_proxy_have_moved() {
    let mut model = Model::formed();
    let pace = Pace {
        watch: vec![endpoint("old")],
        ..Pace::default()
    };
    let dials = |model: &Model| model.report("w1", &pace).endpoint.unwrap().dials.remove(0);
    let new = || endpoint("new");
    model.run("cp1", action!(SetClusterEndpoint, endpoint: new()));
    assert_eq!(dials(&model).programs, ["kubelet", "kube-proxy"]);
    model.run("w1", action!(SetNodeEndpoint, endpoint: new()));
    assert_eq!(dials(&model).programs, ["kube-proxy"]);
    let restart = action!(RestartKubeProxy, endpoint: new(), nodes: ["w1".to_owned()]);
    model.run("cp1", restart);
    assert_eq!(dials(&model).established, 0);
}

#[test]
fn an_interrupted_order_has_the_same_outcome_when_it_runs_again() {
    for (name, action) in [
        ("cp4", action!(PrepareMember, digest: "d")),
        ("cp4", action!(JoinWorker, digest: "d")),
        ("cp3", action!(StopNode)),
        ("cp3", action!(Reset)),
        ("cp1", action!(DrainNode, name: "w1")),
    ] {
        let order = order(name, action.clone());
        let after = |interrupted_at: usize| {
            let mut model = Model::formed();
            let mut run = Execution::new(name, &order, material());
            let mut pauses = 0;
            while pauses < interrupted_at
                && let Some(step) = run.next()
            {
                pauses += usize::from(matches!(step, Step::Work(..)));
                model.take(&mut run, step).unwrap();
            }
            model.run(name, action.clone());
            model.report(name, &Pace::default())
        };
        for interrupted_at in 1..=5 {
            assert_eq!(after(interrupted_at), after(0), "{}", action.kind());
        }
    }
}

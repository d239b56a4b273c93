//! Cases for standalone etcd members and load balancers.

use super::fake_machine::STORAGE_CHECK;
use super::harness::{Case, TestEnv, case, cluster};
use crate::etcd::standalone::certificates;
use crate::host::files;
use crate::orders::etcd::join_material::{CA_CERTIFICATE, CA_KEY};
use crate::orders::testing::member;
use crate::testing::fixtures::{balancer_with, frontend_to};
use crate::testing::temp_root::temp_paths;
use quorate_pki::KeyRequest;
use quorate_proto::v1::Distribution::Etcd;
use quorate_proto::v1::check_storage::By;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    CheckStorage, ConfigureLoadBalancer, CreateCa, DrillPart, ExportJoinMaterial, HealthCheck,
    PrepareMember, RenewCertificates, Reset, SetServingNames, SignClient, StartNode, StopNode,
    StopServing, StorageCommand, TakeDown,
};

const UNIT: &str = "etcd.service";
const BALANCER: &str = "haproxy.service";

pub fn create_ca() -> Case {
    let order = CreateCa { digest: "d".into() };
    case(Etcd, Action::CreateCa(order), |_| {})
}

pub fn export() -> Case {
    let order = ExportJoinMaterial {
        for_node: "n2".into(),
        backup: false,
        member: true,
    };
    case(Etcd, Action::ExportJoinMaterial(order), has_ca)
}

pub fn sign_client() -> Case {
    let order = SignClient {
        csr_pem: KeyRequest::generate().expect("a key").csr_pem,
        common_name: "alice".into(),
        organization: Vec::new(),
        validity_seconds: 3600,
        next_ca: false,
    };
    case(Etcd, Action::SignClient(order), has_ca)
}

fn has_ca(env: &TestEnv<'_>) {
    env.belongs(|_| {});
    certificates::create(&env.paths, &cluster(Etcd)).expect("a CA");
}

pub fn set_serving_names() -> Case {
    let order = SetServingNames {
        names: vec!["lb.example.org".into()],
        drop: Vec::new(),
    };
    case(Etcd, Action::SetServingNames(order), has_certificates)
}

pub fn renew_certificates() -> Case {
    let order = RenewCertificates {
        not_before_unix: jiff::Timestamp::now().as_second() + 24 * 3600,
        without_quorum: true,
    };
    case(Etcd, Action::RenewCertificates(order), has_certificates)
}

fn has_certificates(env: &TestEnv<'_>) {
    has_ca(env);
    let cluster = cluster(Etcd);
    let node = member();
    let ca = certificates::required(&env.paths, &cluster).expect("a CA");
    certificates::ensure(&env.paths, &ca, &cluster, &node, [10, 0, 0, 1].into()).expect("issued");
    env.runs(UNIT);
}

/// The etcd package has already enabled its unit.
pub fn prepare_member() -> Case {
    let (_root, paths) = temp_paths();
    certificates::create(&paths, &cluster(Etcd)).expect("a CA");
    let read = |name: &str| files::read_text(&paths.etcd_pki().join(name)).expect("written");
    let [certificate, key] = [CA_CERTIFICATE, CA_KEY].map(read);
    let order = PrepareMember { digest: "d".into() };
    let setup = |env: &TestEnv<'_>| env.machine().unit(UNIT).enabled = true;
    case(Etcd, Action::PrepareMember(order), setup)
        .with_files(&[(CA_CERTIFICATE, &certificate), (CA_KEY, &key)])
}

/// Sets up a member that is also a load balancer.
fn runs_both(env: &TestEnv<'_>) {
    env.write("/etc/quorate/etcd/etcd.env", "ETCD_NAME=n1\n");
    env.write("/etc/quorate/etcd/pki/ca.crt", "of the cluster");
    env.write("/var/lib/etcd/quorate/member/snap/db", "data");
    env.runs(UNIT);
    runs_balancer(env);
}

fn runs_balancer(env: &TestEnv<'_>) {
    env.belongs(|markers| markers.load_balancer = "d".to_owned());
    env.write("/etc/haproxy/haproxy.cfg", "global\n");
    env.write("/var/lib/haproxy/quorate-servers", "1\n");
    env.runs(BALANCER);
}

fn with_balancer(mut case: Case, member: bool) -> Case {
    (case.node.member, case.node.load_balancer) = (member, true);
    case
}

pub fn reset() -> Case {
    let order = Reset {
        reason: "node removal".into(),
        load_balancer: true,
        ..Reset::default()
    };
    with_balancer(case(Etcd, Action::Reset(order), runs_both), true)
}

pub fn stop_serving() -> Case {
    let order = StopServing {
        reason: "a recovery".into(),
        for_good: true,
    };
    case(Etcd, Action::StopServing(order), runs_both)
}

pub fn stop_node() -> Case {
    let order = StopNode {
        reason: "maintenance".into(),
    };
    with_balancer(case(Etcd, Action::StopNode(order), runs_both), true)
}

pub fn start_node() -> Case {
    let setup = |env: &TestEnv<'_>| {
        env.belongs(|markers| {
            markers.load_balancer = "d".to_owned();
            markers.stopped.clone_from(&markers.cluster_id);
        });
        env.write("/etc/haproxy/haproxy.cfg", "global\n");
        env.machine().unit(BALANCER).enabled = false;
    };
    let order = case(Etcd, Action::StartNode(StartNode {}), setup);
    with_balancer(order, false)
}

/// If the order is killed while the service is down, the second run only restarts it.
pub fn take_down() -> Case {
    let order = TakeDown {
        part: DrillPart::LoadBalancer as i32,
        seconds: 0,
    };
    let order = case(Etcd, Action::TakeDown(order), runs_balancer);
    with_balancer(order, false)
}

pub fn check_storage() -> Case {
    let command = StorageCommand {
        words: vec![STORAGE_CHECK.to_owned()],
    };
    let order = CheckStorage {
        purpose: 0,
        node: "n1".into(),
        within_seconds: 10,
        by: Some(By::Command(command)),
    };
    case(Etcd, Action::CheckStorage(order), |_| {})
}

pub fn balancer_order() -> ConfigureLoadBalancer {
    let servers = [("n1", "10.0.0.1", 6443)];
    let api = frontend_to("api", 6443, HealthCheck::Readyz, &servers);
    balancer_with(vec![api])
}

/// Replaces a configuration that an administrator wrote.
pub fn configure_load_balancer() -> Case {
    let setup = |env: &TestEnv<'_>| {
        env.write("/etc/haproxy/haproxy.cfg", "global\n");
        env.runs(BALANCER);
    };
    let order = case(Etcd, Action::ConfigureLoadBalancer(balancer_order()), setup);
    with_balancer(order, false)
}

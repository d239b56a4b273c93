//! Cases for standalone etcd members and load balancers.

use super::fake_machine::MAY_GO;
use super::harness::{Case, World, case, cluster, member};
use crate::etcd::standalone::certificates;
use crate::host::files;
use crate::orders::etcd::join_material::{CA_CERTIFICATE, CA_KEY};
use crate::paths::Paths;
use quorate_pki::KeyRequest;
use quorate_proto::v1::Distribution::Etcd;
use quorate_proto::v1::check_storage::By;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    Backend, CheckStorage, ConfigureLoadBalancer, CreateAuthority, DrillPart, ExportJoinMaterial,
    Frontend, HealthCheck, JoinMaterial, PrepareMember, RenewCertificates, Reset, SetServingNames,
    SignClient, StartNode, StopNode, StopServing, StorageCommand, TakeDown,
};

const UNIT: &str = "etcd.service";
const BALANCER: &str = "haproxy.service";

pub fn create_authority() -> Case {
    let order = CreateAuthority { digest: "d".into() };
    case(Etcd, Action::CreateAuthority(order), |_| {})
}

pub fn export() -> Case {
    let order = ExportJoinMaterial {
        for_node: "n2".into(),
        member: true,
    };
    case(Etcd, Action::ExportJoinMaterial(order), has_authority)
}

pub fn sign_client() -> Case {
    let order = SignClient {
        csr_pem: KeyRequest::generate().expect("a key").csr_pem,
        common_name: "alice".into(),
        organization: Vec::new(),
        validity_seconds: 3600,
    };
    case(Etcd, Action::SignClient(order), has_authority)
}

fn has_authority(world: &World<'_>) {
    world.belongs(|_| {});
    certificates::create(&world.paths, &cluster(Etcd)).expect("an authority");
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

fn has_certificates(world: &World<'_>) {
    has_authority(world);
    let (cluster, node) = (cluster(Etcd), member());
    let ca = certificates::required(&world.paths, &cluster).expect("a CA");
    certificates::ensure(&world.paths, &ca, &cluster, &node, [10, 0, 0, 1].into()).expect("issued");
    world.runs(UNIT);
}

/// The package has enabled its unit.
pub fn prepare_member() -> Case {
    let elsewhere = tempfile::tempdir().expect("a folder");
    let paths = Paths::under(elsewhere.path());
    certificates::create(&paths, &cluster(Etcd)).expect("an authority");
    let file = |name: &str| {
        let bytes = files::read(&paths.etcd_pki().join(name));
        (name.to_owned(), bytes.expect("written"))
    };
    let order = PrepareMember { digest: "d".into() };
    Case {
        material: Some(JoinMaterial {
            files: [file(CA_CERTIFICATE), file(CA_KEY)].into(),
            ..JoinMaterial::default()
        }),
        ..case(Etcd, Action::PrepareMember(order), |world| {
            world.machine().unit(UNIT).enabled = true;
        })
    }
}

/// A member that is a load balancer too.
fn runs_both(world: &World<'_>) {
    world.write("/etc/quorate/etcd/etcd.env", "ETCD_NAME=n1\n");
    world.write("/etc/quorate/etcd/pki/ca.crt", "of the cluster");
    world.write("/var/lib/etcd/quorate/member/snap/db", "data");
    world.runs(UNIT);
    runs_balancer(world);
}

fn runs_balancer(world: &World<'_>) {
    world.belongs(|marks| marks.load_balancer = "d".to_owned());
    world.write("/etc/haproxy/haproxy.cfg", "global\n");
    world.write("/var/lib/haproxy/quorate-servers", "1\n");
    world.runs(BALANCER);
}

fn with_balancer(mut case: Case, member: bool) -> Case {
    (case.node.member, case.node.load_balancer) = (member, true);
    case
}

pub fn reset() -> Case {
    let order = Reset {
        reason: "it leaves".into(),
        load_balancer: true,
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
        reason: "the power goes".into(),
    };
    with_balancer(case(Etcd, Action::StopNode(order), runs_both), true)
}

pub fn start_node() -> Case {
    let there = |world: &World<'_>| {
        world.belongs(|marks| {
            marks.load_balancer = "d".to_owned();
            marks.stopped.clone_from(&marks.cluster_id);
        });
        world.write("/etc/haproxy/haproxy.cfg", "global\n");
        world.machine().unit(BALANCER).enabled = false;
    };
    let order = case(Etcd, Action::StartNode(StartNode {}), there);
    with_balancer(order, false)
}

/// Killed once it is down, it only brings back.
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
        words: vec![MAY_GO.to_owned()],
    };
    let order = CheckStorage {
        node: "n1".into(),
        within_seconds: 10,
        by: Some(By::Command(command)),
    };
    case(Etcd, Action::CheckStorage(order), |_| {})
}

/// In the place of what a person has written.
pub fn configure_load_balancer() -> Case {
    let order = ConfigureLoadBalancer {
        digest: "sha256:0a".into(),
        frontends: vec![Frontend {
            name: "api".into(),
            port: 6443,
            backends: vec![Backend {
                name: "n1".into(),
                address: "10.0.0.1".into(),
                port: 6443,
            }],
            check: HealthCheck::Readyz as i32,
        }],
        stats_port: 8404,
    };
    let there = |world: &World<'_>| {
        world.write("/etc/haproxy/haproxy.cfg", "global\n");
        world.runs(BALANCER);
    };
    let order = case(Etcd, Action::ConfigureLoadBalancer(order), there);
    with_balancer(order, false)
}

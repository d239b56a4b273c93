//! The orders that make a machine one of several coordinators, and undo that.

use super::harness::{Case, TestEnv, case};
use crate::state::identity::AgentIdentity;
use quorate_pki::{Ca, Leaf, Usage};
use quorate_proto::coordinators::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

static IDENTITY: LazyLock<AgentIdentity> = LazyLock::new(|| {
    let day = Duration::from_secs(86_400);
    let now = SystemTime::now();
    let ca = Ca::create("coordinator", day, now).unwrap();
    let pair = ca.issue(&Leaf::new("n1", Usage::Client, day), now).unwrap();
    let issued = RenewResponse {
        certificate_pem: pair.issued.cert_pem,
        ca_bundle_pem: ca.cert_pem().to_owned(),
    };
    AgentIdentity::assemble(
        "id".into(),
        "n1".into(),
        vec!["co:7443".into()],
        pair.key_pem,
        issued,
    )
    .unwrap()
});

pub fn cases() -> Vec<Case> {
    let it = &IDENTITY.material;
    let files = [
        (SEALED_CA, &*it.ca_bundle_pem),
        (SEALED_CERTIFICATE, &it.cert_chain_pem),
        (SEALED_KEY, &it.key_pem),
        (SEALED_STANDBY, "{}"),
    ];
    let prepare = PrepareCoordinator {
        agent_name: "n1.coordinator".into(),
        agent_id: "other".into(),
        ..PrepareCoordinator::default()
    };
    let actions = [
        Action::PrepareCoordinator(prepare),
        Action::StartCoordinator(StartCoordinator {}),
        Action::RenewContext(RenewContext::default()),
        Action::RemoveCoordinator(RemoveCoordinator {}),
    ];
    let cases = actions.map(|action| case(Distribution::Kubeadm, action, earlier_coordinator));
    cases.map(|case| case.with_files(&files)).into()
}

fn earlier_coordinator(env: &TestEnv<'_>) {
    IDENTITY.save(&env.paths).unwrap();
    for file in [
        "/usr/bin/etcd",
        "/var/lib/quorate/coordinators.json",
        "/var/lib/quorate-etcd/quorate/member/db",
        "/etc/systemd/system/quorate-etcd.service",
    ] {
        env.write(file, "earlier");
    }
    env.machine().start(ETCD_UNIT);
}

//! Cases for the orders that concern LoadBalancer Services, Traefik and the HTTPS certificate.

use super::harness::{Case, case};
use super::objects::is_control_plane;
use quorate_proto::entrances::{CHAIN_FILE, KEY_FILE, TRAEFIK_LAYOUT};
use quorate_proto::v1::Distribution::Kubeadm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    FitTraefik, ServiceStatus, ServiceUpdate, UpdateServices, WriteCertificate,
};
use serde_json::json;

pub fn update() -> Case {
    let updates = vec![ServiceUpdate {
        name: "shop/web".into(),
        uid: "1".into(),
        status: Some(ServiceStatus {
            addresses: vec!["10.0.0.100".into()],
            ports: vec![80],
            refusals: Vec::new(),
        }),
    }];
    case(
        Kubeadm,
        Action::UpdateServices(UpdateServices { updates }),
        |env| {
            is_control_plane(env);
            let metadata = json!({"namespace": "shop", "name": "web", "uid": "1"});
            env.api.put(
                "/api/v1/namespaces/shop/services/web",
                json!({"metadata": metadata, "spec": {"type": "LoadBalancer"}}),
            );
        },
    )
}

pub fn write_certificate() -> Case {
    let namespaces = vec!["shop".into(), "traefik".into()];
    let action = Action::WriteCertificate(WriteCertificate { namespaces });
    case(Kubeadm, action, is_control_plane).with_files(&[(CHAIN_FILE, "chain"), (KEY_FILE, "key")])
}

pub fn fit_traefik() -> Case {
    let patch = json!({"spec": {"replicas": 2}}).to_string();
    case(Kubeadm, Action::FitTraefik(FitTraefik { patch }), |env| {
        is_control_plane(env);
        let metadata = json!({"name": "traefik", "annotations": {TRAEFIK_LAYOUT: "old"}});
        env.api.put(
            "/apis/apps/v1/namespaces/traefik/deployments/traefik",
            json!({"metadata": metadata, "spec": {"replicas": 1}}),
        );
    })
}

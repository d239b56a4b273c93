//! The orders of a key rotation.

use quorate_planner::model::{
    ClusterKey, DesiredNode, EVICTED_READY_SECONDS, KeyPart, KeyRotation, KeyStage,
};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{self, InstallKubeletCa, RestartPods, RotateKeys};

/// Returns `None` if the rotation has moved on to another part.
pub fn action(rotation: &KeyRotation, part: KeyPart, node: &DesiredNode) -> Option<Action> {
    Some(match rotation.part.filter(|it| *it == part)? {
        KeyPart::Create => Action::CreateKeys(order(rotation)),
        KeyPart::Servers => Action::InstallKeys(for_server(rotation, node)),
        KeyPart::Objects => Action::PublishKeys(order(rotation)),
        KeyPart::Kubelets => Action::InstallKubeletCa(InstallKubeletCa {}),
        KeyPart::Pods => Action::RestartPods(RestartPods {
            node: node.name.0.clone(),
            before_unix: pods_before(rotation)?,
            ready_seconds: EVICTED_READY_SECONDS,
            keep_mounts: rotation.stage != KeyStage::CatchUp,
        }),
        KeyPart::Tokens => return None,
    })
}

/// The Unix time up to which pods were created with earlier keys.
pub fn pods_before(rotation: &KeyRotation) -> Option<i64> {
    Some(rotation.pods_since?.unix())
}

/// A member of an external etcd has only etcd's CA.
pub fn for_server(rotation: &KeyRotation, node: &DesiredNode) -> RotateKeys {
    let mut order = order(rotation);
    order
        .keys
        .retain(|it| node.control_plane || *it == i32::from(v1::ClusterKey::EtcdCa));
    order
}

pub fn order(rotation: &KeyRotation) -> RotateKeys {
    let key = |key: &ClusterKey| match key {
        ClusterKey::KubernetesCa => v1::ClusterKey::KubernetesCa,
        ClusterKey::EtcdCa => v1::ClusterKey::EtcdCa,
        ClusterKey::FrontProxyCa => v1::ClusterKey::FrontProxyCa,
        ClusterKey::ServiceAccount => v1::ClusterKey::ServiceAccount,
        ClusterKey::Encryption => v1::ClusterKey::Encryption,
    };
    let stage = match rotation.stage {
        KeyStage::Trust => v1::KeyStage::Trust,
        KeyStage::Sign => v1::KeyStage::Sign,
        KeyStage::Retire => v1::KeyStage::Retire,
        KeyStage::Undo => v1::KeyStage::Undo,
        KeyStage::CatchUp => v1::KeyStage::Unspecified,
    };
    RotateKeys {
        id: rotation.id.clone(),
        keys: rotation.keys.iter().map(|it| key(it).into()).collect(),
        stage: stage.into(),
    }
}

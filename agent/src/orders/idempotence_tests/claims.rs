//! Cases for the order that holds and releases volume claims.

use super::harness::{Case, TestEnv, case};

use quorate_proto::v1::Distribution::Kubeadm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ChangeClaims, Claim, Hold};
use serde_json::{Value, json};

const CLAIM: &str = "app/data";

fn volume() -> Value {
    let spec = json!({
        "claimRef": {"namespace": "app", "name": "data", "uid": "claim"},
        "hostPath": {"path": "/old"},
        "persistentVolumeReclaimPolicy": "Delete",
    });
    json!({"metadata": {"name": "disk", "uid": "volume"}, "spec": spec})
}

fn item(path: &str) -> Claim {
    Claim {
        name: CLAIM.into(),
        uid: "claim".into(),
        volume_uid: "volume".into(),
        node: "w1".into(),
        path: path.into(),
        hold: Some(Hold {
            id: "hold".into(),
            ..Hold::default()
        }),
        ..Claim::default()
    }
}

fn is_bound(env: &TestEnv<'_>) {
    env.belongs(|_| {});
    env.control_plane();
    let claim = json!({"metadata": {"namespace": "app", "uid": "claim"}, "spec": {"volumeName": "disk"}, "status": {"phase": "Bound"}});
    env.api
        .put("/api/v1/namespaces/app/persistentvolumeclaims/data", claim);
    env.api.put("/api/v1/persistentvolumes/disk", volume());
    let no_pods = json!({"metadata": {}, "items": []});
    env.api.put("/api/v1/namespaces/app/pods", no_pods);
}

/// The volume has only been saved.
fn hold_has_begun(env: &TestEnv<'_>) {
    is_bound(env);
    let name = "quorate-hold-claim";
    let metadata = json!({"name": name, "uid": "hold", "labels": {"quorate.dev/hold": "true"}});
    let record = json!({"metadata": metadata, "data": {"volume": volume().to_string()}});
    let path = format!("/api/v1/namespaces/kube-system/configmaps/{name}");
    env.api.put(&path, record);
}

pub fn cases() -> Vec<Case> {
    let order = |hold, release| {
        Action::ChangeClaims(ChangeClaims {
            hold,
            release,
            ..ChangeClaims::default()
        })
    };
    vec![
        case(Kubeadm, order(vec![item("")], vec![]), is_bound),
        case(Kubeadm, order(vec![], vec![item("")]), hold_has_begun),
        case(Kubeadm, order(vec![], vec![item("/new")]), hold_has_begun),
    ]
}

//! `quorate endpoint` and `quorate certificates`.

use super::*;
use quorate_proto::v1::Code;

#[test]
fn rotation_plan() {
    assert_eq!(
        fixtures::rotation_plan().table(&STYLE),
        "\
Plan to rotate the endpoint of prod (revision 3)
  10.0.0.10:6443 → 10.0.0.20:6443

  1    cp1   accept  serves under both addresses
  2    cp2   accept  serves under both addresses
  3 │  cp1   switch  kubelet, controllers
    │  cp2   switch  kubelet, controllers
    │  w1    switch  kubelet
  4    prod  soak    1m without a call to the old one
  5    cp1   drop    the old name
  │ in parallel

‼ w1 is unreachable and is updated when it reconnects

7 steps in 5 stages.
"
    );
}

#[test]
fn refused_and_empty_rotation_plans() {
    let mut plan = PlanRotationResponse {
        refusals: vec![Problem::new(Code::NotFoundCluster, "there is no cluster x")],
        ..PlanRotationResponse::default()
    };
    assert_eq!(
        plan.table(&STYLE),
        "\n× there is no cluster x\n\nCannot proceed: 1 error.\n"
    );
    (plan.refusals, plan.nothing_to_do) = (vec![], true);
    assert_eq!(plan.table(&STYLE), "✓ Nothing to do.\n");
}

#[test]
fn endpoint_while_it_rotates() {
    assert_eq!(
        crate::render::Show::names(&crate::fixtures::endpoint())[..2],
        [
            "(cluster):kube-system/kubeadm-config",
            "cp1:/etc/kubernetes/kubelet.conf"
        ]
    );
    let text = fixtures::endpoint().table(&STYLE);
    assert!(
        text.starts_with(
            "\
prod  10.0.0.20:6443, managed externally
  rotation: 10.0.0.10:6443 → 10.0.0.20:6443, stage soak
  waiting for: 2 connections of cp2 to 10.0.0.10:6443 (kube-proxy)
  behind: w2 (updated when reachable)
  soak ends: in 45s (2026-11-21T01:43:45Z)
  in progress: quorate operation watch 01k9

  References
"
        ),
        "{text}"
    );
    assert!(
        text.ends_with("\n✓ 5 references: 2 in-line, 1 local, 1 earlier, 1 outside\n"),
        "{text}"
    );
    let narrow = fixtures::endpoint().table(&terminal(60));
    assert_contains(
        &narrow,
        "  cp1        …ntroller-manager.conf  10.0.0.11:6443  local\n",
    );
}

#[test]
fn endpoint_with_drift() {
    assert_eq!(
        fixtures::drifted_endpoint().table(&STYLE),
        "\
prod  10.0.0.20:6443, managed externally

  References
  NODE       LOCATION                                 VALUE           STATE
  (cluster)  kube-system/kubeadm-config               10.0.0.20:6443  in-line
  cp1        /etc/kubernetes/kubelet.conf             10.0.0.20:6443  in-line
  cp1        /etc/kubernetes/controller-manager.conf  10.0.0.11:6443  local
  cp2        /etc/kubernetes/kubelet.conf             10.0.0.10:6443  stray
  (cluster)  kube-system/cilium-config                10.0.0.10:6443  outside

  Certificate SANs
  NODE  COUNT  MISSING
  cp1   3      10.0.0.20
  cp2   -      unknown

‼ cp2  /etc/kubernetes/kubelet.conf: 10.0.0.10:6443
    next: quorate endpoint repair --cluster prod
‼ (cluster)  kube-system/cilium-config: 10.0.0.10:6443
    next: set k8s-api-server in kube-system/cilium-config and restart its pods

× 5 references: 2 in-line, 1 local, 1 stray, 1 outside, 2 of 2 certificates with missing or unknown SANs
"
    );
}

#[test]
fn many_nodes_share_a_line() {
    let mut response = fixtures::endpoint();
    let template = response.references[1].clone();
    response.references = (1..=300)
        .map(|number| EndpointRefStatus {
            node: format!("w{number:03}"),
            ..template.clone()
        })
        .collect();
    response.references[7].state = "stray".into();
    let text = response.table(&STYLE);
    let rows: Vec<&str> = text.lines().filter(|line| line.contains("/etc/")).collect();
    assert_eq!(rows.len(), 2, "{text}");
    assert!(rows[0].contains("w001 … w300 (299)"), "{text}");
    assert!(
        rows[1].contains("w008") && rows[1].ends_with("stray"),
        "{text}"
    );
    let wide = response.table(&WIDE);
    assert!(wide.lines().count() > 300);
}

#[test]
fn certificates() {
    assert_eq!(
        fixtures::certificates().table(&terminal(120)),
        "\
CLUSTER  NODE         KIND                LOCATION                                    EXPIRES   ISSUER      STATE
prod     cp1          api-server          /etc/kubernetes/pki/apiserver.crt           in 3d     kubernetes  ends-soon
prod     cp1          front-proxy-client  /etc/kubernetes/pki/front-proxy-client.crt  in 300d   kubernetes  ok
prod     cp1          kubeconfig          /etc/kubernetes/admin.conf                  2d ago    kubernetes  ended
prod     cp2          etcd-peer           /etc/kubernetes/pki/etcd/peer.crt           -         -           unreadable
-        coordinator  ca                  /var/lib/quorate/ca/ca.crt                  in 3000d  kubernetes  ok

‼ cp1  /etc/kubernetes/pki/apiserver.crt: expires in 3d
    next: quorate certificates renew --cluster prod --node cp1
× cp1  /etc/kubernetes/admin.conf: expired 2d ago
× cp2  /etc/kubernetes/pki/etcd/peer.crt: it does not match its key
    next: look at the file

× 5 certificates, 3 not ok; earliest expiry: 2026-11-19T01:43:00Z
"
    );
    let narrow = fixtures::certificates().table(&terminal(80));
    assert!(!narrow.contains("ISSUER"), "{narrow}");
    assert!(
        narrow.lines().all(|line| line.chars().count() <= 80),
        "{narrow}"
    );
    let wide = fixtures::certificates().table(&WIDE);
    assert!(wide.contains("2026-11-24T01:43:00Z") && wide.contains("CN=api-server"));
}

#[test]
fn many_warnings_are_counted() {
    let mut response = fixtures::certificates();
    let soon = response.certificates[0].clone();
    response.certificates = vec![soon; 50];
    let text = response.table(&STYLE);
    assert_contains(&text, "... and 30 more that are not ok\n");
}

#[test]
fn drift_and_unknown_state_are_not_in_sync() {
    use crate::render::endpoint::is_in_sync;
    let changes: [fn(&mut ShowEndpointResponse); 4] = [
        |it| it.references[1].state = "stray".into(),
        |it| it.references[1].state = "unknown".into(),
        |it| it.members[1].missing.push("api.example".into()),
        |it| it.members[1].known = false,
    ];
    for change in changes {
        let mut response = fixtures::endpoint();
        assert!(is_in_sync(&response));
        change(&mut response);
        assert!(!is_in_sync(&response));
    }
    let drift = crate::render::endpoint::drift(&fixtures::drifted_endpoint(), &STYLE);
    assert_contains(&drift, "kubelet.conf");
}

#[test]
fn only_the_state_ok_is_healthy() {
    let mut response = fixtures::certificates();
    response.certificates.truncate(1);
    for state in ["ok", "ends-soon", "ended", "unreadable", "future-state"] {
        response.certificates[0].state = state.into();
        assert_eq!(
            crate::render::certificates::all_ok(&response),
            state == "ok"
        );
    }
    response.certificates.clear();
    assert_contains(&response.table(&STYLE), "No certificates");
}

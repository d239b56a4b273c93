//! `quorate status`.

use super::*;

#[test]
fn silent_node_is_neither_ready_nor_healthy() {
    let mut status = fixtures::status();
    let cluster = &mut status.clusters[0];
    let node = &mut cluster.nodes[1];
    (node.connected, node.ready) = (false, false);
    node.last_seen_unix_ms = fixtures::NOW_MS - 6_000;
    let member = &mut cluster.etcd.as_mut().unwrap().members[1];
    (member.healthy, member.term) = (false, 0);
    let text = status.table(&STYLE);
    assert_contains(&text, "  lost 6s ago  unknown  ");
    assert_contains(&text, "\n  cp2   voter    unknown  0 ");
}

#[test]
fn a_node_is_not_called_ready_while_the_api_is_down() {
    let mut status = fixtures::status();
    status.clusters[0].nodes[0].ready_unknown = true;
    assert_contains(&status.table(&STYLE), "  connected  unknown  ready ");
}

#[test]
fn status() {
    assert_eq!(
        fixtures::status().table(&STYLE),
        "\
prod  kubeadm v1.33.13  10.0.0.10:6443  degraded, tolerates 0 failures
  membership: promote of cp3 holds the lock
  waiting for: cp3 to be in sync
  in progress: quorate operation watch 01k9
  certificates: 2 of 31 not ok (see quorate certificates prod); next to expire: api-server in 300d, etcd in 20d

  Nodes
  NAME  ROLES          ADDRESS    ZONE  AGENT      READY  PHASE  VERSION   DETAIL
  cp1   control-plane  10.0.0.11  a     connected  yes    ready  v1.33.13  -
  cp2   control-plane  10.0.0.12  a     connected  yes    ready  v1.33.13  -
  cp3   control-plane  10.0.0.13  a     connected  no     join   v1.33.13  in sync in about 2 s

  etcd  2 of 2 voters healthy, quorum 2, learners 1
  NAME  ROLE     HEALTH   TERM  LAG  DB SIZE   ALARMS  VERSION  DETAIL
  cp1   leader   healthy  3     0    20.5 MiB  -       3.5.24   -
  cp2   voter    healthy  3     0    20.5 MiB  -       3.5.24   -
  cp3   learner  syncing  3     14   20.5 MiB  -       3.5.24   -

  Load balancers
  NODE  STATE  FRONTEND        BACKENDS UP  DETAIL
  lb1   up     kube-apiserver  2/3          cp3 is down (L4CON)

  Orphans
  the Node w9 belongs to no node of the cluster file
    kubectl delete node w9

  Certificates
  OWNER  NAME       EXPIRES
  cp1    agent      in 3d
  cp2    apiserver  in 300d
"
    );
}

#[test]
fn large_cluster_lists_only_unhealthy_nodes() {
    let mut status = fixtures::status();
    let cluster = &mut status.clusters[0];
    let worker = cluster.nodes[0].clone();
    cluster.nodes.extend((0..5_000).map(|n| ClusterNodeStatus {
        name: format!("w{n:04}"),
        roles: "worker".into(),
        ..worker.clone()
    }));
    cluster.nodes[10].connected = false;
    cluster.nodes[20].phase = "failed".into();
    cluster.nodes[20].detail = "no space".into();
    let text = status.table(&STYLE);
    assert_contains(
        &text,
        "
  Nodes  5003: 1 failed, 1 join, 5001 ready; 1 disconnected
  NAME   ROLES          ADDRESS    ZONE  AGENT      READY  PHASE   VERSION   DETAIL
  w0017  worker         10.0.0.11  a     connected  yes    failed  v1.33.13  no space
  w0007  worker         10.0.0.11  a     lost       yes    ready   v1.33.13  -
  cp3    control-plane  10.0.0.13  a     connected  no     join    v1.33.13  in sync in about 2 s

  etcd ",
    );
    for node in &mut status.clusters[0].nodes[100..200] {
        node.phase = "failed".into();
    }
    let text = status.table(&STYLE);
    assert_contains(
        &text,
        "\n  ... and 83 more that are not ready (use -o wide to list all)\n",
    );
    assert!(text.lines().count() < 60);
    let wide = status.table(&WIDE);
    assert!(wide.lines().count() > 5_000);
}

#[test]
fn multi_line_failures_are_joined() {
    let mut status = fixtures::status();
    let failure = "etcd exited\n  cause: no space";
    status.clusters[0].nodes[0].detail = failure.into();
    status.clusters[0].waiting_on = vec![failure.into()];
    let text = status.table(&Style {
        width: None,
        ..STYLE
    });
    assert_eq!(text.matches("etcd exited; cause: no space").count(), 2);
    assert!(!text.contains("\\n"), "{text}");
}

#[test]
fn only_kubernetes_has_control_planes() {
    let mut status = fixtures::status();
    assert!(status.table(&STYLE).contains(" control-plane "));
    status.clusters[0].set_distribution(Distribution::Etcd);
    assert!(!status.table(&STYLE).contains("control-plane"));
}

#[test]
fn failure_tolerance() {
    for (known, tolerance, want) in [
        (false, 0, "failure tolerance unknown"),
        (true, 0, "tolerates 0 failures"),
        (true, 1, "tolerates 1 failure"),
        (true, 2, "tolerates 2 failures"),
        (true, -1, "not confirmed: 1 more healthy voter needed"),
        (true, -2, "not confirmed: 2 more healthy voters needed"),
    ] {
        let mut status = fixtures::status();
        let etcd = status.clusters[0].etcd.as_mut().unwrap();
        (etcd.known, etcd.failure_tolerance) = (known, tolerance);
        let text = status.table(&STYLE);
        assert!(text.lines().next().unwrap().ends_with(want), "{text}");
    }
    let mut status = fixtures::status();
    let etcd = status.clusters[0].etcd.as_mut().unwrap();
    (etcd.failure_tolerance, etcd.members[0].alarms) = (-2, "NOSPACE".into());
    assert!(status.table(&STYLE).contains("refuses writes"));
}

#[test]
fn no_clusters_and_notices() {
    let status = StatusResponse {
        notices: vec!["restored from an export".into()],
        ..StatusResponse::default()
    };
    assert_eq!(
        status.table(&STYLE),
        "‼ restored from an export\n\nNo clusters. Create one: quorate apply -f FILE\n"
    );
}

#[test]
fn the_coordinators_etcd_takes_one_line_while_it_is_healthy() {
    for (health, tables) in [("healthy", 1), ("degraded", 2)] {
        let mut status = fixtures::status();
        status.clusters.push(ClusterStatus {
            name: quorate_proto::coordinators::CLUSTER.into(),
            health: health.into(),
            operation: String::new(),
            ..status.clusters[0].clone()
        });
        assert_eq!(status.table(&STYLE).matches("DB SIZE").count(), tables);
    }
}

//! Paging, filters and `status --watch`.

use super::harness::Harness;
use crate::cli::fixtures;
use quorate_proto::v1::{ClusterStatus, StatusEvent};

#[tokio::test]
async fn pipe_gets_every_page_and_terminal_gets_a_few_rows() {
    let mut cli = Harness::new().await;
    cli.state().node_count = 250;
    let names = cli.run(0, "nodes -o name").await.out;
    assert_eq!((names.lines().count(), &names[..6]), (250, "w0000\n"));
    cli.assert_calls(&[
        "nodes     of 4294967295 after ",
        "nodes     of 4294967295 after 100",
        "nodes     of 4294967295 after 200",
    ]);
    let limited = cli.run(0, "nodes --limit 150 -o name").await.out;
    assert_eq!(limited.lines().count(), 150);
    cli.assert_calls(&["nodes     of 150 after ", "nodes     of 50 after 100"]);

    cli.width = Some(120);
    let filtered = "nodes w* --cluster c --role load-balancer --state lost";
    cli.run(0, filtered).await;
    cli.assert_calls(&["nodes w* c load-balancer lost of 40 after "]);
    let screen = cli.run(0, "nodes").await.out;
    let lines: Vec<&str> = screen.lines().collect();
    assert_eq!(lines[0], "250 nodes: 2 lost, 248 connected");
    assert!(lines[2].starts_with("NAME "), "{screen}");
    assert!(lines[3].starts_with("w0099  lost"), "{screen}");
    assert!(lines[4].starts_with("w0199  lost"), "{screen}");
    assert!(lines[5].starts_with("w0000  connected"), "{screen}");
    assert!(lines.len() < 50, "{screen}");
    assert!(lines.last().unwrap().starts_with("... and 210 more"));
}

#[tokio::test]
async fn filters_fail_on_a_coordinator_that_ignores_them() {
    let mut cli = Harness::new().await;
    cli.width = Some(120);
    assert_eq!(cli.run(0, "nodes -o name").await.out, "cp1\nnew\n");
    for line in [
        "nodes --state lost",
        "nodes cp1",
        "nodes --cluster prod",
        "nodes --limit 1",
        "certificates --node cp1",
        "certificates --state not-ok",
    ] {
        let output = cli.run(1, line).await;
        assert_eq!(output.err_has("older than this client").out, "");
    }
}

#[tokio::test]
async fn empty_filtered_list_says_that_nothing_matches() {
    let cli = Harness::new().await;
    cli.state().node_count = 50;
    cli.state().certificates.certificates.clear();
    cli.state().certificates.chosen = true;
    for line in ["nodes --state lost", "certificates --state not-ok"] {
        assert_eq!(cli.run(0, line).await.out, "No matching resources found.\n");
    }
}

#[tokio::test]
async fn status_watch_shows_the_full_state_and_then_each_change() {
    let cli = Harness::new().await;
    let cluster = fixtures::status().clusters.remove(0);
    let mut lost = cluster.nodes[1].clone();
    lost.connected = false;
    let event = |nodes: &[_], gone: &[&str]| StatusEvent {
        cluster: "prod".into(),
        nodes: nodes.to_vec(),
        gone: gone.iter().map(|it| (*it).to_owned()).collect(),
        ..StatusEvent::default()
    };
    let first = StatusEvent {
        more: true,
        status: Some(ClusterStatus {
            nodes: Vec::new(),
            ..cluster.clone()
        }),
        ..event(&cluster.nodes[..2], &[])
    };
    let events = vec![
        Ok(first),
        Ok(event(&cluster.nodes[2..], &[])),
        Ok(event(&[lost], &["cp1"])),
        Err(tonic::Status::permission_denied("no more")),
    ];
    cli.state().status_events = events.clone();
    let output = cli.run(1, "status prod --watch").await;
    cli.assert_calls(&["watch-status prod"]);
    // The name and the agent state of each node, frame by frame. The first two events make one frame.
    let frames = output.out.split("prod  kubeadm").skip(1).map(|frame| {
        let table = frame.split("\n  etcd").next().unwrap();
        let rows = table.lines().filter(|line| line.starts_with("  cp"));
        let nodes = rows.map(|row| (&row[2..5], row.contains(" connected ")));
        nodes.collect::<Vec<_>>()
    });
    let full = vec![("cp1", true), ("cp2", true), ("cp3", true)];
    let changed = vec![("cp2", false), ("cp3", true)];
    assert_eq!(frames.collect::<Vec<_>>(), [full, changed]);

    cli.state().status_events = events;
    let objects = cli.run(1, "status --watch -o json").await.json_lines();
    assert_eq!(objects.len(), 3);
    assert_eq!(objects[2]["gone"][0], "cp1");
}

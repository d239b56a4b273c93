//! Paging, filters and `status --watch`.

use super::harness::*;
use crate::args::Format;
use crate::connect::{Api, Client};
use crate::watch::status::draw;
use crate::{fixtures, paging};
use quorate_proto::v1::*;

#[tokio::test]
async fn pipe_gets_every_node_and_terminal_gets_a_few_with_the_lost_first() {
    let mut cli = Harness::new().await;
    let none = cli.run(0, "nodes --state lost").await;
    assert_eq!(none.out, "No matching resources found.\n");
    let _session = cli.env.node("w00").await.session().await;
    for number in 1..42 {
        cli.env.node(&format!("w{number:02}")).await;
    }
    for (flags, count) in [
        ("", 42),
        ("--limit 7", 7),
        ("w1*", 10),
        ("--state connected", 1),
        ("--cluster c", 0),
        ("--role worker", 0),
    ] {
        let names = cli.run(0, &format!("nodes {flags} -o name")).await.out;
        assert_eq!(names.lines().count(), count, "{flags}");
    }
    let json = cli.document(0, "nodes --limit 1").await;
    assert_eq!(json["schema_version"], 1);
    assert_contains(json["nodes"][0]["last_seen"].as_str().unwrap(), "Z");
    cli.width = Some(120);
    let screen = cli.run(0, "nodes").await.out;
    let lines: Vec<&str> = screen.lines().collect();
    assert_eq!(lines[0], "42 nodes: 41 lost, 1 connected");
    assert!(lines[3].starts_with("w01   lost"), "{screen}");
    assert!(lines.last().unwrap().starts_with("... and 2 more"));
}

#[tokio::test]
async fn pages_are_fetched_up_to_the_limit() {
    let cli = Harness::new().await;
    let (streams, _) = cli.streams("");
    let api = Api::open(&streams, cli.context.clone()).await.unwrap();
    let fetch = async |limit: Option<u32>| {
        let page = async |_: &mut Client, request: ListNodesRequest| {
            let after = request.page_token.parse().unwrap_or(0);
            let end = 250.min(after + request.page_size.min(100) as usize);
            Ok(tonic::Response::new(ListNodesResponse {
                nodes: vec![NodeInfo::default(); end - after],
                next_page_token: if end < 250 {
                    end.to_string()
                } else {
                    String::new()
                },
                counts: None,
            }))
        };
        let request = ListNodesRequest::default();
        let all = paging::all(&api, page, &request, limit).await;
        all.map(|it| it.nodes.len())
    };
    assert_eq!(fetch(None).await.unwrap(), 250);
    assert_eq!(fetch(Some(150)).await.unwrap(), 150);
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
    let events = [
        Ok(first),
        Ok(event(&cluster.nodes[2..], &[])),
        Ok(event(&[lost], &["cp1"])),
    ];
    let drawn = async |format| {
        let (streams, [out, _]) = cli.streams("");
        let events = tokio_stream::iter(events.clone());
        draw(&streams, format, events, &mut true).await.unwrap_err();
        out.text()
    };
    let out = drawn(Format::Table).await;
    // The name and the agent state of each node, frame by frame. The first two events make one frame.
    let frames = out.split("prod  kubeadm").skip(1).map(|frame| {
        let table = frame.split("\n  etcd").next().unwrap();
        let rows = table.lines().filter(|line| line.starts_with("  cp"));
        let nodes = rows.map(|row| (&row[2..5], row.contains(" connected ")));
        nodes.collect::<Vec<_>>()
    });
    let full = vec![("cp1", true), ("cp2", true), ("cp3", true)];
    let changed = vec![("cp2", false), ("cp3", true)];
    assert_eq!(frames.collect::<Vec<_>>(), [full, changed]);

    let json = drawn(Format::Json).await;
    assert_contains(json.lines().nth(2).unwrap(), r#""gone":["cp1"]"#);
}

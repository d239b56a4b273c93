//! Tests which nodes are checked as voters, whether or not their join has finished.

use crate::agents::{AgentState, AgentStates};
use crate::probes::nodes::voters;
use crate::testing::World;
use crate::tests::{apply, check_lines, edit_node, file, sleep_ms, sleep_secs, unformed};
use quorate_proto::v1::{EtcdMember, EtcdView};

fn member(url: &str, learner: bool) -> EtcdMember {
    EtcdMember {
        peer_urls: vec![url.to_owned()],
        learner,
        ..EtcdMember::default()
    }
}

fn agent(name: &str, connected: bool, applied: u64, members: &[EtcdMember]) -> AgentState {
    let etcd = EtcdView {
        applied_index: applied,
        members: members.to_vec(),
        ..EtcdView::default()
    };
    AgentState {
        name: name.to_owned(),
        connected,
        ..AgentState::reporting(|report| report.etcd = Some(etcd))
    }
}

/// None of these member lists is linearizable.
#[test]
fn voters_come_from_the_newest_member_list() {
    let before = [member("u1", false), member("u2", true)];
    let after = [member("u1", false), member("u2", false), member("u3", true)];
    type Row<'a> = (&'a str, Vec<AgentState>, &'a [&'a str]);
    let table: [Row; 4] = [
        (
            "no member list is reported",
            vec![agent("n1", true, 9, &[])],
            &[],
        ),
        (
            "a learner has no vote",
            vec![agent("n1", true, 5, &before)],
            &["u1"],
        ),
        (
            "one lags behind, and another's etcd is down",
            vec![
                agent("n1", true, 5, &before),
                agent("n2", true, 7, &after),
                agent("n3", true, 9, &[]),
            ],
            &["u1", "u2"],
        ),
        (
            "the list of a disconnected agent is ignored",
            vec![agent("n1", true, 5, &before), agent("n2", false, 7, &after)],
            &["u1"],
        ),
    ];
    for (name, agents, expected) in table {
        let agents: AgentStates = agents
            .into_iter()
            .map(|agent| (agent.name.clone(), agent))
            .collect();
        let seen: Vec<String> = voters(&agents).into_iter().collect();
        assert_eq!(seen, expected, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_an_unfinished_join_is_checked_as_a_voter() {
    let (world, _, engine) = unformed(&["n1", "n2", "lb"]);
    edit_node(&world, "n2", |it| it.refuses = Some("finish-member"));
    apply(&engine, file(2, true)).await.expect("applied");
    while crate::tests::voters(&world) != ["n1", "n2"] {
        sleep_ms(100).await;
    }
    // Wait until every node has reported the promotion and the order has been refused.
    sleep_secs(5).await;
    assert_eq!(world.state().nodes["n2"].markers.finished, "");
    let lines = check_lines(&engine).await.into_iter();
    let as_voters = lines.filter(|line| {
        let finding = line.finding.as_ref();
        finding.is_some_and(|finding| finding.name == World::VOTER)
    });
    let nodes: Vec<String> = as_voters.map(|line| line.node).collect();
    assert_eq!(nodes, ["n1", "n2"]);
}

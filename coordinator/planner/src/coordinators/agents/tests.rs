use super::*;
use crate::coordinators::next;

/// The agents whose names begin with `n` are servers of one cluster.
fn facts(names: &str) -> CoordinatorFacts {
    let agent = |name: &str| OldAgent {
        node: name.to_owned(),
        server_of: name.starts_with('n').then(|| "prod".to_owned()),
        reports: true,
        has_package: true,
        is_proven: true,
        ..OldAgent::default()
    };
    CoordinatorFacts {
        own: "leader".to_owned(),
        has_settled: true,
        old_agents: names.split(' ').map(agent).collect(),
        ..CoordinatorFacts::default()
    }
}

fn asked(names: &str, batch_size: usize) -> CoordinatorFacts {
    let mut facts = facts(names);
    let release = Release::default();
    facts.request = Some(Request::UpgradeAgents {
        release,
        batch_size,
    });
    facts
        .old_agents
        .iter_mut()
        .for_each(|it| it.is_asked = true);
    facts
}

fn upgraded(facts: &CoordinatorFacts) -> String {
    Vec::from_iter(steps(facts).iter().filter_map(CoordinatorStep::node)).join(" ")
}

#[test]
fn a_worker_proves_the_package_alone() {
    let mut facts = facts("n1 w1 w2");
    facts
        .old_agents
        .iter_mut()
        .for_each(|it| it.is_proven = false);
    assert_eq!(upgraded(&facts), "w1");
    facts.old_agents.truncate(2);
    (facts.old_agents[1].reports, facts.has_settled) = (false, false);
    assert_eq!(upgraded(&facts), "", "w1 may be looking for a new leader");
    facts.has_settled = true;
    assert_eq!(upgraded(&facts), "n1");
}

#[test]
fn a_batch_has_one_server_of_a_cluster() {
    assert_eq!(upgraded(&facts("w1 w2 w3 w4 w5 n1 n2")), "n1 w1 w2 w3 w4");
    assert_eq!(upgraded(&asked("w1 w2 n1 n2", 2)), "n1 w1");
    let nodes = facts("n1 n2 w1 w2").old_agents.into_iter();
    let planned = batches(nodes.map(|it| (it.node, it.server_of)).collect(), 2);
    assert_eq!(planned, [&["w1"][..], &["n1", "w2"], &["n2"]]);
}

#[test]
fn an_agent_that_is_not_back_halts_the_others() {
    let mut facts = facts("w1 w2");
    facts.old_agents[0].is_begun = true;
    assert_eq!(upgraded(&facts), "w1");
    facts.old_agents[0].reports = false;
    assert_eq!(upgraded(&facts), "");
    let halted = ("w2", AgentWait::Halted("w1".to_owned()));
    assert_eq!(waits(&facts).last(), Some(halted));
}

#[test]
fn one_lost_worker_halts_nothing_but_a_second_or_a_server_does() {
    for (lost, expected) in [("w1", "n1 w2 w3"), ("w1 w2", ""), ("n1", "")] {
        let mut facts = facts("n1 w1 w2 w3");
        for agent in facts
            .old_agents
            .iter_mut()
            .filter(|it| lost.contains(&it.node))
        {
            (agent.is_begun, agent.reports, agent.silent_ms) = (true, false, LOST_AFTER_MS);
        }
        assert_eq!(upgraded(&facts), expected, "{lost}");
    }
}

#[test]
fn an_agent_finishes_its_order_while_the_others_go_on() {
    let mut facts = facts("n1 n2 w1");
    facts.old_agents[0].is_busy = true;
    assert_eq!(upgraded(&facts), "n2 w1");
}

#[test]
fn a_failed_installation_or_a_missing_package_holds_up_no_other() {
    let mut facts = facts("w1 w2 w3");
    facts.old_agents[0].is_begun = true;
    facts.old_agents[0].failure = Some(Problem::default());
    facts.old_agents[1].has_package = false;
    assert_eq!(upgraded(&facts), "w1 w3");
    assert_eq!(waits(&facts).nth(1), Some(("w2", AgentWait::Package)));
}

#[test]
fn no_agent_goes_before_the_leader_or_before_its_own_coordinator() {
    let mut facts = facts("n1 w1");
    facts.old_coordinators = vec!["n1".to_owned()];
    assert_eq!(upgraded(&facts), "w1");
    facts.old_coordinators.push(facts.own.clone());
    assert_eq!(upgraded(&facts), "");
}

#[test]
fn it_runs_without_an_operation_and_beside_one() {
    let mut facts = facts("w1");
    for request in [None, Some(Request::RotateCa)] {
        facts.request = request;
        let steps = next(&facts).steps;
        let step = steps.iter().find(|step| step.node() == Some("w1"));
        assert!(step.is_some_and(CoordinatorStep::is_background));
    }
}

#[test]
fn an_operation_awaits_an_absent_agent_last() {
    let mut facts = asked("w1 w2", 1);
    facts.old_agents[0].reports = false;
    let awaited = CoordinatorStep::AwaitAgent("w1".to_owned());
    assert!(!next(&facts).steps.contains(&awaited));
    facts.old_agents.pop();
    assert_eq!(next(&facts).steps, [awaited]);
    facts.old_agents.pop();
    assert!(next(&facts).is_done);
}

//! Configures and drains Nodes.

use crate::support::client::{BUDGETS, DEPLOYMENTS, NODES, PODS, name_of};
use crate::support::cluster::Cluster;
use crate::support::kubelet::Behavior;
use crate::support::objects::{budget, deployment};
use crate::support::wait_until;
use anyhow::Result;
use quorate_agent::kubernetes::evictions;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, ConfigureNode, DrainNode, NodeConfig, Severity, Taint};
use serde_json::json;

fn configure(target: NodeConfig) -> Action {
    Action::ConfigureNode(ConfigureNode {
        target: Some(NodeConfig {
            name: "n1".to_owned(),
            ..target
        }),
        ..ConfigureNode::default()
    })
}

fn drain(within_seconds: u32) -> Action {
    Action::DrainNode(DrainNode {
        name: "n1".to_owned(),
        within_seconds,
        temporary: true,
        ..DrainNode::default()
    })
}

#[test]
fn only_quorates_own_labels_and_taints_are_removed() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let nodes = cluster.api.all(NODES);
    cluster.add_node("n1")?;
    let foreign_taint =
        json!({"key": "foreign", "effect": "NoExecute", "timeAdded": "2020-01-01T00:00:00Z"});
    let foreign =
        json!({"metadata": {"labels": {"foreign": "a"}}, "spec": {"taints": [foreign_taint]}});
    nodes.patch("n1", &foreign)?;

    cluster.agent.run(configure(NodeConfig {
        labels: [("disk".to_owned(), "ssd".to_owned())].into(),
        taints: vec![Taint {
            key: "dedicated".to_owned(),
            value: String::new(),
            effect: "NoSchedule".to_owned(),
        }],
        ..NodeConfig::default()
    }))?;
    let node = nodes.get("n1")?;
    let own_taint = json!({"key": "dedicated", "effect": "NoSchedule"});
    assert_eq!(
        node["metadata"]["labels"],
        json!({"foreign": "a", "disk": "ssd"})
    );
    assert_eq!(node["spec"]["taints"], json!([foreign_taint, own_taint]));

    cluster.agent.run(configure(NodeConfig::default()))?;
    let node = nodes.get("n1")?;
    assert_eq!(node["metadata"]["labels"], foreign["metadata"]["labels"]);
    assert_eq!(node["spec"], foreign["spec"]);
    Ok(())
}

#[test]
fn a_drain_names_the_budget_that_blocks_it_and_succeeds_once_that_allows_it() -> Result<()> {
    let cluster = Cluster::start()?;
    let pods = cluster.api.within("default", PODS);
    let budgets = cluster.api.within("default", BUDGETS);
    let is_cordoned =
        || anyhow::Ok(cluster.api.all(NODES).get("n1")?["spec"]["unschedulable"] == true);
    let deployments = cluster.api.within("default", DEPLOYMENTS);
    deployments.create(&deployment("web", Behavior::Serves))?;
    budgets.create(&budget("web", 1))?;
    wait_until("a healthy pod", || {
        Ok(budgets.get("web")?["status"]["currentHealthy"] == 1)
    })?;
    let protected = name_of(&pods.list()?[0]).to_owned();
    cluster.add_node("n2")?;

    let drained = ["n1".to_owned()];
    let findings = cluster
        .api
        .call(async |api| evictions::check(api, &drained).await)?;
    let severities = Vec::from_iter(findings.iter().map(|finding| finding.severity()));
    assert_eq!(severities, [Severity::Warning, Severity::Ok]);

    let problem = cluster.agent.fail(drain(2))?;
    assert_eq!(problem.code, Code::DrainBlocked, "{problem}");
    let cause = format!("pod default/{protected} is protected by PodDisruptionBudget default/web");
    assert_eq!(problem.cause, cause);
    assert!(pods.has(&protected)?);
    assert!(!is_cordoned()?);

    budgets.patch("web", &json!({"spec": {"minAvailable": 0}}))?;
    wait_until("the relaxed budget", || {
        Ok(budgets.get("web")?["status"]["disruptionsAllowed"] == 1)
    })?;
    cluster.agent.run(drain(30))?;
    assert!(!pods.has(&protected)?);
    assert!(is_cordoned()?);
    Ok(())
}

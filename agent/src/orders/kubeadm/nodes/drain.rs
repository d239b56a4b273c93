//! Drains a node with `kubectl drain`, which cordons it and evicts its pods, so disruption budgets are respected.

use crate::context::{Context, Done, Outcome};
use crate::kube::api::Api;
use crate::kube::kubectl::kubectl;
use crate::kube::objects::{self, nodes};
use crate::kubeadm::command::report_line;
use crate::kubeadm::ownership;
use quorate_proto::v1::{DrainNode, Problem};
use std::time::Duration;

/// Added to kubectl's own timeout, so that it can print its reasons before it is killed.
const MARGIN: Duration = Duration::from_secs(15);
/// Uncordoning is a single write.
const UNCORDON_TIMEOUT: Duration = Duration::from_secs(15);
/// An unreachable kubelet never confirms that a pod has stopped. One second after its grace period, the pod is left to the reset.
const WITHOUT_KUBELET: &str = "--skip-wait-for-delete-timeout=1";
/// How many lines of kubectl's output to quote. They name the pods that were not evicted.
const REASON_LINES: usize = 6;

pub async fn run(context: &Context, order: &DrainNode) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let Some(node) = api.get(&nodes::node_path(&order.name)).await? else {
        context.say(format!("node {} not found", order.name));
        return Ok(Outcome::done());
    };
    let within = Duration::from_secs(order.within_seconds.into());
    let say = |line: &str| report_line(context, line);
    let drained = kubectl(&context.paths)?
        .args(arguments(order))
        .args((!objects::is_ready(&node)).then_some(WITHOUT_KUBELET))
        .timeout((within + MARGIN).min(context.time_left()))
        .on_line(&say)
        .run()
        .await;
    let problem = match drained {
        Ok(output) if output.success() => return Ok(Outcome::done()),
        Ok(output) => blocked(order, &output.tail(REASON_LINES).join(" | ")),
        Err(problem) => problem,
    };
    // The node stays in the cluster, so make it schedulable again.
    let uncordon = kubectl(&context.paths)?
        .args(["uncordon", &order.name])
        .timeout(UNCORDON_TIMEOUT);
    if let Err(other) = uncordon.ok().await {
        context.say(format!("cannot uncordon {}: {other}", order.name));
    }
    Err(problem)
}

/// Unmanaged pods and emptyDir volumes would block the drain forever, and are lost with the node anyway.
fn arguments(order: &DrainNode) -> [String; 6] {
    [
        "drain".to_owned(),
        order.name.clone(),
        "--ignore-daemonsets".to_owned(),
        "--delete-emptydir-data".to_owned(),
        "--force".to_owned(),
        format!("--timeout={}s", order.within_seconds),
    ]
}

fn blocked(order: &DrainNode, said: &str) -> Problem {
    Problem::new(
        "drain-blocked",
        format!(
            "node {} was not drained within {} s; it is schedulable again",
            order.name, order.within_seconds
        ),
    )
    .at(&order.name)
    .because(said)
    .next("check the PodDisruptionBudgets with `kubectl get pdb -A`, then remove the node again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_within_the_limit_and_never_forces_past_a_budget() {
        let order = DrainNode {
            name: "w1".into(),
            within_seconds: 300,
        };
        let arguments = arguments(&order);
        assert_eq!(arguments[..2], ["drain", "w1"]);
        assert!(arguments.contains(&"--timeout=300s".to_owned()));
        assert!(!arguments.iter().any(|it| it.contains("disable-eviction")));
        let said = "Cannot evict pod as it would violate the pod's disruption budget.";
        assert_eq!(blocked(&order, said).cause, said);
    }
}

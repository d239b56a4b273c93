//! Cordons a node and evicts its pods, so disruption budgets are respected. `kubectl drain` evicts them, unless only some have to go.

use super::cordon::{self, Change, Purpose};
use super::{budgets, evicted, restart};
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::command::report_line;
use crate::kubeadm::ownership;
use crate::kubernetes::evictions;
use crate::kubernetes::kubectl::kubectl;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use quorate_proto::v1::{Code, DrainNode, Problem};
use std::time::Duration;

/// Added to kubectl's own timeout, so that it can print its reasons before it is killed.
const MARGIN: Duration = Duration::from_secs(15);
/// An unreachable kubelet never confirms that a pod has stopped. One second after its grace period, the pod is left to the reset.
const WITHOUT_KUBELET: &str = "--skip-wait-for-delete-timeout=1";
/// How many lines of kubectl's output to quote. They name the pods that were not evicted.
const REASON_LINES: usize = 6;

pub async fn run(context: &Context, order: &DrainNode) -> Done {
    ownership::require(context)?;
    let client = &client::admin(&context.paths)?;
    let is_rollout = order.ready_seconds > 0;
    // What allowed the drain may no longer hold after a wait.
    if is_rollout && evicted::wait(context, client, order.ready_seconds).await? {
        let what = "the drain has waited for evicted pods, and is decided again";
        return Err(Problem::new(Code::DrainPostponed, what).at(&order.name));
    }
    let Some(node) = Api::<Node>::all(client.clone()).find(&order.name).await? else {
        context.say(format!("node {} not found", order.name));
        return Ok(Outcome::done());
    };
    let purpose = match order.temporary {
        true if order.requested => Purpose::Requested,
        true => Purpose::Temporary,
        false => Purpose::Removal,
    };
    cordon::apply(client, &order.name, Change::Cordon(purpose)).await?;
    if is_rollout && let Err(problem) = evicted::record(client, &order.name).await {
        context.warn(format!(
            "the next drain will not wait for these pods: {problem}"
        ));
    }
    let evict = async {
        match order.before_unix {
            0 => evict_all(context, client, order, node.is_ready()).await,
            _ => restart::drain(context, client, order).await,
        }
    };
    let drained = budgets::report_during(context, client, &order.name, evict).await;
    // The node stays in the cluster, so make it schedulable again.
    if drained.is_err()
        && let Err(other) = cordon::apply(client, &order.name, Change::Undo(purpose)).await
    {
        context.say(format!("cannot uncordon {}: {other}", order.name));
    }
    drained.map(|()| Outcome::done())
}

async fn evict_all(
    context: &Context,
    client: &Client,
    order: &DrainNode,
    ready: bool,
) -> Result<(), Problem> {
    let mut drained = drain(context, order, arguments(order), ready).await;
    if order.force && drained.is_err() {
        context.say("deleting the remaining pods in spite of their disruption budgets");
        let mut arguments = arguments(order);
        arguments.push("--disable-eviction".to_owned());
        drained = drain(context, order, arguments, ready).await;
    }
    let Err(mut problem) = drained else {
        return Ok(());
    };
    if let (Ok(pods), Ok(all_budgets)) = (
        pods::of_node(client, &order.name).await,
        all_of::<PodDisruptionBudget>(client).await,
    ) {
        // After a timeout, kubectl's own words name no budget. They stay in the step's log.
        let causes = budgets::protected(&pods, &all_budgets);
        if !causes.is_empty() && is_timeout(&problem.cause) {
            problem.cause = causes.join("; ");
        }
        let unmanaged = Vec::from_iter(evictions::without_controller(&pods));
        if let Some(refused) =
            evictions::unmanaged_pods(&unmanaged).filter(|_| !deletes_unmanaged(order))
        {
            (problem.cause, problem.next) = (refused.what, refused.next);
        }
    }
    Err(problem)
}

async fn drain(
    context: &Context,
    order: &DrainNode,
    arguments: Vec<String>,
    ready: bool,
) -> Result<(), Problem> {
    let within = Duration::from_secs(order.within_seconds.into());
    let say = |line: &str| report_line(context, line);
    let output = kubectl(&context.paths)?
        .args(arguments)
        .args((!ready).then_some(WITHOUT_KUBELET))
        .timeout((within + MARGIN).min(context.time_left()))
        .on_line(&say)
        .run()
        .await?;
    match output.success() {
        true => Ok(()),
        false => Err(blocked(order, &output.tail(REASON_LINES).join(" | "))),
    }
}

/// Pods without a controller are lost with a node that is removed. On a node that returns, kubectl names them and evicts nothing.
fn deletes_unmanaged(order: &DrainNode) -> bool {
    order.force || !order.temporary
}

fn arguments(order: &DrainNode) -> Vec<String> {
    let mut arguments = vec![
        "drain".to_owned(),
        order.name.clone(),
        "--ignore-daemonsets".to_owned(),
        "--delete-emptydir-data".to_owned(),
        format!("--timeout={}s", order.within_seconds),
    ];
    if deletes_unmanaged(order) {
        arguments.push("--force".to_owned());
    }
    arguments
}

fn is_timeout(said: &str) -> bool {
    said.contains("timeout reached") || said.contains("deadline exceeded")
}

fn blocked(order: &DrainNode, said: &str) -> Problem {
    let what = match is_timeout(said) {
        true => format!(
            "node {} was not drained within {} s",
            order.name, order.within_seconds
        ),
        false => format!("node {} cannot be drained", order.name),
    };
    Problem::new(Code::DrainBlocked, what)
        .at(&order.name)
        .because(said)
        .next(match order.temporary {
            true => "check the pods and their budgets with `kubectl get pdb -A`; raise rollout.drainTimeout to wait longer, or set rollout.forceDrain to delete the pods",
            false => "check the PodDisruptionBudgets with `kubectl get pdb -A`, then repeat the removal or replacement",
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_drain_deletes_pods_without_a_controller_only_if_forced() {
        for (temporary, force, deletes) in [
            (true, false, false),
            (true, true, true),
            (false, false, true),
        ] {
            let order = DrainNode {
                temporary,
                force,
                ..DrainNode::default()
            };
            assert_eq!(arguments(&order).contains(&"--force".to_owned()), deletes);
        }
    }

    #[test]
    fn evicts_within_the_limit_and_never_forces_past_a_budget() {
        let order = DrainNode {
            name: "w1".into(),
            within_seconds: 300,
            ..DrainNode::default()
        };
        let arguments = arguments(&order);
        assert_eq!(arguments[..2], ["drain", "w1"]);
        assert!(arguments.contains(&"--timeout=300s".to_owned()));
        assert!(!arguments.iter().any(|it| it.contains("disable-eviction")));
        let said = "Cannot evict pod as it would violate the pod's disruption budget.";
        assert_eq!(blocked(&order, said).cause, said);
    }
}

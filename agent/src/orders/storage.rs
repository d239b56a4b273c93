//! Checks whether replicated storage can tolerate stopping a node, using the operator's command or Ceph's tools in Rook's toolbox.
//! Commands are run from argument lists, without a shell.

mod check;
pub mod tidy;

use crate::ceph::state::State;
use crate::ceph::toolbox::Rook;
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::clock::now_ms;
use crate::host::tool::Tool;
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use quorate_proto::v1::check_storage::By;
use quorate_proto::v1::{CheckStorage, Code, Problem};
use std::time::Duration;

/// One call of the toolbox runs six commands.
const MIN_CEPH_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(context: &Context, order: &CheckStorage) -> Done {
    let within = Duration::from_secs(order.within_seconds.into()).min(context.time_left());
    match &order.by {
        Some(By::Command(command)) => run_check(order, &command.words, within).await?,
        Some(By::RookNamespace(namespace)) => {
            let toolbox = Rook {
                paths: &context.paths,
                namespace,
                within: within.max(MIN_CEPH_TIMEOUT),
            };
            let uids = nodes::uids(&client::admin(&context.paths)?).await?;
            let request = check::Request {
                toolbox: &toolbox,
                state: &State::read(&toolbox).await?,
                node: &order.node,
                node_uid: uids.get(&order.node).map_or("", String::as_str),
                purpose: order.purpose(),
                now_ms: now_ms(),
            };
            check::run(&request).await?;
        }
        None => {
            return Err(malformed("the order specifies no storage check"));
        }
    }
    Ok(Outcome::done())
}

/// The command finds the node's name in `QUORATE_NODE`. An empty name means that the whole cluster will stop.
async fn run_check(
    order: &CheckStorage,
    words: &[String],
    within: Duration,
) -> Result<(), Problem> {
    let Some((program, arguments)) = words.split_first() else {
        return Err(Problem::new(
            Code::OrderMalformed,
            "the storage check command is empty",
        ));
    };
    let output = Tool::new(program)
        .args(arguments)
        .env("QUORATE_NODE", &order.node)
        .timeout(within)
        .run()
        .await?;
    match output.success() {
        true => Ok(()),
        false => {
            Err(Problem::new(Code::StorageUnhealthy, output.describe_exit()).at(program.clone()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::strings;

    fn order(node: &str) -> CheckStorage {
        CheckStorage {
            node: node.to_owned(),
            ..CheckStorage::default()
        }
    }

    #[tokio::test]
    async fn the_exit_code_is_the_result_and_the_output_is_the_reason() {
        let within = Duration::from_secs(10);
        let line = strings(&["/usr/bin/test", "1", "=", "1"]);
        let yes = run_check(&order("n3"), &line, within).await;
        assert_eq!(yes.map_err(|it| it.code), Ok(()));
        let script = r#"echo "$QUORATE_NODE: $0"; exit 7"#;
        // An argument is passed on without being split or interpreted.
        let line = strings(&["/bin/sh", "-c", script, "2 of 3; rm -rf"]);
        let problem = run_check(&order("n3"), &line, within)
            .await
            .expect_err("a no");
        assert_eq!(problem.code, Code::StorageUnhealthy);
        assert_eq!(
            problem.what,
            "the command exited with code 7: n3: 2 of 3; rm -rf"
        );
        let missing = run_check(&order("n3"), &strings(&["/nonexistent/ceph"]), within).await;
        assert_ne!(missing.expect_err("no answer").code, Code::StorageUnhealthy);
        let slow = strings(&["/bin/sleep", "30"]);
        let late = run_check(&order("n3"), &slow, Duration::from_millis(200)).await;
        assert_ne!(late.expect_err("no answer").code, Code::StorageUnhealthy);
    }
}

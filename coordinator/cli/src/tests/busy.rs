//! Commands that wait while another operation is running.

use super::harness::*;
use crate::args::ChangeArgs;
use crate::commands::change::Change;
use crate::connect::Api;
use quorate_proto::v1::{Code, Problem};

const DRILL: &str = "drill control-plane n3 --for 10s --accept-downtime";
const APPLY: &str = "apply -f @c.yaml";
const ROTATE: &str = "endpoint rotate 10.0.0.99 --soak 0s";

async fn formed() -> Harness {
    let cli = Harness::formed(direct_file()).await;
    cli.write("c.yaml", &(direct_file() + "snapshots: {every: never}\n"));
    cli
}

#[tokio::test]
async fn waits_for_the_running_operation() {
    let cli = formed().await;
    let others = [
        "endpoint repair",
        "certificates renew",
        "certificates set-names --add a",
    ];
    for line in [APPLY, ROTATE].into_iter().chain(others) {
        let id = cli.start(DRILL).await;
        let output = cli.run(5, &format!("{line} --yes --no-wait")).await;
        assert_eq!(output.out, "");
        assert!(!output.err.contains("waiting for operation"), "{output:?}");
        let output = cli.run(5, &format!("{line} --yes --timeout 1s")).await;
        output.err_has("stopped waiting");
        let output = cli.run(0, &format!("{line} --yes --progress json")).await;
        output.err_has(&format!("waiting for operation {id} (drill of c)\n"));
        assert!(!output.out.contains(&id), "prints only its own events");
    }
}

#[tokio::test]
async fn after_losing_a_race_it_replans_only_with_yes() {
    let cli = formed().await;
    cli.start(DRILL).await;
    let (streams, _) = cli.streams("");
    let api = Api::open(&streams, cli.context.clone()).await.unwrap();
    let busy = Err(Problem::new(Code::RefusedBusy, "busy").at("c").into());
    for yes in [false, true] {
        let args = ChangeArgs {
            yes,
            ..ChangeArgs::default()
        };
        let mut change = Change::new(&api, args);
        // It waits for the drill. Then no operation is running, and it tries only once more.
        assert_eq!(change.should_replan(&busy).await.unwrap(), yes);
        assert_eq!(change.should_replan(&busy).await.unwrap(), yes);
        assert!(!change.should_replan(&busy).await.unwrap());
    }
}

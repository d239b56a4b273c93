//! These tests leave out the purge of this machine's coordinator, which only a host test may run.

use super::harness::*;
use crate::args::UninstallArgs;
use crate::commands::uninstall::remove_from_machines;
use crate::connect::Api;
use crate::exit::Exit;
use quorate_proto::v1::{InstalledMachine, MachineState};

const ASKS: UninstallArgs = UninstallArgs {
    dry_run: false,
    keep_data: false,
    delete_data: false,
    yes: false,
};

/// Returns the machines or the exit code, and all that was printed.
async fn uninstall(
    cli: &Harness,
    args: UninstallArgs,
    input: &'static str,
) -> (Result<Vec<InstalledMachine>, Exit>, String) {
    let (streams, [out, err]) = cli.streams(input);
    let api = Api::open(&streams, cli.context.clone()).await.unwrap();
    let purges = async {
        loop {
            for name in recipients(&cli.world, "purge-agent") {
                set_alive(&cli.world, &[&name], false);
            }
            sleep_ms(100).await;
        }
    };
    let result = tokio::select! {
        result = Box::pin(remove_from_machines(&api, None, args)) => result,
        never = purges => never,
    };
    let machines = result.map(|removed| removed.map(|it| it.0.machines).unwrap_or_default());
    (
        machines.map_err(|failure| failure.exit),
        out.text() + &err.text(),
    )
}

#[tokio::test]
async fn nothing_changes_without_both_answers() {
    let cli = Harness::formed(file(1, false)).await;
    let dry_run = UninstallArgs {
        dry_run: true,
        ..ASKS
    };
    let (result, text) = uninstall(&cli, dry_run, "").await;
    assert_eq!(result, Ok(Vec::new()));
    assert_contains(&text, "n1: its part of the cluster, its agent");
    for (input, exit) in [
        ("", Exit::Usage),
        ("y\nc\n", Exit::Failure),
        ("delete\nother\n", Exit::Failure),
    ] {
        assert_eq!(uninstall(&cli, ASKS, input).await.0, Err(exit), "{input}");
    }
    cli.assert_nothing_started().await;
    assert_eq!(count_orders(&cli.world, "uninstall"), 0);
}

#[tokio::test]
async fn a_machine_that_is_down_is_named_and_a_second_run_removes_it() {
    let cli = Harness::formed(file(3, false)).await;
    power_off(&cli.world, &["n3"]).await;
    let (result, text) = uninstall(&cli, ASKS, "keep\nc\n").await;
    assert_contains(&text, "n3 is down");
    assert_contains(&text, "sudo quorate-agent uninstall --cluster");
    for machine in result.expect(&text) {
        assert_eq!(
            machine.state() == MachineState::Removed,
            machine.name != "n3"
        );
    }
    assert_eq!(count_orders(&cli.world, "reset"), 2);
    assert_eq!(count_orders(&cli.world, "uninstall"), 4);

    set_alive(&cli.world, &["n3"], true);
    reconnect(&cli.world, &["n3"]).await;
    let (result, text) = uninstall(&cli, ASKS, "keep\nc\n").await;
    assert_contains(&text, "n1: already removed");
    assert_contains(&text, "n3: its part of the cluster");
    for machine in result.expect(&text) {
        assert_eq!(machine.state(), MachineState::Removed);
    }
    assert_eq!(count_orders(&cli.world, "uninstall"), 5);
}

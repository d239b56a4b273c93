//! Operations on machines that have coordinators.

use super::*;
use crate::shared::CoordinatorsStatus;
use quorate_planner::model::{CoordinatorQuorum, NodeName};
use quorate_proto::v1::{MaintenanceAction, RemovalRequest};

fn report(engine: &Engine, machines: &[&str], up: &[&str]) {
    let set = |names| owned(names).into_iter().map(NodeName).collect();
    let facts = CoordinatorQuorum {
        machines: set(machines),
        up: set(up),
        voters: machines.len(),
    };
    engine.report_coordinators(CoordinatorsStatus {
        facts,
        notices: Vec::new(),
    });
}

#[tokio::test(start_paused = true)]
async fn a_reboot_keeps_the_quorum_of_the_coordinators() {
    let (world, _, engine) = bootstrap(World::new(&THREE), file(3, false)).await;
    let reboot = || maintenance_of(MaintenanceAction::Reboot, &["n2", "n3"]);
    report(&engine, &THREE, &["n1", "n3"]);
    assert_code(
        engine.maintain_nodes(WHO, reboot()).await,
        "refused-quorum-loss",
    );

    report(&engine, &THREE, &THREE);
    let started = accepted(engine.maintain_nodes(WHO, reboot())).await;
    report(&engine, &THREE, &["n1", "n3"]);
    sleep_secs(120).await;
    assert_eq!(
        recipients(&world, "reboot"),
        ["n2"],
        "its coordinator is not back"
    );
    assert_contains(&wait_reasons(&engine).await, "without n3, the coordinators");
    report(&engine, &THREE, &THREE);
    done(&engine, &started.operation).await;
}

#[tokio::test(start_paused = true)]
async fn a_removal_names_the_coordinator_and_spares_the_last() {
    let (_world, _, engine) = bootstrap(World::new(&THREE), file(3, false)).await;
    report(&engine, &["n3"], &["n3"]);
    let last = refused_removal(&engine, removal("n3")).await;
    assert_eq!(last.code, "refused-coordinators");
    report(&engine, &THREE, &["n1", "n3"]);
    let needed = refused_removal(&engine, removal("n3")).await;
    assert_eq!(needed.code, "refused-quorum-loss");

    report(&engine, &["n1", "n3"], &["n1", "n3"]);
    let plan = accepted(engine.plan_removal(WHO, removal("n3"))).await;
    assert!(plan.removes_coordinator);
    assert_contains(
        &plan.warnings.concat(),
        "n3 stops being a coordinator, which leaves n1",
    );
    remove(&engine, removal("n3")).await;
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_takes_over_the_coordinator_counts_among_those_left() {
    let world = World::new(&["n1", "n2", "n3", "n4"]);
    let (_world, _, engine) = bootstrap(world, file(3, false)).await;
    report(&engine, &THREE, &THREE);
    for (moves_coordinator, successor, expected) in [
        (false, "n4", "leaves n1, n2, with no failure to spare; keep"),
        (true, "n4", "leaves n1, n2, n4; keep"),
        (true, "n3", "n3 takes over the role afterwards"),
    ] {
        let request = RemovalRequest {
            moves_coordinator,
            ..replace_with("n3", successor)
        };
        let plan = engine.plan_removal(WHO, request).await.expect("a plan");
        let warnings = plan.warnings.concat();
        assert_contains(&warnings, expected);
        assert_eq!(warnings.contains("--move-coordinator"), !moves_coordinator);
    }
}

//! Tests that a renewal or repair does not block later operations when it fails or waits for a lost machine.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_failed_renewal_or_repair_does_not_block_the_next_operation() {
    let (world, _store, engine) = formed().await;
    let refused = ["renew-certificates", "set-serving-names"];
    world.state().refused.extend(refused);
    let renewal = renew(&engine).await.expect("begun");
    let problem = ends(&engine, &renewal, "failed").await;
    assert!(problem.next.contains("then retry"), "{problem}");
    let name = set_names(&["api.example"], &[]);
    let names = engine.set_names(WHO, name).await;
    let names = names
        .expect("the failed renewal does not block it")
        .operation;
    ends(&engine, &names, "failed").await;
    world.state().refused.clear();
    let renewal = renew(&engine)
        .await
        .expect("the failed repair does not block it");
    done(&engine, &renewal).await;
}

#[tokio::test(start_paused = true)]
async fn automatic_renewal_backs_off_after_a_failure() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("renew-certificates");
    let almost_a_year = 364 * 24 * 3600;
    edit_node(&world, "n2", |it| it.issued_unix -= almost_a_year);
    let begun = async || {
        let kinds = list_operations(&engine).await.into_iter().map(|it| it.kind);
        kinds.filter(|it| it == "certificates-renew").count()
    };
    sleep_secs(50 * 60).await;
    assert_eq!(begun().await, 1);
    world.state().refused.clear();
    sleep_secs(15 * 60).await;
    assert_eq!(begun().await, 2);
    assert_eq!(renewals(&world), ["n2"]);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_dead_machine_ends_at_the_progress_deadline() {
    let (world, _store, engine) = formed().await;
    power_off(&world, &["n3"]).await;
    let renewal = renew(&engine).await.expect("begun");

    sleep_secs(9 * 60).await;
    let early = engine.remove_node(WHO, dead(removal("n3"))).await;
    assert_eq!(early.expect_err("it may come back").code, "refused-busy");
    sleep_secs(90).await;
    let problem = ends(&engine, &renewal, "failed").await;
    assert!(problem.cause.contains("n3: its agent"), "{problem}");
    remove(&engine, dead(removal("n3"))).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

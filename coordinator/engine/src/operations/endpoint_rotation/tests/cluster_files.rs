//! Tests cluster files that are submitted during a rotation.

use super::*;

async fn refusals(engine: &Engine, file: String) -> Vec<String> {
    let plan = plan_file(engine, file).await;
    plan.refusals.into_iter().map(|it| it.code).collect()
}

/// Waiting helps only if `refused-busy` is the sole refusal, so the other one must not be hidden.
#[tokio::test(start_paused = true)]
async fn a_file_with_the_old_address_is_refused_immediately() {
    let (_world, _store, engine) = formed().await;
    let moved = file().replace(&format!("endpoint: {OLD}"), &format!("endpoint: {NEW}"));
    let operation = rotate(&engine, 5).await;
    for stage in ["accept", "soak"] {
        until_stage(&engine, stage).await;
        let right = refusals(&engine, moved.clone()).await;
        assert_eq!(right, ["refused-busy"], "{stage}");
        let wrong = refusals(&engine, file()).await;
        assert_eq!(wrong, ["refused-busy", "refused-change"], "{stage}");
    }
    end(&engine, &operation).await;
    let afterwards = refusals(&engine, moved).await;
    assert!(afterwards.is_empty(), "{afterwards:?}");
}

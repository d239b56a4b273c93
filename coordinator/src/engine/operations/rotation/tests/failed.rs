//! Renewals and repairs that fail, or wait for a machine that is gone: neither stands in the way of what is asked for next.

use super::*;
use crate::engine::tests::{ends, voters};

async fn renew(engine: &Engine) -> Result<String, Problem> {
    let request = RenewClusterCertificatesRequest {
        cluster: "c".into(),
        nodes: Vec::new(),
    };
    let begun = engine.renew_cluster_certificates(WHO, request).await?;
    Ok(begun.operation)
}

#[tokio::test(start_paused = true)]
async fn what_has_failed_is_in_nobodys_way() {
    let (world, _store, engine) = formed().await;
    let refused = ["renew-certificates", "set-serving-names"];
    world.state().refused.extend(refused);
    let renewal = renew(&engine).await.expect("begun");
    let problem = ends(&engine, &renewal, "failed").await;
    assert!(problem.next.contains("then ask again"), "{problem}");
    let name = SetNamesRequest {
        cluster: "c".into(),
        add: vec!["api.example".into()],
        drop: Vec::new(),
    };
    let names = engine.set_names(WHO, name).await;
    let names = names.expect("no renewal is in the way").operation;
    ends(&engine, &names, "failed").await;
    world.state().refused.clear();
    let renewal = renew(&engine).await.expect("no repair is in the way");
    ends(&engine, &renewal, "done").await;
}

#[tokio::test(start_paused = true)]
async fn what_begins_by_itself_pauses_after_a_failure() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("renew-certificates");
    let almost = 364 * 24 * 3600;
    world.state().nodes.get_mut("n2").expect("n2").issued_unix -= almost;
    let begun = async || {
        let all = ListOperationsRequest::default();
        let listed = engine.list_operations(WHO, all).await.expect("listed");
        let kinds = listed.operations.into_iter().map(|it| it.kind);
        kinds.filter(|it| it == "certificates-renew").count()
    };
    tokio::time::sleep(Duration::from_secs(50 * 60)).await;
    assert_eq!(begun().await, 1);
    world.state().refused.clear();
    tokio::time::sleep(Duration::from_secs(15 * 60)).await;
    assert_eq!(begun().await, 2);
    assert_eq!(renewals(&world), ["n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_machine_is_not_waited_for_without_end() {
    let (world, _store, engine) = formed().await;
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let renewal = renew(&engine).await.expect("begun");
    let dead = RemovalRequest {
        node: "n3".into(),
        dead: true,
        ..RemovalRequest::default()
    };
    tokio::time::sleep(Duration::from_secs(9 * 60)).await;
    let early = engine.remove_node(WHO, dead.clone()).await;
    assert_eq!(early.expect_err("it may come back").code, "refused-busy");
    tokio::time::sleep(Duration::from_secs(90)).await;
    let problem = ends(&engine, &renewal, "failed").await;
    assert!(problem.cause.contains("n3: its agent"), "{problem}");
    let removal = engine.remove_node(WHO, dead).await.expect("begun");
    ends(&engine, &removal.operation, "done").await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

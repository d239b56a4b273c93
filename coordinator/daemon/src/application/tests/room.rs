//! A volume that is full, and the data that is kept beside it.

use super::data::{with_database, with_local_volumes};
use super::*;

#[tokio::test(start_paused = true)]
async fn a_full_volume_degrades_the_application_and_the_kept_data_can_be_pruned() {
    let site = with_database().await;
    let engine = &site.app.engine;
    site.stage(with_local_volumes("2.0.0")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    let state = || site.app.show(WHO).unwrap().state;
    until("the application", || state() == "ready").await;

    edit_node(&site.world, "n1", |node| node.volumes.is_full = true);
    until("the full volume", || state() == "degraded").await;
    let problem = site.app.show(WHO).unwrap().volume_problems.remove(0);
    assert_contains(&problem.what, "default/db-0 is full");
    assert_contains(&problem.next, "earlier data of default/db-0");
    assert_contains(&problem.next, "quorate volume prune --cluster c");
    // The cluster's status and its check have the same finding.
    let status = engine
        .status(WHO, Default::default())
        .await
        .unwrap()
        .clusters
        .remove(0);
    assert_eq!(
        (&*status.health, &status.volume_problems[0]),
        ("degraded", &problem)
    );
    let workloads = site.app.show(WHO).unwrap().workloads;
    assert!(status.addons.contains(&workloads[0]), "{workloads:?}");
    let lines = engine.check(WHO, Default::default()).await.unwrap().lines;
    assert!(lines.iter().any(|line| line.problem() == Some(&problem)));

    let list = async || engine.list_volumes(WHO, Default::default()).await.unwrap();
    let prune = async |kept| {
        let cluster = "c".to_owned();
        let request = PruneVolumesRequest { cluster, kept };
        engine.prune_volumes(WHO, request).await
    };
    let before = list().await;
    assert_eq!(before.kept[0].reason, "before-update");
    let in_use = KeptDirectory {
        path: before.volumes[0].path.clone(),
        ..before.kept[0].clone()
    };
    let refused = prune(vec![before.kept[0].clone(), in_use]).await;
    assert_eq!(refused.unwrap_err().code, "refused-volume");
    assert_eq!(list().await.kept.len(), 1);
    prune(before.kept).await.unwrap();
    let after = list().await;
    assert_eq!((after.kept.len(), &*after.volumes[0].state), (0, "bound"));

    edit_node(&site.world, "n1", |node| node.volumes.is_full = false);
    until("the room", || state() == "ready").await;
}

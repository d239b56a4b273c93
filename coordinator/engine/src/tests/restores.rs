//! Tests who may back up and restore a cluster, and that a restore replaces a lost cluster and no other.

use super::*;
use quorate_proto::v1::{PlanRequest, Restore};
use quorate_store::{Key, Transaction};

const ANN: &str = "operator/ann";
const SNAPSHOT: &str = "01JZZZZZZZZZZZZZZZZZZZZZZZ";
const PAUSED: &str = r#"{"id": "r", "keys": ["EtcdCa"], "stage": "Trust", "completes": false, "nodes": ["n1"], "todo": [], "resumed": 0}"#;

fn file_of(names: [&str; 3]) -> String {
    format!("name: c\ndistribution: etcd\nnodes:\n{}", etcd_nodes(names))
}

async fn assert_refused(engine: &Engine, caller: &str, plan: PlanRequest, code: &str) {
    assert_code(submit(engine, caller, plan).await, code);
}

#[tokio::test(start_paused = true)]
async fn a_restore_replaces_only_a_cluster_that_is_lost() {
    const NEW: [&str; 3] = ["n4", "n5", "n6"];
    let (world, _, engine) = bootstrap(World::new(&[THREE, NEW].concat()), file_of(THREE)).await;
    let lost = cluster_record(&engine);
    let request = |cluster_id: &str| PlanRequest {
        restore: Some(Restore {
            cluster_id: cluster_id.into(),
            snapshot: SNAPSHOT.into(),
            key_rotation: PAUSED.into(),
            ..Restore::default()
        }),
        ..plan_request(file_of(NEW))
    };
    assert_refused(&engine, WHO, request(&lost.id), "refused-restore").await;
    power_off(&world, &THREE).await;
    assert_refused(&engine, ANN, request(&lost.id), "denied-backups").await;
    assert_refused(&engine, WHO, request(SNAPSHOT), "refused-restore").await;

    world.state().deliveries.clear();
    let operation = accepted(submit(&engine, WHO, request(&lost.id))).await;
    until("the bootstrap", || {
        recipients(&world, "init").contains(&"n4".to_owned())
    })
    .await;
    let mut other = request(&lost.id);
    other.restore.get_or_insert_default().snapshot = SNAPSHOT.replace('Z', "Y");
    assert_error(submit(&engine, WHO, other).await, "has not finished");
    let again = submit(&engine, WHO, request(&lost.id)).await;
    assert_eq!(again.expect("it continues"), operation);
    done(&engine, &operation).await;
    let record = cluster_record(&engine);
    assert!(
        record
            .keys
            .rotation
            .is_some_and(|rotation| rotation.is_paused())
    );
    assert_eq!((record.id, record.restore), (lost.id, None));
    assert_eq!(status(&engine).await.health, "healthy");
    let state = world.state();
    let mut inits = state
        .deliveries
        .iter()
        .map(|it| &it.0)
        .filter(|it| it.action.as_ref().is_some_and(|it| it.kind() == "init"));
    let init = inits.next().expect("an order");
    assert!(
        init.generation > lost.revision
            && init
                .cluster
                .as_ref()
                .is_some_and(|it| it.restore == SNAPSHOT)
    );
}

#[tokio::test(start_paused = true)]
async fn only_an_admin_chooses_who_can_read_the_backups() {
    let (_, _, engine) = three_members().await;
    let with_backups = || {
        let recipient = age::pq::Identity::generate().to_public();
        plan_request(format!(
            "{}backups: {{location: /mnt/a, recipient: {recipient}}}\n",
            file_of(THREE)
        ))
    };
    assert_refused(&engine, ANN, with_backups(), "denied-backups").await;
    let request = with_backups();
    let operation = accepted(submit(&engine, WHO, request.clone())).await;
    done(&engine, &operation).await;
    submit(&engine, ANN, request)
        .await
        .expect("the same settings");
    for changed in [with_backups(), plan_request(file_of(THREE))] {
        assert_refused(&engine, ANN, changed, "denied-backups").await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_admin_disposes_of_a_coordinators_machine() {
    const DENIED: &str = "denied-coordinator";
    let (_world, _, engine) =
        bootstrap(World::new(&["n1", "n2", "n3", "n4"]), file_of(THREE)).await;
    let listed = serde_json::json!({"members": [{"node": "n4", "node_id": "4"}], "departed": [], "prefix": ""});
    let change = Transaction::new().put(Key::meta("coordinators"), &listed);
    engine.shared.commit(change).await.expect("stored");

    let token = |node: &str| quorate_proto::v1::CreateTokenRequest {
        node: node.into(),
        ..Default::default()
    };
    assert_code(engine.placement(ANN, &token("n4")), DENIED);
    assert_eq!(engine.placement(ANN, &token("n3")), Ok(None));
    assert_eq!(engine.placement(WHO, &token("n4")), Ok(None));
    let replacement = replace_with("n3", "n4");
    assert_code(engine.remove_node(ANN, replacement).await, DENIED);
    let larger = || plan_request(file_of(THREE) + etcd_nodes(["n4"]).as_str());
    assert_refused(&engine, ANN, larger(), DENIED).await;
    let operation = accepted(submit(&engine, WHO, larger())).await;
    done(&engine, &operation).await;
    submit(&engine, ANN, larger())
        .await
        .expect("it is a node now");
}

#[tokio::test(start_paused = true)]
async fn only_an_admins_replacement_gets_a_coordinators_machine_that_enrolls_later() {
    for (caller, is_allowed) in [(ANN, false), (WHO, true)] {
        let (_world, _, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file_of(THREE)).await;
        let replacement = replace_with("n3", "n4");
        accepted(engine.remove_node(caller, replacement)).await;
        let listed = serde_json::json!({"members": [], "departed": [{"node": "old", "node_id": "9"}], "prefix": ""});
        let old = serde_json::json!({"id": "9", "name": "old", "machine_id": "with the key", "enrolled_unix": 0, "serial": "", "certificate_expires_unix": 0});
        let change = Transaction::new()
            .put(Key::meta("coordinators"), &listed)
            .put(Key::node("9"), &old);
        engine.shared.commit(change).await.expect("stored");
        let token = serde_json::json!({"id": "", "secret_sha256": "", "node": "", "created_by": WHO, "created_unix": 0, "expires_unix": 0});
        let token = serde_json::from_value(token).expect("a token");
        let enroll = |machine: &str| engine.check_enrollment(&token, "n4", machine);
        assert_eq!(enroll("another machine"), Ok(()));
        assert_eq!(enroll("with the key").is_ok(), is_allowed, "{caller}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_brings_the_notifications_unless_it_is_a_rehearsal_or_there_are_some() {
    for (rehearsal, own, expected) in [
        (false, None, Some("lost")),
        (true, None, None),
        (false, Some("own"), Some("own")),
    ] {
        let (_world, store, engine) = unformed(&THREE);
        if let Some(settings) = own {
            store.put(Key::notifications(), &settings).await.unwrap();
        }
        let request = PlanRequest {
            restore: Some(Restore {
                cluster_id: SNAPSHOT.into(),
                snapshot: SNAPSHOT.into(),
                notifications: r#""lost""#.into(),
                rehearsal,
                ..Restore::default()
            }),
            ..plan_request(file_of(THREE))
        };
        accepted(submit(&engine, WHO, request)).await;
        let stored = store.read::<String>(&Key::notifications()).unwrap();
        assert_eq!(stored.as_deref(), expected);
    }
}

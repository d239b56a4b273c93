use super::*;
use quorate_spec::documents::Documents;
use quorate_store::Transaction;
use serde_json::{Value, json};

/// What 0.5.0 generates for `shutdownDelay: 75s` and `security: false`.
const DELAY: &str = r#"# Generated from loadBalancer.shutdownDelay: 75s
{"apiServer":{"extraArgs":[{"name":"shutdown-delay-duration","value":"75s"}]},"apiVersion":"kubeadm.k8s.io/v1beta4","kind":"ClusterConfiguration"}
"#;
const SECURITY: &str = r#"# Generated from security: {"auditLog":false,"defaultSeccomp":false,"encryptSecrets":false,"podSecurity":"privileged","profile":"default","profiling":true,"verifyKubelets":false}
{"apiVersion":"kubeadm.k8s.io/v1beta4","kind":"ClusterConfiguration"}
---
{"apiVersion":"kubelet.config.k8s.io/v1beta1","kind":"KubeletConfiguration"}
"#;
const OWN: &str = "{apiVersion: kubeadm.k8s.io/v1beta4, kind: InitConfiguration}";

async fn store_with(records: &[(Key, Value)]) -> Store {
    let store = Store::in_memory();
    let put = |all: Transaction, (key, value): &(Key, Value)| all.put(key.clone(), value);
    let all = records.iter().fold(Transaction::new(), put);
    store.commit(all).await.unwrap();
    store
}

/// The first record after the migration. A second run must change nothing.
async fn first_migrated(records: &[(Key, Value)]) -> Value {
    let store = store_with(records).await;
    migrate(&store).await.unwrap();
    let revision = store.revision();
    migrate(&store).await.unwrap();
    assert_eq!(store.revision(), revision);
    store.read(&records[0].0).unwrap().unwrap()
}

fn old_cluster(texts: &[&str]) -> Value {
    json!({"spec": {"cluster": {"kubeadm_documents": texts}}})
}

/// Starts as the daemon does.
async fn lead(store: &Store, of_standbys: &[u32]) {
    migrate(store).await.unwrap();
    store.put(Key::epoch(), &1).await.unwrap();
    record_version(store, of_standbys.to_vec()).await.unwrap();
}

fn number(store: &Store) -> Option<u32> {
    store.read::<Version>(&key()).unwrap().map(|it| it.number)
}

fn is_migrated(store: &Store) -> bool {
    let cluster: Value = store.read(&Key::cluster("c")).unwrap().unwrap();
    cluster["spec"]["documents"].is_object()
}

#[tokio::test]
async fn the_version_is_raised_once_every_standby_knows_it_and_never_lowered() {
    let store = store_with(&[(Key::cluster("c"), old_cluster(&[]))]).await;
    lead(&store, &[VERSION, 0]).await;
    assert_eq!((is_migrated(&store), number(&store)), (true, None));
    record_version(&store, [VERSION, VERSION + 1])
        .await
        .unwrap();
    assert_eq!(number(&store), Some(VERSION));
    let revision = store.revision();
    record_version(&store, [0]).await.unwrap();
    assert_eq!(store.revision(), revision);
}

#[tokio::test]
async fn a_store_is_migrated_once_unless_a_release_without_versions_has_written_to_it() {
    for its_mark in [Key::epoch(), Key::restored()] {
        let store = Store::in_memory();
        lead(&store, &[]).await;
        store
            .put(Key::cluster("c"), &old_cluster(&[]))
            .await
            .unwrap();
        for _ in ["a restart", "another one"] {
            lead(&store, &[0]).await;
            assert!(!is_migrated(&store));
        }
        store.put(its_mark, &2).await.unwrap();
        lead(&store, &[]).await;
        assert!(is_migrated(&store));
    }
}

#[tokio::test]
async fn a_later_version_is_refused_whoever_has_led_since() {
    let later = json!({"number": VERSION + 1, "release": "9.0.0"});
    let store = store_with(&[(key(), later), (Key::cluster("c"), old_cluster(&[]))]).await;
    store.put(Key::epoch(), &1).await.unwrap();
    let problem = migrate(&store).await.unwrap_err();
    assert_eq!(problem.code, "store-too-new");
    assert!(
        problem
            .next
            .starts_with("install quorate-coordinator 9.0.0")
    );
    assert!(!is_migrated(&store));
}

#[tokio::test]
async fn the_typed_fields_render_the_documents_that_were_stored() {
    let cases: [(&[&str], _, _); 3] = [
        (&[OWN, DELAY, SECURITY], Some(75), true),
        (&[OWN, DELAY], Some(75), false),
        (&[OWN], None, false),
    ];
    for (texts, delay, has_section) in cases {
        let cluster = first_migrated(&[(Key::cluster("c"), old_cluster(texts))]).await;
        let spec = &cluster["spec"];
        assert_eq!(spec["cluster"]["kubeadm_documents"], json!(texts));
        let documents = Documents::deserialize(&spec["documents"]).unwrap();
        assert_eq!(documents.own, [OWN]);
        assert_eq!(documents.shutdown_delay_seconds, delay);
        assert_eq!(documents.security.is_some(), has_section);
        assert_eq!(documents.render(), texts);
    }
}

#[tokio::test]
async fn an_artifact_is_an_operators_unless_an_admin_has_added_it_too() {
    for (authors, expected) in [
        (["operator/ann", "operator/bob"], json!("ann")),
        (["operator/ann", "admin/root"], Value::Null),
        (["admin/root", "operator/ann"], Value::Null),
    ] {
        let artifact = (Key::artifact("sha256:1"), json!({"digest": "sha256:1"}));
        let mut records = vec![artifact];
        // The newest entry comes first.
        for (sequence, who) in [2, 1].into_iter().zip(authors) {
            let entry =
                json!({"unix_ms": 0, "who": who, "what": "add-artifact", "detail": "a sha256:1"});
            records.push((Key::audit(sequence), entry));
        }
        assert_eq!(first_migrated(&records).await["operator"], expected);
    }
}

#[tokio::test]
async fn a_node_gets_the_placement_of_its_own_join() {
    for (joined, expected) in [("1", json!({"zone": "a"})), ("2", Value::Null)] {
        let node = (Key::node("1"), json!({"id": "1", "name": "n"}));
        let join = json!({"node_id": joined, "placement": {"zone": "a"}});
        let node = first_migrated(&[node, (Key::join("n"), join)]).await;
        assert_eq!(node["placement"], expected);
    }
}

#[tokio::test]
async fn the_copy_of_an_applications_data_becomes_one_of_the_steps() {
    let without = json!(["AddArtifacts", "UpdateApplication"]);
    let with = json!(["AddArtifacts", "KeepData", "UpdateApplication"]);
    let ended =
        json!({"operation": "a", "has_ended": true, "copy": {"id": "1", "warnings": ["none"]}});
    for (old, expected) in [
        (json!({}), json!({"steps": with, "operation": ""})),
        (json!({"copy_id": ""}), json!({"steps": without})),
        (
            json!({"operation": "b"}),
            json!({"steps": without, "operation": "b"}),
        ),
        (
            json!({"keep_data": {"operation": "a", "copy": {"id": "1"}}}),
            json!({"steps": with, "ended": [["", true]], "operation": "a", "copy_id": "1"}),
        ),
        (
            json!({"keep_data": ended, "operation": "b"}),
            json!({
                "steps": with, "ended": [["", true], ["a", true]], "operation": "b",
                "copy_id": "1", "waived": [["KeepData", "none"]], "keep_data": null,
            }),
        ),
    ] {
        let mut change = old.clone();
        change["steps"] = without.clone();
        change["ended"] = json!([["", true]]);
        change["cluster"] = json!("c");
        let new = first_migrated(&[(Key::meta("application-change"), change)]).await;
        assert_eq!(new["cluster"], "c");
        for (field, value) in expected.as_object().unwrap() {
            assert_eq!(new[field], *value, "{field} of {old}");
        }
    }
}

#[tokio::test]
async fn volume_backups_become_hourly_unless_the_file_names_an_interval() {
    let daily = json!({"every_seconds": 86_400, "max_pause_seconds": 5});
    let hourly = json!({"every_seconds": 3_600, "max_pause_seconds": 5, "is_thinned": true});
    for (volumes, expected) in [("{maxPause: 5s}", &hourly), ("{every: 24h}", &daily)] {
        let cluster = json!({"name": "c", "spec": {"volume_backups": daily}});
        let backups = format!("{{location: /a, recipient: age1, volumes: {volumes}}}");
        let file = format!("{{name: c, distribution: kubeadm, nodes: [], backups: {backups}}}");
        let records = [
            (Key::cluster("c"), cluster),
            (Key::source("c"), json!(file)),
        ];
        let migrated = first_migrated(&records).await;
        assert_eq!(migrated["spec"]["volume_backups"], *expected, "{volumes}");
    }
}

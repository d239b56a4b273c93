//! Charts that change the size of a StatefulSet's claims, or an immutable field.

use crate::support::client::{CLAIMS, SECRETS, STATEFUL_SETS, STORAGE_CLASSES, is_deleted};
use crate::support::cluster::Cluster;
use crate::support::helm::{Chart, EACH_HELM, Release};
use crate::support::kubelet::Behavior;
use crate::support::objects::{claim, config_map, deployment, hook, job, stateful_set};
use crate::support::wait_until;
use anyhow::Result;
use quorate_proto::helm::Helm;
use serde_json::{Value, json};

const SIZE: &str = "/spec/resources/requests/storage";

fn database(size: &str) -> Value {
    let mut set = stateful_set("db", Behavior::Serves, "disks");
    set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] =
        json!(size);
    set
}

/// Returns the database's pod, once its claim is bound.
fn install(cluster: &Cluster, release: &Release<'_>, chart: &Chart) -> Result<Value> {
    cluster.add_volume(&release.namespace, "disks")?;
    release.apply(chart)?;
    wait_until("a volume", || {
        Ok(release.objects(CLAIMS).get("data-db-0")?["status"]["phase"] == "Bound")
    })?;
    release.await_pod("db", &[])
}

/// What the database's claim and its template ask for.
fn sizes(release: &Release<'_>) -> Result<[Value; 2]> {
    let claim = release.objects(CLAIMS).get("data-db-0")?;
    let set = release.objects(STATEFUL_SETS).get("db")?;
    let both = [&claim, &set["spec"]["volumeClaimTemplates"][0]];
    Ok(both.map(|it| it.pointer(SIZE).cloned().unwrap_or_default()))
}

#[test]
fn a_stateful_sets_claims_grow_under_its_pods_and_outlast_a_rollback() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        let chart = |size: &str, setting: &str, check: Behavior| {
            let check = hook("post-upgrade", job("check", check));
            Chart::of(&[database(size), config_map("settings", setting), check])
        };
        let pod = install(
            &cluster,
            &release,
            &chart("1Gi", "old", Behavior::Completes),
        )?;
        let larger = chart("2Gi", "old", Behavior::Completes);
        assert_eq!(release.previews(&larger)?[0].refused, []);
        release.apply(&larger)?;
        assert_eq!(sizes(&release)?, ["2Gi", "2Gi"]);

        let failing = release.order(&chart("3Gi", "new", Behavior::Fails))?;
        cluster.agent.fail(failing)?;
        assert!(!release.previews(&larger)?[0].upgrades);
        release.apply(&larger)?;
        assert_eq!(release.setting()?, "old");
        release.apply(&chart("2Gi", "newer", Behavior::Completes))?;
        assert_eq!(release.setting()?, "newer");
        assert_eq!(sizes(&release)?, ["3Gi", "3Gi"]);
        assert!(release.is_only_pod(&pod)?);
    }
    Ok(())
}

/// Helm does not run for the earlier chart, because it has not begun with the new one.
#[test]
fn going_back_finishes_an_interrupted_replacement() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V3)?;
    let old = Chart::of(&[database("1Gi")]);
    let pod = install(&cluster, &release, &old)?;
    let sets = release.objects(STATEFUL_SETS);
    let order = release.order(&Chart::of(&[database("2Gi")]))?;
    let running = cluster.agent.start(order)?;
    let began = std::time::Instant::now();
    // The agent pauses for half a second after the deletion, so this loop has no pause of its own.
    while sets.get("db").is_ok_and(|set| !is_deleted(&set)) {
        assert!(began.elapsed().as_secs() < 60, "it was never seen deleted");
    }
    drop(running);
    wait_until("the StatefulSet to be gone", || Ok(!sets.has("db")?))?;

    release.apply(&old)?;
    assert_eq!(sizes(&release)?, ["2Gi", "2Gi"]);
    assert!(release.is_only_pod(&pod)?);
    assert_eq!(release.history()?, ["1 deployed"]);
    assert_eq!(
        cluster.api.within("kube-system", SECRETS).list()?,
        [Value::Null; 0]
    );
    Ok(())
}

#[test]
fn a_preview_names_what_the_api_server_would_refuse() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V3)?;
    cluster.add_volume("files", "")?;
    let objects = [
        database("1Gi"),
        deployment("web", Behavior::Serves),
        claim("files"),
    ];
    install(&cluster, &release, &Chart::of(&objects))?;
    let refused = |objects: &[Value]| -> Result<Vec<String>> {
        let all = release.previews(&Chart::of(objects))?.remove(0).refused;
        let lines = all
            .iter()
            .map(|it| format!("{}: {}", it.object, it.fields.join(" ")));
        let mut lines = Vec::from_iter(lines.map(|it| it.replace(&release.namespace, "")));
        lines.sort();
        Ok(lines)
    };
    let [mut set, mut web, mut files] = objects;
    set["spec"]["replicas"] = json!(2);
    web["spec"]["strategy"] = json!({"type": "Recreate"});
    assert_eq!(
        refused(&[set.clone(), web.clone(), files.clone()])?,
        [""; 0]
    );

    set["spec"]["podManagementPolicy"] = json!("Parallel");
    web["spec"]["selector"]["matchLabels"]["tier"] = json!("web");
    web["spec"]["template"]["metadata"]["labels"]["tier"] = json!("web");
    files["spec"]["accessModes"] = json!(["ReadWriteMany"]);
    let expected = [
        "Deployment /web: spec.selector",
        "PersistentVolumeClaim /files: spec.accessModes",
        "StatefulSet /db: spec.podManagementPolicy",
    ];
    assert_eq!(refused(&[set, web, files])?, expected);

    let classes = cluster.api.all(STORAGE_CLASSES);
    classes.patch("disks", &json!({"allowVolumeExpansion": false}))?;
    assert_eq!(
        refused(&[database("2Gi")])?,
        ["PersistentVolumeClaim /data-db-0: "]
    );
    assert_eq!(sizes(&release)?, ["1Gi", "1Gi"]);
    Ok(())
}

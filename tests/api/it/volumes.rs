//! quorate's storage class, holds and releases, and the volumes of a restored cluster.

use crate::support::agent::addons;
use crate::support::client::{
    CLAIMS, CONFIG_MAPS, DEPLOYMENTS, NODES, PODS, Resource, STORAGE_CLASSES, VOLUMES,
};
use crate::support::cluster::Cluster;
use crate::support::helm::{Chart, EACH_HELM, Release};
use crate::support::kubelet::Behavior;
use crate::support::objects::{claim, config_map, deployment, hook, job, manifest, pod_on};
use crate::support::{wait_for, wait_until};
use anyhow::{Context, Result};
use quorate_agent::kubernetes::claims::listing;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ChangeClaims, Claim, ClaimListing, ClaimPhase, Code, LocalClass, VolumeSource,
};
use quorate_proto::volumes::{CLASS, PROVISIONER};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const ROOT: &str = "/data/01JB0000000000000000000000";
const LATER: &str = "01JB0000000000000000000001";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const WEBHOOKS: Resource = Resource(
    "/apis/admissionregistration.k8s.io/v1",
    "validatingwebhookconfigurations",
);
/// Well below the 15 s after which the controller manager looks at every claim.
const PROMPTLY: Duration = Duration::from_secs(4);

type List = fn(&mut ChangeClaims) -> &mut Vec<Claim>;
const PROVISION: List = |order| &mut order.provision;
const RESCHEDULE: List = |order| &mut order.reschedule;
const HOLD: List = |order| &mut order.hold;
const RELEASE: List = |order| &mut order.release;
const GROW: List = |order| &mut order.grow;
const FORGET: List = |order| &mut order.forget;

fn order(list: List, item: &Claim) -> Action {
    let mut order = ChangeClaims::default();
    list(&mut order).push(item.clone());
    Action::ChangeClaims(order)
}

fn send(cluster: &Cluster, list: List, item: &Claim) -> Result<()> {
    cluster.agent.run(order(list, item)).map(drop)
}

fn class_order(class: LocalClass) -> Action {
    Action::ChangeClaims(ChangeClaims {
        local_class: class.into(),
        ..ChangeClaims::default()
    })
}

fn at(item: &Claim, node: &str, path: &str) -> Claim {
    Claim {
        node: node.to_owned(),
        path: path.to_owned(),
        ..item.clone()
    }
}

fn read(cluster: &Cluster) -> Result<ClaimListing> {
    let (listing, _) = cluster
        .api
        .call(async |api| listing::read(api, &[]).await)?;
    listing.context("there is no listing")
}

fn listed(cluster: &Cluster, name: &str) -> Result<Claim> {
    let mut claims = read(cluster)?.claims.into_iter();
    let found = claims.find(|claim| claim.name == format!("default/{name}"));
    found.with_context(|| format!("{name} is not listed"))
}

fn await_listed(cluster: &Cluster, name: &str, phase: ClaimPhase) -> Result<Claim> {
    wait_for(phase.as_str_name(), || {
        Ok(Some(listed(cluster, name)?).filter(|claim| claim.phase() == phase))
    })
}

/// The phase in Kubernetes.
fn await_phase(cluster: &Cluster, name: &str, phase: &str) -> Result<()> {
    let claims = cluster.api.within("default", CLAIMS);
    wait_until(phase, || Ok(claims.get(name)?["status"]["phase"] == phase))
}

fn has_placeholder(cluster: &Cluster, volume: &str) -> Result<bool> {
    Ok(cluster.api.all(VOLUMES).get(volume)?["spec"]["local"]["path"] == "/nonexistent")
}

/// It has the name of its claim.
fn user_of(name: &str) -> Value {
    let mut user = deployment(name, Behavior::Serves);
    user["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
    user
}

fn running_pod(cluster: &Cluster, app: &str) -> Result<Option<Value>> {
    let pods = cluster.api.within("default", PODS).list()?;
    let runs = |pod: &Value| {
        pod["metadata"]["labels"]["app"] == app && pod["status"]["phase"] == "Running"
    };
    Ok(pods
        .into_iter()
        .find(runs)
        .map(|pod| pod["metadata"]["uid"].clone()))
}

/// Creates a claim and its volume, both with this name, as another provisioner leaves them. Returns the volume.
fn add_foreign(cluster: &Cluster, name: &str, mut spec: Value) -> Result<Value> {
    let mut wanted = claim(name);
    wanted["spec"]["storageClassName"] = json!("other");
    wanted["spec"]["volumeName"] = json!(name);
    let uid = cluster.api.within("default", CLAIMS).create(&wanted)?["metadata"]["uid"].clone();
    spec["claimRef"] = json!({"namespace": "default", "name": name, "uid": uid});
    spec["storageClassName"] = json!("other");
    spec["accessModes"] = json!(["ReadWriteOnce"]);
    spec["capacity"] = json!({"storage": "2Gi"});
    spec["persistentVolumeReclaimPolicy"] = json!("Delete");
    let metadata = json!({"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": "example.com/disks"}});
    cluster
        .api
        .all(VOLUMES)
        .create(&json!({"metadata": metadata, "spec": spec}))
}

#[test]
fn volumes_are_provisioned_held_released_and_forgotten() -> Result<()> {
    let cluster = Cluster::start()?;
    let labels = json!({"kubernetes.io/hostname": "host-1", "example.com/node": "id-1"});
    cluster
        .api
        .all(NODES)
        .patch("n1", &json!({"metadata": {"labels": labels}}))?;
    the_class_is_a_default_only_if_no_other_is(&cluster)?;
    let bound = a_scheduled_claim_gets_a_volume(&cluster)?;
    let bound = a_claim_of_an_earlier_class_grows(&cluster, &bound)?;
    a_held_claim_is_released_on_another_node(&cluster, &bound)?;
    a_held_claim_is_deleted(&cluster)?;
    a_foreign_volume_survives_a_hold(&cluster)
}

fn the_class_is_a_default_only_if_no_other_is(cluster: &Cluster) -> Result<()> {
    let classes = cluster.api.all(STORAGE_CLASSES);
    let after = |wanted| -> Result<_> {
        cluster.agent.run(class_order(wanted))?;
        let listing = read(cluster)?;
        Ok((listing.local_class(), listing.other_default))
    };
    let other = |name| {
        let metadata = json!({"name": name, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}});
        json!({"metadata": metadata, "provisioner": "example.com/disks"})
    };
    let taken = classes.create(&other(CLASS))?;
    let problem = cluster.agent.fail(class_order(LocalClass::Present))?;
    assert_eq!(problem.code, Code::VolumeUnserved);
    assert_eq!(classes.get(CLASS)?, taken);
    classes.delete(CLASS)?;

    assert_eq!(after(LocalClass::Default)?, (LocalClass::Default, false));
    classes.create(&other("other"))?;
    assert_eq!(after(LocalClass::Present)?, (LocalClass::Present, true));
    classes.delete(CLASS)?;
    assert_eq!(after(LocalClass::Default)?, (LocalClass::Present, true));
    Ok(())
}

fn a_scheduled_claim_gets_a_volume(cluster: &Cluster) -> Result<Claim> {
    let claims = cluster.api.within("default", CLAIMS);
    for (name, mode) in [("db", "Filesystem"), ("device", "Block")] {
        let mut wanted = claim(name);
        wanted["metadata"]["annotations"] = json!({SELECTED_NODE: "full"});
        wanted["spec"]["storageClassName"] = json!(CLASS);
        wanted["spec"]["accessModes"] = json!(["ReadWriteMany"]);
        wanted["spec"]["volumeMode"] = json!(mode);
        claims.create(&wanted)?;
    }
    let first = await_listed(cluster, "db", ClaimPhase::Scheduled)?;
    assert_eq!((&*first.node, first.requested_bytes), ("full", 1 << 30));
    let device = listed(cluster, "device")?;
    assert_eq!(device.phase(), ClaimPhase::Unbound);
    assert!(device.refusal.contains("block device"));

    send(cluster, RESCHEDULE, &first)?;
    assert_eq!(listed(cluster, "db")?.phase(), ClaimPhase::Unbound);
    claims.patch(
        "db",
        &json!({"metadata": {"annotations": {SELECTED_NODE: "n1"}}}),
    )?;
    let path = format!("{ROOT}/{}", first.uid);
    send(cluster, RESCHEDULE, &first)?;
    send(cluster, PROVISION, &at(&first, "full", &path))?;
    assert_eq!(listed(cluster, "db")?, at(&first, "n1", ""));

    send(cluster, PROVISION, &at(&first, "n1", &path))?;
    let bound = listed(cluster, "db")?;
    assert_eq!(
        (bound.phase(), bound.source()),
        (ClaimPhase::Bound, VolumeSource::Own)
    );
    assert_eq!(bound, at(&bound, "n1", &path));
    assert!(bound.shared);
    await_phase(cluster, "db", "Bound")?;
    let volume = cluster
        .api
        .all(VOLUMES)
        .get(&format!("pvc-{}", first.uid))?;
    assert!(
        volume["spec"]["nodeAffinity"]
            .to_string()
            .contains("host-1")
    );
    Ok(bound)
}

fn a_claim_of_an_earlier_class_grows(cluster: &Cluster, bound: &Claim) -> Result<Claim> {
    let classes = cluster.api.all(STORAGE_CLASSES);
    classes.patch(CLASS, &json!({"allowVolumeExpansion": null}))?;
    assert!(read(cluster)?.class_predates_growth);
    cluster.agent.run(class_order(LocalClass::Present))?;
    assert!(!read(cluster)?.class_predates_growth);

    let claims = cluster.api.within("default", CLAIMS);
    let larger = json!({"spec": {"resources": {"requests": {"storage": "2Gi"}}}});
    claims.patch("db", &larger)?;
    assert!(listed(cluster, "db")?.awaits_growth);
    // An order never lowers the request.
    for (gib, expected) in [(1, "2Gi"), (3, "3Gi"), (3, "3Gi")] {
        let item = Claim {
            requested_bytes: gib << 30,
            ..bound.clone()
        };
        send(cluster, GROW, &item)?;
        assert_eq!(claims.get("db")?["status"]["capacity"]["storage"], expected);
        assert!(!listed(cluster, "db")?.awaits_growth);
    }
    listed(cluster, "db")
}

fn a_held_claim_is_released_on_another_node(cluster: &Cluster, bound: &Claim) -> Result<()> {
    cluster
        .api
        .within("default", DEPLOYMENTS)
        .create(&user_of("db"))?;
    wait_for("the pod", || running_pod(cluster, "db"))?;
    let pods = cluster.api.within("default", PODS);
    let mut bare = pod_on("n1", "shell");
    bare["spec"]["volumes"] = user_of("db")["spec"]["template"]["spec"]["volumes"].clone();
    pods.create(&bare)?;
    let problem = cluster.agent.fail(order(HOLD, bound))?;
    assert!(problem.code == Code::VolumeInUse && problem.what.contains("shell-n1"));
    assert_eq!(listed(cluster, "db")?, *bound);
    pods.delete("shell-n1")?;

    let twin = cluster.agent.start(order(HOLD, bound))?;
    send(cluster, HOLD, bound)?;
    twin.finish()??;
    let held = listed(cluster, "db")?;
    assert!(
        held.hold
            .as_ref()
            .is_some_and(|hold| hold.stopped && !hold.after_restore)
    );
    assert_eq!(
        Claim {
            hold: None,
            ..held.clone()
        },
        *bound
    );
    await_phase(cluster, "db", "Lost")?;
    send(cluster, HOLD, bound)?;
    assert_eq!(listed(cluster, "db")?, held);

    let moved = at(&held, "n2", &format!("{}.{LATER}", held.path));
    send(cluster, RELEASE, &moved)?;
    let released = Instant::now();
    let pod = wait_for("the next pod", || running_pod(cluster, "db"))?;
    assert!(released.elapsed() < PROMPTLY);
    let now = listed(cluster, "db")?;
    assert_eq!(
        (&now.node, &now.path, &now.hold),
        (&moved.node, &moved.path, &None)
    );

    send(cluster, HOLD, bound)?;
    send(cluster, RELEASE, &held)?;
    send(cluster, FORGET, &now)?;
    assert_eq!(listed(cluster, "db")?, now);
    assert_eq!(running_pod(cluster, "db")?, Some(pod));
    Ok(())
}

fn a_held_claim_is_deleted(cluster: &Cluster) -> Result<()> {
    cluster.api.within("default", DEPLOYMENTS).delete("db")?;
    send(cluster, HOLD, &listed(cluster, "db")?)?;
    cluster.api.within("default", CLAIMS).delete("db")?;
    let held = await_listed(cluster, "db", ClaimPhase::Deleted)?;
    send(cluster, RELEASE, &at(&held, "", ""))?;
    let deleted = await_listed(cluster, "db", ClaimPhase::Deleted)?;
    assert_eq!((&deleted.path, &deleted.hold), (&held.path, &None));
    send(cluster, FORGET, &held)?;
    assert_eq!(listed(cluster, "db")?, deleted);
    send(cluster, FORGET, &deleted)?;
    wait_until("the volume's end", || {
        Ok(cluster.api.all(VOLUMES).list()?.is_empty())
    })
}

fn a_foreign_volume_survives_a_hold(cluster: &Cluster) -> Result<()> {
    let volumes = cluster.api.all(VOLUMES);
    let on_node = json!({"key": "example.com/node", "operator": "In", "values": ["id-1"]});
    let spec = json!({
        "csi": {"driver": "disks.example.com", "volumeHandle": "7"},
        "mountOptions": ["noatime"],
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
    });
    let original = add_foreign(cluster, "lvm", spec)?;
    await_phase(cluster, "lvm", "Bound")?;
    let bound = listed(cluster, "lvm")?;
    assert_eq!((bound.source(), &*bound.node), (VolumeSource::Driver, "n1"));

    // A provisioner deletes the data of a volume that is deleted with the policy Delete. This webhook stops the hold just before that.
    let webhooks = cluster.api.all(WEBHOOKS);
    webhooks.create(&webhook_without_pods("DELETE", &["persistentvolumes"]))?;
    let dry_run = json!({"dryRun": ["All"]});
    wait_until("the webhook", || {
        let deleted = cluster
            .api
            .write(http::Method::DELETE, &volumes.path_of("lvm"), &dry_run);
        Ok(deleted.is_err())
    })?;
    cluster.agent.fail(order(HOLD, &bound))?;
    assert_eq!(
        volumes.get("lvm")?["spec"]["persistentVolumeReclaimPolicy"],
        "Retain"
    );
    let begun = listed(cluster, "lvm")?;
    assert!(begun.hold.as_ref().is_some_and(|hold| !hold.stopped));
    send(cluster, RELEASE, &begun)?;
    assert_eq!(listed(cluster, "lvm")?, bound);
    assert_eq!(volumes.get("lvm")?["spec"], original["spec"]);

    // Now it stops a release before the record is deleted.
    webhooks.patch("policy", &webhook_without_pods("DELETE", &["configmaps"]))?;
    wait_until("the hold", || send(cluster, HOLD, &bound).map(|()| true))?;
    await_phase(cluster, "lvm", "Lost")?;
    let held = listed(cluster, "lvm")?;
    cluster.agent.fail(order(RELEASE, &held))?;
    assert_eq!(volumes.get("lvm")?["spec"], original["spec"]);
    assert_eq!(listed(cluster, "lvm")?.hold, None);
    webhooks.delete("policy")?;
    wait_until("the release", || {
        send(cluster, RELEASE, &held).map(|()| true)
    })?;
    let record = format!("quorate-hold-{}", bound.uid);
    assert!(
        !cluster
            .api
            .within("kube-system", CONFIG_MAPS)
            .has(&record)?
    );

    send(cluster, HOLD, &listed(cluster, "lvm")?)?;
    let path = format!("{ROOT}/{}.{LATER}", bound.uid);
    send(cluster, RELEASE, &at(&listed(cluster, "lvm")?, "n1", &path))?;
    let own = volumes.get("lvm")?;
    assert_eq!(
        own["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"],
        PROVISIONER
    );
    assert_eq!(own["spec"]["local"]["path"], path);
    assert!(own["spec"]["csi"].is_null() && own["spec"]["mountOptions"].is_null());
    for field in [
        "capacity",
        "persistentVolumeReclaimPolicy",
        "storageClassName",
    ] {
        assert_eq!(own["spec"][field], original["spec"][field]);
    }
    await_phase(cluster, "lvm", "Bound")
}

#[test]
fn a_chart_leaves_its_own_volume_held_and_then_where_it_was_restored() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        let name = &release.namespace;
        let chart = |setting: &str, check: Behavior| {
            let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/srv/data"}});
            let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec});
            let check = hook("post-upgrade", job("check", check));
            Chart::of(&[
                volume,
                claim("data"),
                config_map("settings", setting),
                check,
            ])
        };
        let data = || {
            let mut claims = read(&cluster)?.claims.into_iter();
            Ok(claims.find(|claim| claim.name == format!("{name}/data") && !claim.path.is_empty()))
        };
        let [old, new] = ["old", "new"].map(|setting| chart(setting, Behavior::Completes));
        release.apply(&old)?;
        send(&cluster, HOLD, &wait_for("the volume", data)?)?;
        let problem = cluster.agent.fail(release.order(&new)?)?;
        assert_eq!(problem.code, Code::VolumeMissing, "{problem}");
        assert!(has_placeholder(&cluster, name)?);

        let held = wait_for("the hold", data)?;
        let path = format!("{ROOT}/{}.{LATER}", held.uid);
        send(&cluster, RELEASE, &at(&held, "n1", &path))?;
        release.apply(&new)?;
        let failing = release.order(&chart("broken", Behavior::Fails))?;
        cluster.agent.fail(failing)?;
        release.apply(&new)?;
        assert_eq!(release.setting()?, "new");
        let volume = cluster.api.all(VOLUMES).get(name)?;
        assert_eq!(volume["spec"]["hostPath"]["path"], path);
    }
    Ok(())
}

/// It fails closed, and its Service does not exist.
fn webhook_without_pods(operation: &str, resources: &[&str]) -> Value {
    let webhook = json!({
        "name": "policy.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": "Fail",
        "clientConfig": {"service": {"namespace": "default", "name": "policy"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": [operation], "resources": resources}],
    });
    json!({"metadata": {"name": "policy"}, "webhooks": [webhook]})
}

#[test]
fn a_restored_cluster_holds_its_local_volumes_and_applies_its_addons_without_them() -> Result<()> {
    let mut cluster = Cluster::without_controllers()?;
    cluster.agent.restored_snapshot = "snapshot".to_owned();
    let gate = || Action::FinishMember(Default::default());
    let on_disk = |name: &str| json!({"hostPath": {"path": format!("/srv/{name}")}});
    let db = add_foreign(&cluster, "db", on_disk("db"))?;
    add_foreign(&cluster, "held", on_disk("held"))?;
    add_foreign(
        &cluster,
        "nfs",
        json!({"nfs": {"server": "nfs.invalid", "path": "/"}}),
    )?;
    send(&cluster, HOLD, &listed(&cluster, "held")?)?;
    let earlier = listed(&cluster, "held")?.hold.context("no hold")?;
    let webhook = webhook_without_pods("*", &["persistentvolumes", "configmaps"]);
    let webhook = cluster.api.all(WEBHOOKS).create(&webhook)?;

    cluster.agent.run(gate())?;
    let holds = Vec::from_iter(read(&cluster)?.claims.into_iter().map(|claim| claim.hold));
    let is_gated = holds.iter().map(|hold| {
        hold.as_ref()
            .is_some_and(|hold| hold.after_restore && hold.stopped)
    });
    assert_eq!(Vec::from_iter(is_gated), [true, true, false]);
    assert_eq!(holds[1].as_ref().map(|hold| &hold.id), Some(&earlier.id));
    assert_eq!(
        cluster.api.all(WEBHOOKS).get("policy")?["webhooks"],
        webhook["webhooks"]
    );
    cluster.api.all(WEBHOOKS).delete("policy")?;

    std::fs::create_dir_all(cluster.paths.manifests())?;
    std::fs::write(cluster.paths.manifest("kube-scheduler.yaml"), "")?;
    cluster.start_controllers()?;
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "db"}, "spec": db["spec"]});
    let objects = [volume, user_of("db"), deployment("web", Behavior::Crashes)];
    let apply = |objects: &[Value]| {
        let mut order = addons(vec![manifest("app", objects)]);
        order.wait_seconds = 12;
        cluster.agent.run(Action::ApplyManifests(order))
    };
    apply(&objects)?;
    assert_eq!(running_pod(&cluster, "db")?, None);

    // As Argo CD would, which knows nothing of the hold.
    let volumes = cluster.api.all(VOLUMES);
    assert!(volumes.patch("db", &objects[0]).is_err());
    volumes.delete("db")?;
    assert!(volumes.create(&objects[0]).is_err());
    assert!(has_placeholder(&cluster, "db")?);
    assert!(listed(&cluster, "db")?.hold.is_some_and(|it| it.stopped));

    let held = listed(&cluster, "db")?;
    let path = format!("{ROOT}/{}.{LATER}", held.uid);
    send(&cluster, RELEASE, &at(&held, "n1", &path))?;
    cluster.agent.run(gate())?;
    apply(&objects[..2])?;
    assert!(running_pod(&cluster, "db")?.is_some());
    let source = &cluster.api.all(VOLUMES).get("db")?["spec"]["hostPath"];
    assert_eq!(*source, json!({"path": path, "type": "Directory"}));
    Ok(())
}

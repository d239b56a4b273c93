//! The customer's flows, with the real engine on the model.

mod data;
mod history;
mod outbound;
mod passwords;
mod room;
mod secrets;
mod site;
mod ways_back;

use super::*;
use quorate_engine::agents::AgentEvent;
use quorate_engine::testing::World;
use quorate_engine::testing::harness::{
    THREE, WHO, apply, assert_contains, cluster_record, converge, count_orders, done, edit_node,
    kubeadm_file, power_off, reconnect, shared_with, sleep_secs, until, voters,
};
use quorate_installer::testing;
use quorate_proto::mask::MASK;
use quorate_proto::v1::*;
use quorate_spec::charts;
use quorate_state::artifacts::ArtifactChooser;
use quorate_store::Key;
use serde_json::{Value, json};
use site::*;

#[tokio::test(start_paused = true)]
async fn an_installation_needs_its_licence_settings_and_checks_and_shows_no_secret() {
    let site = Site::staged().await;
    let refusals = site.refusals(Default::default()).await;
    assert!(
        refusals.contains("needs a licence") && refusals.contains("pin"),
        "{refusals}"
    );
    let foreign = testing::licence(2, "c", 0);
    assert!(site.configure(json!({}), foreign).await.is_err());
    let values = json!({"pin": SECRET, "size": "big", "global": {"licence": {"seats": 9}}});
    let problems = site.license(values, 0).await;
    let paths = Vec::from_iter(problems.iter().map(|problem| &*problem.path));
    assert_eq!(paths, ["size", "global.licence"]);
    edit_node(&site.world, "n1", |node| node.unfit = true);
    assert_contains(&site.refusals(Default::default()).await, "n1");
    edit_node(&site.world, "n1", |node| node.unfit = false);

    let status = site.deploy(Default::default()).await;
    let values = site.values();
    assert_eq!(
        (&*status.state, &*status.link),
        ("ready", "http://10.0.0.1:30080/"),
        "{status:?}"
    );
    assert_eq!(values["pin"], SECRET);
    assert_eq!(
        values["global"]["licence"],
        json!({"customer": "ACME", "expires": "", "fields": {}})
    );
    assert_eq!(status.forms[0].secrets, ["pin"]);
    let export = site.export().await;
    let audit = site.app.store.audit(99);
    assert!(!format!("{status:?} {export} {audit:?}").contains("hunter2"));
    assert_eq!(site.app.secrets().unwrap().mask(SECRET), MASK);
    assert!(site.app.show("operator/bob").unwrap().forms.is_empty());

    let same = file(1, "1.0.0", "v1.33.4");
    let release = quorate_installer::verify(&same[..]).unwrap().release;
    let held = || site.app.show(WHO).unwrap().held_release;
    let lost = &release.artifacts[0].digest;
    site.app.artifacts.remove_file(lost).unwrap();
    assert_eq!(held(), "");
    site.stage(same).await.unwrap();
    assert_eq!(held(), quorate_installer::release_digest(&release));
    let again = site.app.deploy(WHO, Default::default()).await;
    assert!(again.unwrap().nothing_to_do);
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_cluster_takes_the_settings_and_the_licence_with_it() {
    use quorate_store::{Kind, Prefix};
    let site = Site::installed(0).await;
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    site.set(json!({"pin": SECRET})).await;
    let has_secret = || {
        let stored = site.app.store.scan::<Value>(&Prefix::all(Kind::Meta));
        format!("{stored:?}").contains("hunter2")
    };
    assert!(has_secret() && site.app.staged.exists());

    let request = quorate_engine::testing::harness::forgetting(true);
    let forgetting = site.app.engine.set_power(WHO, request).await.unwrap();
    done(&site.app.engine, &forgetting.operation).await;
    sleep_secs(5).await;
    assert!(!has_secret() && !site.app.staged.exists());
    site.stage(file(1, "1.0.0", "v1.33.4")).await.unwrap();
    let refusals = site.refusals(Default::default()).await;
    assert!(
        refusals.contains("needs a licence") && refusals.contains("pin"),
        "{refusals}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_expiring_licence_is_a_warning_until_it_is_replaced() {
    let site = Site::installed(EXPIRY).await;
    let cluster = site.app.show(WHO).unwrap().name;
    let assessed = async || {
        sleep_secs(2).await;
        let (status, _) = site.app.engine.assess(&cluster).unwrap();
        let warns = status
            .warnings
            .iter()
            .any(|it| it.code == Code::LicenceExpiring);
        (warns, status.health)
    };
    assert_eq!(assessed().await, (true, "healthy".to_owned()));
    site.license(json!({}), 0).await;
    site.deploy(Default::default()).await;
    assert_eq!(assessed().await, (false, "healthy".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn wrong_files_and_an_expired_licence_change_nothing() {
    let site = Site::installed(EXPIRY).await;
    let newer = file(1, "2.0.0", "v1.33.4");
    let before = site.newest_artifact();
    let cut = newer[..newer.len() - 1].to_vec();
    for wrong in [
        file(2, "2.0.0", "v1.33.4"),
        file(1, "0.9.0", "v1.33.4"),
        [cut.clone(), vec![0]].concat(),
        cut,
    ] {
        assert!(site.stage(wrong).await.is_err());
    }
    let answers = Some(ConfigureApplicationRequest {
        settings: [("web".into(), r#"{"size": 1}"#.into())].into(),
        ..Default::default()
    });
    for (dry_run, size) in [(true, Value::Null), (false, json!(1))] {
        let status = site
            .deploy(DeployApplicationRequest {
                dry_run,
                answers: answers.clone(),
                ..Default::default()
            })
            .await;
        assert_eq!((status.has_draft, &site.values()["size"]), (false, &size));
    }
    sleep_secs(300).await;
    site.set(json!({"size": 2})).await;
    assert_eq!(site.deploy(Default::default()).await.state, "ready");
    assert_eq!(site.values()["size"], 2);
    site.stage(newer).await.unwrap();
    site.stage(file(1, "1.0.0", "v1.33.4")).await.unwrap();
    assert_contains(&site.refusals(Default::default()).await, "expired");
    assert_eq!(site.newest_artifact(), before);
    site.license(json!({}), 0).await;
    assert_eq!(site.deploy(Default::default()).await.version, "2.0.0");
    assert_eq!(*site.requests.0.lock().await, ["99"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_update_is_put_back_across_a_restart_and_keeps_the_customers_edits() {
    let site = Site::installed(0).await;
    let customized = site.export().await + "snapshots: {keep: 9}\n";
    converge(&site.app.engine, customized).await;
    let before = site.values();
    site.stage(file(1, "2.0.0-broken", "v1.33.5"))
        .await
        .unwrap();
    site.set(json!({"size": 2})).await;
    assert_eq!(site.refusals(Default::default()).await, "");
    until("the new chart is applied", || site.values() != before).await;
    site.app.engine.stop();
    let site = Site::start(site.world, site.app.store.clone(), site.folder);
    reconnect(&site.world, &THREE).await;

    let status = site.ended().await;
    assert_eq!(
        [&status.state, &status.version, &status.kubernetes_version],
        ["ready", "1.0.0", "v1.33.5"],
        "{status:?}"
    );
    let failure = status.failure.unwrap();
    assert_eq!(failure.what, "a container keeps crashing");
    assert_contains(&failure.next, "support bundle");
    assert_eq!(
        (site.values(), site.newest_artifact()),
        (before, "1.0.0".to_owned())
    );
    assert_eq!(
        count_orders(&site.world, "apply-manifests"),
        2,
        "the old chart is applied again"
    );
    site.stage(file(1, "2.0.0", "v1.33.5")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.version, "2.0.0");
    assert_eq!(cluster_record(&site.app.engine).spec.snapshots.keep, 9);
}

#[tokio::test(start_paused = true)]
async fn an_offline_update_of_kubernetes_needs_the_new_programs_in_its_file() {
    let with_kubelet = |version: &str, kubernetes: &str, kubelet: &str| {
        let plain = file(1, version, kubernetes);
        let mut release = quorate_installer::verify(&plain[..]).unwrap().release;
        release.artifacts[1] = ArtifactRef {
            name: "kubelet".into(),
            version: kubelet.into(),
            ..release.artifacts[0].clone()
        };
        testing::file(1, release, &[b"helm", kubelet.as_bytes()])
    };
    let site = Site::installed(0).await;
    for (version, kubernetes) in [("2.0.0", "v1.33.4"), ("3.0.0", "v1.33.5")] {
        let complete = with_kubelet(version, kubernetes, &kubernetes[1..]);
        site.stage(complete).await.unwrap();
        let status = site.deploy(Default::default()).await;
        assert_eq!(
            (status.failure, &*status.kubernetes_version),
            (None, kubernetes)
        );
    }
    let lacking = with_kubelet("4.0.0", "v1.33.6", "1.33.5");
    site.stage(lacking).await.unwrap();
    let refusals = site.refusals(Default::default()).await;
    assert_contains(&refusals, "the artifacts lack v1.33.6 of kubelet");
}

#[tokio::test(start_paused = true)]
async fn one_request_makes_three_machines_highly_available() {
    for (virtual_ip, load_balancer) in [("10.0.0.100", ""), ("", "10.0.0.100")] {
        let site = Site::installed(0).await;
        let mut request = on_any_machine(virtual_ip);
        request.load_balancer = load_balancer.into();
        request.ignore_requirements = false;
        assert_contains(
            &site.refusals(request.clone()).await,
            "needs 2 CPUs, and the machine has 1",
        );
        request.ignore_requirements = true;
        let status = site.deploy(request).await;
        assert_eq!(
            (status.failure, status.highly_available, &*status.link),
            (None, true, "http://10.0.0.100:30080/")
        );
        assert_eq!(voters(&site.world), THREE);
        assert_eq!(*site.requests.0.lock().await, THREE);
        site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
        let updated = site.deploy(on_any_machine("")).await;
        assert_eq!((updated.failure, updated.link), (None, status.link));
        assert_eq!(site.values()["replicas"], 3);
    }
}

#[tokio::test(start_paused = true)]
async fn the_file_and_attachments_of_a_backup_bring_the_application_to_a_new_coordinator() {
    let lost = Site::installed(0).await;
    let new = Site::staged().await;
    new.set(json!({"pin": "other", "size": 7})).await;
    let attachments = lost.app.store.read(&Key::source_attachments("c"));
    let plan = Some(PlanRequest {
        file: lost.export().await,
        attachments: attachments.unwrap().unwrap(),
        ..Default::default()
    });
    let request = ApplyRequest {
        plan,
        expected_revision: 0,
    };
    let begun = new.app.engine.apply(WHO, request).await;
    done(&new.app.engine, &begun.unwrap().operation).await;
    let [before, after] = [&lost, &new].map(|site| site.app.show(WHO).unwrap());
    assert_eq!(
        (after.version, after.licence, after.forms, new.values()),
        (before.version, before.licence, before.forms, lost.values())
    );
}

#[tokio::test(start_paused = true)]
async fn updates_lose_no_setting_and_fill_no_disk() {
    let site = Site::installed(0).await;
    site.set(json!({"door": "sesame", "ports": ["x"]})).await;
    let moved = edited(1, "2.0.0", "v1.33.4", |chart| {
        chart.namespace = "other".into()
    });
    assert!(site.stage(moved).await.is_err());
    let strict: &[u8] =
        br#"{"additionalProperties": false, "properties": {"door": {"writeOnly": true}}}"#;
    let renaming = edited(1, "2.0.0", "v1.33.4", |chart| {
        *chart = charts::testing::chart(&[("values.schema.json", strict)], "{}")
    });
    site.stage(renaming).await.unwrap();
    assert_contains(&site.refusals(Default::default()).await, "the setting pin");
    assert_eq!(site.app.secrets().unwrap().mask("sesame"), MASK);

    let stale = site.export().await;
    for version in ["2.0.0", "3.0.0"] {
        let newer = edited(1, version, "v1.33.4", |chart| {
            chart.values.push("more: 1".into());
            chart.timeout_seconds = 900;
        });
        site.stage(newer).await.unwrap();
        for (disk_bytes, is_refused) in [(1 << 44, true), (1 << 40, false)] {
            edit_node(&site.world, "n1", |node| node.host.disk_bytes = disk_bytes);
            sleep_secs(1).await;
            let refusals = site.refusals(Default::default()).await;
            assert_eq!(refusals.contains("disk space"), is_refused);
        }
        assert_eq!(site.ended().await.version, version);
    }
    assert_eq!(
        (&site.values()["pin"], &site.values()["ports"]),
        (&json!(SECRET), &Value::Null)
    );
    let artifacts = site.app.artifacts.list().unwrap();
    let names = Vec::from_iter(artifacts.into_iter().map(|artifact| artifact.name));
    assert_eq!(names, ["2.0.0", "3.0.0", "helm", "quorate.deb"]);
    assert!(apply(&site.app.engine, stale).await.is_err());
    let waits = |sent: &Order| matches!(&sent.action, Some(order::Action::ApplyManifests(addons)) if addons.wait_seconds == 900);
    let world = site.world.state();
    assert!(world.deliveries.iter().any(|(sent, _)| waits(sent)));
}

#[tokio::test(start_paused = true)]
async fn a_first_file_can_be_discarded_and_reaches_no_other_cluster() {
    let site = Site::staged().await;
    let request = ConfigureApplicationRequest {
        discard: true,
        ..Default::default()
    };
    site.app.configure(WHO, request).await.unwrap();
    let other = kubeadm_file(0, "").replace("name: c", "name: prod");
    converge(&site.app.engine, other).await;
    let refused = site.stage(file(2, "1.0.0", "v1.33.4")).await.unwrap_err();
    assert_contains(&refused.what, "the cluster prod");
    assert!(site.app.artifacts.list().unwrap().is_empty());
}

#[test]
fn the_disk_reserve_follows_the_kubelets_thresholds() {
    let config = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nevictionHard: {nodefs.available: 2%, imagefs.available: 1%}";
    assert_eq!(quorate_proto::kubeadm::eviction::disk_percent(&[]), 15);
    assert_eq!(
        quorate_proto::kubeadm::eviction::disk_percent(&[config.to_owned()]),
        2
    );
}

#[tokio::test(start_paused = true)]
async fn settings_change_while_a_machine_is_down() {
    let site = Site::installed(0).await;
    let request = on_any_machine("10.0.0.100");
    assert_eq!(site.deploy(request).await.failure, None);
    power_off(&site.world, &["n3"]).await;
    for size in [1, 2] {
        site.set(json!({"size": size})).await;
        let status = site.deploy(Default::default()).await;
        assert_eq!((status.failure, status.has_draft), (None, false));
        assert_eq!(site.values()["size"], size);
    }
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    assert_contains(
        &site.refusals(Default::default()).await,
        "would wait for n3",
    );
}

#[tokio::test(start_paused = true)]
async fn a_declined_file_leaves_the_draft_and_a_short_secret_is_marked() {
    let site = Site::installed(0).await;
    site.set(json!({"pin": "4711"})).await;
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    let request = ConfigureApplicationRequest {
        discard_file: true,
        ..Default::default()
    };
    site.app.configure(WHO, request).await.unwrap();
    assert!(!site.app.staged.exists());
    assert_eq!(site.deploy(Default::default()).await.version, "1.0.0");
    assert_eq!(site.chart().secrets, ["4711"]);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_change_is_put_back_and_says_who_stopped_it() {
    let site = Site::installed(0).await;
    let stop = || site.app.stop(WHO, StopApplicationChangeRequest {});
    assert_contains(&stop().await.unwrap_err().what, "not being changed");
    let before = site.values();
    site.set(json!({"size": 2})).await;
    assert_eq!(site.refusals(Default::default()).await, "");
    stop().await.unwrap();
    assert!(site.app.show(WHO).unwrap().stopping);

    let status = site.ended().await;
    assert_eq!(
        status.failure.unwrap().what,
        format!("the change was stopped by {WHO}")
    );
    assert_eq!((&*status.state, site.values()), ("ready", before));
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert_eq!(site.values()["size"], 2);

    site.app
        .interrupt(WHO, InterruptMigrationsRequest {})
        .await
        .unwrap();
    assert_eq!(count_orders(&site.world, "interrupt-jobs"), 1);
}

#[tokio::test(start_paused = true)]
async fn an_older_file_keeps_the_cluster_that_a_failed_update_has_brought() {
    let with_network = |version: &str, kubernetes: &str, network: &str| {
        let plain = file(1, version, kubernetes);
        let mut release = quorate_installer::verify(&plain[..]).unwrap().release;
        let manifest =
            format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {network}}}}}");
        release
            .attachments
            .insert("installer:/cni.yaml".into(), manifest);
        release.artifacts[2] = ArtifactRef {
            name: format!("network-{network}"),
            images: vec![format!("example.com/network:{network}")],
            ..release.artifacts[1].clone()
        };
        testing::file(
            1,
            release,
            &[b"helm", version.as_bytes(), network.as_bytes()],
        )
    };
    let site = Site::installed(0).await;
    site.stage(with_network("2.0.0-broken", "v1.33.5", "new"))
        .await
        .unwrap();
    assert!(site.deploy(Default::default()).await.failure.is_some());

    for version in ["1.0.1", "1.0.2"] {
        site.stage(with_network(version, "v1.33.4", "old"))
            .await
            .unwrap();
        let status = site.deploy(Default::default()).await;
        assert_eq!((status.failure, &*status.version), (None, version));
        assert_eq!(
            (&*status.kubernetes_version, status.has_draft),
            ("v1.33.5", false)
        );
        let manifests = cluster_record(&site.app.engine).spec.manifests;
        assert_contains(&manifests[0].yaml, "name: new");
        let artifacts = site.app.artifacts.list().unwrap();
        assert!(
            artifacts
                .iter()
                .any(|artifact| artifact.name == "network-new")
        );
    }
}

/// Each of the vendor's files has another image under the same tag.
#[tokio::test(start_paused = true)]
async fn another_image_under_the_same_tag_changes_even_an_unchanged_chart() {
    let site = Site::installed(0).await;
    let before = site.chart();
    let same_chart = edited(1, "1.0.1", "v1.33.4", |chart| {
        chart.values = vec!["tag: '1.0.0'".into()];
    });
    site.stage(same_chart).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.version, "1.0.1");
    assert_ne!(site.chart(), before);
    assert_eq!(charts::values(&site.chart()), charts::values(&before));
    assert_eq!(count_orders(&site.world, "preview-charts"), 1);
    assert!(!site.app.show(WHO).unwrap().has_draft);
}

#[tokio::test(start_paused = true)]
async fn the_images_of_a_failed_version_that_has_stayed_go_with_its_discarded_draft() {
    let site = Site::installed(0).await;
    let request = on_any_machine("10.0.0.100");
    assert_eq!(site.deploy(request).await.failure, None);
    site.stage(file(1, "2.0.0-broken", "v1.33.4"))
        .await
        .unwrap();
    assert_eq!(site.refusals(on_any_machine("")).await, "");
    power_off(&site.world, &["n3"]).await;
    let failure = site.ended().await.failure.unwrap();
    assert_contains(&failure.next, "--discard");
    assert_eq!(site.newest_artifact(), "2.0.0-broken");

    let discard = ConfigureApplicationRequest {
        discard: true,
        ..Default::default()
    };
    site.app.configure(WHO, discard).await.unwrap();
    assert_eq!(site.deploy(on_any_machine("")).await.failure, None);
    assert_eq!(site.newest_artifact(), "1.0.0");
}

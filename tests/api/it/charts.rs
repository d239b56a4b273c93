//! Installs, upgrades and rolls back charts.

use crate::support::client::{CLAIMS, CONFIG_MAPS, DEPLOYMENTS, SECRETS};
use crate::support::cluster::Cluster;
use crate::support::helm::{Chart, EACH_HELM, Release};
use crate::support::kubelet::Behavior;
use crate::support::objects::{claim, config_map, deployment, hook, object};
use anyhow::Result;
use quorate_proto::helm::Helm;
use quorate_proto::v1::Code;
use serde_json::json;

#[test]
fn a_release_is_upgraded_only_when_its_chart_or_values_change() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        let web = deployment("web", Behavior::Serves);
        let settings = config_map("settings", "{{ .Values.color }}");
        let mut chart = Chart::of(&[web, settings]).with_file("values.yaml", "color: red");
        release.apply(&chart)?;
        let web = release.objects(DEPLOYMENTS).get("web")?;
        assert_eq!(web["status"]["availableReplicas"], 1);
        assert_eq!(release.setting()?, "red");

        release.apply(&chart)?;
        assert_eq!(release.history()?, ["1 deployed"]);

        // Helm 4 would refuse to overwrite this edit if it applied on the server.
        let edit = json!({"data": {"value": "edited"}});
        release.objects(CONFIG_MAPS).patch("settings", &edit)?;
        chart.addon.values = vec!["color: blue".to_owned()];
        release.apply(&chart)?;
        assert_eq!(release.setting()?, "blue");
        assert_eq!(release.history()?, ["1 superseded", "2 deployed"]);
    }
    Ok(())
}

/// One Helm is enough, because the agent gives the pod ten seconds.
#[test]
fn after_a_crash_loop_the_last_good_revision_returns() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V4)?;
    let old_migration = hook("pre-upgrade", config_map("old-migration", ""));
    let good = Chart::of(&[deployment("web", Behavior::Serves), old_migration]);
    release.apply(&good)?;

    let bad = Chart::of(&[deployment("web", Behavior::Crashes)]);
    let problem = cluster.agent.fail(release.order(&bad)?)?;
    assert_eq!(problem.code, Code::CrashLoop, "{problem}");
    assert_eq!(release.history()?, ["1 superseded", "2 deployed"]);

    release.apply(&good)?;
    let web = release.objects(DEPLOYMENTS).get("web")?;
    let container = &web["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["image"], Behavior::Serves.image());
    assert!(!release.objects(CONFIG_MAPS).has("old-migration")?);
    Ok(())
}

#[test]
fn what_holds_data_outlives_its_removal_from_the_chart_only_with_keep_data() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        for (name, keep_data) in [("deleted", false), ("kept", true)] {
            let secret = object("v1", "Secret", name);
            release.apply(&Chart::of(&[claim(name), secret, config_map(name, "")]))?;

            let mut without = Chart::of(&[]);
            without.addon.keep_data = keep_data;
            release.apply(&without)?;
            assert_eq!(release.objects(CLAIMS).has(name)?, keep_data);
            assert_eq!(release.objects(SECRETS).has(name)?, keep_data);
            assert!(!release.objects(CONFIG_MAPS).has(name)?);
        }
    }
    Ok(())
}

#[test]
fn an_object_whose_yaml_only_go_accepts_is_installed_and_kept() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: odd}\nstringData:\n  text: \"one\"#comment\n";
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        release.apply(&Chart::of(&[]).with_file("templates/odd.yaml", secret))?;

        let mut without = Chart::of(&[]);
        without.addon.keep_data = true;
        release.apply(&without)?;
        assert!(release.objects(SECRETS).has("odd")?);
    }
    Ok(())
}

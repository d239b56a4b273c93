//! Charts with volume claims: a failed first installation, and a claim that has grown.

use crate::support::client::{CLAIMS, CONFIG_MAPS, DEPLOYMENTS, SECRETS};
use crate::support::cluster::Cluster;
use crate::support::helm::{Chart, EACH_HELM, Release};
use crate::support::kubelet::Behavior;
use crate::support::objects::{claim, config_map, deployment, hook, job, stateful_set};
use crate::support::wait_until;
use anyhow::Result;
use quorate_proto::helm::Helm;
use quorate_proto::v1::Code;
use serde_json::{Value, json};

fn await_bound(release: &Release<'_>, name: &str) -> Result<Value> {
    let claims = release.objects(CLAIMS);
    wait_until("a volume", || {
        Ok(claims.get(name)?["status"]["phase"] == "Bound")
    })?;
    claims.get(name)
}

/// The first attempt fails at its claim with one Helm, which takes ten seconds, and at a hook with the other.
#[test]
fn a_failed_installation_is_repeated_as_an_installation_and_keeps_its_data() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        cluster.add_volume(&format!("{}-files", release.namespace), "")?;
        cluster.add_volume(&format!("{}-db", release.namespace), "disks")?;
        let chart = |class: &str, web: Value, check: Behavior| {
            Chart::of(&[
                claim("files"),
                stateful_set("db", Behavior::Serves, class),
                web,
                hook("pre-install", config_map("installed", class)),
                hook("pre-upgrade", config_map("upgraded", "")),
                hook("post-install", job("check", check)),
            ])
        };
        let web = deployment("web", Behavior::Serves);
        let mut with_mistake = web.clone();
        with_mistake["spec"]["minReadySeconds"] = json!(1);
        let (check, code, named) = match helm {
            Helm::V3 => (Behavior::Completes, Code::PodCannotStart, "data-db-0"),
            Helm::V4 => (Behavior::Fails, Code::ManifestsRefused, "check"),
        };
        let problem = cluster
            .agent
            .fail(release.order(&chart("gp2", with_mistake, check))?)?;
        assert_eq!(problem.code, code, "{problem}");
        assert!(problem.what.contains(named), "{problem}");
        let files = await_bound(&release, "files")?;
        let serving = release.await_pod("web", &[])?;

        release.apply(&chart("disks", web, Behavior::Completes))?;
        assert_eq!(release.history()?, ["1 deployed"]);
        let maps = release.objects(CONFIG_MAPS);
        assert_eq!(maps.get("installed")?["data"]["value"], "disks");
        assert!(!maps.has("upgraded")?);
        let kept = release.objects(CLAIMS).get("files")?;
        assert_eq!(kept["metadata"]["uid"], files["metadata"]["uid"]);
        assert!(release.is_only_pod(&serving)?);
        let web = release.objects(DEPLOYMENTS).get("web")?;
        assert_eq!(web["spec"]["minReadySeconds"], Value::Null);
        await_bound(&release, "data-db-0")?;
    }
    Ok(())
}

#[test]
fn a_claim_that_has_grown_hinders_neither_a_rollback_nor_the_next_update() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        cluster.add_volume(&release.namespace, "disks")?;
        let chart = |size: &str, setting: &str, check: Behavior| {
            let mut data = claim("data");
            data["spec"]["storageClassName"] = json!("disks");
            data["spec"]["resources"]["requests"]["storage"] = json!(size);
            let check = hook("post-upgrade", job("check", check));
            Chart::of(&[data, config_map("settings", setting), check])
        };
        let old = chart("1Gi", "old", Behavior::Completes);
        release.apply(&old)?;
        await_bound(&release, "data")?;
        cluster
            .agent
            .fail(release.order(&chart("2Gi", "new", Behavior::Fails))?)?;

        release.apply(&old)?;
        assert_eq!(
            release.history()?,
            ["1 superseded", "2 failed", "3 deployed"]
        );
        assert_eq!(release.setting()?, "old");
        release.apply(&chart("1Gi", "newer", Behavior::Completes))?;
        assert_eq!(release.setting()?, "newer");
        let data = release.objects(CLAIMS).get("data")?;
        assert_eq!(data["spec"]["resources"]["requests"]["storage"], "2Gi");
    }
    Ok(())
}

#[test]
fn a_generated_password_of_a_failed_installation_stays_with_its_data() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V3)?;
    cluster.add_volume("disk", "")?;
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\ndata:\n  password: \
        {{ if .Release.IsInstall }}{{ randAlphaNum 9 | b64enc }}\
        {{ else }}{{ (lookup \"v1\" \"Secret\" .Release.Namespace \"db\").data.password }}{{ end }}";
    let chart = |check: Behavior| {
        let check = hook("post-install", job("check", check));
        Chart::of(&[claim("data"), check]).with_file("templates/secret.yaml", secret)
    };
    cluster
        .agent
        .fail(release.order(&chart(Behavior::Fails))?)?;
    await_bound(&release, "data")?;
    let before = release.objects(SECRETS).get("db")?;

    release.apply(&chart(Behavior::Completes))?;
    assert_eq!(release.objects(SECRETS).get("db")?["data"], before["data"]);
    Ok(())
}

//! Hooks, Jobs and databases that take their time, fail, or outlive the agent.

use crate::support::client::{CONFIG_MAPS, JOBS, PODS};
use crate::support::cluster::Cluster;
use crate::support::helm::{Chart, EACH_HELM, Release};
use crate::support::kubelet::{self, Behavior, LAST_WORDS};
use crate::support::objects::{config_map, deployment, hook, job, stateful_set, with_policy};
use anyhow::Result;
use quorate_proto::helm::Helm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, InterruptJobs};
use serde_json::{Value, json};
use std::thread::sleep;
use std::time::Duration;

/// Several times what the agent and Helm need to do what they must not.
const LONG_ENOUGH: Duration = Duration::from_secs(3);

fn old() -> Chart {
    Chart::of(&[config_map("settings", "old")])
}

fn new_with(object: Value) -> Chart {
    Chart::of(&[config_map("settings", "new"), object])
}

fn migration(events: &str, behavior: Behavior, policy: &str) -> Value {
    with_policy(policy, hook(events, job("migrate", behavior)))
}

/// At its own timeout, Helm would delete this hook.
#[test]
fn a_hook_that_outlasts_the_timeout_runs_once() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        release.apply(&old())?;
        let mut new = new_with(migration("pre-upgrade", Behavior::Waits, "hook-failed"));
        new.addon.timeout_seconds = 1;
        let upgrade = cluster.agent.start(release.order(&new)?)?;
        let pod = release.await_pod("migrate", &[])?;
        sleep(LONG_ENOUGH);
        assert!(release.is_only_pod(&pod)?);

        kubelet::play(&cluster.api, &pod, Behavior::Completes)?;
        upgrade.finish()??;
        assert_eq!(release.setting()?, "new");
        assert_eq!(release.objects(PODS).list()?.len(), 1);
    }
    Ok(())
}

/// With this policy, Helm does not delete the hook of an earlier attempt.
#[test]
fn after_a_power_cut_a_hook_is_awaited_and_then_repeated() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        release.apply(&old())?;
        let new = new_with(migration("pre-upgrade", Behavior::Waits, "hook-succeeded"));
        let upgrade = cluster.agent.start(release.order(&new)?)?;
        let first = release.await_pod("migrate", &[])?;
        drop(upgrade);
        assert_eq!(release.history()?, ["1 deployed", "2 pending-upgrade"]);

        let upgrade = cluster.agent.start(release.order(&new)?)?;
        sleep(LONG_ENOUGH);
        assert!(release.is_only_pod(&first)?);
        kubelet::play(&cluster.api, &first, Behavior::Fails)?;
        let second = release.await_pod("migrate", &[&first])?;
        assert_eq!(release.setting()?, "old");
        kubelet::play(&cluster.api, &second, Behavior::Completes)?;
        upgrade.finish()??;
        assert_eq!(
            release.history()?,
            ["1 superseded", "2 failed", "3 deployed"]
        );
        assert_eq!(release.setting()?, "new");
    }
    Ok(())
}

#[test]
fn nothing_is_put_back_while_a_hook_or_a_job_runs_until_a_person_interrupts_it() -> Result<()> {
    let cluster = Cluster::start()?;
    let as_job = job("migrate", Behavior::Waits);
    let as_hook = hook("post-upgrade", as_job.clone());
    for (helm, migration) in EACH_HELM.into_iter().zip([as_hook, as_job]) {
        let release = Release::new(&cluster, helm)?;
        release.apply(&old())?;
        let upgrade = cluster.agent.start(release.order(&new_with(migration))?)?;
        let pod = release.await_pod("migrate", &[])?;
        sleep(LONG_ENOUGH / 3);
        drop(upgrade);

        let rollback = cluster.agent.start(release.order(&old())?)?;
        sleep(LONG_ENOUGH);
        assert!(release.is_only_pod(&pod)?);
        assert_eq!(release.setting()?, "new");

        let releases = [("app".to_owned(), release.namespace.clone())].into();
        let interrupt = Action::InterruptJobs(InterruptJobs { releases });
        cluster.agent.run(interrupt.clone())?;
        cluster.agent.run(interrupt)?;
        rollback.finish()??;
        assert_eq!(release.setting()?, "old");
    }
    Ok(())
}

/// Helm deletes this hook as soon as it has failed.
#[test]
fn a_failed_hook_is_quoted_and_a_failed_rollback_hook_is_left_out() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        let old = Chart::of(&[
            config_map("settings", "old"),
            hook("pre-upgrade", config_map("old-migration", "")),
            hook("pre-rollback", job("undo", Behavior::Fails)),
        ]);
        release.apply(&old)?;
        let new = Chart::of(&[
            config_map("settings", "new"),
            config_map("added", ""),
            migration("post-upgrade", Behavior::Fails, "hook-failed"),
        ]);
        let problem = cluster.agent.fail(release.order(&new)?)?;
        assert_eq!(problem.code, Code::ManifestsRefused, "{problem}");
        assert!(problem.what.contains("/migrate has failed"), "{problem}");
        assert!(problem.cause.contains(LAST_WORDS), "{problem}");
        assert_eq!(release.setting()?, "new");

        release.apply(&old)?;
        assert_eq!(
            release.history()?,
            ["1 superseded", "2 failed", "3 deployed"]
        );
        assert_eq!(release.setting()?, "old");
        assert!(!release.objects(CONFIG_MAPS).has("added")?);
        assert!(!release.objects(CONFIG_MAPS).has("old-migration")?);

        release.apply(&Chart::of(&[config_map("settings", "newer")]))?;
        assert_eq!(release.setting()?, "newer");
    }
    Ok(())
}

#[test]
fn a_rollback_stops_when_another_control_plane_takes_over() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V4)?;
    let old = Chart::of(&[
        config_map("settings", "old"),
        hook("pre-rollback", job("undo", Behavior::Waits)),
    ]);
    release.apply(&old)?;
    let new = new_with(migration("post-upgrade", Behavior::Fails, "hook-failed"));
    cluster.agent.fail(release.order(&new)?)?;

    let rollback = cluster.agent.start(release.order(&old)?)?;
    let pod = release.await_pod("undo", &[])?;
    let config_maps = cluster.api.within("kube-system", CONFIG_MAPS);
    config_maps.patch("quorate-addons", &json!({"data": {"appliedBy": "n2"}}))?;
    let Err(problem) = rollback.finish()? else {
        anyhow::bail!("the rollback has gone on");
    };
    assert!(problem.what.contains("n2 has taken over"), "{problem}");

    // A Helm that still ran would go on after its hook.
    kubelet::play(&cluster.api, &pod, Behavior::Completes)?;
    sleep(LONG_ENOUGH);
    assert_eq!(release.setting()?, "new");
    Ok(())
}

#[test]
fn a_failed_job_fails_the_update_and_runs_again_at_the_next_attempt() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        release.apply(&old())?;
        let new = new_with(job("migrate", Behavior::Waits));
        let upgrade = cluster.agent.start(release.order(&new)?)?;
        let first = release.await_pod("migrate", &[])?;
        kubelet::play(&cluster.api, &first, Behavior::Fails)?;
        let problem = upgrade.finish()?.unwrap_err();
        assert!(problem.is_permanent(), "{problem}");
        assert!(problem.cause.contains(LAST_WORDS), "{problem}");

        let again = cluster.agent.start(release.order(&new)?)?;
        let second = release.await_pod("migrate", &[&first])?;
        kubelet::play(&cluster.api, &second, Behavior::Completes)?;
        again.finish()??;

        // As by its time to live. A Job of a version that has been ready does not run again.
        release.objects(JOBS).delete("migrate")?;
        release.apply(&new)?;
        assert!(!release.objects(JOBS).has("migrate")?);
    }
    Ok(())
}

/// One Helm is enough, because the test waits out the ten seconds that a crash gets otherwise.
#[test]
fn a_database_that_starts_excuses_crashes_and_delays_a_rollback() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V3)?;
    cluster.add_volume("disk", "")?;
    release.apply(&old())?;
    let new = Chart::of(&[
        stateful_set("db", Behavior::Waits, ""),
        deployment("web", Behavior::Crashes),
    ]);
    let mut upgrade = cluster.agent.start(release.order(&new)?)?;
    let database = release.await_pod("db", &[])?;
    sleep(Duration::from_secs(10) + LONG_ENOUGH);
    assert!(!upgrade.has_ended()?);
    drop(upgrade);

    let rollback = cluster.agent.start(release.order(&old())?)?;
    sleep(LONG_ENOUGH);
    assert!(release.is_only_pod(&database)?);
    kubelet::play(&cluster.api, &database, Behavior::Serves)?;
    rollback.finish()??;
    assert_eq!(release.setting()?, "old");
    Ok(())
}

#[test]
fn a_database_is_not_put_back_under_the_migration_of_a_chart_that_only_the_new_version_has()
-> Result<()> {
    let cluster = Cluster::start()?;
    let database = Release::new(&cluster, Helm::V3)?;
    let web = Release::new(&cluster, Helm::V4)?;
    database.apply(&old())?;
    let migrating = Chart::of(&[hook("pre-install", job("migrate", Behavior::Waits))]);
    let new_database = Chart::of(&[config_map("settings", "new")]);
    let (Action::ApplyManifests(mut both), Action::ApplyManifests(mut second)) =
        (database.order(&new_database)?, web.order(&migrating)?)
    else {
        anyhow::bail!("these are no orders for add-ons");
    };
    second.manifests[0].name = "web".to_owned();
    both.manifests.append(&mut second.manifests);
    let upgrade = cluster.agent.start(Action::ApplyManifests(both))?;
    let pod = web.await_pod("migrate", &[])?;
    drop(upgrade);

    let rollback = cluster.agent.start(database.order(&old())?)?;
    sleep(LONG_ENOUGH);
    assert_eq!(database.setting()?, "new");
    kubelet::play(&cluster.api, &pod, Behavior::Completes)?;
    rollback.finish()??;
    assert_eq!(database.setting()?, "old");
    Ok(())
}

#[test]
fn a_hook_runs_although_an_earlier_version_has_left_its_job_under_another_policy() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V4)?;
    let events = "pre-install,pre-upgrade";
    for policy in ["before-hook-creation", "hook-succeeded"] {
        release.apply(&new_with(migration(events, Behavior::Completes, policy)))?;
    }
    assert_eq!(release.history()?, ["1 superseded", "2 deployed"]);
    Ok(())
}

//! Volumes that grow, are shared and are restored.

use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON};
use crate::support::wiki::release::IMAGE;
use crate::support::wiki::{NAME, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Output, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};

const CAPACITY: &str = "jsonpath={.status.capacity.storage}";
const UID: &str = "jsonpath={.metadata.uid}";

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        a_setting_enlarges_a_stateful_sets_claim,
        a_shared_claim_is_served_and_enlarged,
        a_return_to_earlier_data_ends_when_visitors_get_in,
    ])
}

fn signed_in(wiki: &Wiki) -> Result<Browser> {
    let browser = Browser::start(wiki.lab())?;
    browser.open(wiki.quorate("console")?.trim())?;
    browser.shows("header", "admin", SOON)?;
    Ok(browser)
}

fn apply(wiki: &Wiki, values: &str) -> Result<Output> {
    wiki.machine().write("/root/sizes.yaml", values, 0o600)?;
    wiki.types("quorate application apply --values /root/sizes.yaml --yes")
}

fn await_capacity(wiki: &Wiki, claim: &str, size: &str) -> Result<()> {
    eventually(SOON, &format!("{claim} to have {size}"), || {
        let has = wiki.kubectl(&["get", "pvc", claim, "-o", CAPACITY])?;
        ensure!(has == size, "it has {has}");
        Ok(Some(()))
    })
}

/// Runs `work`, and leaves no draft whatever becomes of it.
fn without_draft(wiki: &Wiki, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let outcome = work();
    wiki.quorate("application apply --discard --yes")?;
    outcome.and(wiki.await_ready())
}

fn a_setting_enlarges_a_stateful_sets_claim(wiki: &Wiki) -> Result<()> {
    let present = wiki.kubectl(&["get", "pvc", "data-store-0", "-o", CAPACITY])?;
    let present: u32 = present.strip_suffix("Gi").context("no size")?.parse()?;
    let [larger, largest] = [1, 2].map(|more| format!("{}Gi", present + more));
    let pod = || wiki.kubectl(&["get", "pod", "store-0", "-o", UID]);
    let migration = || wiki.kubectl(&["get", "job", "migration", "-o", UID]);
    let before = pod()?;
    without_draft(wiki, || {
        let grown = apply(wiki, &format!("persistence: {{size: {larger}}}"))?;
        ensure_says(&grown, 0, &["StatefulSet wiki/store grows"])?;
        await_capacity(wiki, "data-store-0", &larger)?;

        let last_migration = migration()?;
        for (values, reason) in [
            ("persistence: {size: 500Mi}", "cannot shrink from"),
            ("persistence: {size: 20GB}", "is invalid"),
            ("persistence: {enabled: false}", "spec.volumeClaimTemplates"),
        ] {
            ensure_says(&apply(wiki, values)?, 5, &[reason])?;
        }
        ensure!(migration()? == last_migration, "a migration has run");

        let failing = format!("{{persistence: {{size: {largest}}}, migration: {{exit: 1}}}}");
        ensure_says(&apply(wiki, &failing)?, 1, &["is running."])?;
        await_capacity(wiki, "data-store-0", &largest)?;
        wiki.quorate("application apply --discard --yes")?;
        let unrelated = apply(wiki, "migration: {seconds: 0}")?;
        ensure_says(&unrelated, 0, &["stays at"])?;
        ensure!(pod()? == before, "the pod was replaced");
        Ok(())
    })
}

fn a_shared_claim_is_served_and_enlarged(wiki: &Wiki) -> Result<()> {
    let pod = |name: &str| {
        format!(
            "---
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {NAME}, labels: {{step: shared}}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: {IMAGE}
      command: [sh, -c, 'head -c 2000000 /dev/urandom >/files/{name}; sleep 600']
      volumeMounts: [{{name: files, mountPath: /files}}]
  volumes: [{{name: files, persistentVolumeClaim: {{claimName: files}}}}]
"
        )
    };
    let claim = format!(
        "apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: files, namespace: {NAME}, labels: {{step: shared}}}}
spec: {{accessModes: [ReadWriteMany], resources: {{requests: {{storage: 1Mi}}}}}}
"
    );
    let applied = wiki.apply(&[claim, pod("one"), pod("two")].concat());
    let outcome = applied.and_then(|()| is_shared_and_enlarged(wiki));
    wiki.kubectl(&["delete", "pod,pvc", "-l", "step=shared"])?;
    outcome
}

fn is_shared_and_enlarged(wiki: &Wiki) -> Result<()> {
    eventually(SOON, "each pod to see the other's file", || {
        wiki.kubectl(&["exec", "one", "--", "ls", "/files/two"])?;
        wiki.kubectl(&["exec", "two", "--", "ls", "/files/one"])
            .map(Some)
    })?;
    let list = || wiki.quorate("volume list");
    eventually(FORM, "the volume to have outgrown its claim", || {
        Ok(list()?
            .contains("quorate volume grow wiki/files")
            .then_some(()))
    })?;
    for command in ["quorate status", "quorate application status"] {
        let status = wiki.types(command)?.printed();
        ensure!(status.contains("share wiki/files run on n1"), "{status}");
    }

    let patch = r#"{"spec": {"resources": {"requests": {"storage": "2Mi"}}}}"#;
    wiki.kubectl(&["patch", "pvc", "files", "-p", patch])?;
    await_capacity(wiki, "files", "2Mi")?;
    wiki.says("volume grow files 1Mi", 5, &["cannot shrink"])?;
    wiki.says("volume grow files 900Ti", 5, &["has room for at most"])?;
    wiki.says("volume grow files 10Mi", 0, &["now asks for 10"])?;
    await_capacity(wiki, "files", "10Mi")?;
    ensure!(
        !list()?.contains("quorate volume grow"),
        "it is still outgrown"
    );

    let browser = signed_in(wiki)?;
    browser.open(&format!("/clusters/{NAME}"))?;
    browser.shows("#volumes", "Enlarge", SOON)?;
    browser.open(&format!("/clusters/{NAME}/volumes/grow?claim=wiki/files"))?;
    browser.shows("main h1", "Enlarge wiki/files", SOON)?;
    browser.fill("size", "20")?;
    browser.click("Enlarge")?;
    browser.shows("form [role=alert]", "is not a size", SOON)?;
    browser.screenshot("volume-grow")?;
    browser.fill("size", "20 MiB")?;
    browser.click("Enlarge")?;
    browser.shows("#volumes", "20 MiB", SOON)?;
    browser.screenshot("volume-grown")?;
    await_capacity(wiki, "files", "20Mi")
}

fn a_return_to_earlier_data_ends_when_visitors_get_in(wiki: &Wiki) -> Result<()> {
    let failing = format!(
        "apiVersion: batch/v1
kind: Job
metadata: {{name: migration, annotations: {{helm.sh/hook: pre-upgrade}}}}
spec:
  backoffLimit: 0
  template: {{spec: {{restartPolicy: Never, containers: [{{name: main, image: '{IMAGE}', command: ['false']}}]}}}}
"
    );
    let release = wiki.next_release();
    let file = wiki.build(&release.with_file("chart/templates/migration.yaml", failing))?;
    let outcome = without_draft(wiki, || {
        wiki.write_marker("before the update")?;
        let update = wiki.types(&format!("./{file} --yes --accept-no-backup"))?;
        ensure_says(&update, 1, &["revert-data"])?;
        wiki.write_marker("damaged")?;

        let browser = signed_in(wiki)?;
        let steps = [
            "Put the data back",
            "Wait until the application is ready",
            "is ready.",
        ];
        wiki.says("application revert-data --yes", 0, &steps)?;
        wiki.curl(&["--fail", &format!("http://{}:8080/", wiki.machine().ip())])?;
        let marker = wiki.in_store("cat /data/marker")?;
        ensure!(marker == "before the update", "the marker is {marker:?}");
        browser.open("/application")?;
        browser.shows("#comeback", "Wait until the application is ready", SOON)?;
        browser.screenshot("comeback")
    });
    std::fs::remove_file(wiki.lab().storage().join(file))?;
    outcome
}

//! The form, the draft and the history.

use crate::support::expect::ensure_says;
use crate::support::fleets::SOON;
use crate::support::wiki::{HOSTNAME, Release, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};

/// A second chart without a schema, laid out as `helm create` does, and with public passwords.
const DOOR: [(&str, &str); 3] = [
    ("Chart.yaml", "{apiVersion: v2, name: door, version: 1.0.0}"),
    (
        "values.yaml",
        "{ingress: {hosts: [{host: chart-example.local, paths: [/door]}]}, domain: none, admin: {password: public}, db: {password: public}}",
    ),
    (
        "templates/door.yaml",
        r#"apiVersion: v1
kind: Secret
metadata: {name: door, annotations: {random: {{ randAlphaNum 8 | quote }}}}
data:
  {{- $first := first .Values.ingress.hosts }}
  all: {{ list $first.host (first $first.paths) .Values.domain .Values.admin.password .Values.db.password | join " " | b64enc }}
"#,
    ),
];

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        a_failed_setting_stays_in_the_history_and_out_of_the_next_change,
        a_path_that_changes_nothing_fails_the_build,
        a_chart_without_a_schema_gets_its_host_name_and_a_generated_password,
    ])
}

fn apply(wiki: &Wiki, chart: &str, values: &str, status: i32, texts: &[&str]) -> Result<()> {
    wiki.machine().write("/root/settings.yaml", values, 0o600)?;
    let line = format!("application apply --values {chart}=/root/settings.yaml --yes");
    wiki.says(&line, status, texts)
}

fn signed_in(wiki: &Wiki) -> Result<Browser> {
    let browser = Browser::start(wiki.lab())?;
    browser.open(wiki.quorate("console")?.trim())?;
    Ok(browser)
}

fn a_failed_setting_stays_in_the_history_and_out_of_the_next_change(wiki: &Wiki) -> Result<()> {
    let tried = || -> Result<()> {
        apply(wiki, "chart", "migration: {exit: 7}", 1, &[])?;
        let browser = signed_in(wiki)?;
        browser.shows("#history", "migration.exit of wiki: 0 → 7", SOON)?;
        browser.screenshot("settings-failed")?;
        browser.click("Settings")?;
        browser.shows("#failed-draft", "the settings that run", SOON)?;
        browser.screenshot("settings-after-failure")?;

        let said = ["leaves out", "migration.exit", "is ready."];
        apply(wiki, "chart", "migration: {seconds: 0}", 0, &said)?;
        wiki.quorate("application apply --discard --yes")?;
        let told = ["rolled-back", "0 → 7", "Failure:", "migration.seconds"];
        wiki.says("application history", 0, &told)?;
        browser.click("Back")?;
        browser.shows("#history", "rolled back", SOON)?;
        browser.ensure_fits_phone()?;
        browser.ensure_no_errors()
    };
    let tried = tried();
    wiki.quorate("application apply --discard --yes")?;
    apply(wiki, "chart", "migration: {seconds: 1}", 0, &[])?;
    tried
}

fn with_door(wiki: &Wiki, fields: &str) -> Release {
    let recipe = include_str!("../../support/wiki/source/installer.yaml");
    let door = format!("charts:\n  - {{chart: ./door, namespace: wiki, {fields}}}\n");
    let mut release = wiki.next_release();
    for (path, content) in DOOR {
        release = release.with_file(&format!("door/{path}"), content);
    }
    release.with_file("installer.yaml", recipe.replacen("charts:\n", &door, 1))
}

fn a_path_that_changes_nothing_fails_the_build(wiki: &Wiki) -> Result<()> {
    let release = with_door(wiki, "hostnamePath: [domain, 'ingress.hosts[0].name']");
    let output = release.try_build(wiki.lab())?;
    ensure_says(&output, 1, &["ingress.hosts[0].name", "changes nothing"])
}

fn a_chart_without_a_schema_gets_its_host_name_and_a_generated_password(wiki: &Wiki) -> Result<()> {
    let form = "[ingress, domain, {path: admin.password, title: Password of the door, generate: true, copyTo: [db.password]}]";
    let fields = format!("hostnamePath: [domain, 'ingress.hosts[0].host'], form: {form}");
    let tried = || -> Result<()> {
        let file = wiki.build(&with_door(wiki, &fields))?;
        let updated = wiki.types(&format!("./{file} --yes"))?;
        ensure_says(&updated, 0, &["quorate generates admin.password"])?;
        let shown = wiki.json("application passwords")?;
        let password = shown["passwords"][0]["password"].as_str();
        let password = password.context("no password is generated")?;
        let template = "go-template={{.data.all | base64decode}}";
        let given = wiki.kubectl(&["get", "secret", "door", "-o", template])?;
        let expected = format!("{HOSTNAME} /door {HOSTNAME} {password} {password}");
        ensure!(given.trim() == expected, "the chart has got {given}");
        apply(
            wiki,
            "door",
            "domain: other.test",
            5,
            &["no effect", "host name"],
        )?;

        let browser = signed_in(wiki)?;
        browser.click("Settings")?;
        let page = browser.shows("main", "Password of the door", SOON)?;
        ensure!(
            !page.contains("Domain") && !page.contains("Hosts"),
            "{page}"
        );
        browser.screenshot("settings-described")?;
        browser.click("you can look up")?;
        browser.click("Show the passwords")?;
        browser.shows("#passwords", password, SOON)?;
        browser.screenshot("settings-passwords")?;
        browser.ensure_no_errors()
    };
    let tried = tried();
    wiki.quorate("application apply --discard --yes")?;
    let plain = wiki.build(&wiki.next_release())?;
    wiki.sh(&format!("./{plain} --yes"))?;
    wiki.kubectl(&["delete", "secret", "door", "--ignore-not-found"])?;
    wiki.kubectl(&["delete", "secret", "-l", "owner=helm,name=door"])?;
    tried
}

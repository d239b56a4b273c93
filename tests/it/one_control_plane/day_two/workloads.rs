//! The workloads and their logs.

use crate::support::expect::{ensure_says, sign_in};
use crate::support::fleets::SOON;
use crate::support::wiki::{PASSWORD, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Output, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};
use serde_json::Value;
use std::time::Duration;

/// Three runs and the kubelet's pauses between them take 80 seconds.
const THREE_CRASHES: Duration = Duration::from_secs(150);

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        workloads_and_logs_are_shown,
        a_crash_loop_stays_degraded_and_is_explained
    ])
}

fn workloads_and_logs_are_shown(wiki: &Wiki) -> Result<()> {
    with_extra(wiki, || {
        shows_usage(wiki)?;
        prints_logs(wiki)?;
        follows_the_next_pod(wiki)
    })
}

fn shows_usage(wiki: &Wiki) -> Result<()> {
    eventually(SOON, "the usage to be measured", || {
        let main = &workload(wiki, "extra")?["pods"][0]["containers"][1];
        let usage = &main["usage"];
        ensure!(
            usage["memory_bytes"].is_u64() && usage["cpu_millis"].is_u64(),
            "{main}"
        );
        let volume = &workload(wiki, "store")?["pods"][0]["volumes"][0];
        ensure!(volume["used_bytes"].is_u64(), "{volume}");
        Ok(Some(()))
    })?;
    let listed = [
        "traefik",
        "of 64 MiB",
        "data-store-0: ",
        "prepare (init)",
        "scheduled",
    ];
    wiki.says("application workloads", 0, &listed)
}

fn prints_logs(wiki: &Wiki) -> Result<()> {
    let log = wiki.quorate("application logs extra --lines 5000")?;
    ensure!(log.contains(r"-p[redacted] \u{1b}[2J"), "{log}");
    for (words, status, text) in [
        ("extra --container prepare", 0, "tables are prepared"),
        ("", 0, " of pod wiki/"),
        ("traefik", 0, "of pod traefik/traefik-"),
        ("extra --previous", 1, "it has not restarted"),
        ("extra-report", 1, "extra-report has no pods"),
        ("coredns", 1, "name one of these: "),
        ("extra -c nope", 1, "main, prepare"),
    ] {
        wiki.says(&format!("application logs {words}"), status, &[text])?;
    }
    let refused = as_operator(wiki, "application logs extra")?;
    ensure!(refused.status != 0 && !refused.printed().contains("tick"));
    wiki.says("audit", 0, &["container prepare of pod wiki/extra-"])
}

fn follows_the_next_pod(wiki: &Wiki) -> Result<()> {
    let follow = "timeout 30 quorate application logs extra --follow";
    let replace = "sleep 2; kubectl --kubeconfig /etc/kubernetes/admin.conf -n wiki delete pod -l app=extra >/dev/null";
    let printed = wiki.types(&format!("({replace}) & {follow}"))?.printed();
    let pod = &workload(wiki, "extra")?["pods"][0]["name"];
    let line = format!("tick of {}", pod.as_str().context("no pod")?);
    ensure!(printed.contains(&line) && printed.matches("Reading container main").count() == 2);
    Ok(())
}

fn a_crash_loop_stays_degraded_and_is_explained(wiki: &Wiki) -> Result<()> {
    let main =
        || Ok::<_, anyhow::Error>(workload(wiki, "extra")?["pods"][0]["containers"][1].take());
    let in_extra = |words: &[&str]| {
        wiki.kubectl(&[&["exec", "deployment/extra", "-c", "main", "--"], words].concat())
    };
    with_extra(wiki, || {
        in_extra(&["touch", "/state/crash"])?;
        eventually(THREE_CRASHES, "the third restart", || {
            Ok((main()?["restarts"].as_u64() >= Some(3)).then_some(()))
        })?;
        // The pod is ready again, until it crashes for the fourth time.
        let state = eventually(SOON, "the next crash", || {
            let state = wiki.json("application status")?["state"].take();
            let has_crashed = main()?["state"] != "running";
            Ok((state != "degraded" || has_crashed).then_some(state))
        })?;
        ensure!(state == "degraded", "it was {state} between two crashes");
        explains_the_crash(wiki)?;
        shows_the_crash_in_the_console(wiki)?;
        wiki.kubectl(&["delete", "pod", "-l", "app=extra"])?;
        wiki.await_ready()
    })
}

fn explains_the_crash(wiki: &Wiki) -> Result<()> {
    let status = wiki.types("quorate application status")?;
    ensure_says(&status, 3, &["exit code 7", "the disk is on fire"])?;
    wiki.says("application logs --previous", 0, &["the disk is on fire"])?;
    let of_operator = as_operator(wiki, "application status")?;
    ensure_says(&of_operator, 3, &["is in a crash loop"])?;
    let listed = as_operator(wiki, "application workloads -o json")?;
    ensure!(!(of_operator.printed() + &listed.printed()).contains("on fire"));
    let all = [status, of_operator, wiki.types("quorate status")?];
    let all = String::from_iter(all.iter().map(Output::printed));
    for word in [PASSWORD, "kubectl", "cluster file"] {
        ensure!(!all.contains(word), "it says {word:?}");
    }
    Ok(())
}

fn shows_the_crash_in_the_console(wiki: &Wiki) -> Result<()> {
    let browser = Browser::start(wiki.lab())?;
    sign_in(&wiki.fleet, &browser, &[], "admin")?;
    browser.shows("#usage .crash", "exit code 7", SOON)?;
    browser.shows("#usage .crash", "the disk is on fire", SOON)?;
    browser.screenshot("workloads")?;
    browser.click("Read the whole log")?;
    browser.shows("#log", r"-p[redacted] \u{1b}[2J<b>bold</b>", SOON)?;
    browser.screenshot("workload-log")?;
    browser.click("Follow")?;
    browser.shows("#log[data-every]", "connecting with", SOON)?;
    browser.click("Back to the overview")?;
    browser.click("extra")?;
    browser.shows("#pods", "prepare", SOON)?;
    browser.screenshot("workload-pods")?;
    browser.ensure_no_errors()
}

/// Runs `test` while the workloads of `extra.yaml` exist.
fn with_extra(wiki: &Wiki, test: impl FnOnce() -> Result<()>) -> Result<()> {
    wiki.apply(include_str!("workloads/extra.yaml"))?;
    let started = eventually(SOON, "the extra workload to be ready", || {
        Ok((workload(wiki, "extra")?["state"] == "ready").then_some(()))
    });
    let result = started.and_then(|()| test());
    wiki.kubectl(&[
        "delete",
        "deployment/extra",
        "cronjob/extra-report",
        "--cascade=foreground",
    ])?;
    wiki.await_ready()?;
    result
}

fn workload(wiki: &Wiki, name: &str) -> Result<Value> {
    let list = wiki.json("application workloads")?;
    let mut all = list["workloads"].as_array().into_iter().flatten();
    let found = all.find(|it| it["name"] == name).cloned();
    found.with_context(|| format!("{name} is not listed"))
}

fn as_operator(wiki: &Wiki, words: &str) -> Result<Output> {
    let context = "/root/otto.yaml";
    let create =
        format!("[ -e {context} ] || quorate user create otto --role operator -o {context}");
    wiki.types(&format!(
        "{create}; QUORATE_CONTEXT={context} quorate {words}"
    ))
}

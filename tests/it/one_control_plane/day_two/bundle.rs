//! The support bundle, and the vendor's commands.

use crate::support::expect::{ensure_says, sign_in};
use crate::support::fleets::SOON;
use crate::support::wiki::{PASSWORD, TITLE, Wiki};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Output, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};

const RECIPE: &str = include_str!("../../support/wiki/source/installer.yaml");
const COMMANDS: &str = include_str!("bundle/commands.yaml");
const SECRET: &str = "open-sesame";
const BUNDLE: &str = "/root/bundle.tar.gz";

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        a_vendors_commands_run_once_and_are_audited,
        a_bundle_names_the_causes
    ])
}

/// The wiki's own recipe has no commands, because earlier releases build it too.
fn with_commands(wiki: &Wiki) -> Result<()> {
    if wiki.quorate("application run -o name")?.contains("greet") {
        return Ok(());
    }
    let recipe = format!("{RECIPE}{COMMANDS}");
    let file = wiki.build(&wiki.next_release().with_file("installer.yaml", recipe))?;
    wiki.sh(&format!("./{file} --yes")).map(drop)
}

fn as_operator(wiki: &Wiki, words: &str) -> Result<Output> {
    let context = "/root/olga.yaml";
    let create = format!("quorate user create olga --role operator -o {context}");
    wiki.types(&format!(
        "[ -e {context} ] || {create}; QUORATE_CONTEXT={context} quorate {words}"
    ))
}

fn a_vendors_commands_run_once_and_are_audited(wiki: &Wiki) -> Result<()> {
    with_commands(wiki)?;
    values_stay_text(wiki)?;
    runs_in_the_console(wiki)?;
    let audit = wiki.quorate("audit")?;
    ensure!(audit.contains("password=[redacted]") && audit.contains("exit code 7"));
    ensure!(!audit.contains(SECRET));
    let stored = "/var/lib/quorate /var/lib/quorate-agent/journal /run/quorate-agent";
    let found = wiki.types(&format!(
        "grep -rlsI {SECRET} {stored}; journalctl | grep {SECRET}"
    ))?;
    ensure!(found.stdout.is_empty(), "the secret is stored");
    runs_once_although_the_agent_restarts(wiki)
}

fn values_stay_text(wiki: &Wiki) -> Result<()> {
    wiki.says("application run", 0, &["greet user=TEXT [password=SECRET]"])?;
    let greet = "quorate application run greet 'user=a b; $(id)' --from-file password=-";
    let greeted = wiki.types(&format!("echo {SECRET} | {greet}"))?;
    let printed = "<0>\n<a b; $(id)>\n<--password=[redacted]>\n<false>\n";
    ensure_says(&greeted, 0, &[printed, "to stderr"])?;
    for (words, status, text) in [
        ("greet user=a code=7", 1, "exit code 7"),
        ("greet user=--help", 1, "begins with a dash"),
        ("greet", 1, "user is required"),
        ("nothing", 1, "choose one of: greet"),
        ("absent", 1, "no-such-program"),
        ("flood >/root/flood.txt", 0, "its middle is left out"),
    ] {
        wiki.says(&format!("application run {words}"), status, &[text])?;
    }
    wiki.sh("tail -n 1 /root/flood.txt | grep 'line 99999'; rm /root/flood.txt")?;
    let refused = as_operator(wiki, "application run greet user=a")?;
    ensure!(refused.status != 0 && refused.stdout.is_empty());
    Ok(())
}

fn runs_in_the_console(wiki: &Wiki) -> Result<()> {
    let browser = Browser::start(wiki.lab())?;
    sign_in(&wiki.fleet, &browser, &[], "admin")?;
    browser.shows("#commands", "Prints its arguments.", SOON)?;
    browser.screenshot("commands")?;
    browser.click("Greet a user")?;
    browser.fill("'argument.user'", "<b>bob</b>")?;
    browser.fill("'argument.password'", SECRET)?;
    browser.click("Run")?;
    browser.shows("#stdout", "<<b>bob</b>>", SOON)?;
    browser.shows("#output", "exit code 0", SOON)?;
    browser.screenshot("command-output")?;
    let page = browser.script("return document.body.innerHTML", "")?;
    ensure!(!page.to_string().contains(SECRET));
    browser.ensure_fits_phone()?;
    browser.ensure_no_errors()
}

fn runs_once_although_the_agent_restarts(wiki: &Wiki) -> Result<()> {
    wiki.in_store("rm -f /data/runs")?;
    let kill = "sleep 5; systemctl kill --signal=KILL --kill-whom=main quorate-agent";
    let ran = wiki.types(&format!(
        "({kill}) & quorate application run count seconds=20"
    ))?;
    ensure_says(&ran, 1, &["may have run"])?;
    wiki.await_ready()?;
    ensure!(wiki.in_store("cat /data/runs")?.trim() == "run");
    wiki.says(
        "application run count seconds=60",
        1,
        &["did not end within 25 s"],
    )?;
    wiki.in_store("rm /data/runs").map(drop)
}

fn a_bundle_names_the_causes(wiki: &Wiki) -> Result<()> {
    with_commands(wiki)?;
    let result = break_the_wiki(wiki).and_then(|()| read_bundles(wiki));
    wiki.kubectl(&["delete", "pod", "-l", "test=bundle"])?;
    wiki.kubectl(&["delete", "job", "migration", "--ignore-not-found"])?;
    wiki.quorate("application apply --discard --yes")?;
    wiki.await_ready()?;
    result
}

fn break_the_wiki(wiki: &Wiki) -> Result<()> {
    // Both words are in the migration's error, and neither is a secret.
    let values = "migration: {exit: 1, step: migration, kind: column}\n";
    wiki.machine().write("/root/failing.yaml", values, 0o600)?;
    let failed = wiki.types("quorate application apply --values /root/failing.yaml --yes")?;
    ensure_says(&failed, 1, &["column title is missing"])?;
    wiki.apply(include_str!("bundle/faults.yaml"))?;
    eventually(SOON, "a container to run out of memory", || {
        let pod = wiki.kubectl(&["get", "pod", "hungry", "-o", "json"])?;
        Ok(pod.contains("OOMKilled").then_some(()))
    })?;
    wiki.kubectl(&["wait", "--for=condition=Ready", "pod/mailer"])
        .map(drop)
}

fn read_bundles(wiki: &Wiki) -> Result<()> {
    let gather = format!("support-bundle --force --file {BUNDLE}");
    let read = |files: &str| {
        let script = format!("tar -xzOf {BUNDLE} --wildcards 'support-bundle/{files}'");
        wiki.machine().ok(["sh", "-c", &script])
    };
    let summary = [
        "\nApplication Wiki 1.",
        "has too little memory",
        "memory limit of 24 MiB",
        "runs, but logs errors",
        "Failed to send mail as [redacted]: connection refused",
        "column title is missing",
        TITLE,
        "volume data-store-0: ",
    ];
    wiki.says(&gather, 0, &summary)?;
    for (file, text) in [
        (
            "application/logs/wiki/mailer/migrate.log",
            "tables are migrated",
        ),
        (
            "application/logs/wiki/migration-*/migration.log",
            "column title",
        ),
        ("application/logs/wiki/hungry/main.log", "loading"),
        ("application/logs/traefik/*", ""),
        ("application/events.log", "mailer"),
        ("application/history.txt", "column title is missing"),
        (
            "application/commands/report.txt",
            "the index is whole\ntoken=[redacted]",
        ),
        ("coordinator.log", "order finished"),
        ("nodes/n1/logs/coordinator.log", "order finished"),
    ] {
        ensure!(read(file)?.contains(text), "{file} lacks {text}");
    }
    ensure!(!read("*")?.contains(PASSWORD));

    let of_operator = as_operator(wiki, &gather)?;
    ensure_says(
        &of_operator,
        0,
        &["has too little memory", "only an admin's bundle"],
    )?;
    let all = read("*")?;
    for text in [
        PASSWORD,
        "Failed to send mail",
        "column title",
        "the index is whole",
    ] {
        ensure!(!all.contains(text), "an operator's bundle has {text:?}");
    }
    Ok(())
}

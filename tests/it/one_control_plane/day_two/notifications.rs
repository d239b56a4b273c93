//! Mail, the webhook and the heartbeat, with Debian's Exim on the wiki's machine.

use crate::support::expect::sign_in;
use crate::support::fleets::SOON;
use crate::support::webhook::{self, HEARTBEAT, URL as WEBHOOK};
use crate::support::wiki::Wiki;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};
use std::thread::sleep;
use std::time::Duration;

const SERVERS: &str = include_str!("notifications/servers.sh");
const FOLDER: &str = "/opt/lab-mail";
const PASSWORD: &str = "a password for the relay";
const ADDRESSES: &str = "--mail-from quorate@lab.test --mail-to ops@lab.test";
const LOGIN: &str = "--mail-user quorate --mail-password-file /opt/lab-mail/password";
const CA: &str = "--ca /opt/lab-mail/ca.crt";
const TAINT: &str = "lab.test/closed:NoSchedule";
/// Twice the delay that the steps set.
const QUIET: Duration = Duration::from_secs(20);

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        setting_up_mail_says_why_its_test_fails,
        an_outage_and_its_end_are_each_told_once,
    ])
}

fn with_servers(wiki: &Wiki, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let machine = wiki.machine();
    machine.install_folder(&wiki.lab().debs(&["exim4-daemon-light"])?)?;
    wiki.sh(&format!("install -d -m 755 {FOLDER}"))?;
    machine.write(
        &format!("{FOLDER}/password"),
        format!("{PASSWORD}\n"),
        0o600,
    )?;
    machine.write(&format!("{FOLDER}/servers.sh"), SERVERS, 0o755)?;
    webhook::start(machine)?;
    let result = wiki
        .sh(&format!("{FOLDER}/servers.sh"))
        .and_then(|_| work());
    let off = wiki.quorate("notifications off");
    let removed = wiki.sh(&format!(
        "systemctl stop exim4 || true; dpkg --purge exim4-daemon-light exim4-base exim4-config; rm -rf {FOLDER} /etc/exim4"
    ));
    result.and(off).and(removed).and(webhook::stop(machine))
}

/// The mails that the server has delivered, without the line breaks of their encoding.
fn mails(wiki: &Wiki) -> Result<Vec<String>> {
    let read =
        format!("for mail in $(ls -tr {FOLDER}/maildir/new/*); do cat $mail; printf '\\f'; done");
    let all = wiki.machine().ok(["sh", "-c", &read])?;
    let mails = all.split_terminator('\u{c}');
    Ok(mails
        .map(|it| it.replace('\r', "").replace("=\n", ""))
        .collect())
}

fn await_mails(wiki: &Wiki, subject: &str, count: usize) -> Result<Vec<String>> {
    eventually(
        2 * SOON,
        &format!("{count} mails about {subject:?}"),
        || {
            let mut mails = mails(wiki)?;
            mails.retain(|it| it.contains(&format!("\nSubject: {subject}")));
            Ok((mails.len() >= count).then_some(mails))
        },
    )
}

fn setting_up_mail_says_why_its_test_fails(wiki: &Wiki) -> Result<()> {
    with_servers(wiki, || {
        let set = |flags: &str| format!("notifications set --mail-server {flags}");
        let wrong_login = "--mail-user quorate --mail-password-file /etc/hostname";
        let unknown = "--mail-from quorate@lab.test --mail-to gone@lab.test";
        for (flags, says) in [
            (format!("mail.invalid {ADDRESSES}"), "does not resolve"),
            (
                format!("localhost:25 {ADDRESSES}"),
                "does not offer STARTTLS",
            ),
            (format!("localhost {ADDRESSES} {LOGIN}"), "unknown CA"),
            (
                format!("127.0.0.1 {ADDRESSES} {LOGIN} {CA}"),
                "use a name that",
            ),
            (
                format!("localhost:587 --mail-security tls {ADDRESSES} {CA}"),
                "choose starttls",
            ),
            (format!("localhost {ADDRESSES} {CA}"), "needs a login"),
            (
                format!("localhost {ADDRESSES} {wrong_login} {CA}"),
                "refuses the login",
            ),
            (
                format!("localhost {unknown} {LOGIN} {CA}"),
                "refuses the recipient gone@lab.test",
            ),
        ] {
            wiki.says(&set(&flags), 1, &[says, "nothing is saved"])?;
        }
        wiki.says("notifications show", 0, &["Nobody is told"])?;
        wiki.quorate(&set(&format!("localhost --mail-security none {ADDRESSES}")))?;
        wiki.quorate(&set(&format!("localhost --mail-security tls {LOGIN} {CA}")))?;
        let mails = await_mails(wiki, "Test of", 2)?;
        ensure!(
            mails[1].contains("with esmtpsa"),
            "it came without TLS and a login: {}",
            mails[1]
        );

        let browser = Browser::start(wiki.lab())?;
        sign_in(&wiki.fleet, &browser, &[], "admin")?;
        browser.click("Notifications")?;
        browser.fill("mail_server", "localhost:587")?;
        browser.script(
            "document.querySelector('[name=mail_security]').value = arguments[0]",
            "starttls",
        )?;
        browser.fill("webhook", WEBHOOK)?;
        browser.click("Test and save")?;
        browser.shows("#channels", "not sent to another server", SOON)?;
        browser.fill("mail_password", PASSWORD)?;
        browser.click("Test and save")?;
        browser.shows("[data-channel=webhook]", "took the last message", SOON)?;
        await_mails(wiki, "Test of", 3)?;

        wiki.sh("systemctl stop exim4")?;
        browser.click("Send a test")?;
        browser.shows("[data-channel=mail]", "Connection refused", SOON)?;
        browser.screenshot("notifications")?;
        browser.ensure_fits_phone()?;
        let page = browser.script("return document.documentElement.outerHTML", "")?;
        browser.open("/application")?;
        browser.shows("main", "the last notification by mail has failed", SOON)?;
        wiki.says("status", 0, &["the last notification by mail has failed"])?;
        wiki.says("notifications show", 3, &["Connection refused"])?;

        let everything =
            "quorate notifications show -o json; quorate audit; journalctl -u quorate-coordinator";
        let shown = wiki.machine().ok(["sh", "-c", everything])? + &page.to_string();
        ensure!(
            shown.contains("set-notifications"),
            "the audit log lacks the change"
        );
        ensure!(
            !shown.contains(PASSWORD) && !shown.contains("s3cr3t"),
            "a secret is shown"
        );
        Ok(())
    })
}

fn an_outage_and_its_end_are_each_told_once(wiki: &Wiki) -> Result<()> {
    let result = with_servers(wiki, || {
        wiki.quorate(&format!(
            "notifications set --mail-server localhost {ADDRESSES} {LOGIN} {CA} --webhook {WEBHOOK} --heartbeat {HEARTBEAT} --delay 10s"
        ))?;
        let await_heartbeat = |before: usize| {
            eventually(2 * SOON, "a heartbeat", || {
                Ok((webhook::requests(wiki.machine(), "GET")?.len() > before).then_some(()))
            })
        };
        await_heartbeat(1)?;

        wiki.kubectl(&["taint", "node", "n1", TAINT])?;
        wiki.kubectl(&["delete", "pod", "--selector=app=web", "--wait=false"])?;
        let told = await_mails(wiki, "[wiki] Failing:", 1)?.remove(0);
        println!("{told}");
        for text in ["wiki/web", "Cause: ", "Next: ", "Console: https://"] {
            ensure!(told.contains(text), "the mail lacks {text:?}");
        }
        // A coordinator that has restarted calls the heartbeat at once if all is well.
        let heartbeats = webhook::requests(wiki.machine(), "GET")?.len();
        wiki.sh("systemctl restart quorate-coordinator")?;
        sleep(QUIET);
        wiki.says("notifications show", 0, &["wiki/Addons"])?;
        ensure!(
            webhook::requests(wiki.machine(), "GET")?.len() == heartbeats,
            "the heartbeat went on"
        );

        wiki.kubectl(&["taint", "node", "n1", &format!("{TAINT}-")])?;
        println!("{}", await_mails(wiki, "[wiki] Resolved:", 1)?.remove(0));
        await_heartbeat(heartbeats)?;
        let events = webhook::events(wiki.machine())?;
        ensure!(
            events == ["wiki/Addons open", "wiki/Addons resolved"],
            "{events:?}"
        );
        let mails = mails(wiki)?;
        ensure!(
            mails.len() == 3,
            "there are more than the test, the outage and its end: {mails:#?}"
        );
        Ok(())
    });
    // It fails if the step has removed the taint.
    let _ = wiki.kubectl(&["taint", "node", "n1", &format!("{TAINT}-")]);
    result.and(wiki.await_ready())
}

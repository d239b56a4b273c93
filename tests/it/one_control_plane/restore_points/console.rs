//! An admin restores the application's data in the browser.

use super::{back_up, signed_in};
use crate::support::fleets::{FORM, SOON};
use crate::support::wiki::{CLAIM, KEY_FILE, NAME, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_setup::backup::key;
use quorate_tests::lab::eventually;

pub fn the_console_restores_with_a_key_that_is_not_kept(wiki: &Wiki) -> Result<()> {
    back_up(wiki, "restored from the console")?;
    let newest = wiki.json("backups list")?["points"][0]["id"].take();
    let point = newest.as_str().context("no point")?;
    wiki.write_marker("written after the backup")?;

    let browser = signed_in(wiki)?;
    browser.open("/application/backups")?;
    browser.shows("#restore-points", point, SOON)?;
    browser.shows("#restore-points h2", "at the location", SOON)?;
    browser.click("Restore…")?;
    browser.shows("#plan", &format!("{CLAIM} returns to its state"), SOON)?;
    browser.screenshot("restore-plan")?;

    browser.fill("key", &key::generate(NAME).file)?;
    browser.fill("typed", NAME)?;
    browser.click("Restore the data")?;
    browser.shows("#confirm [role=alert]", "key does not open", SOON)?;
    wiki.await_marker("written after the backup")?;

    let file = wiki.lab().storage().join(KEY_FILE);
    let text = std::fs::read_to_string(&file)?;
    let secret = text.lines().find(|it| it.starts_with("AGE-SECRET-KEY-"));
    let secret = secret.context("no key")?;
    browser.choose_files("key-file", &[file])?;
    let has_key = "return document.querySelector('[name=key]').value.includes(arguments[0])";
    eventually(SOON, "the key's file to be read", || {
        Ok((browser.script(has_key, secret)? == true).then_some(()))
    })?;
    browser.click("Restore the data")?;
    browser.shows("#progress", "Progress", SOON)?;

    // The restore needs no open page, and the list leads back to it.
    browser.open("/application/backups")?;
    browser.click("Show the restore")?;
    browser.shows("#outcome", "done", FORM)?;
    browser.screenshot("restore-done")?;
    wiki.await_marker("restored from the console")?;

    let audit = wiki.quorate("audit")?;
    ensure!(audit.contains("restore-volumes"), "{audit}");
    let journal = wiki.sh("journalctl -u quorate-coordinator --no-pager -n 5000")?;
    let is_logged = audit.contains(secret) || journal.contains(secret);
    ensure!(!is_logged, "a log has the key");
    let search = format!("grep AGE-SECRET-KEY- {KEY_FILE} | grep -rlFf - /var/lib/quorate/store");
    let found = wiki.types(&search)?.printed();
    ensure!(found.trim().is_empty(), "the store has the key: {found}");
    browser.ensure_no_errors()?;
    wiki.await_ready()
}

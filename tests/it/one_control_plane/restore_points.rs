//! A customer's mistakes with the backups of an ordinary chart. A restore brings back what they mean, or asks.

mod claims;
mod console;
mod failures;
mod sites;

use crate::support::backups::LOCATION;
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, released_packages};
use crate::support::wiki::{self, CLAIM, FIRST_VERSION, KEY_FILE, Release, Wiki};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};
use serde_json::Value;

pub fn a_restore_brings_the_right_data() -> Steps<Wiki> {
    Steps::on(Wiki::bare)
        .prepare(steps![
            wiki::installs,
            data_without_a_backup_is_named,
            backs_up
        ])
        .each(steps![
            // Afterwards the claim has a namesake, and each restore asks.
            sites::a_rehearsal_leaves_the_original_alone,
            claims::a_recreated_claim_gets_the_data_from_before,
            claims::a_claim_that_is_gone_is_created_again,
            console::the_console_restores_with_a_key_that_is_not_kept,
            failures::a_claim_without_a_backup_fails_until_it_has_one,
            failures::a_silent_bucket_fails_in_the_console,
            failures::a_clock_that_was_ahead_changes_nothing,
            sites::a_reinstallation_is_kept_apart
        ])
}

/// The installer of a later version, with today's quorate, restores what the release has backed up.
pub fn a_site_of_an_earlier_release_is_restored() -> Result<()> {
    let mut wiki = Wiki::bare()?;
    wiki.install(&Release::new(FIRST_VERSION).with_packages(released_packages()?))?;
    wiki.turn_on_backups()?;
    back_up(&wiki, "older")?;
    back_up(&wiki, "written with the release")?;
    let file = wiki.build(&wiki.next_release())?;
    wiki.machine().down()?;

    let spare = wiki.spare("n2")?;
    let restored = wiki.types_on(&spare, &sites::restore(&file, ""))?;
    ensure_says(&restored, 0, &["is restored"])?;
    wiki.move_to(spare)?;
    wiki.await_marker("written with the release")?;
    await_complete_point(&wiki)?;
    let list = format!("backups list --from {LOCATION}");
    wiki.says(&list, 0, &["0.5.0 or earlier", FIRST_VERSION])?;
    wiki.says(&reading("backups verify"), 0, &[CLAIM])
}

/// Adds the flags with which a command reads the bucket.
fn reading(words: &str) -> String {
    format!("{words} --from {LOCATION} --identity {KEY_FILE}")
}

fn back_up(wiki: &Wiki, marker: &str) -> Result<()> {
    wiki.write_marker(marker)?;
    wiki.says("volume backup", 0, &[CLAIM])
}

fn backups(wiki: &Wiki) -> Result<Value> {
    Ok(wiki.fleet.status(wiki::NAME)?["backups"].take())
}

fn await_complete_point(wiki: &Wiki) -> Result<()> {
    eventually(FORM, "a complete restore point of this site", || {
        let status = backups(wiki)?;
        let newest = wiki.json("backups list")?["points"][0].clone();
        let is_own = newest["endpoint"] == wiki.machine().ip().to_string();
        let is_calm = status["activity"] == "" && status["problem"].is_null();
        ensure!(
            is_own && is_calm && newest["complete"] == true,
            "{status} {newest}"
        );
        Ok(Some(()))
    })
}

fn signed_in(wiki: &Wiki) -> Result<Browser> {
    let browser = Browser::start(wiki.lab())?;
    browser.open(wiki.quorate("console")?.trim())?;
    browser.shows("header", "admin", SOON)?;
    Ok(browser)
}

fn data_without_a_backup_is_named(wiki: &Wiki) -> Result<()> {
    let named = format!("the data of {CLAIM} has no backup");
    wiki.says("status", 0, &[&named])?;
    wiki.says("check", 3, &[&named])?;
    wiki.sh("install -d -o quorate /var/backups/wiki")?;
    let line = "application backups /var/backups/wiki --key unused.txt --yes";
    wiki.says(line, 5, &["this machine's own disk", "--copied-elsewhere"])
}

fn backs_up(wiki: &Wiki) -> Result<()> {
    wiki.turn_on_backups()?;
    await_complete_point(wiki)?;
    let list = format!("backups list --from {LOCATION}");
    wiki.says(&list, 0, &["OLDEST DATA", FIRST_VERSION, "complete"])?;
    wiki.says(&reading("backups verify"), 0, &[CLAIM])
}

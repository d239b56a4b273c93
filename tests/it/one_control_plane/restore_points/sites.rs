//! Rehearsals, reinstallations and the loss of the site.

use super::{await_complete_point, back_up, reading};
use crate::support::backups::{LOCATION, Offsite, READER};
use crate::support::expect::ensure_says;
use crate::support::wiki::{CLAIM, FIRST_VERSION, KEY_FILE, Release, Wiki};
use anyhow::{Result, ensure};
use quorate_tests::product::kubernetes::kubectl;

pub fn restore(file: &str, flags: &str) -> String {
    format!("./{file} --restore-from {LOCATION} --identity {KEY_FILE} --yes {flags}")
}

/// The paths at the location. The running site renews its heartbeat, but adds none.
fn files(wiki: &Wiki) -> Result<Vec<String>> {
    let listed = Offsite::of(&wiki.fleet)?.curl("", "backups?list-type=2")?;
    let keys = listed.split("<Key>").skip(1);
    Ok(Vec::from_iter(
        keys.filter_map(|it| Some(it.split_once('<')?.0.to_owned())),
    ))
}

pub fn a_rehearsal_leaves_the_original_alone(wiki: &Wiki) -> Result<()> {
    back_up(wiki, "of production")?;
    let file = wiki.build(&Release::new(FIRST_VERSION))?;
    let spare = wiki.spare("spare")?;
    let refused = wiki.types_on(&spare, &restore(&file, ""))?;
    ensure_says(&refused, 5, &["the site still runs", "--rehearsal"])?;
    ensure!(!spare.has("/usr/bin/quorate")?, "the machine is not bare");

    let before = files(wiki)?;
    let line = format!(
        "AWS_ACCESS_KEY_ID={READER} {}",
        restore(&file, "--rehearsal")
    );
    ensure_says(&wiki.types_on(&spare, &line)?, 0, &["is a rehearsal"])?;
    let in_store = |script: &str| {
        let words = ["-n", "wiki", "exec", "store-0", "--", "sh", "-c", script];
        kubectl(&spare, &words)
    };
    let marker = in_store("cat /data/marker; printf rehearsed >/data/marker")?;
    ensure!(marker == "of production", "{marker}");
    for (words, status) in [
        ("application status", 0),
        ("status", 0),
        ("volume backup", 5),
    ] {
        let output = wiki.types_on(&spare, &format!("quorate {words}"))?;
        ensure_says(&output, status, &["rehearsal"])?;
    }
    ensure_says(
        &wiki.types_on(&spare, "quorate snapshot create; sleep 12")?,
        0,
        &[],
    )?;
    spare.down()?;
    ensure!(
        files(wiki)? == before,
        "the rehearsal has changed the location"
    );

    wiki.write_marker("damaged")?;
    wiki.says(&reading(&format!("volume restore {CLAIM} --yes")), 0, &[])?;
    wiki.await_marker("of production")
}

/// The site is lost. Someone installs the application anew on its location, with a new key, and only then thinks of the restore.
pub fn a_reinstallation_is_kept_apart(wiki: &mut Wiki) -> Result<()> {
    back_up(wiki, "of the lost site")?;
    let file = wiki.build(&Release::new(FIRST_VERSION))?;
    wiki.machine().down()?;
    wiki.move_to(wiki.spare("n2")?)?;
    wiki.install(&Release::new(FIRST_VERSION))?;
    wiki.quorate(&format!(
        "application backups {LOCATION} --key new-key.txt --yes"
    ))?;
    await_complete_point(wiki)?;
    wiki.machine().down()?;

    let n3 = wiki.spare("n3")?;
    let both = restore(&file, "").replace(KEY_FILE, "both-keys.txt");
    let line = format!("cat new-key.txt {KEY_FILE} >both-keys.txt; {both}");
    ensure_says(
        &wiki.types_on(&n3, &line)?,
        5,
        &["several sites", "--backup"],
    )?;
    ensure_says(
        &wiki.types_on(&n3, &restore(&file, ""))?,
        0,
        &["is restored"],
    )?;
    wiki.move_to(n3)?;
    wiki.await_marker("of the lost site")?;
    await_complete_point(wiki)?;
    wiki.says(&format!("backups list --from {LOCATION}"), 0, &[])?;
    wiki.says(&reading("backups verify"), 0, &[CLAIM])
}

//! The files that people give to quorate, and the location of the backups.

use crate::support::backups::LOCATION;
use crate::support::fleets::FORM;
use crate::support::wiki::{KEY_FILE, Wiki};
use anyhow::Result;
use quorate_tests::lab::eventually;
use quorate_tests::runner::Steps;
use quorate_tests::steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![a_key_from_a_mail_opens_the_backups])
}

fn a_key_from_a_mail_opens_the_backups(wiki: &Wiki) -> Result<()> {
    wiki.turn_on_backups()?;
    let reply = format!("{{ echo Hello,; fold -w 72 {KEY_FILE} | sed 's/^/> /; s/$/\\r/'; }}");
    wiki.sh(&format!("{reply} | iconv -t UTF-16 >/root/mail.txt"))?;
    let verify = format!("backups verify --from {LOCATION} --identity /root/mail.txt");
    eventually(FORM, "a backup that the key opens", || {
        wiki.quorate(&verify).map(Some)
    })?;
    wiki.sh("rm /root/mail.txt").map(drop)
}

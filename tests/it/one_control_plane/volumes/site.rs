//! The database and the commands that the steps share.

use crate::support::backups::Offsite;
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Background, Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::writer::{self, Rows, Writer};
use serde_json::Value;

pub const DATA: &str = "default/data-db-0";

/// Runs `quorate` with the words of the line, and checks its exit code and that it prints each of the texts.
pub fn says(fleet: &Fleet, line: &str, status: i32, texts: &[&str]) -> Result<()> {
    let output = fleet.quorate_output(&Vec::from_iter(line.split(' ')), FORM)?;
    println!("# quorate {line}\n{}", output.printed());
    ensure_says(&output, status, texts)
}

pub fn soon_says(fleet: &Fleet, line: &str, status: i32, texts: &[&str]) -> Result<()> {
    eventually(2 * SOON, line, || {
        let output = fleet.quorate_output(&Vec::from_iter(line.split(' ')), FORM)?;
        ensure_says(&output, status, texts).map(Some)
    })?;
    says(fleet, line, status, texts)
}

/// The claim's line of `quorate volume list`.
pub fn volume(fleet: &Fleet, claim: &str) -> Result<Value> {
    let mut list = fleet.json(&["volume", "list"])?;
    let mut lines = list["volumes"].as_array_mut().into_iter().flatten();
    let line = lines.find(|line| line["claim"] == claim);
    line.map(Value::take)
        .with_context(|| format!("{claim} is not listed"))
}

pub fn host_of<'a>(fleet: &'a Fleet, claim: &str) -> Result<&'a Host> {
    fleet.node(volume(fleet, claim)?["node"].as_str().unwrap_or_default())
}

pub fn exec(fleet: &Fleet, workload: &str, script: &str) -> Result<String> {
    let command = ["kubectl", "exec", workload, "--", "sh", "-ec", script];
    fleet.node("n1")?.run_within(FORM, command)?.or_fail(script)
}

pub fn await_ready(fleet: &Fleet, workload: &str) -> Result<()> {
    let n1 = fleet.node("n1")?;
    eventually(3 * SOON, workload, || {
        kubectl(n1, &["rollout", "status", "--timeout=9s", workload]).map(Some)
    })
    .map(drop)
}

pub fn start_writer(fleet: &Fleet) -> Result<Writer> {
    let at = (fleet.node("n1")?.ip(), 30432).into();
    let writer = Writer::start(&fleet.lab, at, writer::insert)?;
    writer.await_write(3 * SOON).map(|()| writer)
}

/// pgbench runs until the result is dropped, or the database restarts.
pub fn start_pgbench(fleet: &Fleet) -> Result<Background> {
    let pgbench = "exec pgbench --no-vacuum --client=2 --rate=100 --time=600";
    fleet
        .node("n1")?
        .spawn(["kubectl", "exec", "db-0", "--", "sh", "-c", pgbench])
}

/// Checks the rows, every table and index, and that no transaction of pgbench is there in part.
pub fn ensure_intact(fleet: &Fleet, rows: &Rows) -> Result<()> {
    let found = eventually(3 * SOON, "the database", || {
        exec(fleet, "db-0", "psql -Atc 'SELECT * FROM rows'").map(Some)
    })?;
    rows.ensure_among(found.lines())?;
    exec(
        fleet,
        "db-0",
        "pg_amcheck --install-missing --heapallindexed",
    )?;
    let sums = "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(bbalance) FROM pgbench_branches)";
    let agree = exec(fleet, "db-0", &format!("psql -Atc '{sums}'"))?;
    ensure!(agree.trim() == "t", "the balances of pgbench differ");
    Ok(())
}

/// Backs up every volume under writes, and returns the rows from before it.
pub fn back_up_under_writes(fleet: &Fleet) -> Result<Rows> {
    let writer = start_writer(fleet)?;
    let _load = start_pgbench(fleet)?;
    writer.await_write(SOON)?;
    let rows = writer.rows();
    says(
        fleet,
        "volume backup",
        0,
        &[DATA, "paused", "default/files", "default/cache is left out"],
    )?;
    Ok(rows)
}

pub fn restore(fleet: &Fleet, flags: &str) -> Result<String> {
    let words = format!("volume restore {DATA} --yes --progress plain {flags}");
    Offsite::of(fleet)?.with_backup(fleet, &words, 0, &["returns to its state"])
}

/// The name of each directory that quorate has on the host.
pub fn directories(host: &Host) -> Result<Vec<String>> {
    let list =
        "find /var/lib/quorate-volumes -mindepth 2 -maxdepth 2 -type d -printf '%f\\n' | sort";
    Ok(host
        .ok(["sh", "-c", list])?
        .lines()
        .map(str::to_owned)
        .collect())
}

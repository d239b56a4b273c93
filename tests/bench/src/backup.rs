//! `tests/run bench backup`: backups and restores of one volume, with quorate and with restic on the same host.

mod files;
mod memory;
mod table;
mod tools;

use super::{CLUSTER, NODES};
use anyhow::{Result, ensure};
use clap::ValueEnum;
use files::Files;
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::backups::{self, DATABASE, LONG, Store};
use quorate_tests::product::{Fleet, kubernetes};
use std::collections::BTreeMap;
use std::time::Duration;
use table::Table;
use tools::Tools;

const NODE: &str = NODES[0];
const FILES: Store = Store::alone("files", NODE);
const TABLES: Store = Store {
    namespace: "default",
    name: "data-db-0",
    node: NODE,
};
/// This scale of pgbench makes 5 GiB of tables and indexes.
const SCALE: u64 = 340;
const ACCOUNTS_PER_SCALE: u64 = 100_000;
const BACKUPS_UNDER_LOAD: usize = 3;
/// pgbench changes the database for this long before each pair of backups. PostgreSQL writes its tables only once its buffers are full.
const LOAD_TIME: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
pub struct Options {
    /// Cases to run, each on a new cluster
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "small,large,database,memory"
    )]
    cases: Vec<Case>,
    /// Size of the data, in percent of the full size
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=100))]
    percent: u64,
    /// Transactions of pgbench per second
    #[arg(long, default_value_t = 1_000, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
enum Case {
    /// 200,000 files of 4 KiB
    Small,
    /// 5 GiB in five files
    Large,
    /// PostgreSQL with 5 GiB
    Database,
    /// Peak memory with two million files
    Memory,
}

/// A case that fails does not keep the others from running.
pub fn run(options: &Options) -> Result<()> {
    let mut tables = BTreeMap::new();
    let mut failed = Vec::new();
    for case in &options.cases {
        println!("\n== {case:?}, at {}% of its size", options.percent);
        let mut table = Table::default();
        if let Err(error) = measure(*case, options, &mut table) {
            println!("{error:#}");
            failed.push(case);
        }
        tables.insert(case, table);
    }
    super::save("backup", &tables)?;
    ensure!(failed.is_empty(), "these cases have failed: {failed:?}");
    Ok(())
}

/// The lab's end frees the case's disk space.
fn measure(case: Case, options: &Options, table: &mut Table) -> Result<()> {
    let fleet = Fleet::on_first_node(Lab::open_with_syncs()?, &[NODE])?;
    kubernetes::add_parts(&fleet, &kit::folder()?, &["bin", "images", "debs"])?;
    backups::form(&fleet, CLUSTER, &[], NODE)?;
    let percent = options.percent;
    match case {
        Case::Small => of_files(&fleet, &Files::small(percent), table),
        Case::Large => of_files(&fleet, &Files::large(percent), table),
        Case::Database => of_database(&fleet, options, table),
        Case::Memory => of_memory(&fleet, &Files::tiny(percent), table),
    }
}

/// The backups begin while the volume is empty, so that the schedule takes none of the data that is measured.
fn start(fleet: &Fleet, store: Store) -> Result<Tools<'_>> {
    store.await_pods(fleet)?;
    backups::turn_on(fleet, CLUSTER)?;
    Tools::install(fleet, store)
}

fn of_files(fleet: &Fleet, files: &Files, table: &mut Table) -> Result<()> {
    FILES.create(fleet)?;
    let tools = start(fleet, FILES)?;
    let top = FILES.on_machine(fleet)?;
    files.write(&top)?;
    tools.back_up("first backup", table)?;
    tools.back_up("no change", table)?;
    files.change_a_hundredth(&top)?;
    tools.back_up("1% changed", table)?;
    tools.restore(table)
}

fn of_database(fleet: &Fleet, options: &Options, table: &mut Table) -> Result<()> {
    let host = fleet.node(NODE)?;
    let change = |script: &str| {
        let script = format!("{script}; psql -c CHECKPOINT");
        host.run_within(LONG, in_database(&script))?
            .or_fail(&script)
    };
    kubernetes::apply(host, DATABASE)?;
    let tools = start(fleet, TABLES)?;
    let scale = SCALE * options.percent / 100;
    change(&format!("pgbench --initialize --quiet --scale={scale}"))?;
    tools.back_up("first backup", table)?;
    tools.back_up("no change", table)?;
    let last = scale * ACCOUNTS_PER_SCALE / 100;
    change(&format!(
        "psql -c 'UPDATE pgbench_accounts SET abalance = 1 WHERE aid <= {last}'"
    ))?;
    tools.back_up("1% changed", table)?;

    let pgbench = format!(
        "exec pgbench --no-vacuum --client=2 --rate={} --time=7200",
        options.rate
    );
    let mut load = host.spawn(in_database(&pgbench))?;
    for round in 1..=BACKUPS_UNDER_LOAD {
        std::thread::sleep(LOAD_TIME);
        tools.back_up(&format!("under pgbench {round}"), table)?;
    }
    let has_ended = load.ended()?.is_some();
    ensure!(!has_ended, "pgbench has ended: {}", load.printed()?);
    change("killall pgbench")?;
    tools.restore(table)
}

fn in_database(script: &str) -> [&str; 7] {
    ["kubectl", "exec", "db-0", "--", "sh", "-ec", script]
}

fn of_memory(fleet: &Fleet, files: &Files, table: &mut Table) -> Result<()> {
    FILES.create(fleet)?;
    let tools = start(fleet, FILES)?;
    let host = fleet.node(NODE)?;
    files.write(&FILES.on_machine(fleet)?)?;
    for name in ["first backup", "no change"] {
        let restic = memory::Watch::start(host, "^restic ")?;
        let order = memory::Watch::start(host, "^/usr/bin/quorate-agent execute ")?;
        tools.back_up(name, table)?;
        for (part, key) in [("resident", "VmHWM:"), ("anonymous", "RssAnon:")] {
            let figure = format!("{name}: {part} MiB");
            table.compare(figure, restic.peak_mib(key)?, order.peak_mib(key)?);
        }
    }
    Ok(())
}

//! `lab`: the command line for lab hosts, the demo, simulations and benchmarks.

use std::ops::RangeInclusive;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use quorate_tests::bench;
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::internet::Internet;
use quorate_tests::simulation::command;
use quorate_tests::{demo, kit};

/// Simulated agents and clients share CPUs with the process that is measured, so they need a fast allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(
    name = "lab",
    about = "Manage test hosts on this machine, and run quorate's demo, simulations and benchmarks"
)]
struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Create hosts and leave them running
    Up {
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Run a command, or an interactive shell, inside a host
    Sh {
        name: String,
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Remove these hosts, or all of them
    Down { names: Vec<String> },
    /// List the hosts
    List,
    /// Forward the connections of the listening socket on standard input to a host's port
    #[command(hide = true)]
    Forward { name: String, port: u16 },
    /// Form a cluster on fresh hosts
    Demo {
        /// kubeadm leaves a Kubernetes cluster running; etcd forms an etcd cluster and removes it
        #[arg(default_value = "kubeadm", hide_possible_values = true)]
        distribution: Distribution,
    },
    /// Print the directory of Kubernetes artifacts that hosts install from, creating it if needed
    Kubernetes,
    /// Download what the default host tests need
    Download,
    /// Print the path of cargo-deny, downloading it if needed
    #[command(hide = true)]
    CargoDeny,
    /// Build the arm64 packages that a test needs
    #[command(hide = true)]
    Arm64,
    /// Run the coordinator and its agents through simulated fault schedules; needs no hosts
    Simulate(Simulate),
    /// Run a benchmark, and write its results to target/bench
    #[command(subcommand)]
    Bench(Bench),
}

#[derive(Clone, clap::ValueEnum)]
enum Distribution {
    Kubeadm,
    Etcd,
}

#[derive(clap::Args)]
struct Comparison {
    /// Number of runs of each method; the median of the pairs counts
    #[arg(long, default_value_t = 3, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
}

#[derive(clap::Args)]
struct Simulate {
    /// The seeds of the schedules to run
    #[arg(long, default_value = "1..1000000", value_name = "FROM..TO", value_parser = seeds)]
    seeds: RangeInclusive<u64>,
    /// Number of schedules to run in parallel [default: the number of CPUs]
    #[arg(long, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Run only this seed
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Print every event of the schedule
    #[arg(long, requires = "seed")]
    trace: bool,
}

#[derive(Subcommand)]
enum Bench {
    /// Time forming a cluster from fresh hosts, with a plain script and with quorate
    Fresh(Comparison),
    /// Time an endpoint rotation and count failed requests, with quorate and by hand
    Endpoint {
        /// Client requests per second; 500 alone keep two cores busy
        #[arg(long, default_value_t = 500, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(50..))]
        rate: u32,
        #[command(flatten)]
        runs: Comparison,
    },
    /// Time a Kubernetes upgrade and count failed requests, with quorate and with kubeadm
    Upgrade(Comparison),
    /// Count an application's failed visits after a power cut, with quorate and with Kubernetes alone
    Loss(Comparison),
    /// Measure the agent's memory and CPU on an idle host
    Agent,
    /// Measure a coordinator with thousands of simulated agents
    Fleet {
        #[arg(long, default_value_t = 10_000, value_name = "COUNT")]
        agents: usize,
    },
    /// Check that a coordinator's memory and open files do not grow under churn
    Soak {
        #[arg(long, default_value_t = 60, value_name = "COUNT")]
        minutes: u64,
        #[arg(long, default_value_t = 1_000, value_name = "COUNT")]
        agents: usize,
    },
}

fn main() -> Result<()> {
    match Args::parse().verb {
        Verb::Up { names } => up(&names),
        Verb::Sh { name, command } => sh(&name, command),
        Verb::Down { names } => down(&names),
        Verb::Forward { name, port } => {
            let listener = std::io::stdin().as_fd().try_clone_to_owned()?;
            named(Lab::inspect()?, &name)?.forward(listener.into(), port);
            Ok(())
        }
        Verb::List => list(),
        Verb::Demo { distribution } => match distribution {
            Distribution::Kubeadm => demo::kubernetes(),
            Distribution::Etcd => demo::etcd(),
        },
        Verb::Kubernetes => kit::folder().map(|it| println!("{}", it.display())),
        Verb::Download => download(),
        Verb::CargoDeny => kit::cargo_deny().map(|path| println!("{}", path.display())),
        Verb::Arm64 => quorate_tests::product::arm64::packages().map(drop),
        Verb::Simulate(args) => simulate(args),
        Verb::Bench(what) => match what {
            Bench::Fresh(runs) => bench::fresh::run(runs.pairs),
            Bench::Endpoint { rate, runs } => bench::endpoint::run(runs.pairs, rate),
            Bench::Upgrade(runs) => bench::upgrade::run(runs.pairs),
            Bench::Loss(runs) => bench::loss::run(runs.pairs),
            Bench::Agent => bench::agent::run(),
            Bench::Fleet { agents } => bench::fleet::run(agents),
            Bench::Soak { minutes, agents } => bench::soak::run(minutes, agents),
        },
    }
}

fn download() -> Result<()> {
    Lab::download()?;
    kit::weed()?;
    kit::folder()?;
    // A test that downloads these leaves the machine idle meanwhile.
    let single = ["age", "etcd-client", "etcd-server", "haproxy", "keepalived"];
    let single = single.into_iter().map(|name| vec![name]);
    for names in single.chain(Internet::packages()) {
        apt::with_dependencies(Debian::Bookworm, &names)?;
    }
    kit::etcd::patch_image()?;
    kit::release(kit::NEWEST).map(drop)
}

fn simulate(args: Simulate) -> Result<()> {
    if let Some(seed) = args.seed {
        return command::one(seed, args.trace);
    }
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    command::many(args.seeds, args.jobs.unwrap_or_else(processors))
}

/// Parses an inclusive range such as `1..1000`.
fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let wrong = || format!("{text} is not a range of seeds such as 1..1000");
    let (from, to) = text.split_once("..").ok_or_else(wrong)?;
    let number = |text: &str| text.parse::<u64>().map_err(|_| wrong());
    let (from, to) = (number(from)?, number(to)?);
    match from <= to {
        true => Ok(from..=to),
        false => Err(wrong()),
    }
}

fn named(hosts: Vec<Host>, name: &str) -> Result<Host> {
    let host = hosts.into_iter().find(|host| host.name() == name);
    host.with_context(|| format!("the lab has no host {name}"))
}

fn up(names: &[String]) -> Result<()> {
    let mut lab = Lab::attach()?;
    lab.keep();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    for host in lab.hosts(&names)? {
        println!("{host} {} {}", host.ip(), host.ip6());
    }
    Ok(())
}

fn sh(name: &str, mut command: Vec<String>) -> Result<()> {
    let host = named(Lab::inspect()?, name)?;
    if command.is_empty() {
        command = vec!["bash".to_owned(), "--login".to_owned()];
    }
    let mut inside: Command = host.command(&command)?;
    if let Some(terminal) = std::env::var_os("TERM") {
        inside.env("TERM", terminal);
    }
    Err(inside.exec()).context("cannot enter the host")
}

fn down(names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Lab::clean();
    }
    let mut lab = Lab::attach()?;
    lab.keep();
    for name in names {
        named(lab.all(), name)?.down()?;
    }
    Ok(())
}

fn list() -> Result<()> {
    for host in Lab::inspect()? {
        let power = if host.running() { "on" } else { "off" };
        println!("{host} {} {} {power}", host.ip(), host.ip6());
    }
    Ok(())
}

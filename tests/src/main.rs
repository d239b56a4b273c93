//! `lab`: hosts to try things on by hand.

use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use quorate_tests::bench;
use quorate_tests::bench::fleet::Part;
use quorate_tests::faults::{self, distribution::Distribution};
use quorate_tests::lab::Lab;
use quorate_tests::simulation::command;
use quorate_tests::{demo, kit};

/// Simulated agents and clients share their processors with what is measured.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(
    name = "lab",
    about = "Real hosts on this machine, to try things on by hand"
)]
struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Make hosts and leave them running
    Up {
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Run a command (a shell without one) inside a host
    Sh {
        name: String,
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Remove these hosts, or all of them
    Down { names: Vec<String> },
    /// Show the hosts there are
    List,
    /// Form a cluster on fresh hosts
    Demo {
        /// kubeadm leaves a Kubernetes cluster running; etcd forms an etcd cluster and removes it
        #[arg(default_value = "kubeadm", hide_possible_values = true)]
        distribution: Distribution,
    },
    /// Print the folder of Kubernetes that hosts install from, and pack it if it is not there yet
    Kubernetes,
    /// Run the coordinator and its agents through simulated schedules of faults; needs no hosts
    Simulate(Simulate),
    /// Break things at every step of every operation on real hosts, and print what came of it
    Faults(Faults),
    /// Measure; without a word, how long forming a cluster takes
    #[command(args_conflicts_with_subcommands = true)]
    Bench {
        #[command(subcommand)]
        what: Option<Bench>,
        #[command(flatten)]
        forming: Forming,
    },
}

#[derive(clap::Args)]
struct Simulate {
    /// The schedules to run
    #[arg(long, default_value = "1..1000000", value_name = "FROM..TO", value_parser = seeds)]
    seeds: RangeInclusive<u64>,
    /// How many at once [default: as many as there are processors]
    #[arg(long, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Only this one
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Tell everything that happens in it
    #[arg(long, requires = "seed")]
    trace: bool,
}

#[derive(clap::Args)]
struct Faults {
    /// What the cluster is made of
    #[arg(long, default_value = "etcd")]
    distribution: Distribution,
    /// Only rows whose "FAULT: OPERATION: STEP" contains this, or one of "THIS|THAT"; given again: this too
    #[arg(long, value_name = "WORDS")]
    only: Vec<String>,
    /// Labs side by side [default: 4 of etcd, 1 of kubeadm]
    #[arg(long, value_name = "COUNT")]
    jobs: Option<std::num::NonZeroUsize>,
    /// Begin no row after so long; --resume goes on
    #[arg(long, value_name = "MINUTES")]
    minutes: Option<u64>,
    /// Keep the rows that are there, and run only those that are missing or were not survived
    #[arg(long)]
    resume: bool,
    /// The folder of the table, as table.md and table.json [default: target/faults/DISTRIBUTION]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Bench {
    /// How long forming a cluster takes, with the plain tools and with quorate
    Forming(Forming),
    /// How long moving a cluster's endpoint takes, and how that grows with the workers
    Endpoint(Endpoint),
    /// What thousands of agents cost one coordinator, beside etcd and nats under the same load
    Fleet(Fleet),
    /// Whether a coordinator's memory and open files grow with what comes and goes; fails if they do
    Soak(Soak),
    /// What the agent costs a real host at rest
    Agent {
        /// Where the JSON goes
        out: Option<PathBuf>,
    },
    /// Writes a second in this folder, as JSON: a part of `fleet`
    #[command(hide = true)]
    Commits { folder: PathBuf },
}

#[derive(clap::Args)]
struct Forming {
    /// How often each way is taken; the best counts
    #[arg(long, default_value_t = 1, value_name = "COUNT")]
    rounds: u32,
    /// Where the figures go [default: target/bench/forming.json]
    out: Option<PathBuf>,
}

#[derive(clap::Args)]
struct Fleet {
    /// Simulated agents, many to a process
    #[arg(long, default_value_t = 10_000, value_name = "COUNT")]
    agents: usize,
    /// Only this part; given again: this too
    #[arg(long, value_name = "PART")]
    only: Vec<Part>,
    /// A small fleet only, without etcd and nats; fails if it costs more than was recorded
    #[arg(long, conflicts_with_all = ["agents", "only"])]
    quick: bool,
    /// Where the figures go [default: target/bench/fleet.json, with --quick fleet-quick.json]
    out: Option<PathBuf>,
}

#[derive(clap::Args)]
struct Soak {
    #[arg(long, default_value_t = 60, value_name = "COUNT")]
    minutes: u64,
    /// Simulated, many to a process
    #[arg(long, default_value_t = 1_000, value_name = "COUNT")]
    agents: usize,
    /// Where the samples go [default: target/bench/soak.json]
    out: Option<PathBuf>,
}

#[derive(clap::Args)]
struct Endpoint {
    /// Leave out the real hosts, which need root and some minutes
    #[arg(long)]
    simulated_only: bool,
    /// The clients' requests a second, in steps of 50. With Kubernetes 500 keep two cores busy by themselves
    #[arg(long, value_name = "COUNT", default_value_t = 500, value_parser = clap::value_parser!(u32).range(50..))]
    rate: u32,
    /// One of these requests in so many opens a new connection
    #[arg(long, value_name = "COUNT", default_value = "10")]
    handshake_every: std::num::NonZeroUsize,
    /// Simulated workers, one cluster after the other
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "10,100,1000",
        value_name = "COUNT,..."
    )]
    workers: Vec<usize>,
    /// What each simulated order takes where the coordinator's own share is measured
    #[arg(long, default_value_t = 20, value_name = "MS")]
    order_ms: u64,
    /// Where the figures go [default: target/bench/endpoint.json]
    out: Option<PathBuf>,
}

fn main() -> Result<()> {
    match Args::parse().verb {
        Verb::Up { names } => up(&names),
        Verb::Sh { name, command } => sh(&name, command),
        Verb::Down { names } => down(&names),
        Verb::List => list(),
        Verb::Demo { distribution } => match distribution {
            Distribution::Kubeadm => demo::kubernetes(),
            Distribution::Etcd => demo::etcd(),
        },
        Verb::Kubernetes => kit::folder().map(|it| println!("{}", it.display())),
        Verb::Faults(asked) => faults::run(&faults::Wanted {
            only: asked.only,
            distribution: asked.distribution,
            jobs: asked.jobs.unwrap_or(asked.distribution.labs()),
            time: asked
                .minutes
                .map(|minutes| Duration::from_secs(60 * minutes)),
            resume: asked.resume,
            out: asked
                .out
                .unwrap_or_else(|| PathBuf::from("target/faults").join(asked.distribution.name())),
        }),
        Verb::Simulate(asked) => simulate(asked),
        Verb::Bench { what, forming } => match what.unwrap_or(Bench::Forming(forming)) {
            Bench::Forming(Forming { rounds, out }) => bench::run(&bench::Options { rounds, out }),
            Bench::Endpoint(asked) => bench::endpoint::run(&bench::endpoint::Options {
                real: !asked.simulated_only,
                clients: bench::endpoint::Clients {
                    rate: asked.rate,
                    handshake_every: asked.handshake_every,
                },
                workers: asked.workers,
                order_ms: asked.order_ms,
                out: asked.out,
            }),
            Bench::Fleet(asked) if asked.quick => bench::fleet::quick::run(asked.out),
            Bench::Fleet(asked) => bench::fleet::run(&bench::fleet::Options {
                agents: asked.agents,
                only: asked.only,
                out: asked.out,
            }),
            Bench::Soak(asked) => bench::soak::run(&bench::soak::Options {
                minutes: asked.minutes,
                agents: asked.agents,
                out: asked.out,
            }),
            Bench::Agent { out } => bench::agent::run(out),
            Bench::Commits { folder } => {
                let rates = bench::fleet::store::commits(&folder)?;
                println!("{}", serde_json::to_string(&rates)?);
                Ok(())
            }
        },
    }
}

fn simulate(asked: Simulate) -> Result<()> {
    if let Some(seed) = asked.seed {
        return command::one(seed, asked.trace);
    }
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    command::many(asked.seeds, asked.jobs.unwrap_or_else(processors))
}

/// `1..1000`, both included.
fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let wrong = || format!("{text} is no range of seeds such as 1..1000");
    let (from, to) = text.split_once("..").ok_or_else(wrong)?;
    let number = |text: &str| text.parse::<u64>().map_err(|_| wrong());
    let (from, to) = (number(from)?, number(to)?);
    match from <= to {
        true => Ok(from..=to),
        false => Err(wrong()),
    }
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
    let hosts = Lab::look()?;
    let host = hosts.into_iter().find(|host| host.name() == name);
    let host = host.with_context(|| format!("the lab has no host {name}"))?;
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
        let host = lab.all().into_iter().find(|host| host.name() == name);
        host.with_context(|| format!("the lab has no host {name}"))?
            .down()?;
    }
    Ok(())
}

fn list() -> Result<()> {
    for host in Lab::look()? {
        let power = if host.running() { "on" } else { "off" };
        println!("{host} {} {} {power}", host.ip(), host.ip6());
    }
    Ok(())
}

//! The command line of `tests/run bench`.

use anyhow::Result;
use clap::Parser;
use quorate_bench::{agent, backup, endpoint, fleet, fresh, loss, soak, upgrade};

#[derive(clap::Args)]
struct Comparison {
    /// Number of runs of each method; the median of the pairs counts
    #[arg(long, default_value_t = 3, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
}

/// Run a benchmark, and write its results to target/bench
#[derive(Parser)]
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
    /// Time backups and restores of a volume, with quorate and with restic
    Backup(backup::Options),
    /// Measure the agent's memory and CPU on an idle host
    Agent {
        /// Pending pods to create first, with their Deployments, Services and volume claims
        #[arg(long, default_value_t = 0, value_name = "COUNT")]
        pods: usize,
    },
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
    match Bench::parse() {
        Bench::Fresh(runs) => fresh::run(runs.pairs),
        Bench::Endpoint { rate, runs } => endpoint::run(runs.pairs, rate),
        Bench::Upgrade(runs) => upgrade::run(runs.pairs),
        Bench::Loss(runs) => loss::run(runs.pairs),
        Bench::Backup(options) => backup::run(&options),
        Bench::Agent { pods } => agent::run(pods),
        Bench::Fleet { agents } => fleet::run(agents),
        Bench::Soak { minutes, agents } => soak::run(minutes, agents),
    }
}

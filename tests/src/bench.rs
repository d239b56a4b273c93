//! `tests/run bench forming`: how long it takes to form three control planes with the plain tools and with quorate, on the same
//! hosts in one run, once all software is installed.
//!
//! The other benchmarks measure a cluster from [`fresh`] hosts, an endpoint rotation ([`endpoint`]), an [`upgrade`], the cost of thousands of agents
//! ([`fleet`]), resource leaks ([`soak`]) and the cost of one agent on its host ([`agent`]).

pub mod agent;
pub mod endpoint;
mod etcd_pki;
pub mod fleet;
pub mod fresh;
mod plain_etcd;
mod plain_kubeadm;
mod product;
mod rejections;
mod report;
pub mod soak;
mod testbed;
pub mod upgrade;

use crate::kit;
use anyhow::{Context, Result};
use plain_etcd::PlainEtcd;
use plain_kubeadm::PlainKubeadm;
use report::{Figure, Method, Report};
use std::path::{Path, PathBuf};
use std::time::Duration;
use testbed::{Plain, Testbed};

/// The first node bootstraps the cluster. More nodes do not fit on a small machine with Kubernetes.
pub const NODES: [&str; 3] = ["n1", "n2", "n3"];
pub const CLUSTER: &str = "bench";

pub struct Options {
    pub rounds: u32,
    /// The JSON output file.
    pub out: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let out = options
        .out
        .clone()
        .unwrap_or_else(|| default_out("forming.json"));
    let folder = kit::given()?;
    println!("installing everything on all hosts (not timed)");
    let (testbed, plain, mut report): (Testbed, Box<dyn Plain>, Report) = match &folder {
        Some(folder) => {
            let testbed = Testbed::kubeadm()?;
            let plain = PlainKubeadm::new(&testbed, folder);
            let version = kit::version(folder)?;
            let report = Report::new("kubeadm", &version, plain_kubeadm::NOT_COMPARABLE);
            (testbed, Box::new(plain), report)
        }
        None => {
            let testbed = Testbed::etcd()?;
            let plain = PlainEtcd::new(&testbed)?;
            let version = plain.version()?;
            let report = Report::new("etcd", &version, plain_etcd::NOT_COMPARABLE);
            (testbed, Box::new(plain), report)
        }
    };
    for round in 0..options.rounds {
        // Rotate the order in each round, so that a machine that speeds up or slows down favours no method.
        for method in Method::beginning_with(round as usize) {
            testbed.wipe(plain.as_ref())?;
            let figure = measure(&testbed, plain.as_ref(), method)?;
            println!("round {}: {method}: {figure}", round + 1);
            report.add(method, figure);
        }
    }
    println!("\n{report}");
    report.write(&out)?;
    println!("\nas JSON: {}", out.display());
    Ok(())
}

fn measure(testbed: &Testbed, plain: &dyn Plain, method: Method) -> Result<Figure> {
    match method {
        Method::Serial => plain.serial(),
        Method::AtOnce => plain.at_once(),
        Method::Quorate => {
            testbed.start_product()?;
            product::form(testbed, plain)
        }
    }
}

fn default_out(name: &str) -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    PathBuf::from(target).join("bench").join(name)
}

fn write_json(path: &Path, document: &impl serde::Serialize) -> Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let text = serde_json::to_string_pretty(document)? + "\n";
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Seconds, rounded to milliseconds.
fn seconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1000.0).round() / 1000.0
}

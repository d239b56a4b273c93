//! `tests/run bench`: how long it takes to form three control planes with the plain tools and with quorate, on the same
//! hosts in one run.
//!
//! The other benchmarks measure an endpoint rotation ([`endpoint`]), the cost of thousands of agents ([`fleet`]),
//! resource leaks ([`soak`]) and the cost of one agent on its host ([`agent`]).

pub mod agent;
mod bed;
pub mod endpoint;
mod etcd_pki;
pub mod fleet;
mod plain_etcd;
mod plain_kubeadm;
mod product;
mod rejections;
mod report;
pub mod soak;

use crate::kit;
use anyhow::{Result, ensure};
use bed::{Bed, Plain};
use plain_etcd::PlainEtcd;
use plain_kubeadm::PlainKubeadm;
use report::{Figure, Report, Way};
use std::path::PathBuf;

/// The first node bootstraps the cluster. More nodes do not fit on a small machine with Kubernetes.
pub const NODES: [&str; 3] = ["n1", "n2", "n3"];
pub const CLUSTER: &str = "bench";

pub struct Options {
    pub rounds: u32,
    /// The JSON output file.
    pub out: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "--rounds must be at least 1");
    let out = options
        .out
        .clone()
        .unwrap_or_else(|| default_out("forming.json"));
    let folder = kit::given()?;
    println!("installing everything on all hosts (not timed)");
    let (bed, plain, mut report): (Bed, Box<dyn Plain>, Report) = match &folder {
        Some(folder) => {
            let bed = Bed::kubeadm()?;
            let plain = PlainKubeadm::new(&bed, folder)?;
            let version = kit::version(folder)?;
            let report = Report::new("kubeadm", &version, plain_kubeadm::NOT_COMPARABLE);
            (bed, Box::new(plain), report)
        }
        None => {
            let bed = Bed::etcd()?;
            let plain = PlainEtcd::new(&bed)?;
            let version = plain.version()?;
            let report = Report::new("etcd", &version, plain_etcd::NOT_COMPARABLE);
            (bed, Box::new(plain), report)
        }
    };
    for round in 0..options.rounds {
        // Rotate the order in each round, so that a machine that speeds up or slows down favours no method.
        for way in Way::beginning_with(round as usize) {
            bed.wipe(plain.as_ref())?;
            let figure = measure(&bed, plain.as_ref(), way)?;
            println!("round {}: {way}: {figure}", round + 1);
            report.add(way, figure);
        }
    }
    println!("\n{report}");
    report.write(&out)?;
    println!("\nas JSON: {}", out.display());
    Ok(())
}

fn measure(bed: &Bed, plain: &dyn Plain, way: Way) -> Result<Figure> {
    match way {
        Way::Serial => plain.serial(),
        Way::AtOnce => plain.at_once(),
        Way::Quorate => {
            bed.start_product()?;
            product::form(bed, plain)
        }
    }
}

fn default_out(name: &str) -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    PathBuf::from(target).join("bench").join(name)
}

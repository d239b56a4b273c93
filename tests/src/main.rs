//! `lab`: the command line for lab hosts and the demo.

use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::internet::Internet;
use quorate_tests::product::saved;
use quorate_tests::{demo, kit};

#[derive(Parser)]
#[command(
    name = "lab",
    about = "Manage test hosts on this machine, and run quorate's demo"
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
    /// Delete the saved clusters, so that the next tests form them again
    Forget,
    /// List the hosts
    List,
    /// Forward the connections of the listening socket on standard input to a host's port
    #[command(hide = true)]
    Forward { name: String, port: u16 },
    /// Form a cluster, or install an application, on fresh hosts
    Demo {
        /// kubeadm and application leave their hosts running; etcd forms an etcd cluster and removes it
        #[arg(default_value = "kubeadm")]
        subject: Demo,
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
}

#[derive(Clone, clap::ValueEnum)]
enum Demo {
    Kubeadm,
    Application,
    Etcd,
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
        Verb::Forget => saved::forget(),
        Verb::List => list(),
        Verb::Demo { subject } => match subject {
            Demo::Kubeadm => demo::kubernetes(),
            Demo::Application => demo::application(),
            Demo::Etcd => demo::etcd(),
        },
        Verb::Kubernetes => kit::folder().map(|it| println!("{}", it.display())),
        Verb::Download => download(),
        Verb::CargoDeny => kit::cargo_deny().map(|path| println!("{}", path.display())),
        Verb::Arm64 => quorate_tests::product::arm64::packages().map(drop),
    }
}

fn download() -> Result<()> {
    Lab::download()?;
    kit::weed()?;
    kit::folder()?;
    // A test that downloads these leaves the machine idle meanwhile.
    let single = [
        "age",
        "etcd-client",
        "etcd-server",
        "haproxy",
        "keepalived",
        "ufw",
        "zstd",
    ];
    let single = single.into_iter().map(|name| vec![name]);
    for names in single.chain(Internet::packages()) {
        apt::with_dependencies(Debian::Bookworm, &names)?;
    }
    kit::etcd::patch_image()?;
    kit::traefik::image()?;
    kit::release(kit::NEWEST).map(drop)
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
        lab.find(name)?.down()?;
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

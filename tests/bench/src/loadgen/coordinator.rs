//! The packaged coordinator as a process on this machine, with its own state, configuration and ports.

use super::usage::Usage;
use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_pki::TlsMaterial;
use quorate_setup::config::Config;
use quorate_setup::context_file::ContextFile;
use quorate_tests::lab::machine;
use quorate_tests::product::packages::packages;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;
use zeroize::Zeroizing;

/// Below Linux's ephemeral range: otherwise one of ten thousand clients could take the port while the server is down.
const PORTS: Range<u16> = 20_000..30_000;
const TRIES: usize = 50;

pub struct Coordinator {
    program: PathBuf,
    folder: PathBuf,
    /// The `host:port` of its services.
    pub address: String,
    process: Child,
}

impl Coordinator {
    /// Starts the process. It may take a moment to answer.
    pub fn start(folder: &Path) -> Result<Self> {
        let mut extract = Command::new("dpkg-deb");
        extract.arg("--extract").arg(&packages()?.coordinator);
        machine::finish(extract.arg(folder.join("package")), &[])?;
        let program = folder.join("package/usr/bin/quorate");
        let address = format!("127.0.0.1:{}", free_port()?);
        let state = folder.join("state");
        let config = folder.join("etc");
        let mut init = Command::new(&program);
        init.args(["init", "--no-start", "--advertise", &address]);
        init.arg("--state-dir").arg(&state);
        init.arg("--config-dir").arg(&config);
        machine::finish(&mut init, &[])?;
        let file = config.join("coordinator.yaml");
        let mut served = Config::load(&file)?;
        // Listen on loopback only.
        served.listen.set_ip(Ipv4Addr::LOCALHOST.into());
        // The metrics port is fixed, and another coordinator on this machine may be using it.
        served.metrics = None;
        std::fs::write(&file, serde_saphyr::to_string(&served)?)?;
        let process = serve(&program, folder)?;
        Ok(Coordinator {
            program,
            folder: folder.to_owned(),
            address,
            process,
        })
    }

    /// Kills the process and starts it again with the same state and ports.
    pub fn crash(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = serve(&self.program, &self.folder)?;
        Ok(())
    }

    /// The administrator's credentials, as `quorate init` has written them.
    pub fn access(&self) -> Result<TlsMaterial> {
        let path = self.folder.join("etc/context.yaml");
        let text = Zeroizing::new(std::fs::read_to_string(path)?);
        Ok(quorate_proto::yaml::from_str::<ContextFile>(&text)?.material())
    }

    pub fn usage(&self) -> Result<Usage> {
        Usage::of(self.process.id())
    }

    /// When the store's database was created, which changes with each compaction.
    pub fn database_created(&self) -> Result<SystemTime> {
        Ok(self.folder.join("state/store/db").metadata()?.created()?)
    }

    pub fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        let process = Pid::from_raw(self.process.id().cast_signed());
        // The signal fails if the process has already exited.
        let _ = kill(process, Signal::SIGTERM);
        let _ = self.process.wait();
    }
}

/// A free port that is followed by another, on which enrollment listens.
fn free_port() -> Result<u16> {
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let mut ports = std::iter::repeat_with(|| rand::random_range(PORTS)).take(TRIES);
    let free = ports.find(|port| is_free(*port) && is_free(port + 1));
    free.with_context(|| format!("no two free ports follow each other in {PORTS:?}"))
}

fn serve(program: &Path, folder: &Path) -> Result<Child> {
    let log = File::options()
        .create(true)
        .append(true)
        .open(folder.join("log"))?;
    Command::new(program)
        .arg("serve")
        .arg("--config")
        .arg(folder.join("etc/coordinator.yaml"))
        .env("QUORATE_LOG", "warn")
        .stdin(Stdio::null())
        .stderr(log)
        .spawn()
        .with_context(|| format!("cannot run {}", program.display()))
}

//! Runs today's coordinator on a release's state or on one of its backups.
//!
//! The release's CA is replaced by a new one, so that the tests do not depend on the date.

use crate::release::{Backup, Release, program, run};
use anyhow::{Context, Result};
use quorate_pki::Ca;
use quorate_store::{Key, Store, Transaction};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 3600);

pub struct Coordinator {
    pub release: Release,
    pub metrics: String,
    process: Child,
}

impl Coordinator {
    pub fn on_state(release: Release) -> Result<Self> {
        let address = free_address()?;
        run(&mut install(&release, "init", &address)?)?;
        let folder = release.path("state/store");
        fs::remove_dir_all(&folder)?;
        fs::rename(release.path("coordinator/var/lib/quorate/store"), &folder)?;
        // A coordinator refuses a state that carries the ID of another machine.
        commit(&folder, Transaction::new().delete(Key::meta("machine")))?;
        Self::serve(release, &address)
    }

    /// As if quorate had been upgraded at the time of the backup. A restore would end the work in progress.
    pub fn on_records(release: Release, mut backup: Backup) -> Result<Self> {
        let address = free_address()?;
        run(&mut install(&release, "init", &address)?)?;
        let folder = release.path("state/store");
        fs::remove_dir_all(&folder)?;
        backup.records.remove("meta/machine");
        commit(&folder, backup.transaction()?)?;
        Self::serve(release, &address)
    }

    /// The new CA expires in ten days.
    pub fn on_backup(release: Release, name: &str) -> Result<Self> {
        let address = free_address()?;
        restore(&release, release.path("backups").join(name), &address)?;
        Self::serve(release, &address)
    }

    fn serve(release: Release, address: &str) -> Result<Self> {
        let config = release.path("etc/coordinator.yaml");
        let metrics = free_address()?;
        let enroll = free_address()?;
        let text = json!({
            "advertise": address, "listen": address, "enroll_listen": enroll, "enroll_advertise": enroll,
            "metrics": metrics, "console": {"listen": free_address()?}, "state_dir": release.path("state"),
        });
        fs::write(&config, text.to_string())?;
        let mut serve = program("quorate")?;
        serve.args(["serve", "--config"]).arg(config);
        let process = serve.env("QUORATE_LOG", "error").spawn()?;
        Ok(Coordinator {
            release,
            metrics,
            process,
        })
    }

    /// A command that calls this coordinator, in the folder of the cluster files.
    pub fn command(&self, arguments: &str) -> Result<Command> {
        let mut command = program("quorate")?;
        command
            .args(arguments.split(' '))
            .env("QUORATE_CONTEXT", self.release.path("etc/context.yaml"))
            .current_dir(self.release.path("files"));
        Ok(command)
    }

    /// Runs a command with `-o json`. Returns its exit code and output.
    pub fn json(&self, arguments: &str) -> Result<(Option<i32>, Value)> {
        let output = self.command(arguments)?.args(["-o", "json"]).output()?;
        let json = serde_json::from_slice(&output.stdout);
        let json = json.with_context(|| format!("{output:?}"))?;
        Ok((output.status.code(), json))
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn commit(folder: &Path, change: Transaction) -> Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let store = Store::open(folder)?;
        store.commit(change).await?;
        store.close().await;
        Ok(())
    })
}

/// Puts a new CA into the backup's header, updates the checksums, and restores it.
pub fn restore(release: &Release, backup: PathBuf, address: &str) -> Result<()> {
    let ca = Ca::create("compat", 365 * DAY, SystemTime::now() - 355 * DAY)?;
    let mut header = Backup::read(&backup)?.header;
    header["place"]["ca_cert_pem"] = ca.cert_pem().into();
    header["place"]["ca_key_pem"] = ca.key_pem().as_str().into();
    let sha256 = |text: &str| hex::encode(Sha256::digest(text));
    let header = format!("{} {header}\n", &sha256(&header.to_string())[..16]);
    let text = fs::read_to_string(&backup)?;
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    lines[1] = &header;
    lines.pop();
    let text = lines.concat();
    fs::write(&backup, format!("{text}sha256 {}\n", sha256(&text)))?;
    run(install(release, "restore", address)?
        .arg("--force")
        .arg(backup))
    .map(drop)
}

fn install(release: &Release, verb: &str, address: &str) -> Result<Command> {
    let mut command = program("quorate")?;
    command.args([verb, "--no-start", "--advertise", address]);
    command.arg("--state-dir").arg(release.path("state"));
    command.arg("--config-dir").arg(release.path("etc"));
    Ok(command)
}

/// Stays below the ports that Linux gives to clients, which could take the port before the coordinator listens.
/// It hands out no port twice, and binds none: a child process of another test could inherit the socket for a moment.
pub fn free_address() -> Result<String> {
    static NEXT: LazyLock<AtomicU16> =
        LazyLock::new(|| AtomicU16::new(rand::random_range(20_000..30_000)));
    let mut all = (0..50).map(|_| format!("127.0.0.1:{}", NEXT.fetch_add(1, Ordering::Relaxed)));
    let free = all.find(|address| TcpStream::connect(address).is_err());
    free.context("no free port")
}

//! Purges quorate's own packages. It uses dpkg, because apt would also remove what depends on them.

use crate::context::{Done, Outcome};
use crate::host::service;
use crate::host::tool::Tool;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// The package's script stops the units of orders, so the purge runs in one with another name.
const UNIT: &str = "quorate-uninstall.service";
/// dpkg does not wait for its lock, which unattended upgrades hold for minutes.
const ATTEMPTS: u32 = 60;
const PAUSE: Duration = Duration::from_secs(5);
/// The coordinator's package deletes gigabytes of artifacts.
const PURGE_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn package(name: &str) -> Result<(), Problem> {
    let mut attempts = 1;
    loop {
        let dpkg = Tool::new("dpkg").args(["--purge", name]);
        let output = dpkg.timeout(PURGE_TIMEOUT).run().await?;
        if output.success() {
            return Ok(());
        }
        if attempts == ATTEMPTS || !output.stderr.contains("locked by") {
            return Err(
                Problem::new(Code::ToolFailed, format!("cannot purge {name}"))
                    .because(output.describe_exit())
                    .next("correct that, and run the command again"),
            );
        }
        attempts += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

pub async fn start_for_agent() -> Done {
    let state = service::active_state(UNIT).await?;
    if ["active", "activating"].contains(&state.as_str()) {
        return Ok(Outcome::done());
    }
    let properties = [
        "Restart=on-failure".to_owned(),
        format!("RestartSec={}", PAUSE.as_secs()),
        format!("StartLimitBurst={ATTEMPTS}"),
        "StartLimitIntervalSec=1d".to_owned(),
    ];
    Tool::new("systemd-run")
        .args(["--quiet", "--no-ask-password", "--collect"])
        .arg(format!("--unit={UNIT}"))
        .args(properties.map(|property| format!("--property={property}")))
        .args(["--", "dpkg", "--purge", AGENT_PACKAGE])
        .ok()
        .await?;
    Ok(Outcome::done())
}

//! Starts transient systemd units. An order that runs in one survives a restart or an upgrade of the agent.

use super::executor::timeout_of;
use crate::host::priority::Priority;
use crate::host::service;
use crate::host::tool::{Tool, own_program};
use crate::instance::Instance;
use crate::paths::Paths;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Order, Problem};
use std::path::Path;
use std::time::Duration;

/// Added to the order's timeout, so that the executor reports a timeout before systemd kills the unit.
const SLACK: Duration = Duration::from_secs(60);
/// The time between SIGTERM and SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The calls to systemd. Tests substitute a fake.
#[tonic::async_trait]
pub trait Units: Send + Sync + 'static {
    async fn start(&self, unit: &str, order: &Order) -> Result<(), Problem>;
    async fn is_active(&self, unit: &str) -> Result<bool, Problem>;
    /// Returns why a unit ended ("oom-kill", "timeout", "signal"), and resets its failed state.
    async fn verdict(&self, unit: &str) -> String;
}

pub struct Systemd {
    pub paths: Paths,
}

#[tonic::async_trait]
impl Units for Systemd {
    async fn start(&self, unit: &str, order: &Order) -> Result<(), Problem> {
        let program = own_program()?;
        let log = std::env::var("QUORATE_LOG").ok();
        let root = self.paths.root();
        let arguments = arguments(unit, order, &program, root, log.as_deref());
        let start = || Tool::new("systemd-run").args(arguments.clone()).ok();
        let mut started = start().await;
        // A failed unit from an earlier attempt still occupies the name.
        let failed = |state: String| state == "failed";
        if started.is_err() && service::active_state(unit).await.is_ok_and(failed) {
            service::reset_failed(unit).await?;
            started = start().await;
        }
        // On a busy machine, systemd-run can time out although the unit starts. The order is then running and must not be reported as
        // failed.
        if started.is_err() && self.is_active(unit).await.unwrap_or(false) {
            return Ok(());
        }
        started.map(|_| ())
    }

    async fn is_active(&self, unit: &str) -> Result<bool, Problem> {
        let state = service::active_state(unit).await?;
        Ok(matches!(
            state.as_str(),
            "active" | "activating" | "deactivating" | "reloading" | "refreshing"
        ))
    }

    async fn verdict(&self, unit: &str) -> String {
        let verdict = service::property(unit, "Result").await;
        let _ = service::reset_failed(unit).await;
        verdict.unwrap_or_else(|problem| problem.what)
    }
}

/// Finishes installing key pairs in a transient unit, which has privileges that the daemon lacks. Waits for the unit to exit.
pub async fn complete_pairs(paths: &Paths) -> Result<(), Problem> {
    let program = own_program()?;
    Tool::new("systemd-run")
        .args(["--quiet", "--no-ask-password", "--wait", "--collect"])
        .arg("--description=quorate completes certificates")
        .arg("--")
        .arg(program.display().to_string())
        .arg(format!("--root={}", paths.root().display()))
        .args(Instance::current().argument())
        .arg("complete-pairs")
        .ok()
        .await
        .map(|_| ())
}

fn arguments(
    unit: &str,
    order: &Order,
    program: &Path,
    root: &Path,
    log: Option<&str>,
) -> Vec<String> {
    let id = &order.id;
    let mut arguments = vec![
        "--quiet".to_owned(),
        "--no-ask-password".to_owned(),
        format!("--unit={unit}"),
        format!("--description=quorate order {id}"),
        // systemd-run returns as soon as the program has started.
        "--service-type=exec".to_owned(),
    ];
    let seconds = (timeout_of(order) + SLACK).as_secs();
    for property in [
        "TimeoutStartSec=infinity".to_owned(),
        format!("RuntimeMaxSec={seconds}"),
        format!("TimeoutStopSec={}", STOP_TIMEOUT.as_secs()),
        "KillMode=mixed".to_owned(),
        "SendSIGKILL=yes".to_owned(),
    ] {
        arguments.push(format!("--property={property}"));
    }
    arguments.extend(priority(order).iter().map(|it| format!("--property={it}")));
    arguments.extend(log.map(|log| format!("--setenv=QUORATE_LOG={log}")));
    arguments.push("--".to_owned());
    arguments.push(program.display().to_string());
    if root != Path::new("/") {
        arguments.push(format!("--root={}", root.display()));
    }
    arguments.extend(Instance::current().argument().map(str::to_owned));
    arguments.push("execute".to_owned());
    arguments.push(id.to_owned());
    arguments
}

/// Downloads, imports and backups run beside a serving node. A disk honors the weight only with a scheduler such as BFQ.
fn priority(order: &Order) -> Vec<String> {
    let mut properties = Vec::from(Priority::Background.weights().map(str::to_owned));
    properties.push(format!("Nice={}", Priority::Background.nice()));
    match order.action {
        Some(Action::Install(_) | Action::PrepareUpdate(_)) => {}
        // A weight counts only among siblings, and the pods' slice is at the top.
        Some(Action::SendBackup(_)) => properties.push("Slice=-.slice".to_owned()),
        _ => properties.clear(),
    }
    properties
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::order_id::unit_of;

    #[test]
    fn systemd_run_arguments() {
        let id = "01JD0000000000000000000001";
        let unit = unit_of(id);
        assert_eq!(unit, "quorate-order-01jd0000000000000000000001.service");
        let program = Path::new("/usr/bin/quorate-agent");
        let mut order = Order {
            id: id.into(),
            timeout_seconds: 600,
            ..Order::default()
        };
        let plain = arguments(&unit, &order, program, Path::new("/"), None);
        for expected in [
            "--unit=quorate-order-01jd0000000000000000000001.service",
            "--property=RuntimeMaxSec=660",
            "--property=KillMode=mixed",
            "--property=TimeoutStartSec=infinity",
        ] {
            assert!(
                plain.iter().any(|argument| argument == expected),
                "{expected}"
            );
        }
        let command = plain
            .iter()
            .position(|argument| argument == "--")
            .expect("a command");
        assert_eq!(
            plain[command + 1..],
            ["/usr/bin/quorate-agent", "execute", id]
        );
        order.action = Some(Action::Install(Default::default()));
        let moved = arguments(&unit, &order, program, Path::new("/t"), Some("debug"));
        assert!(moved.contains(&"--setenv=QUORATE_LOG=debug".to_owned()));
        assert!(moved.contains(&"--root=/t".to_owned()));
        let yields = "--property=CPUWeight=20".to_owned();
        assert!(moved.contains(&yields) && !plain.contains(&yields));
    }
}

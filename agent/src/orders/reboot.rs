//! Schedules a clean reboot, once for each boot.

use super::kubeadm::control_plane::stop;
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::tool::Tool;
use crate::host::{machine, service};
use crate::kube::local_api_server::is_control_plane;
use crate::kubeadm::kubelet;
use quorate_proto::v1::Reboot;

const UNIT: &str = "quorate-reboot";
/// Leaves time to journal the result and to send it.
const DELAY: &str = "--on-active=2s";

pub async fn run(context: &Context, order: &Reboot) -> Done {
    let boot_id = machine::boot_id(&context.paths);
    if order.boot_id.is_empty() || boot_id.is_empty() {
        return Err(malformed("the boot that is to end is unknown"));
    }
    if boot_id != order.boot_id {
        context.say("this machine has already rebooted");
        return Ok(Outcome::done());
    }
    if service::active_state(&format!("{UNIT}.timer")).await? == "active" {
        return Ok(Outcome::done());
    }
    let control_plane = is_control_plane(&context.paths);
    if control_plane && let Err(problem) = stop::kubelet_and_api_server(context).await {
        // A reboot is a common remedy for a container runtime that hangs.
        context.say(format!("cannot stop kube-apiserver gracefully: {problem}"));
    }
    context.say("rebooting");
    let scheduled = Tool::new("systemd-run")
        .arg(format!("--unit={UNIT}"))
        .args([DELAY, "--timer-property=AccuracySec=100ms", "--collect"])
        .args(["systemctl", "reboot"])
        .ok()
        .await;
    if scheduled.is_err() && control_plane {
        service::start(kubelet::UNIT).await?;
    }
    scheduled.map(|_| Outcome::done())
}

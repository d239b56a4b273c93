//! Schedules a clean reboot, once for each boot.

use crate::containerd::containers;
use crate::context::{Context, Distro, Done, Outcome, malformed};
use crate::host::tool::Tool;
use crate::host::{machine, service};
use crate::keepalived::hand_over;
use crate::kubeadm::kubelet;
use crate::orders::kubeadm::control_plane::stop::announce;
use quorate_proto::v1::Reboot;
use std::time::Duration;

const UNIT: &str = "quorate-reboot";
/// Leaves time to journal the result and to send it.
const DELAY: &str = "--on-active=2s";
/// The part of the order's time that is kept for scheduling the reboot.
const MARGIN: Duration = Duration::from_secs(20);

pub async fn run(context: &Context, order: &Reboot) -> Done {
    let boot_id = machine::boot_id(&context.paths);
    if order.boot_id.is_empty() || boot_id.is_empty() {
        return Err(malformed("the boot that is to end is unknown"));
    }
    if boot_id != order.boot_id {
        context.say("this machine has already rebooted");
        return Ok(Outcome::done());
    }
    if service::is_active(&format!("{UNIT}.timer")).await? {
        return Ok(Outcome::done());
    }
    let node = context.node()?;
    let has_kubelet = matches!(context.distro()?, Distro::Kubeadm) && (node.member || node.worker);
    if has_kubelet && node.member {
        announce(context).await?;
    }
    hand_over::run(context).await;
    if has_kubelet {
        stop_pods(context).await;
    }
    context.say("rebooting");
    let scheduled = Tool::new("systemd-run")
        .arg(format!("--unit={UNIT}"))
        .args([DELAY, "--timer-property=AccuracySec=100ms", "--collect"])
        .args(["systemctl", "reboot"])
        .ok()
        .await;
    if scheduled.is_err() && has_kubelet {
        service::start(kubelet::UNIT).await?;
    }
    scheduled.map(|_| Outcome::done())
}

/// This cannot fail, because a reboot is a common remedy for a container runtime or a volume that hangs.
async fn stop_pods(context: &Context) {
    let stop = async {
        kubelet::stop().await?;
        containers::stop_for_shutdown(context).await
    };
    match tokio::time::timeout(context.time_left().saturating_sub(MARGIN), stop).await {
        Ok(Ok(())) => {}
        Ok(Err(problem)) => {
            context.say(format!("cannot stop the containers gracefully: {problem}"))
        }
        Err(_) => context.say("the containers did not stop in time"),
    }
}

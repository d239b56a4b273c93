//! In a drill, the killed part returns even if the agent dies too, and no write is lost.

use crate::support::fleets::{FORM, SOON};
use crate::support::nodes::drill_control_plane;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;

/// Requires an etcd cluster whose endpoint is the load balancer lb.
pub fn kills_and_restores(fleet: &Fleet) -> Result<()> {
    drill_control_plane(fleet)?;
    let balancer = ["drill", "load-balancer", "--yes"];
    let refused = fleet.quorate_output(&balancer, SOON)?;
    ensure!(
        refused.status == 5 && refused.stderr.contains("--accept-downtime"),
        "{refused:?}"
    );
    returns_without_an_agent(fleet)
}

/// systemd restarts the service if the order that killed it is killed too.
fn returns_without_an_agent(fleet: &Fleet) -> Result<()> {
    let lb = fleet.node("lb")?;
    // In a container on cgroup v1, systemd is not notified when a killed service's last process exits, so it waits for
    // this timeout.
    let folder = "/etc/systemd/system/haproxy.service.d";
    let short = "[Service]\nTimeoutStopSec=2\n";
    lb.write(&format!("{folder}/lab.conf"), short, 0o644)?;
    lb.ok(["systemctl", "daemon-reload"])?;
    // Read systemd's timestamp, because on a busy machine the test may poll only after HAProxy is back.
    let property = "--property=InactiveEnterTimestampMonotonic";
    let ended = || lb.ok(["systemctl", "show", "--value", property, "haproxy"]);
    let before = ended()?;
    let words = [
        "drill",
        "load-balancer",
        "--for",
        // Leaves time to kill the order that would restart it.
        "8s",
        "--accept-downtime",
        "--yes",
        "--no-wait",
    ];
    let begun = fleet.quorate(&words)?;
    eventually(SOON, "HAProxy to be killed", || {
        Ok((ended()? != before).then_some(()))
    })?;
    lb.ok(["systemctl", "stop", "quorate-agent"])?;
    lb.ok(["systemctl", "kill", "--signal=KILL", "quorate-order-*"])?;
    eventually(SOON, "HAProxy to come back", || {
        lb.ok(["systemctl", "is-active", "haproxy"]).map(Some)
    })?;
    lb.ok(["systemctl", "start", "quorate-agent"])?;
    fleet.wait_operation(begun.trim(), FORM)?;
    // It was the only load balancer, so clients saw a gap.
    let operations = fleet.json(&["operation", "list"])?;
    let shown = &operations["operations"][0]["measured"];
    ensure!(
        shown["lost"] == 0 && shown["longest_gap_ms"].as_u64() >= Some(1_000),
        "{shown}"
    );
    fleet.wait_health("prod", "healthy", SOON).map(drop)
}

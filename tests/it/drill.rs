//! Drills on clusters that other tests have formed. The killed part returns even if the agent dies too, and no write is
//! lost.

use crate::formation::FORM;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, kubernetes};
use serde_json::Value;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);
/// An election takes a second or two, and load balancers a few more to notice. The killed part stays down for longer
/// than this limit, so it is met only if other members take over.
const GAP_MS: u64 = 15_000;
/// Less than the drill's duration, because the observer may notice the outage late.
const AWAY_MS: u64 = 16_000;

/// Requires an etcd cluster whose endpoint is the load balancer lb.
pub fn of_etcd(fleet: &Fleet) -> Result<()> {
    let shown = run_drill(fleet, &["control-plane", "--for", "20s"])?;
    println!("etcd's leader was killed: {shown}");
    ensure!(shown["away_ms"].as_u64() >= Some(AWAY_MS), "{shown}");
    ensure!(shown["longest_gap_ms"].as_u64() <= Some(GAP_MS), "{shown}");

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

/// Requires three control planes and the worker w1 behind a load balancer.
pub fn of_kubernetes(fleet: &Fleet) -> Result<()> {
    let shown = run_drill(fleet, &["control-plane", "--for", "20s"])?;
    println!("a control plane was killed: {shown}");
    ensure!(shown["away_ms"].as_u64() >= Some(AWAY_MS), "{shown}");
    ensure!(shown["longest_gap_ms"].as_u64() <= Some(GAP_MS), "{shown}");
    let shown = run_drill(fleet, &["node", "w1", "--for", "20s"])?;
    ensure!(shown["away_ms"].as_u64() >= Some(AWAY_MS), "{shown}");

    let n1 = fleet.node("n1")?;
    let dns = eventually(FORM, "two ready pods of CoreDNS", || {
        let get = [
            "get",
            "pods",
            "--namespace",
            "kube-system",
            "--selector",
            "k8s-app=kube-dns",
            "-o",
            "json",
        ];
        let list: Value = serde_json::from_str(&kubernetes::kubectl(n1, &get)?)?;
        let pods = list["items"].as_array().context("no list")?;
        let ready = |pod: &&Value| {
            let conditions = pod["status"]["conditions"].as_array();
            let mut conditions = conditions.into_iter().flatten();
            conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
        };
        let ready: Vec<&Value> = pods.iter().filter(ready).collect();
        let name = ready.first().and_then(|it| it["metadata"]["name"].as_str());
        Ok(name.filter(|_| ready.len() > 1).map(str::to_owned))
    })?;
    let shown = run_drill(fleet, &["pod", &format!("kube-system/{dns}")])?;
    println!("{dns} was evicted: {shown}");
    ensure!(shown["detail"] != dns.as_str(), "{shown}");
    Ok(())
}

pub fn run_drill(fleet: &Fleet, words: &[&str]) -> Result<Value> {
    let words: Vec<&str> = ["drill"].iter().chain(words).copied().collect();
    let words: Vec<&str> = words.into_iter().chain(["--yes", "-o", "json"]).collect();
    let output = fleet.quorate_output(&words, FORM)?;
    ensure!(output.success(), "{output:?}\n{}", fleet.journals());
    let shown: Value = serde_json::from_str(&output.stdout)?;
    ensure!(shown["lost"] == 0, "{shown}");
    fleet.wait_health("prod", "healthy", FORM)?;
    Ok(shown)
}

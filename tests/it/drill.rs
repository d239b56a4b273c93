//! Drills on clusters that other tests have formed: what is killed comes back, whoever dies with it, and nothing is lost.

use crate::formation::FORM;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, kubernetes};
use serde_json::Value;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);
/// Elections take a second or two, and load balancers some seconds to notice. What is killed is away for longer, so that others have to
/// take over for clients to go on by then.
const GAP_MS: u64 = 15_000;
/// Less than the time for which it is killed: whoever watches may be late to notice.
const AWAY_MS: u64 = 16_000;

/// On an etcd cluster behind the load balancer lb, whose address is the endpoint.
pub fn of_etcd(fleet: &Fleet) -> Result<()> {
    let shown = measured(fleet, &["control-plane", "--for", "20s"])?;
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

/// systemd brings back what an order has killed that was killed itself.
fn returns_without_an_agent(fleet: &Fleet) -> Result<()> {
    let lb = fleet.node("lb")?;
    // In a container on cgroup v1 nobody tells systemd that a killed service's last process has ended: it waits for this long.
    let folder = "/etc/systemd/system/haproxy.service.d";
    let short = "[Service]\nTimeoutStopSec=2\n";
    lb.write(&format!("{folder}/lab.conf"), short, 0o644)?;
    lb.ok(["systemctl", "daemon-reload"])?;
    // systemd remembers it: a busy machine may look only when HAProxy is back.
    let property = "--property=InactiveEnterTimestampMonotonic";
    let ended = || lb.ok(["systemctl", "show", "--value", property, "haproxy"]);
    let before = ended()?;
    let words = [
        "drill",
        "load-balancer",
        "--for",
        // Time to kill the order that would bring it back.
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
    let watched = fleet.quorate_output(&["operation", "watch", begun.trim()], FORM)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    // It was the only one.
    let operations = fleet.json(&["operation", "list"])?;
    let shown = &operations["operations"][0]["measured"];
    ensure!(
        shown["lost"] == 0 && shown["longest_gap_ms"].as_u64() >= Some(1_000),
        "{shown}"
    );
    fleet.wait_health("prod", "healthy", SOON).map(drop)
}

/// On three control planes and the worker w1 behind a load balancer.
pub fn of_kubernetes(fleet: &Fleet) -> Result<()> {
    let shown = measured(fleet, &["control-plane", "--for", "20s"])?;
    println!("a control plane was killed: {shown}");
    ensure!(shown["away_ms"].as_u64() >= Some(AWAY_MS), "{shown}");
    ensure!(shown["longest_gap_ms"].as_u64() <= Some(GAP_MS), "{shown}");
    let shown = measured(fleet, &["node", "w1", "--for", "20s"])?;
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
    let shown = measured(fleet, &["pod", &format!("kube-system/{dns}")])?;
    println!("{dns} was evicted: {shown}");
    ensure!(shown["detail"] != dns.as_str(), "{shown}");
    Ok(())
}

fn measured(fleet: &Fleet, words: &[&str]) -> Result<Value> {
    let words: Vec<&str> = ["drill"].iter().chain(words).copied().collect();
    let words: Vec<&str> = words.into_iter().chain(["--yes", "-o", "json"]).collect();
    let output = fleet.quorate_output(&words, FORM)?;
    ensure!(output.success(), "{output:?}\n{}", fleet.journals());
    let shown: Value = serde_json::from_str(&output.stdout)?;
    ensure!(shown["lost"] == 0, "{shown}");
    fleet.wait_health("prod", "healthy", FORM)?;
    Ok(shown)
}

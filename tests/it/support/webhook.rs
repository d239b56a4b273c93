//! A server on a host's loopback address that takes the calls of the webhook and the heartbeat.

use anyhow::{Result, ensure};
use quorate_tests::lab::Host;
use serde_json::Value;

pub const URL: &str = "http://127.0.0.1:8099/hooks/s3cr3t";
pub const HEARTBEAT: &str = "http://127.0.0.1:8099/ping/s3cr3t";
const FOLDER: &str = "/opt/lab-webhook";

pub fn start(host: &Host) -> Result<()> {
    let script = format!("{FOLDER}/start.sh");
    host.ok(["mkdir", "-p", FOLDER])?;
    host.write(&script, include_str!("webhook.sh"), 0o755)?;
    host.ok([&script]).map(drop)
}

pub fn stop(host: &Host) -> Result<()> {
    host.ok(["systemctl", "stop", "lab-webhook"]).map(drop)
}

/// The bodies of the requests with this method.
pub fn requests(host: &Host, method: &str) -> Result<Vec<String>> {
    let all = host.read_text(&format!("{FOLDER}/requests"))?;
    let bodies = all
        .lines()
        .filter_map(|it| it.strip_prefix(method)?.splitn(3, ' ').nth(2));
    Ok(bodies.map(str::to_owned).collect())
}

/// The name and the state of each event, such as `wiki/Addons open`.
pub fn events(host: &Host) -> Result<Vec<String>> {
    let mut events = Vec::new();
    for body in requests(host, "POST")? {
        let document: Value = serde_json::from_str(&body)?;
        ensure!(document["text"].is_string(), "{document}");
        for event in document["events"].as_array().into_iter().flatten() {
            let words = ["name", "state"].map(|it| event[it].as_str().unwrap_or_default());
            events.push(words.join(" "));
        }
    }
    Ok(events)
}

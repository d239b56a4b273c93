//! Reads and writes etcd with etcdctl, independently of what quorate reports.

use crate::lab::Host;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::time::Duration;

/// A command that hangs on a member without quorum must not hang the test.
const TIMEOUT: Duration = Duration::from_secs(30);
const PKI: &str = "/etc/quorate/etcd/pki";
const OWN: &str = "https://127.0.0.1:2379";
/// In an IPv6 cluster, kubeadm makes etcd listen on this loopback address only.
const OWN6: &str = "https://[::1]:2379";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    pub name: String,
    pub peer_url: String,
    pub learner: bool,
}

/// Runs etcdctl on the host against its own member, or against `endpoint`.
pub fn etcdctl(host: &Host, endpoint: Option<&str>, arguments: &[&str]) -> Result<String> {
    let endpoint = endpoint.unwrap_or_else(|| own(host));
    let [ca, cert, key] = credentials(host);
    let mut command = vec![
        "env",
        "ETCDCTL_API=3",
        "etcdctl",
        "--endpoints",
        endpoint,
        "--cacert",
        &ca,
        "--cert",
        &cert,
        "--key",
        &key,
        // The default of two seconds may not be enough for a handshake on a busy machine.
        "--dial-timeout",
        "5s",
        "--command-timeout",
        "10s",
    ];
    command.extend(arguments);
    let output = host.run_within(TIMEOUT, command)?;
    output.or_fail(&format!("etcdctl {arguments:?} on {host}"))
}

/// Raises the NOSPACE alarm, so that etcd rejects writes until it is disarmed.
pub fn run_out_of_space(host: &Host) -> Result<()> {
    let status = etcdctl(host, None, &["endpoint", "status", "-w", "json"])?;
    let status: Value = serde_json::from_str(&status).context("endpoint status")?;
    let member = status[0]["Status"]["header"]["member_id"].as_u64();
    raise_alarm(host, "NOSPACE", member.context("a member without an id")?)
}

/// Uses the HTTP API, because etcdctl can only disarm.
pub fn raise_alarm(host: &Host, kind: &str, member: u64) -> Result<()> {
    // Protobuf's JSON encodes 64-bit integers as strings.
    let request = json!({"action": "ACTIVATE", "memberID": member.to_string(), "alarm": kind});
    let request = request.to_string();
    let [ca, cert, key] = credentials(host);
    let url = "https://127.0.0.1:2379/v3/maintenance/alarm";
    let trusted = [
        "curl", "-sSf", "--cacert", &ca, "--cert", &cert, "--key", &key,
    ];
    host.ok(trusted.into_iter().chain(["--data", &request, url]))
        .map(drop)
}

fn own(host: &Host) -> &'static str {
    let manifest = host.disk().join("etc/kubernetes/manifests/etcd.yaml");
    match std::fs::read_to_string(manifest) {
        Ok(text) if text.contains(OWN6) => OWN6,
        Ok(_) | Err(_) => OWN,
    }
}

/// The client credentials for either distribution. They are detected from outside the host, because this runs many
/// times per second.
fn credentials(host: &Host) -> [String; 3] {
    let ca = host.disk().join(PKI.trim_start_matches('/')).join("ca.crt");
    // Do not follow a symlink, which would resolve on the machine and not in the host.
    if ca.symlink_metadata().is_ok() {
        return ["ca.crt", "client.crt", "client.key"].map(|file| format!("{PKI}/{file}"));
    }
    [
        "etcd/ca.crt",
        "apiserver-etcd-client.crt",
        "apiserver-etcd-client.key",
    ]
    .map(|file| format!("/etc/kubernetes/pki/{file}"))
}

pub fn members(host: &Host) -> Result<Vec<Member>> {
    let text = etcdctl(host, None, &["member", "list", "-w", "json"])?;
    let list: Value = serde_json::from_str(&text).context("member list")?;
    let members = list["members"].as_array().context("no members")?;
    Ok(members
        .iter()
        .map(|member| Member {
            id: member["ID"].as_u64().unwrap_or_default(),
            name: member["name"].as_str().unwrap_or_default().to_owned(),
            peer_url: member["peerURLs"][0]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            learner: member["isLearner"].as_bool().unwrap_or_default(),
        })
        .collect())
}

/// Names of started voters, sorted; an error if any member is a learner or has not started.
pub fn voters(host: &Host) -> Result<Vec<String>> {
    let members = members(host)?;
    let odd = members.iter().find(|m| m.learner || m.name.is_empty());
    ensure!(odd.is_none(), "a member is not a started voter: {odd:?}");
    let mut names: Vec<String> = members.into_iter().map(|m| m.name).collect();
    names.sort();
    Ok(names)
}

pub fn put(host: &Host, endpoint: Option<&str>, key: &str, value: &str) -> Result<()> {
    etcdctl(host, endpoint, &["put", key, value]).map(drop)
}

pub fn get(host: &Host, endpoint: Option<&str>, key: &str) -> Result<String> {
    let text = etcdctl(host, endpoint, &["get", key, "--print-value-only"])?;
    Ok(text.trim_end().to_owned())
}

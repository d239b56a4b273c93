//! Members and configuration added by hand. quorate removes them if that is safe, and otherwise reports them.

use crate::support::expect::ensure_voters;
use crate::support::fleets::FORM;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, etcd};
use serde_json::Value;
use std::time::Duration;

/// Covers an idle report interval, `orphans.after`, an idle reconcile interval, the removal and its report.
const CLEANED: Duration = Duration::from_secs(90);
const AFTER: &str = "orphans: {after: 10s}\n";
/// An address that no host has.
const NOWHERE: &str = "10.255.255.1";
const CONFIG: &str = "/etc/haproxy/haproxy.cfg";
const PKI: &str = "/etc/quorate/etcd/pki";

/// Requires a cluster formed from `text`, with these voters behind the load balancer lb.
pub fn removed_or_reported(fleet: &Fleet, text: &str, voters: &[&str]) -> Result<()> {
    fleet.apply(&format!("{text}{AFTER}"), FORM)?;
    let n1 = fleet.node("n1")?;
    let lb = fleet.node("lb")?;
    let url = format!("https://{NOWHERE}:2380");
    add_member(n1, &["nobody", "--learner"], &url)?;
    let server = format!("\nlisten api\n    server nobody {NOWHERE}:2379 check");
    let edited = lb.read_text(CONFIG)?.replacen("\nlisten api", &server, 1);
    lb.write(CONFIG, &edited, 0o644)?;
    lb.ok(["systemctl", "reload", "haproxy"])?;

    eventually(
        CLEANED,
        "the load balancer's configuration to be restored",
        || {
            let text = lb.read_text(CONFIG)?;
            ensure!(!text.contains("nobody"), "{text}");
            Ok(Some(()))
        },
    )?;
    let kept = lb.ok(["sh", "-c", &format!("grep -l nobody {CONFIG}.quorate-*")])?;
    ensure!(
        !kept.is_empty(),
        "the edited configuration was not backed up"
    );
    eventually(CLEANED, "the learner to be removed", || {
        let members = etcd::members(n1)?;
        ensure!(members.iter().all(|it| it.peer_url != url), "{members:?}");
        Ok(Some(()))
    })?;
    ensure_voters(n1, voters)?;
    // Restore the default delay: an unstarted voter would be removed too, and a busy machine takes over ten seconds to
    // start one.
    fleet.apply(text, FORM)?;
    running_voter_is_only_reported(fleet, n1, voters)
}

/// A running voter has data and counts towards quorum, so only the operator can remove it.
fn running_voter_is_only_reported(fleet: &Fleet, n1: &Host, voters: &[&str]) -> Result<()> {
    let url = format!("https://{}:12380", n1.ip());
    let added = add_member(n1, &["stray"], &url)?;
    let list = added
        .lines()
        .find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
    start_by_hand(
        n1,
        list.context("no list of members")?.trim_matches('"'),
        &url,
    )?;
    let shown = eventually(CLEANED, "the orphaned voter to be reported", || {
        let orphans = fleet.status("prod")?["orphans"].clone();
        let of_it = |it: &&Value| it["where"] == url && it["what"].to_string().contains("started");
        let orphan = orphans
            .as_array()
            .into_iter()
            .flatten()
            .find(of_it)
            .cloned();
        Ok(orphan.filter(|it| !it["what"].to_string().contains("never")))
    })?;
    let next = shown["next"].as_str().unwrap_or_default();
    let command = next.split("or: quorate ").nth(1).context("no command")?;
    println!("{next}");
    let check = fleet.quorate_output(&["check"], CLEANED)?.stdout;
    ensure!(
        check.contains(command),
        "check does not suggest the command: {check}"
    );

    let words: Vec<&str> = command.split_whitespace().collect();
    let own = etcd::members(n1)?;
    let own = own.iter().find(|it| it.name == "n2").context("no n2")?;
    let own = format!("{:x}", own.id);
    let refused = fleet.quorate_output(&["member", "remove", &own, "--yes"], CLEANED)?;
    ensure!(refused.status == 5, "a member of the file: {refused:?}");
    let removal: Vec<&str> = words
        .into_iter()
        .chain(["--yes", "--progress", "plain"])
        .collect();
    fleet.succeeds(&removal, FORM)?;
    ensure_voters(n1, voters)?;
    // Its etcd exits once it has been removed from the member list.
    fleet.wait_health("prod", "healthy", CLEANED).map(drop)
}

/// Retries, because etcd adds a member only after all voters have been connected for five seconds.
fn add_member(n1: &Host, words: &[&str], peer_url: &str) -> Result<String> {
    let urls = format!("--peer-urls={peer_url}");
    let words: Vec<&str> = ["member", "add"].iter().chain(words).copied().collect();
    eventually(CLEANED, "etcd to accept the member", || {
        let words: Vec<&str> = words.iter().copied().chain([urls.as_str()]).collect();
        etcd::etcdctl(n1, None, &words).map(Some)
    })
}

fn start_by_hand(n1: &Host, list: &str, peer_url: &str) -> Result<()> {
    let client_url = format!("https://{}:12379", n1.ip());
    let file = |option: &str, name: &str| [option.to_owned(), format!("{PKI}/{name}")];
    let mut command: Vec<String> = [
        "systemd-run",
        "--unit",
        "stray",
        "etcd",
        "--name",
        "stray",
        "--data-dir",
        "/var/lib/stray",
        "--initial-cluster-state",
        "existing",
        "--client-cert-auth",
        "--peer-client-cert-auth",
    ]
    .map(str::to_owned)
    .into();
    for (option, value) in [
        ("--initial-cluster", list),
        ("--initial-advertise-peer-urls", peer_url),
        ("--listen-peer-urls", peer_url),
        ("--listen-client-urls", &client_url),
        ("--advertise-client-urls", &client_url),
    ] {
        command.extend([option.to_owned(), value.to_owned()]);
    }
    for (option, name) in [
        ("--trusted-ca-file", "ca.crt"),
        ("--cert-file", "server.crt"),
        ("--key-file", "server.key"),
        ("--peer-trusted-ca-file", "ca.crt"),
        ("--peer-cert-file", "peer.crt"),
        ("--peer-key-file", "peer.key"),
    ] {
        command.extend(file(option, name));
    }
    n1.ok(command.iter().map(String::as_str)).map(drop)
}

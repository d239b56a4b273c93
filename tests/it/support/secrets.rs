//! Checks that no join token or CA key appears in a log, a command line, an environment, or a state directory in which
//! it does not belong.

use anyhow::{Context, Result, ensure};
use quorate_proto::token::JoinToken;
use quorate_tests::lab::Host;
use quorate_tests::product::Fleet;

/// The file of search patterns. It is in memory, and keeps them off command lines, where the search would find them.
const PATTERNS: &str = "/run/sought";
/// The PKI directories of both distributions. Only these may contain a cluster's CA keys.
const PKI_DIRS: [&str; 2] = ["/etc/quorate/etcd/pki", "/etc/kubernetes/pki"];
/// The coordinator's own CA key, the only key allowed in its state directory.
const COORDINATOR_KEY: &str = "/var/lib/quorate/ca/ca.key";
/// Searches all journal fields, because they include command lines.
const FIND_LEAKS: &str = "{ journalctl --no-pager --all --output=export; cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ 2>/dev/null; } \
    | tr '\\0' '\\n' | grep --text --fixed-strings --file=/run/sought | cut -c 1-80";

pub fn ensure_no_leaks(fleet: &Fleet) -> Result<()> {
    let member = fleet.node("n1")?;
    let patterns = secret_patterns(fleet, member)?;
    for host in fleet.nodes.iter().chain([&fleet.coordinator]) {
        host.write(PATTERNS, &patterns, 0o600)?;
        let leaks = host.run(["sh", "-c", FIND_LEAKS])?.stdout;
        ensure!(leaks.is_empty(), "{host} leaks a secret:\n{leaks}");
        let state = ["/var/lib/quorate-agent", "/var/lib/quorate", "/var/log"];
        let mut kept = files_with_secrets(host, &state)?;
        kept.retain(|file| file != COORDINATOR_KEY);
        ensure!(
            kept.is_empty(),
            "secrets in the wrong place on {host}: {kept:?}"
        );
    }
    // Check that the search finds the keys where they do belong.
    ensure!(files_with_secrets(&fleet.coordinator, &["/var/lib/quorate"])? == [COORDINATOR_KEY]);
    ensure!(
        !files_with_secrets(member, &PKI_DIRS)?.is_empty(),
        "no key on {member}"
    );
    for host in fleet.nodes.iter().chain([&fleet.coordinator]) {
        host.ok(["rm", PATTERNS])?;
    }
    Ok(())
}

/// The secrets to search for, one per line.
pub fn secret_patterns(fleet: &Fleet, member: &Host) -> Result<String> {
    let mut patterns = Vec::new();
    for token in fleet.tokens() {
        let read = JoinToken::decode(&token).map_err(|problem| anyhow::anyhow!("{problem}"))?;
        patterns.extend([read.secret.to_string(), token]);
    }
    patterns.push(key_line(&fleet.coordinator, COORDINATOR_KEY)?);
    let named = ["-name", "*ca.key", "-o", "-name", "sa.key"];
    // find fails because one of the directories does not exist.
    let keys = member.run(["find"].iter().chain(&PKI_DIRS).chain(&named))?;
    let keys = keys.stdout;
    for key in keys.lines() {
        patterns.push(key_line(member, key)?);
    }
    ensure!(
        !fleet.tokens().is_empty() && !keys.is_empty(),
        "no secrets to search for"
    );
    Ok(patterns.join("\n") + "\n")
}

/// One line of a PEM key, which also matches if the key is embedded in another file.
fn key_line(host: &Host, key: &str) -> Result<String> {
    let text = host.read_text(key)?;
    let line = text.lines().nth(1).context("no key in PEM form")?;
    Ok(line.to_owned())
}

/// The files under these paths that contain a secret.
fn files_with_secrets(host: &Host, paths: &[&str]) -> Result<Vec<String>> {
    let file = format!("--file={PATTERNS}");
    let grep = ["grep", "-rls", "--text", "--fixed-strings", &file];
    let found = host.run(grep.into_iter().chain(paths.iter().copied()))?;
    Ok(found.stdout.lines().map(str::to_owned).collect())
}

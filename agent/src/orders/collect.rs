//! Reads the node's part of a support bundle. Only what is listed here is read, and all of it is redacted.

use crate::context::Outcome;
use crate::haproxy::Instance;
use crate::host::logs::redact;
use crate::host::tool::Tool;
use crate::keepalived;
use crate::kubeadm::local_edits;
use crate::kubernetes::kubectl::kubectl;
use crate::kubernetes::local_api_server::is_control_plane;
use crate::paths::Paths;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

/// Together, the files stay far below the size of a message.
const MAX_FILE_BYTES: usize = 64 * 1024;
const TIMEOUT: Duration = Duration::from_secs(10);

#[rustfmt::skip]
const COMMANDS: &[(&str, &str)] = &[
    ("network/addresses.txt", "ip address"),
    ("network/routes.txt", "ip route show table all"),
    ("network/rules.txt", "ip rule"),
    ("network/listening.txt", "ss --listening --tcp --udp --numeric --processes"),
    ("firewall/nftables.txt", "nft list ruleset"),
    ("firewall/iptables.txt", "iptables-save"),
    ("firewall/ip6tables.txt", "ip6tables-save"),
    ("disks/space.txt", "df --human-readable --local --print-type --exclude-type=overlay"),
    ("disks/inodes.txt", "df --inodes --local --exclude-type=overlay"),
    ("disks/devices.txt", "lsblk"),
    ("system/failed-units.txt", "systemctl list-units --failed --no-pager"),
    ("system/time.txt", "timedatectl"),
    ("system/kernel.log", "journalctl --dmesg --no-pager --lines=400"),
    // Unlike the leader's memory, the journal has the log of a standby, and of a coordinator that has crashed.
    ("logs/coordinator.log", "journalctl --unit=quorate-coordinator.service --no-pager --quiet --output=short-iso --lines=400"),
    ("manifests/directory.txt", "ls -l /etc/kubernetes/manifests"),
];

#[rustfmt::skip]
const KUBECTL: [(&str, &str); 3] = [
    ("kubernetes/nodes.txt", "get nodes --output=wide"),
    ("kubernetes/pods.txt", "get pods --all-namespaces --output=wide"),
    ("kubernetes/warnings.txt", "get events --all-namespaces --field-selector=type=Warning"),
];

/// containerd's configuration is not among them, because it can hold the passwords of registries in any form.
#[rustfmt::skip]
const FILES: [(&str, &str); 7] = [
    ("system/memory.txt", "/proc/meminfo"),
    ("system/load.txt", "/proc/loadavg"),
    ("network/resolv.conf", "/etc/resolv.conf"),
    ("network/hosts", "/etc/hosts"),
    ("config/haproxy.cfg", Instance::Balancer.config_file()),
    ("config/local-proxy.cfg", Instance::LocalProxy.config_file()),
    ("config/keepalived.conf", keepalived::CONFIG_FILE),
];

/// These are redacted by their structure.
#[rustfmt::skip]
const DOCUMENTS: [(&str, &str); 6] = [
    ("config/kubelet.yaml", "/var/lib/kubelet/config.yaml"),
    ("config/kubeadm-flags.env", "/var/lib/kubelet/kubeadm-flags.env"),
    ("manifests/etcd.yaml", "/etc/kubernetes/manifests/etcd.yaml"),
    ("manifests/kube-apiserver.yaml", "/etc/kubernetes/manifests/kube-apiserver.yaml"),
    ("manifests/kube-controller-manager.yaml", "/etc/kubernetes/manifests/kube-controller-manager.yaml"),
    ("manifests/kube-scheduler.yaml", "/etc/kubernetes/manifests/kube-scheduler.yaml"),
];

pub async fn run(paths: &Paths) -> Outcome {
    let mut tasks = JoinSet::new();
    for &(name, line) in COMMANDS {
        let mut words = line.split(' ');
        tasks.spawn(output(
            name,
            Tool::new(words.next().unwrap_or_default()).args(words),
        ));
    }
    for (name, line) in KUBECTL.into_iter().filter(|_| is_control_plane(paths)) {
        if let Ok(tool) = kubectl(paths) {
            tasks.spawn(output(name, tool.args(line.split(' '))));
        }
    }
    let mut files = files(paths);
    files.extend(tasks.join_all().await);
    files.retain(|name, text| !(name.ends_with(".log") && text.is_empty()));
    for (name, text) in &mut files {
        *text = bounded(name, redact(text));
    }
    Outcome::with(|result| result.collected.extend(files))
}

async fn output(name: &str, tool: Tool<'_>) -> (String, String) {
    let text = match tool.timeout(TIMEOUT).run().await {
        Ok(output) => output.stdout + &output.stderr,
        Err(problem) => format!("{}\n", problem.what),
    };
    (name.to_owned(), text)
}

fn files(paths: &Paths) -> BTreeMap<String, String> {
    let read = |path: &str| std::fs::read_to_string(paths.at(path)).ok();
    let documents = DOCUMENTS
        .iter()
        .filter_map(|(name, path)| Some(((*name).to_owned(), document(name, &read(path)?))));
    let others = FILES
        .iter()
        .filter_map(|(name, path)| Some(((*name).to_owned(), without_logins(&read(path)?))));
    documents.chain(others).collect()
}

fn document(name: &str, text: &str) -> String {
    let left_out =
        "# The file is not valid YAML. It is left out, because its secrets cannot be recognized.\n";
    local_edits::redacted(name, text).unwrap_or_else(|_| left_out.to_owned())
}

/// HAProxy and keepalived separate a password from its keyword by a space, which `redact` takes for prose.
fn without_logins(text: &str) -> String {
    let line = |line: &str| {
        let mut words = line.split_whitespace();
        match words.any(|it| matches!(it, "auth" | "auth_pass" | "password" | "insecure-password"))
        {
            true => "[redacted]\n".to_owned(),
            false => format!("{line}\n"),
        }
    };
    text.lines().map(line).collect()
}

/// A log keeps its end.
fn bounded(name: &str, mut text: String) -> String {
    if text.len() > MAX_FILE_BYTES {
        let cut = match name.ends_with(".log") {
            true => 0..text.ceil_char_boundary(text.len() - MAX_FILE_BYTES),
            false => text.floor_char_boundary(MAX_FILE_BYTES)..text.len(),
        };
        text.replace_range(cut, "\n[cut]\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_logins_are_masked() {
        let pod = "spec: {containers: [{name: etcd, command: [etcd], env: [{name: DSN, value: hunter2}]}]}";
        let masked = document("etcd.yaml", pod);
        assert!(
            masked.contains("DSN") && masked.contains("etcd") && !masked.contains("hunter2"),
            "{masked}"
        );
        assert!(!document("etcd.yaml", "env: [{value: hunter2").contains("hunter2"));
        assert_eq!(
            without_logins("  bind :80\n  stats auth admin:hunter2\n"),
            "  bind :80\n[redacted]\n"
        );
        let long = "ä".repeat(MAX_FILE_BYTES) + "end";
        assert!(bounded("a.txt", long.clone()).len() < MAX_FILE_BYTES + 16);
        assert!(bounded("a.log", long).ends_with("end"));
    }
}

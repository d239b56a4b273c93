//! Removes the chains, sets, interfaces and routes that kube-proxy and network plugins leave in the kernel. All others are kept.

use crate::context::Context;
use crate::host::files;
use crate::host::tool::Tool;
use crate::kubeadm::flannel;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The chains of kube-proxy, the kubelet and the common network plugins.
const PREFIXES: [&str; 7] = [
    "KUBE-",
    "FLANNEL-",
    "cali-",
    "CILIUM_",
    "OLD_CILIUM_",
    "WEAVE",
    "ANTREA-",
];
/// The chains of the reference CNI plugins, which Podman and nerdctl use too.
const CNI_PREFIX: &str = "CNI-";
const NFT_TABLES: [&str; 4] = ["kube-proxy", "calico", "flannel-ipv4", "flannel-ipv6"];
const SET_PREFIXES: [&str; 5] = ["KUBE-", "cali40", "cali60", "cilium_", "weave-"];
/// Bridges and tunnels that hold addresses of the old pod network, which would confuse the next network plugin.
const INTERFACES: [&str; 23] = [
    "cni0",
    "flannel.1",
    "flannel-v6.1",
    "flannel.ipip",
    "flannel-wg",
    "flannel-wg-v6",
    "vxlan.calico",
    "vxlan-v6.calico",
    "wireguard.cali",
    "wg-v6.cali",
    "bpfin.cali",
    "cilium_host",
    "cilium_vxlan",
    "cilium_geneve",
    "cilium_wg0",
    "lxc_health",
    "weave",
    "vethwe-bridge",
    "kube-ipvs0",
    "kube-bridge",
    "kube-dummy-if",
    "nodelocaldns",
    "antrea-egress0",
];
/// The route protocol numbers of Calico's Felix, and of BIRD, which administrators run for other purposes too.
const FELIX: &str = "80";
const BIRD: &str = "12";

/// `networks` holds the CNI configurations that stay on the host. A host without one of the tools has nothing of that kind to clean.
pub async fn clean(context: &Context, networks: &[String]) {
    let mut prefixes = PREFIXES.to_vec();
    prefixes.extend(networks.is_empty().then_some(CNI_PREFIX));
    // A plugin chooses its iptables backend itself, and it may not be the host's default.
    for tool in ["iptables", "ip6tables"] {
        for backend in ["nft", "legacy"] {
            remove_chains(context, &format!("{tool}-{backend}"), &prefixes).await;
        }
    }
    for family in ["ip", "ip6"] {
        for table in NFT_TABLES {
            run_best_effort("nft", &["delete", "table", family, table]).await;
        }
    }
    run_best_effort(
        "nft",
        &["delete", "table", "inet", crate::net::forward::TABLE],
    )
    .await;
    remove_sets().await;
    for interface in INTERFACES {
        let quoted = format!("\"{interface}\"");
        if !networks.iter().any(|network| network.contains(&quoted)) {
            run_best_effort("ip", &["link", "delete", "dev", interface]).await;
        }
    }
    let pod_subnets = context.cluster().map_or("", |it| it.pod_subnet.as_str());
    // Flannel's CNI plugin would use it in the next cluster until flanneld has replaced it.
    let lease = context.paths.at(flannel::LEASE);
    for command in route_removal(pod_subnets, lease.exists()) {
        run_best_effort("ip", &command).await;
    }
    if let Err(problem) = files::remove(&lease) {
        context.say(format!("cannot remove Flannel's subnet lease: {problem}"));
    }
}

async fn remove_chains(context: &Context, tool: &str, prefixes: &[&str]) {
    let Ok(saved) = command(&format!("{tool}-save"), &[]).ok().await else {
        return;
    };
    let removal = removal_script(&saved.stdout, prefixes);
    if removal.is_empty() {
        return;
    }
    let restore = command(&format!("{tool}-restore"), &["--noflush", "--wait"]);
    if let Err(problem) = restore.input(removal).ok().await {
        context.say(format!(
            "cannot remove the iptables rules of Kubernetes: {problem}"
        ));
    }
}

async fn remove_sets() {
    let list = command("ipset", &["list", "-name"]);
    let listed = list.ok().await.unwrap_or_default().stdout;
    let is_ours = |name: &&str| SET_PREFIXES.iter().any(|it| name.starts_with(it));
    for name in listed.lines().filter(is_ours) {
        run_best_effort("ipset", &["destroy", name]).await;
    }
}

/// Arguments of `ip` that remove Calico's routes, and its address on tunl0, which is a device that cannot be deleted.
/// `flannel`: also remove the routes of Flannel's host-gw backend. One of them would hide the subnet that this node gets next.
fn route_removal(pod_subnets: &str, flannel: bool) -> Vec<Vec<&str>> {
    let mut commands = Vec::new();
    for family in ["-4", "-6"] {
        commands.push(vec![family, "route", "flush", "proto", FELIX]);
    }
    commands.push(vec!["route", "flush", "proto", BIRD, "dev", "tunl0"]);
    let subnets = pod_subnets.split(',').map(str::trim);
    for subnet in subnets.filter(|it| it.contains('/')) {
        let family = if subnet.contains(':') { "-6" } else { "-4" };
        let flush = |protocol| vec![family, "route", "flush", "proto", protocol, "root", subnet];
        commands.push(flush(BIRD));
        commands.push(vec![
            family, "address", "flush", "dev", "tunl0", "to", subnet,
        ]);
        commands.extend(flannel.then(|| flush("boot")));
    }
    commands
}

/// Runs a deletion and ignores errors, because the object usually does not exist.
async fn run_best_effort(program: &str, arguments: &[&str]) {
    let _ = command(program, arguments).run().await;
}

fn command(program: &str, arguments: &[&str]) -> Tool<'static> {
    let tool = Tool::new(program).timeout(TIMEOUT);
    tool.args(arguments.iter().copied())
}

/// Builds input for `iptables-restore --noflush` that removes the chains of Kubernetes and all jumps to them, atomically per table.
fn removal_script(saved: &str, prefixes: &[&str]) -> String {
    let is_ours = |chain: &str| prefixes.iter().any(|prefix| chain.starts_with(prefix));
    let mut result = String::new();
    let mut table = "";
    let mut jumps: Vec<String> = Vec::new();
    let mut chains: Vec<&str> = Vec::new();
    for line in saved.lines() {
        if let Some(name) = line.strip_prefix('*') {
            (table, jumps, chains) = (name, Vec::new(), Vec::new());
        } else if let Some(chain) = line.strip_prefix(':') {
            chains.extend(chain.split(' ').next().filter(|name| is_ours(name)));
        } else if let Some(rule) = line.strip_prefix("-A ") {
            let mut words = rule.split(' ');
            let from_ours = words.next().is_some_and(is_ours);
            let to_ours = target(rule).is_some_and(is_ours);
            // Calico also adds rules without a jump to the built-in chains.
            if (to_ours || rule.contains("--comment \"cali:")) && !from_ours {
                jumps.push(format!("-D {rule}\n"));
            }
        } else if line == "COMMIT" && !chains.is_empty() {
            result += &format!("*{table}\n");
            // Declaring a chain flushes it. It can be deleted once no other chain jumps to it.
            result.extend(chains.iter().map(|chain| format!(":{chain} - [0:0]\n")));
            result.extend(jumps.drain(..));
            result.extend(chains.drain(..).map(|chain| format!("-X {chain}\n")));
            result += "COMMIT\n";
        }
    }
    result
}

fn target(rule: &str) -> Option<&str> {
    let mut words = rule.split(' ');
    words.find(|word| *word == "-j" || *word == "-g")?;
    words.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_chains_and_jumps_of_kubernetes_only() {
        let saved = "\
# Generated
*nat
:PREROUTING ACCEPT [0:0]
:DOCKER - [0:0]
:KUBE-SERVICES - [0:0]
:CNI-HOSTPORT-DNAT - [0:0]
-A PREROUTING -m comment --comment \"kubernetes service portals\" -j KUBE-SERVICES
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A KUBE-SERVICES -d 10.96.0.1/32 -j KUBE-SVC-X
-A OUTPUT -j CNI-HOSTPORT-DNAT
COMMIT
*filter
:INPUT ACCEPT [0:0]
-A INPUT -p tcp --dport 22 -j ACCEPT
COMMIT
";
        let expected = "\
*nat
:KUBE-SERVICES - [0:0]
:CNI-HOSTPORT-DNAT - [0:0]
-D PREROUTING -m comment --comment \"kubernetes service portals\" -j KUBE-SERVICES
-D OUTPUT -j CNI-HOSTPORT-DNAT
-X KUBE-SERVICES
-X CNI-HOSTPORT-DNAT
COMMIT
";
        let removal = |saved| removal_script(saved, &["KUBE-", CNI_PREFIX]);
        assert_eq!(removal(saved), expected);
        assert_eq!(removal("*filter\n:INPUT ACCEPT [0:0]\nCOMMIT\n"), "");
        assert_eq!(removal(""), "");
    }

    #[test]
    fn removes_calicos_rules_and_keeps_podmans() {
        let saved = "\
*filter
:FORWARD ACCEPT [0:0]
:CNI-FORWARD - [0:0]
:cali-FORWARD - [0:0]
-A FORWARD -j CNI-FORWARD
-A FORWARD -m comment --comment \"cali:wUHh\" -j cali-FORWARD
-A FORWARD -m comment --comment \"cali:S93h\" -m mark --mark 0x10000/0x10000 -j ACCEPT
COMMIT
";
        let expected = "\
*filter
:cali-FORWARD - [0:0]
-D FORWARD -m comment --comment \"cali:wUHh\" -j cali-FORWARD
-D FORWARD -m comment --comment \"cali:S93h\" -m mark --mark 0x10000/0x10000 -j ACCEPT
-X cali-FORWARD
COMMIT
";
        assert_eq!(removal_script(saved, &PREFIXES), expected);
    }

    #[test]
    #[ignore = "needs root"]
    fn removes_the_plugins_routes_and_keeps_the_hosts() {
        let test = || {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET)
                .expect("this test needs root");
            let ip = |words: &[&str]| {
                let output = std::process::Command::new("ip").args(words).output();
                String::from_utf8(output.unwrap().stdout).unwrap()
            };
            ip(&["link", "set", "lo", "up"]);
            for (block, protocol) in [
                ("10.244.1.0/26", BIRD),
                ("fd00:244::/122", BIRD),
                ("192.168.7.0/26", FELIX),
                ("10.244.2.0/26", "static"),
                ("10.244.3.0/24", "boot"),
                ("172.16.0.0/12", BIRD),
                ("192.0.2.0/24", "boot"),
            ] {
                ip(&["route", "add", "blackhole", block, "proto", protocol]);
            }
            for command in route_removal("10.244.0.0/16, fd00:244::/56", true) {
                ip(&command);
            }
            let left = ip(&["-4", "route"]) + &ip(&["-6", "route"]);
            let left = left.lines().filter_map(|it| it.strip_prefix("blackhole "));
            let left: Vec<&str> = left.filter_map(|it| it.split(' ').next()).collect();
            assert_eq!(left, ["10.244.2.0/26", "172.16.0.0/12", "192.0.2.0/24"]);
        };
        std::thread::spawn(test).join().unwrap();
    }
}

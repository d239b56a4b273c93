//! Cuts this machine off from the network, as a dead switch port would. The kernel ends the cut after a fixed time, even if the agent
//! dies. Nothing is written to disk, so a reboot ends it too.
//!
//! The rules are attached to the interfaces, below IP, so they cover IPv4, IPv6, ARP and forwarded packets alike. Rules for IP or ARP would
//! miss raw sockets. An isolated keepalived takes the virtual IP and announces it through one, which would draw clients to this machine.

use crate::context::Context;
use crate::host::tool::Tool;
use crate::net::interfaces;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

const REMOVE: &str = "add table netdev quorate_drill\ndelete table netdev quorate_drill\n";
/// Runs before the chains of other programs, which could forward a packet.
const PRIORITY: i32 = -1000;

pub async fn begin(context: &Context, time: Duration) -> Result<(), Problem> {
    let node = context.node()?;
    let failed = |cause: String| {
        Problem::new(Code::DrillNoCut, "cannot cut the node off from the network")
            .at(&node.name)
            .because(cause)
            .next("this drill needs the package nftables and Linux 5.16 or later; otherwise use quorate drill node")
    };
    let interfaces = interfaces::all().map_err(|error| failed(error.to_string()))?;
    let uplinks = uplinks(&context.paths, &interfaces, node.address.parse().ok());
    let script = script(&uplinks, time).map_err(failed)?;
    let cut = nft(&script).await;
    cut.map_err(|problem| failed(problem.to_string()))
}

/// Ends the cut if the kernel has not done so, and removes the rules.
pub async fn end() {
    if let Err(problem) = nft(REMOVE).await {
        tracing::warn!(%problem, "cannot remove the drill's nftables table; it has no effect after the drill's time");
    }
}

/// The interfaces through which packets leave the machine: its network cards, and the interface that has the node's address. Pods still
/// reach each other and the kubelet on this machine, so that their liveness probes do not restart them.
fn uplinks<'a>(
    paths: &Paths,
    interfaces: &'a [(String, Option<IpAddr>)],
    own: Option<IpAddr>,
) -> BTreeSet<&'a str> {
    let uplinks = interfaces.iter().filter_map(|(label, ip)| {
        // An IPv4 address may have a label such as eth0:1.
        let name = label.split(':').next()?;
        let is_card = paths.at(&format!("/sys/class/net/{name}/device")).exists();
        (name != "lo" && (is_card || (own.is_some() && *ip == own))).then_some(name)
    });
    uplinks.collect()
}

/// nft applies the script as one transaction. Each rule drops packets only while its interface is in the set, whose elements expire.
fn script(uplinks: &BTreeSet<&str>, time: Duration) -> Result<String, String> {
    if uplinks.is_empty() {
        return Err("it has no network card, and no interface has its address".to_owned());
    }
    // An element with a timeout of zero never expires.
    let seconds = time.as_secs().max(1);
    let mut script = format!(
        "{REMOVE}add table netdev quorate_drill\n\
         add set netdev quorate_drill cut {{ type ifname; flags timeout; }}\n"
    );
    for (number, name) in uplinks.iter().enumerate() {
        let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-_.".contains(&it);
        if !name.bytes().all(is_plain) {
            return Err(format!("the interface name {name:?} is not supported"));
        }
        for (hook, interface) in [("ingress", "iifname"), ("egress", "oifname")] {
            script.push_str(&format!(
                "add chain netdev quorate_drill {hook}{number} {{ type filter hook {hook} device \"{name}\" priority {PRIORITY}; }}\n\
                 add rule netdev quorate_drill {hook}{number} {interface} @cut drop\n"
            ));
        }
        script.push_str(&format!(
            "add element netdev quorate_drill cut {{ \"{name}\" timeout {seconds}s }}\n"
        ));
    }
    Ok(script)
}

async fn nft(script: &str) -> Result<(), Problem> {
    let tool = Tool::new("nft").args(["-f", "-"]).input(script);
    tool.ok().await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn only_interfaces_that_leave_the_machine_are_cut() {
        let (_root, paths) = temp_paths();
        std::fs::create_dir_all(paths.at("/sys/class/net/eth1/device")).expect("a directory");
        let interfaces = [
            ("lo", "10.0.0.9"),
            ("bond0:1", "10.0.0.1"),
            ("eth1", ""),
            ("cni0", "10.244.0.1"),
            ("veth1", ""),
        ]
        .map(|(name, ip)| (name.to_owned(), ip.parse().ok()));
        let cut = |own: &str| Vec::from_iter(uplinks(&paths, &interfaces, own.parse().ok()));
        assert_eq!(cut("10.0.0.1"), ["bond0", "eth1"]);
        assert_eq!(cut("10.0.0.9"), ["eth1"]);
        assert_eq!(cut("n1.example"), ["eth1"]);
    }

    #[test]
    fn the_kernel_ends_every_cut() {
        let text = script(&["eth0", "eth1"].into(), Duration::from_secs(30)).expect("a script");
        let lines = |word: &str| Vec::from_iter(text.lines().filter(|it| it.contains(word)));
        assert_eq!(lines("drop").len(), 4, "{text}");
        assert_eq!(lines("drop"), lines("ifname @cut drop"));
        assert_eq!(lines("add element").len(), 2, "{text}");
        assert_eq!(lines("add element"), lines("timeout 30s"));
        let instant = script(&["eth0"].into(), Duration::ZERO).expect("a script");
        assert!(instant.contains("timeout 1s"), "{instant}");
    }

    #[test]
    fn missing_and_unusual_interfaces_are_refused() {
        for uplinks in [BTreeSet::new(), ["eth\"0"].into()] {
            assert!(script(&uplinks, Duration::from_secs(5)).is_err());
        }
    }
}

//! The lab's network: one namespace with a bridge (the switch), and one namespace and veth pair (the cable) per host.
//!
//! Partitions are made on the switch, so they do not interact with what quorate does to a host's own firewall.

use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use nix::sched::{CloneFlags, setns};

use super::layout::Layout;
use super::machine;

const SWITCH: &str = "switch";
const BRIDGE: &str = "br0";
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);
const GATEWAY6: &str = "fd77::1";
/// Otherwise the bridge takes the address of one of its ports, and changes it when that host loses power.
const GATEWAY_MAC: &str = "02:77:00:00:00:01";

const CUTS: &str = "\
table bridge lab {
    set cuts {
        type ifname . ifname
    }
    chain forward {
        type filter hook forward priority 0
        iifname . oifname @cuts drop
    }
    set silent {
        type ifname
    }
    chain prerouting {
        type filter hook prerouting priority 0
        iifname @silent drop
    }
    chain postrouting {
        type filter hook postrouting priority 0
        oifname @silent drop
    }
}
";

/// Checks that the address is a host address in the lab's IPv4 network.
pub(super) fn check_address(ip: Ipv4Addr) -> Result<()> {
    let [a, b, c, d] = ip.octets();
    ensure!(
        [a, b, c] == [10, 77, 0] && (2..=254).contains(&d),
        "{ip} is not an address for a host: use 10.77.0.2 to 10.77.0.254"
    );
    Ok(())
}

/// fd77::N for 10.77.0.N, with the same digits, so that logs are easy to read.
pub(super) fn ipv6_of(ip: Ipv4Addr) -> Ipv6Addr {
    let [.., last] = ip.octets();
    let digits = u16::from(last / 100) << 8 | u16::from(last / 10 % 10) << 4 | u16::from(last % 10);
    Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, digits)
}

/// A fixed MAC address keeps the peers' neighbour tables valid across boots.
pub(super) fn mac_of(ip: Ipv4Addr) -> String {
    let [.., last] = ip.octets();
    format!("02:77:00:00:00:{last:02x}")
}

/// Creates the switch unless it exists.
pub(super) fn make_switch(layout: &Layout) -> Result<()> {
    let switch = layout.scoped(SWITCH);
    if exists(&switch)? {
        return Ok(());
    }
    ip(["netns", "add", &switch])?;
    let in_switch = |line: &str| ip_in(&switch, line);
    in_switch("link set lo up")?;
    // Without a querier, snooping could drop the multicasts of IPv6 neighbour discovery.
    let bridge = format!("{BRIDGE} address {GATEWAY_MAC} type bridge mcast_snooping 0");
    in_switch(&format!("link add {bridge}"))?;
    in_switch(&format!("addr add {GATEWAY}/24 dev {BRIDGE}"))?;
    in_switch(&format!("addr add {GATEWAY6}/64 dev {BRIDGE} nodad"))?;
    in_switch(&format!("link set {BRIDGE} up"))?;
    nft(layout, CUTS).context("cannot install the switch's partition rules")
}

/// Gives a host a fresh network namespace and a cable to the switch, whose link is still down.
pub(super) fn plug(layout: &Layout, name: &str, address: Ipv4Addr) -> Result<()> {
    let switch = layout.scoped(SWITCH);
    let netns = layout.scoped(name);
    let cable = cable(name);
    let mac = mac_of(address);
    ip(["netns", "add", &netns])?;
    let peer = format!("name eth0 address {mac} netns {netns}");
    ip_in(&switch, &format!("link add {cable} type veth peer {peer}"))?;
    join_bridge(&switch, &cable)?;
    let in_host = |line: &str| ip_in(&netns, line);
    in_host("link set lo up")?;
    in_host(&format!("addr add {address}/24 dev eth0"))?;
    in_host(&format!("addr add {}/64 dev eth0 nodad", ipv6_of(address)))?;
    in_host("link set eth0 up")?;
    in_host(&format!("route add default via {GATEWAY}"))?;
    in_host(&format!("-6 route add default via {GATEWAY6}"))
}

/// Gives a virtual machine a tap device on the switch as its cable, whose link is still down.
pub(super) fn plug_tap(layout: &Layout, name: &str) -> Result<()> {
    let switch = layout.scoped(SWITCH);
    let cable = cable(name);
    ip_in(&switch, &format!("tuntap add {cable} mode tap"))?;
    join_bridge(&switch, &cable)
}

/// A port gets no link-local address. The browser runs in the switch's namespace, and aborts the connections that it is opening whenever
/// an address appears or disappears there.
fn join_bridge(switch: &str, cable: &str) -> Result<()> {
    ip_in(switch, &format!("link set dev {cable} addrgenmode none"))?;
    ip_in(switch, &format!("link set {cable} master {BRIDGE}"))
}

/// Deletes the cable and the namespace, with its connections, routes and firewall rules.
pub(super) fn unplug(layout: &Layout, name: &str) -> Result<()> {
    let switch = layout.scoped(SWITCH);
    let netns = layout.scoped(name);
    let cable = cable(name);
    if exists(&switch)? && ip_in(&switch, &format!("link show dev {cable}")).is_ok() {
        ip_in(&switch, &format!("link del dev {cable}"))?;
    }
    if exists(&netns)? {
        ip(["netns", "del", &netns])?;
    }
    Ok(())
}

/// Sets a host's link up or down.
pub(super) fn set_link(layout: &Layout, name: &str, up: bool) -> Result<()> {
    let state = if up { "up" } else { "down" };
    let switch = layout.scoped(SWITCH);
    ip_in(&switch, &format!("link set dev {} {state}", cable(name)))
}

/// Blocks or unblocks traffic from one host to another.
pub(super) fn set_blocked(layout: &Layout, from: &str, to: &str, blocked: bool) -> Result<()> {
    let pair = format!("{{ \"{}\" . \"{}\" }}", cable(from), cable(to));
    set_element(layout, &format!("cuts {pair}"), blocked)
}

/// Blocks or unblocks all traffic of a host, including that with the switch itself.
pub(super) fn set_silent(layout: &Layout, name: &str, silent: bool) -> Result<()> {
    set_element(layout, &format!("silent {{ \"{}\" }}", cable(name)), silent)
}

fn set_element(layout: &Layout, element: &str, present: bool) -> Result<()> {
    // Always add the element first, because deleting a missing one is an error.
    let mut rules = format!("add element bridge lab {element}\n");
    if !present {
        rules.push_str(&format!("delete element bridge lab {element}\n"));
    }
    nft(layout, &rules)
}

/// Deletes every network namespace of the lab.
pub(super) fn remove_all(layout: &Layout) -> Result<()> {
    let prefix = layout.prefix();
    for netns in list()?.iter().filter(|netns| netns.starts_with(&prefix)) {
        ip(["netns", "del", netns])?;
    }
    Ok(())
}

/// Runs a command of the machine on the switch, beside the hosts.
pub(super) fn run_on_switch(layout: &Layout, args: &[&str]) -> Result<String> {
    let switch = layout.scoped(SWITCH);
    machine::run("ip", ["netns", "exec", &switch].iter().chain(args))
}

/// The words that run the command after them on the switch.
pub(super) fn enter_switch(layout: &Layout) -> [String; 2] {
    let namespace = netns_path(layout, SWITCH);
    ["nsenter".to_owned(), format!("--net={namespace}")]
}

/// A lab's network, for a value that cannot borrow the lab.
pub struct Switch(pub(super) Layout);

impl Switch {
    /// Like [`Lab::beside_hosts`](super::Lab::beside_hosts). It fails once the lab is gone.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        on_switch(&self.0, work)
    }
}

/// Runs `work` on a new thread in the switch's namespace, so that the caller's namespace is unchanged.
pub(super) fn on_switch<T: Send>(layout: &Layout, work: impl FnOnce() -> T + Send) -> Result<T> {
    let path = netns_path(layout, SWITCH);
    let namespace = File::open(&path).with_context(|| format!("cannot open {path}"))?;
    thread::scope(|scope| {
        let worker = scope.spawn(|| -> Result<T> {
            setns(&namespace, CloneFlags::CLONE_NEWNET)
                .context("cannot enter the lab's network")?;
            Ok(work())
        });
        worker
            .join()
            .map_err(|_| anyhow!("work in the lab's network panicked"))?
    })
}

/// The path by which a process joins a host's network.
pub(super) fn netns_path(layout: &Layout, name: &str) -> String {
    format!("/run/netns/{}", layout.scoped(name))
}

pub(super) fn cable(name: &str) -> String {
    format!("v-{name}")
}

fn exists(netns: &str) -> Result<bool> {
    Ok(list()?.iter().any(|other| other == netns))
}

fn list() -> Result<Vec<String>> {
    let output = ip(["netns", "list"])?;
    let first_word = |line: &str| line.split_whitespace().next().map(str::to_owned);
    Ok(output.lines().filter_map(first_word).collect())
}

fn nft(layout: &Layout, rules: &str) -> Result<()> {
    let switch = layout.scoped(SWITCH);
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &switch, "nft", "-f", "-"]);
    machine::finish(&mut command, rules.as_bytes()).map(drop)
}

fn ip<const N: usize>(args: [&str; N]) -> Result<String> {
    machine::run("ip", args)
}

/// No word of `line` can contain a space, because host names are checked.
fn ip_in(netns: &str, line: &str) -> Result<()> {
    machine::run("ip", ["-n", netns].into_iter().chain(line.split(' '))).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_addresses_end_in_the_same_digits() {
        let ip = Ipv4Addr::new(10, 77, 0, 211);
        assert_eq!(ipv6_of(ip).to_string(), "fd77::211");
        assert_eq!(
            ipv6_of(Ipv4Addr::new(10, 77, 0, 12)).to_string(),
            "fd77::12"
        );
    }

    #[test]
    fn only_lab_addresses_are_accepted() {
        check_address(Ipv4Addr::new(10, 77, 0, 2)).unwrap();
        assert!(check_address(GATEWAY).is_err());
        assert!(check_address(Ipv4Addr::new(10, 78, 0, 2)).is_err());
    }
}

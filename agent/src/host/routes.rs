//! Parses the kernel's routing tables.

use crate::paths::Paths;
use quorate_proto::cidr::IpNet;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub block: IpNet,
    pub interface: String,
    /// Whether the network is directly connected, with no gateway.
    pub direct: bool,
}

impl Route {
    /// Whether packets leave by it. The kernel lists a blackhole or unreachable route with one of these interfaces.
    pub fn is_usable(&self) -> bool {
        !["*", "lo"].contains(&self.interface.as_str())
    }
}

pub fn read(paths: &Paths) -> Vec<Route> {
    let table = |path: &str| std::fs::read_to_string(paths.at(path)).unwrap_or_default();
    [
        routes_v4(&table("/proc/net/route")),
        routes_v6(&table("/proc/net/ipv6_route")),
    ]
    .concat()
}

/// Parses `/proc/net/route`, which has addresses in little-endian hexadecimal.
pub fn routes_v4(table: &str) -> Vec<Route> {
    let route = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let word = |at: usize| u32::from_str_radix(words.get(at)?, 16).ok();
        let address = Ipv4Addr::from(word(1)?.swap_bytes());
        Some(Route {
            block: IpNet::new(address.into(), word(7)?.count_ones().try_into().ok()?).ok()?,
            interface: (*words.first()?).to_owned(),
            direct: word(2)? == 0,
        })
    };
    table.lines().skip(1).filter_map(route).collect()
}

/// Parses `/proc/net/ipv6_route`: destination, prefix length, source, prefix length, gateway, ..., interface.
pub fn routes_v6(table: &str) -> Vec<Route> {
    let route = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let address = u128::from_str_radix(words.first()?, 16).ok()?;
        let bits = u8::from_str_radix(words.get(1)?, 16).ok()?;
        let gateway = u128::from_str_radix(words.get(4)?, 16).ok()?;
        Some(Route {
            block: IpNet::new(Ipv6Addr::from(address).into(), bits).ok()?,
            interface: (*words.last()?).to_owned(),
            direct: gateway == 0,
        })
    };
    table.lines().filter_map(route).collect()
}

/// The interfaces in `/proc/net/ipv6_route` with a route that the kernel learned from a router advertisement.
pub fn advertised_interfaces(table: &str) -> BTreeSet<&str> {
    const ADVERTISED: u32 = 0x0004_0000;
    let routes = table.lines().filter_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let flags = u32::from_str_radix(words.get(8)?, 16).ok()?;
        Some((flags, *words.get(9)?))
    });
    let ours = routes.filter(|(flags, _)| flags & ADVERTISED != 0);
    ours.map(|(_, interface)| interface).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_kernels_routes() {
        let four = "\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t0100500A\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t0000500A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
";
        let routes = routes_v4(four);
        assert_eq!(routes.len(), 2);
        assert!(routes[0].block.prefix_len() == 0 && !routes[0].direct);
        assert_eq!(routes[1].block.to_string(), "10.80.0.0/24");
        assert!(routes[1].direct);
        let six = "fd000000000000000000000000000000 40 00000000000000000000000000000000 00 \
                   00000000000000000000000000000000 00000100 00000001 00000000 00000001     eth0\n";
        let routes = routes_v6(six);
        assert_eq!(routes[0].block.to_string(), "fd00::/64");
        assert_eq!(routes[0].interface, "eth0");
    }
}

//! The addresses of this machine's network interfaces.

use ipnet::IpNet;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use std::net::IpAddr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub interface: String,
    /// The address with its prefix length.
    pub network: IpNet,
}

/// The addresses of the interfaces that are up, except loopback, in the kernel's order.
pub fn addresses() -> Vec<Address> {
    let all = getifaddrs().into_iter().flatten();
    all.filter(|it| it.flags.contains(InterfaceFlags::IFF_UP))
        .filter(|it| !it.flags.contains(InterfaceFlags::IFF_LOOPBACK))
        .filter_map(|it| {
            Some(Address {
                network: IpNet::with_netmask(ip(it.address?)?, ip(it.netmask?)?).ok()?,
                interface: it.interface_name,
            })
        })
        .collect()
}

/// The name of every interface, also of one that is down, once for each of its addresses.
pub fn all() -> nix::Result<Vec<(String, Option<IpAddr>)>> {
    let found = getifaddrs()?.map(|it| (it.interface_name, it.address.and_then(ip)));
    Ok(found.collect())
}

fn ip(address: SockaddrStorage) -> Option<IpAddr> {
    let four = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
    four.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
}

/// The own address in the smallest subnet that contains `other`.
pub fn on_segment(own: &[Address], other: IpAddr) -> Option<&Address> {
    own.iter()
        .filter(|it| it.network.addr() != other && it.network.contains(&other))
        .max_by_key(|it| it.network.prefix_len())
}

/// The name of the interface that has this address.
pub fn with_address(address: IpAddr) -> Option<String> {
    let found = addresses()
        .into_iter()
        .find(|it| it.network.addr() == address);
    found.map(|it| it.interface)
}

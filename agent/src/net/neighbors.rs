//! Tells the machines on a network segment that this one has an address.

use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::libc::ARPHRD_ETHER;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn6, sendto, setsockopt,
    socket, sockopt,
};
use std::net::{IpAddr, Ipv6Addr, SocketAddrV6};
use std::os::fd::AsRawFd;

const BROADCAST: [u8; 6] = [0xff; 6];
/// The EtherType of ARP, and the header of a request for IPv4 over Ethernet (RFC 826).
const ARP_REQUEST: [u8; 10] = [8, 6, 0, 1, 8, 0, 6, 4, 0, 1];
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The header of a neighbor advertisement with the override flag (RFC 4861). The kernel adds the checksum.
const ADVERTISEMENT: [u8; 8] = [136, 0, 0, 0, 0x20, 0, 0, 0];
/// The type and length of the option that holds the MAC address.
const TARGET_OPTION: [u8; 2] = [2, 1];

/// Sends a gratuitous ARP request or an unsolicited neighbor advertisement, which needs `CAP_NET_RAW`. Does nothing unless an Ethernet
/// interface has the address.
pub fn announce(address: IpAddr) -> nix::Result<()> {
    let interface = super::interfaces::with_address(address);
    let link = getifaddrs()?
        .filter(|entry| Some(&entry.interface_name) == interface.as_ref())
        .find_map(|entry| entry.address?.as_link_addr().copied());
    let Some(link) = link.filter(|link| link.hatype() == ARPHRD_ETHER) else {
        return Ok(());
    };
    let mac = link.addr().ok_or(Errno::EADDRNOTAVAIL)?;
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let open = |family, protocol| socket(family, SockType::Raw, flags, protocol);
    match address {
        IpAddr::V4(address) => {
            let socket = open(AddressFamily::Packet, None)?;
            let ip = address.octets();
            let frame = [
                &BROADCAST[..],
                &mac,
                &ARP_REQUEST,
                &mac,
                &ip,
                &BROADCAST,
                &ip,
            ]
            .concat();
            sendto(socket.as_raw_fd(), &frame, &link, MsgFlags::empty())?;
        }
        IpAddr::V6(address) => {
            let socket = open(AddressFamily::Inet6, Some(SockProtocol::IcmpV6))?;
            setsockopt(&socket, sockopt::Ipv6MulticastHops, &255)?;
            let scope = link.ifindex().try_into().or(Err(Errno::ENODEV))?;
            let all = SockaddrIn6::from(SocketAddrV6::new(ALL_NODES, 0, 0, scope));
            let message = [&ADVERTISEMENT[..], &address.octets(), &TARGET_OPTION, &mac].concat();
            sendto(socket.as_raw_fd(), &message, &all, MsgFlags::empty())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::{CloneFlags, setns, unshare};
    use std::time::Duration;

    fn ip(line: &str) -> String {
        let mut command = std::process::Command::new("ip");
        let output = command.args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    #[ignore = "needs root"]
    fn a_neighbor_learns_who_has_the_address() {
        const MAC: &str = "02:00:00:00:00:01";
        let test = || {
            let [neighbor, holder] = [(); 2].map(|()| {
                unshare(CloneFlags::CLONE_NEWNET).expect("this test needs root");
                std::fs::File::open("/proc/thread-self/ns/net").unwrap()
            });
            let enter = |namespace| setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
            let there = format!("/proc/{}/fd/{}", std::process::id(), neighbor.as_raw_fd());
            ip(&format!(
                "link add one up address {MAC} type veth peer name two netns {there}"
            ));
            for address in ["192.0.2.100", "2001:db8::100"] {
                enter(&holder);
                ip(&format!("address add {address} dev one nodad"));
                enter(&neighbor);
                ip("link set two up");
                ip(&format!(
                    "neighbour add {address} lladdr 02:00:00:00:00:02 dev two nud stale"
                ));
                // A new link takes a moment to carry packets.
                let has_learned = (0..100).any(|_| {
                    enter(&holder);
                    let sent = announce(address.parse().unwrap());
                    enter(&neighbor);
                    std::thread::sleep(Duration::from_millis(100));
                    sent.is_ok() && ip(&format!("neighbour show {address}")).contains(MAC)
                });
                assert!(has_learned, "{address}");
            }
        };
        std::thread::spawn(test).join().unwrap();
    }
}

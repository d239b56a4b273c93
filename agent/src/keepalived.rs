//! The configuration and the state of the keepalived that moves a virtual IP between the load balancers. It has its own unit and files,
//! so a keepalived that the user runs on the same machine is not affected.
//!
//! All load balancers have the same priority, so one that returns does not take the address back. One whose HAProxy does not answer gives
//! the address up. One whose HAProxy reaches no API server lowers its priority: it yields to any that does, which also decides who keeps the
//! address when a partition ends, but the other frontends stay available while the API is down everywhere.

pub mod hand_over;
pub mod unused_address;

use crate::haproxy::Instance::Balancer;
use crate::haproxy::config::HEALTH_PATH;
use crate::net::interfaces;
use crate::paths::Paths;
use quorate_proto::v1::VirtualIpView;
use std::fs;
use std::net::IpAddr;

pub const UNIT: &str = "quorate-keepalived.service";
pub const CONFIG_FILE: &str = "/etc/quorate/keepalived.conf";
pub const HEALTH_SCRIPT_FILE: &str = "/etc/quorate/keepalived-check.sh";
const PID_FILE: &str = "/run/quorate-keepalived/vrrp.pid";
const ADDRESS_LINE: &str = "# address ";

/// It needs no program of quorate, so the address also moves while the agent is stopped or uninstalled.
///
/// A node that has lost its own address hears no advertisements, and would take the virtual IP from its holder. It still has to take it if no
/// other load balancer is left. The script reads the addresses from the configuration, so that its arguments stay the same across a reload.
/// keepalived's `track_src_ip` does not reliably notice the loss.
pub const HEALTH_SCRIPT: &str = r#"# Written by quorate-agent; changes are overwritten.
# Usage: PORT PATH [STATUS]. Succeeds if HAProxy answers, and with STATUS if that is given.
# Without STATUS, it also fails if the machine has lost its own address and the HAProxy of a peer listens.
lacks() { found=$(ip -oneline address show to "$1") && [ -z "$found" ]; }
# A new port of HAProxy counts before keepalived has reloaded its arguments.
{ read -r _; read -r _; read -r _ key port; } <"${0%/*}/keepalived.conf"
[ "$key" = port ] || port=$1
lost=
[ -n "$3" ] || while read -r key value; do
    case $lost$key in
    unicast_src_ip) lacks "$value" && lost=lost ;;
    'lost}') break ;;
    lost*[.:]*) lacks "$key" && timeout 0.4 bash -c ': <>"/dev/tcp/$0/$1"' "$key" "$1" 2>/dev/null && exit 1 ;;
    esac
done <"${0%/*}/keepalived.conf"
exec 3<>"/dev/tcp/127.0.0.1/$port" || exit 1
printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&3
read -r _ status _ <&3 && [ "$status" = "${3:-$status}" ]
"#;

pub struct Settings {
    pub address: IpAddr,
    pub interface: String,
    /// This node's address.
    pub own: IpAddr,
    pub peers: Vec<IpAddr>,
    pub stats_port: u32,
}

impl Settings {
    /// Another load balancer takes over after three missed advertisements, which is 1.8 s. After a start, keepalived listens for a second
    /// longer, because a new link may drop its first packets. It repeats its announcement only as a last resort: see `traffic::announcements`.
    pub fn config(&self) -> String {
        let Settings {
            address,
            interface,
            stats_port,
            ..
        } = self;
        let check = format!("/bin/bash {HEALTH_SCRIPT_FILE} {stats_port} {HEALTH_PATH}");
        let router_id = self.router_id();
        let peers = self.peers();
        let prefixed = self.prefixed();
        format!(
            r#"# Written by quorate-agent; changes are overwritten.
{ADDRESS_LINE}{address}
# port {stats_port}
global_defs {{
    vrrp_version 3
    vrrp_priority -20
    max_auto_priority -1
    vrrp_startup_delay 1
    vrrp_garp_master_refresh 300
    vrrp_higher_prio_send_advert true
    vrrp_mcast_group4 224.0.0.254
    vrrp_mcast_group6 ff02::114
    script_user root
    enable_script_security
}}

vrrp_script haproxy_answers {{
    script "{check}"
    interval 1
    timeout 3
    fall 2
    rise 1
    init_fail
}}

vrrp_script api_is_reached {{
    script "{check} 200"
    interval 1
    timeout 3
    fall 2
    rise 1
    weight -50
    init_fail
}}

vrrp_instance quorate {{
    state BACKUP
    priority 100
    preempt_delay 3
    advert_int 0.5
    interface {interface}
    virtual_router_id {router_id}
{peers}    virtual_ipaddress {{
        {prefixed} dev {interface}
    }}
    track_script {{
        haproxy_answers
        api_is_reached
    }}
}}
"#
        )
    }

    /// keepalived has no unicast mode without peers. A single load balancer advertises to the experimental multicast groups of RFC 4727,
    /// which no other VRRP router joins.
    fn peers(&self) -> String {
        if self.peers.is_empty() {
            return String::new();
        }
        let peers = self.peers.iter().map(|it| format!("        {it}\n"));
        let own = self.own;
        let peers = peers.collect::<String>();
        format!(
            "    unicast_src_ip {own}\n    check_unicast_src\n    unicast_peer {{\n{peers}    }}\n"
        )
    }

    /// The last byte of the address, in which the virtual IPs of a /24 differ. In a larger subnet, unicast keeps clusters with the same ID
    /// apart. 0 is not a valid ID.
    fn router_id(&self) -> u8 {
        let [.., last] = match self.address {
            IpAddr::V4(four) => four.to_ipv6_mapped().octets(),
            IpAddr::V6(six) => six.octets(),
        };
        if last == 0 { u8::MAX } else { last }
    }

    /// With a host prefix, the address never becomes the source of the node's own connections to other machines.
    fn prefixed(&self) -> ipnet::IpNet {
        self.address.into()
    }

    /// The unit starts after HAProxy and stops before it, so every planned stop hands the address over first. A killed keepalived leaves
    /// the address behind, so the unit removes it.
    ///
    /// A holder that is cut off retransmits to its former clients. By default, its ARP requests for them name the virtual IP as their sender,
    /// which draws the clients back to it just as the partition ends. With `arp_announce`, they name the machine's own address.
    ///
    /// A late advertisement or check moves the address. `vrrp_priority` ranks keepalived only within its cgroup, so the unit has a weight too.
    pub fn unit(&self) -> String {
        let haproxy = Balancer.unit();
        let prefixed = self.prefixed();
        let interface = &self.interface;
        let own_sender = format!("-sysctl --quiet net/ipv4/conf/{interface}/arp_announce=2");
        format!(
            "# Written by quorate-agent; changes are overwritten.
[Unit]
Description=Virtual IP of the cluster's load balancers
After=network-online.target {haproxy}
PartOf={haproxy}
StartLimitIntervalSec=0

[Service]
Type=notify
RuntimeDirectory=quorate-keepalived
ExecStartPre={own_sender}
ExecStart=/usr/sbin/keepalived --dont-fork --vrrp --use-file {CONFIG_FILE} --pid /run/quorate-keepalived/main.pid --vrrp_pid {PID_FILE}
ExecReload={own_sender}
ExecReload=/bin/kill -HUP $MAINPID
ExecStopPost=-ip address flush dev {interface} to {prefixed}
Restart=always
RestartSec=1s
CPUWeight=1000

[Install]
WantedBy={haproxy}
"
        )
    }
}

/// Whether the name is safe in keepalived's configuration and in a unit.
pub fn is_interface_name(name: &str) -> bool {
    let plain = |it: u8| it.is_ascii_alphanumeric() || b"._-".contains(&it);
    !name.is_empty() && name.bytes().all(plain)
}

/// The configured virtual IP.
pub fn address(paths: &Paths) -> Option<IpAddr> {
    configured(paths, ADDRESS_LINE)?.parse().ok()
}

/// The rest of the configuration's first line with this prefix.
fn configured(paths: &Paths, prefix: &str) -> Option<String> {
    let config = fs::read_to_string(paths.at(CONFIG_FILE)).ok()?;
    let value = config
        .lines()
        .find_map(|line| line.trim().strip_prefix(prefix));
    value.map(str::to_owned)
}

/// The configured interface, if it was renamed, is down or has no address. keepalived then stays in its FAULT state.
pub fn lost_interface(paths: &Paths, own: &[interfaces::Address]) -> Option<String> {
    configured(paths, "interface ").filter(|name| own.iter().all(|own| own.interface != *name))
}

pub fn view(paths: &Paths) -> Option<VirtualIpView> {
    let address = address(paths)?;
    let own = interfaces::addresses();
    Some(VirtualIpView {
        address: address.to_string(),
        // systemd deletes the file with the unit's runtime directory.
        running: paths.at(PID_FILE).exists() && lost_interface(paths, &own).is_none(),
        held: own.iter().any(|it| it.network.addr() == address),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{temp_paths, write_private};
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::process::Command;

    fn settings(address: &str, peers: &[&str]) -> Settings {
        Settings {
            address: address.parse().unwrap(),
            interface: "eth0".into(),
            own: "10.0.0.1".parse().unwrap(),
            peers: peers.iter().map(|it| it.parse().unwrap()).collect(),
            stats_port: 8080,
        }
    }

    #[test]
    fn the_router_id_is_valid_and_differs_within_a_subnet() {
        let ids = ["10.0.0.100", "10.0.0.101", "10.0.1.0", "fd00::a"];
        assert_eq!(
            ids.map(|it| settings(it, &[]).router_id()),
            [100, 101, 255, 10]
        );
    }

    #[test]
    fn peers_are_addressed_by_unicast() {
        let config = settings("10.0.0.100", &["10.0.0.2", "10.0.0.3"]).config();
        assert!(config.contains("unicast_peer {\n        10.0.0.2\n        10.0.0.3\n    }"));
        assert!(config.contains("10.0.0.100/32 dev eth0"));
        assert!(!settings("10.0.0.100", &[]).config().contains("unicast"));
    }

    #[test]
    fn the_view_reads_the_configuration_back() {
        let (_root, paths) = temp_paths();
        assert_eq!(view(&paths), None);
        write_private(&paths, CONFIG_FILE, &settings("192.0.2.77", &[]).config());
        let stopped = VirtualIpView {
            address: "192.0.2.77".into(),
            running: false,
            held: false,
        };
        assert_eq!(view(&paths), Some(stopped));
        write_private(&paths, PID_FILE, "1\n");
        let on = |interface: &str| {
            let interface = interface.to_owned();
            let settings = Settings {
                interface,
                ..settings("192.0.2.77", &[])
            };
            write_private(&paths, CONFIG_FILE, &settings.config());
            view(&paths).unwrap().running
        };
        assert!(!on("renamed0"), "it cannot take the address");
        for own in interfaces::addresses() {
            assert!(on(&own.interface));
        }
    }

    #[test]
    fn a_node_without_its_address_yields_only_to_a_peer_that_listens() {
        let (_root, paths) = temp_paths();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let _peer = TcpListener::bind(format!("127.0.0.3:{port}")).unwrap();
        let start = |own: &str, peer: &str| {
            let settings = Settings {
                own: own.parse().unwrap(),
                stats_port: port.parse().unwrap(),
                ..settings("127.0.0.100", &["127.0.0.2", peer])
            };
            write_private(&paths, CONFIG_FILE, &settings.config());
            let mut script = Command::new("timeout");
            script.args(["5", "bash", "-c", HEALTH_SCRIPT]);
            script.arg(paths.at(HEALTH_SCRIPT_FILE));
            script.args([&port, HEALTH_PATH]).spawn().unwrap()
        };
        let lost = "198.51.100.77";
        assert_eq!(start(lost, "127.0.0.3").wait().unwrap().code(), Some(1));
        // In the last case, the machine has been given its peer's address.
        let holders = [
            ("127.0.0.1", "127.0.0.3"),
            (lost, "127.0.0.4"),
            (lost, "127.0.0.1"),
        ];
        std::thread::spawn(move || {
            for _ in holders {
                let (mut client, _) = listener.accept().unwrap();
                client.write_all(b"HTTP/1.0 200 OK\r\n").unwrap();
                let _ = client.read_to_end(&mut Vec::new());
            }
        });
        for (own, peer) in holders {
            assert!(start(own, peer).wait().unwrap().success(), "{own} {peer}");
        }
    }

    #[test]
    fn the_script_tells_an_answer_from_a_healthy_answer() {
        for (answer, status, passes) in [
            ("HTTP/1.0 200 OK\r\n", "200", true),
            ("HTTP/1.0 503 Unavailable\r\n", "200", false),
            ("HTTP/1.0 503 Unavailable\r\n", "", true),
            ("", "", false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let port = listener.local_addr().unwrap().port().to_string();
            let arguments = ["-c", HEALTH_SCRIPT, "check", &port, HEALTH_PATH, status];
            let mut script = Command::new("bash").args(arguments).spawn().unwrap();
            let (mut client, _) = listener.accept().unwrap();
            client
                .read_exact(&mut [0; "GET /healthz HTTP/1.0\r\n\r\n".len()])
                .unwrap();
            client.write_all(answer.as_bytes()).unwrap();
            drop(client);
            assert_eq!(
                script.wait().unwrap().success(),
                passes,
                "{answer:?} {status:?}"
            );
        }
    }
}

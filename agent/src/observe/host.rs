//! Reports the machine's name, addresses and resources, and the versions of the installed components.

use crate::host::files::{nearest_existing, readable_entries};
use crate::host::machine::{boot_id, hostname, machine_id, memory_bytes, read_trimmed};
use crate::host::routes::routes_v4;
use crate::host::tool::Tool;
use crate::keepalived;
use crate::link::dial;
use crate::net::interfaces;
use crate::paths::Paths;
use nix::sys::statvfs::statvfs;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::releases::version_in;
use quorate_proto::sync::lock;
use quorate_proto::v1::HostFacts;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The most addresses reported. Any further ones come from the pod network.
const MAX_ADDRESSES: usize = 32;
/// The maximum length of a version.
const MAX_VERSION: usize = 64;
/// If a program takes longer to print its version, the version is unknown.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before a failed version query is retried.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The directories that are searched for programs.
const PROGRAM_DIRS: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
/// Each component with the arguments that print its version.
const TOOLS: [(&str, &[&str]); 6] = [
    ("kubeadm", &["version", "-o", "short"]),
    ("kubelet", &["--version"]),
    ("kubectl", &["version", "--client"]),
    ("containerd", &["--version"]),
    ("etcd", &["--version"]),
    ("haproxy", &["-v"]),
];

/// Caches versions by program path. A replaced program has a different inode or modification time and is queried again.
static VERSION_CACHE: Mutex<BTreeMap<PathBuf, CachedVersion>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
struct CachedVersion {
    stamp: (u64, i64, i64),
    version: Option<String>,
    at: Instant,
}

pub async fn facts(paths: &Paths) -> HostFacts {
    let disk = statvfs(&nearest_existing(paths.at("/var/lib"))).ok();
    let bytes = |blocks: fn(&nix::sys::statvfs::Statvfs) -> u64| {
        disk.as_ref()
            .map_or(0, |disk| blocks(disk).saturating_mul(disk.fragment_size()))
    };
    let found = reachable_addresses(paths);
    HostFacts {
        hostname: hostname(paths),
        machine_id: machine_id(paths),
        boot_id: boot_id(paths),
        addresses: addresses(paths, &found),
        secondary_addresses: secondary_addresses(
            &found,
            &read_trimmed(paths, "/proc/net/if_inet6"),
        ),
        os: os_name(&read_trimmed(paths, "/etc/os-release")),
        kernel: read_trimmed(paths, "/proc/sys/kernel/osrelease"),
        architecture: architecture().to_owned(),
        cpus: cpus(&read_trimmed(paths, "/proc/cpuinfo")),
        memory_bytes: memory_bytes(paths),
        disk_bytes: bytes(|disk| disk.blocks()),
        disk_free_bytes: bytes(|disk| disk.blocks_available()),
        versions: versions(paths).await,
        product_uuid: read_trimmed(paths, "/sys/class/dmi/id/product_uuid"),
        mac_addresses: mac_addresses(paths),
        reboot_required: crate::host::pending_reboot::is_required(paths),
        uptime_seconds: uptime(&read_trimmed(paths, "/proc/uptime")),
    }
}

fn os_name(release: &str) -> String {
    release
        .lines()
        .find_map(|line| line.strip_prefix("PRETTY_NAME="))
        .map(|name| name.trim_matches(['"', '\'']).to_owned())
        .unwrap_or_default()
}

/// The architecture as Debian and Kubernetes name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn cpus(cpuinfo: &str) -> u32 {
    let listed = cpuinfo
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    u32::try_from(listed).unwrap_or(u32::MAX)
}

fn uptime(uptime: &str) -> i64 {
    uptime
        .split(['.', ' '])
        .next()
        .and_then(|seconds| seconds.parse().ok())
        .unwrap_or(0)
}

/// The addresses at which other machines may reach this one, with their interfaces.
fn reachable_addresses(paths: &Paths) -> Vec<(String, IpAddr)> {
    let virtual_ip = keepalived::address(paths);
    interfaces::addresses()
        .into_iter()
        .map(|it| (it.interface, it.network.addr()))
        .filter(|(_, address)| is_reachable(address) && Some(*address) != virtual_ip)
        .collect()
}

/// Pairs each address with the first one of the other IP family on its interface that is meant to last.
fn secondary_addresses(found: &[(String, IpAddr)], if_inet6: &str) -> BTreeMap<String, String> {
    /// The kernel's flags for a temporary, duplicate or deprecated address.
    const UNSTABLE: u8 = 0x01 | 0x08 | 0x20;
    let unstable = Vec::from_iter(if_inet6.lines().filter_map(|line| {
        let words = Vec::from_iter(line.split_whitespace());
        let address = std::net::Ipv6Addr::from(u128::from_str_radix(words.first()?, 16).ok()?);
        (u8::from_str_radix(words.get(4)?, 16).ok()? & UNSTABLE != 0).then_some(IpAddr::V6(address))
    }));
    let pairs = found.iter().filter_map(|(interface, address)| {
        let mut others = found.iter().filter(|it| it.0 == *interface).map(|it| it.1);
        let other =
            others.find(|it| it.is_ipv6() != address.is_ipv6() && !unstable.contains(it))?;
        Some((address.to_string(), other.to_string()))
    });
    pairs.take(MAX_ADDRESSES).collect()
}

/// The first is the node's address unless the cluster file sets one.
fn addresses(paths: &Paths, found: &[(String, IpAddr)]) -> Vec<String> {
    let routes = read_trimmed(paths, "/proc/net/route");
    let ordered = preferred_first(found, dial::local_address(), &routes);
    let first = ordered.iter().take(MAX_ADDRESSES);
    first.map(IpAddr::to_string).collect()
}

/// Sorts first the interface with `local`, which reached the coordinator, then one with a default route, and container bridges last. Within
/// an interface, IPv4 precedes IPv6; otherwise the kernel's order is kept, which has the primary address before floating ones.
fn preferred_first(found: &[(String, IpAddr)], local: Option<IpAddr>, routes: &str) -> Vec<IpAddr> {
    const CONTAINER_INTERFACES: [&str; 10] = [
        "docker", "br-", "virbr", "lxdbr", "podman", "cni", "flannel", "cilium", "tunl", "kube-",
    ];
    let dialing = found.iter().find(|(_, address)| Some(*address) == local);
    let routes = routes_v4(routes);
    let defaults = routes.iter().filter(|route| route.block.prefix_len() == 0);
    let defaults = Vec::from_iter(defaults.map(|route| route.interface.as_str()));
    let mut ordered: Vec<&(String, IpAddr)> = found.iter().collect();
    ordered.sort_by_key(|(name, address)| {
        (
            dialing.is_none_or(|(dialing, _)| dialing != name),
            !defaults.contains(&name.as_str()),
            CONTAINER_INTERFACES.iter().any(|it| name.starts_with(it)),
            address.is_ipv6(),
            Some(*address) != local,
        )
    });
    let mut seen = BTreeSet::new();
    let addresses = ordered.into_iter().map(|(_, address)| *address);
    addresses.filter(|address| seen.insert(*address)).collect()
}

/// Lists only interfaces with a device, because those of a pod network may have the same address on every node.
fn mac_addresses(paths: &Paths) -> Vec<String> {
    let found: BTreeSet<String> = readable_entries(&paths.at("/sys/class/net"))
        .map(|it| it.path())
        .filter(|it| it.join("device").exists())
        .filter_map(|it| fs::read_to_string(it.join("address")).ok())
        .map(|address| address.trim().to_owned())
        .collect();
    found.into_iter().take(MAX_ADDRESSES).collect()
}

fn is_reachable(address: &IpAddr) -> bool {
    match address {
        IpAddr::V4(four) => !four.is_link_local() && !four.is_loopback(),
        IpAddr::V6(six) => !six.is_unicast_link_local() && !six.is_loopback(),
    }
}

async fn versions(paths: &Paths) -> BTreeMap<String, String> {
    let mut versions = BTreeMap::from([("agent".to_owned(), env!("CARGO_PKG_VERSION").to_owned())]);
    versions.extend(own_package().await.map(|it| (AGENT_PACKAGE.to_owned(), it)));
    for (name, arguments) in TOOLS {
        if let Some(version) = version(paths, name, arguments).await {
            versions.insert(name.to_owned(), version);
        }
    }
    versions
}

/// It is read once, so that an upgrade shows only after the new agent has started.
async fn own_package() -> Option<String> {
    static VERSION: tokio::sync::OnceCell<String> = tokio::sync::OnceCell::const_new();
    let query = || async {
        let output = Tool::new("dpkg-query")
            .args(["--show", "--showformat=${Version}", AGENT_PACKAGE])
            .run()
            .await;
        output.map(|it| it.stdout.trim().to_owned())
    };
    VERSION
        .get_or_try_init(query)
        .await
        .ok()
        .filter(|it| !it.is_empty())
        .cloned()
}

async fn version(paths: &Paths, name: &str, arguments: &[&str]) -> Option<String> {
    let (program, meta) = PROGRAM_DIRS.iter().find_map(|folder| {
        let program = paths.at(folder).join(name);
        let meta = fs::metadata(&program).ok().filter(fs::Metadata::is_file)?;
        Some((program, meta))
    })?;
    let stamp = (meta.ino(), meta.mtime(), meta.mtime_nsec());
    let known = lock(&VERSION_CACHE).get(&program).cloned();
    if let Some(known) = known
        && known.stamp == stamp
        && (known.version.is_some() || known.at.elapsed() < RETRY_AFTER)
    {
        return known.version;
    }
    let output = Tool::new(program.display().to_string())
        .args(arguments.iter().copied())
        .timeout(VERSION_TIMEOUT)
        .run()
        .await
        .ok();
    let version =
        output.and_then(|it| Some(version_in(&it.stdout)?.chars().take(MAX_VERSION).collect()));
    lock(&VERSION_CACHE).insert(
        program,
        CachedVersion {
            stamp,
            version: version.clone(),
            at: Instant::now(),
        },
    );
    version
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files::{text_or_empty, write_atomic};
    use crate::testing::temp_root::{temp_paths, write_private};

    #[test]
    fn mac_addresses_of_virtual_interfaces_are_ignored() {
        let (_root, paths) = temp_paths();
        for (file, text) in [
            ("eth0/address", "52:54:00:00:00:01\n"),
            ("eth0/device", ""),
            ("cali1/address", "ee:ee:ee:ee:ee:ee\n"),
        ] {
            write_private(&paths, &format!("/sys/class/net/{file}"), text);
        }
        assert_eq!(mac_addresses(&paths), ["52:54:00:00:00:01"]);
    }

    #[test]
    fn the_first_address_is_on_the_interface_that_reaches_the_coordinator() {
        let routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\n\
                      docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\n\
                      eth0\t00000000\t0100A8C0\t0003\t0\t0\t100\t00000000\n";
        let found = [
            ("docker0", "172.17.0.1"),
            ("eth1", "192.168.56.5"),
            ("eth1", "192.168.56.2"),
            ("eth0", "192.168.0.9"),
            ("eth1", "fd00::5"),
        ];
        let found = found.map(|(name, address)| (name.to_owned(), address.parse().unwrap()));
        for (local, routes, first) in [
            ("192.168.0.9", routes, "192.168.0.9"),
            ("192.168.56.2", routes, "192.168.56.2"),
            ("fd00::5", routes, "192.168.56.5"),
            // The coordinator runs on this machine.
            ("127.0.0.1", routes, "192.168.0.9"),
            ("127.0.0.1", "", "192.168.56.5"),
        ] {
            let ordered = preferred_first(&found, local.parse().ok(), routes);
            assert_eq!(ordered[0].to_string(), first, "{local}");
            assert_eq!(ordered.len(), found.len());
        }
    }

    #[test]
    fn parses_os_release_and_proc_files() {
        assert_eq!(
            os_name("ID=debian\nPRETTY_NAME=\"Debian 12\"\n"),
            "Debian 12"
        );
        assert_eq!(uptime("1234.56 99.0"), 1234);
        assert_eq!(cpus("processor\t: 0\nmodel\t: x\n\nprocessor\t: 1\n"), 2);
        assert_eq!((uptime("x"), cpus("")), (0, 0));
    }

    #[tokio::test]
    async fn a_version_is_cached_until_the_program_is_replaced() {
        let (root, paths) = temp_paths();
        let program = paths.at("/usr/bin/kubelet");
        let install = |version: &str| {
            let count = root.path().join("count");
            let script = format!(
                "#!/bin/sh\necho x >> {}\necho Kubernetes {version}\n",
                count.display()
            );
            write_atomic(&program, script.as_bytes(), 0o755).expect("written");
        };
        let asked = || text_or_empty(&root.path().join("count")).lines().count();
        install("v1.33.13");
        for _ in 0..3 {
            let found = version(&paths, "kubelet", &["--version"]).await;
            assert_eq!(found.as_deref(), Some("v1.33.13"));
        }
        assert_eq!(asked(), 1);
        fs::remove_file(&program).expect("removed");
        assert_eq!(version(&paths, "kubelet", &["--version"]).await, None);
        install("v1.34.0");
        let found = version(&paths, "kubelet", &["--version"]).await;
        assert_eq!(found.as_deref(), Some("v1.34.0"));
        assert_eq!(asked(), 2);
    }

    #[tokio::test]
    async fn facts_of_this_machine() {
        let facts = facts(&Paths::default()).await;
        assert!(facts.cpus > 0 && facts.memory_bytes > 0 && facts.disk_bytes > 0);
        assert!(!facts.boot_id.is_empty() && !facts.kernel.is_empty());
        assert!(facts.versions.contains_key("agent"));
        assert!(
            facts
                .addresses
                .iter()
                .all(|a| a.parse::<IpAddr>().is_ok_and(|a| !a.is_loopback()))
        );
    }

    #[test]
    fn a_secondary_address_is_stable_and_on_the_same_interface() {
        let found = [
            ("eth0", "fd00::9"),
            ("eth1", "10.0.0.1"),
            ("eth1", "fd01::7"),
            ("eth1", "fd01::1"),
        ];
        let found = found.map(|(name, address)| (name.to_owned(), address.parse().unwrap()));
        let table = "fd010000000000000000000000000007 03 40 00 01 eth1\nfd010000000000000000000000000001 03 40 00 80 eth1\n";
        let pairs = secondary_addresses(&found, table);
        assert_eq!(
            (&*pairs["10.0.0.1"], &*pairs["fd01::1"]),
            ("fd01::1", "10.0.0.1")
        );
        assert!(!pairs.contains_key("fd00::9"));
    }
}

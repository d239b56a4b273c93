//! Finds this machine's connections to watched endpoints. Connections in pod network namespaces are not visible.

use super::sockets::{Socket, connected_to};
use crate::haproxy;
use crate::host::files::readable_entries;
use crate::kubernetes::endpoint::HostPort;
use crate::paths::Paths;
use nix::unistd::Uid;
use quorate_proto::v1::{DialCount, Endpoint, Markers, Pace};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// If DNS takes longer than this, the previous answer is used so that the report is not delayed.
const DNS_TIMEOUT: Duration = Duration::from_millis(500);
/// How many open files are scanned for the owners of connections, which takes a few milliseconds. Further owners stay unknown.
const MAX_SCANNED_FILES: usize = 20_000;
const HAPROXY: &str = "haproxy";
/// The process name of the agent, both as the daemon and in an order's unit.
const AGENT: &str = "quorate-agent";
/// Components that kubeadm points at the local API server, and servers that call themselves. Their connections to the local server do not
/// count as use of the endpoint, even if the endpoint resolves to this node.
const LOCAL: [&str; 5] = [
    "etcd",
    "kube-apiserver",
    "kube-controller",
    "kube-scheduler",
    "kubelet",
];

/// Caches resolved names and the program that owns each connection.
#[derive(Debug, Default)]
pub struct Connections {
    resolved: BTreeMap<(String, u16), Vec<SocketAddr>>,
    programs: BTreeMap<u64, String>,
}

impl Connections {
    pub async fn count(
        &mut self,
        paths: &Paths,
        markers: &Markers,
        pace: &Pace,
        own: Option<&HostPort>,
    ) -> Vec<DialCount> {
        if pace.watch.is_empty() {
            *self = Connections::default();
            return Vec::new();
        }
        let mut targets = Vec::new();
        for endpoint in &pace.watch {
            targets.push((endpoint, self.resolve(endpoint).await));
        }
        // A connection to an address that two endpoints share cannot be attributed to either.
        let shared = shared(&targets);
        for (_, addresses) in &mut targets {
            addresses.retain(|address| !shared.contains(address));
        }
        let tables = ["tcp", "tcp6"].map(|table| {
            // The agent runs in the host's network namespace.
            fs::read_to_string(paths.at("/proc/net").join(table)).unwrap_or_default()
        });
        let mine = own_inodes(&paths.at("/proc/self/fd"));
        let balancer = match markers.load_balancer.is_empty() && markers.local_proxy.is_empty() {
            true => None,
            false => haproxy::user().map(Uid::as_raw),
        };
        let found: Vec<(&Endpoint, Vec<Socket>)> = targets
            .into_iter()
            .map(|(endpoint, addresses)| {
                let all = tables
                    .iter()
                    .flat_map(|table| connected_to(table, &addresses));
                let others = all
                    .filter(|it| !mine.contains(&it.inode) && Some(it.user) != balancer)
                    .collect();
                (endpoint, others)
            })
            .collect();
        self.update_owners(paths, &found);
        found
            .into_iter()
            .map(|(endpoint, sockets)| summary(endpoint, &sockets, &self.programs, own))
            .collect()
    }

    async fn resolve(&mut self, endpoint: &Endpoint) -> Vec<SocketAddr> {
        let Ok(port) = u16::try_from(endpoint.port) else {
            return Vec::new();
        };
        let key = (endpoint.host.clone(), port);
        let looked_up = timeout(DNS_TIMEOUT, lookup_host((endpoint.host.as_str(), port))).await;
        if let Ok(Ok(addresses)) = looked_up {
            let addresses: Vec<SocketAddr> = addresses
                .map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()))
                .collect();
            self.resolved.insert(key, addresses.clone());
            return addresses;
        }
        self.resolved.get(&key).cloned().unwrap_or_default()
    }

    /// Finds the owners of new connections and forgets closed connections.
    fn update_owners(&mut self, paths: &Paths, found: &[(&Endpoint, Vec<Socket>)]) {
        let inodes: BTreeSet<u64> = found
            .iter()
            .flat_map(|(_, sockets)| sockets.iter().map(|it| it.inode))
            .collect();
        self.programs.retain(|inode, _| inodes.contains(inode));
        let new: BTreeSet<u64> = inodes
            .into_iter()
            .filter(|inode| !self.programs.contains_key(inode))
            .collect();
        if new.is_empty() {
            return;
        }
        let owners = owners(&paths.at("/proc"), &new);
        // Unknown owners are cached too; otherwise every report would search for them again.
        for inode in new {
            let program = owners.get(&inode).cloned().unwrap_or_default();
            self.programs.insert(inode, program);
        }
    }
}

fn shared(targets: &[(&Endpoint, Vec<SocketAddr>)]) -> BTreeSet<SocketAddr> {
    let mut seen = BTreeSet::new();
    let distinct = targets
        .iter()
        .map(|(_, addresses)| addresses.iter().collect::<BTreeSet<_>>());
    distinct
        .flatten()
        .filter(|address| !seen.insert(**address))
        .copied()
        .collect()
}

fn summary(
    endpoint: &Endpoint,
    sockets: &[Socket],
    programs: &BTreeMap<u64, String>,
    own: Option<&HostPort>,
) -> DialCount {
    // Compare addresses, because the endpoint may be a name that resolves to this node.
    let own = own.and_then(|(host, port)| Some(SocketAddr::new(host.parse().ok()?, *port)));
    let program = |socket: &Socket| programs.get(&socket.inode).map_or("", String::as_str);
    let counted: Vec<&Socket> = sockets
        .iter()
        .filter(|socket| ![AGENT, HAPROXY].contains(&program(socket)))
        .filter(|socket| !(own == Some(socket.remote) && is_local(program(socket))))
        .collect();
    let names: BTreeSet<&str> = counted
        .iter()
        .map(|socket| program(socket))
        .filter(|name| !name.is_empty())
        .collect();
    DialCount {
        endpoint: Some(endpoint.clone()),
        established: u32::try_from(counted.len()).unwrap_or(u32::MAX),
        programs: names.into_iter().map(str::to_owned).collect(),
    }
}

/// An unknown program counts as local. Without permission to inspect processes, all programs are unknown, and a caller on the same machine
/// can still reach the API server at its own address.
fn is_local(program: &str) -> bool {
    program.is_empty() || LOCAL.contains(&program)
}

/// The sockets of this process, which probes the local server itself.
fn own_inodes(folder: &Path) -> BTreeSet<u64> {
    links(folder).filter_map(|link| inode_of(&link)).collect()
}

/// Maps socket inodes to program names. It skips unreadable processes and stops after [`MAX_SCANNED_FILES`] files.
fn owners(processes: &Path, wanted: &BTreeSet<u64>) -> BTreeMap<u64, String> {
    let mut found = BTreeMap::new();
    let mut left = MAX_SCANNED_FILES;
    for process in readable_entries(processes) {
        let name = process.file_name();
        if !name.as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            continue;
        }
        for link in links(&process.path().join("fd")) {
            if left == 0 || found.len() == wanted.len() {
                return found;
            }
            left -= 1;
            if let Some(inode) = inode_of(&link).filter(|inode| wanted.contains(inode)) {
                let comm = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
                found.insert(inode, comm.trim().to_owned());
            }
        }
    }
    found
}

fn links(folder: &Path) -> impl Iterator<Item = PathBuf> {
    readable_entries(folder).filter_map(|entry| fs::read_link(entry.path()).ok())
}

/// Parses a link target such as `socket:[12345]`.
fn inode_of(link: &Path) -> Option<u64> {
    let text = link.to_str()?.strip_prefix("socket:[")?;
    text.strip_suffix(']')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpStream};

    fn endpoint(address: SocketAddr) -> Endpoint {
        Endpoint::new(address.ip().to_string(), address.port().into())
    }

    fn socket(inode: u64) -> Socket {
        Socket {
            local: "10.0.0.1:40000".parse().unwrap(),
            remote: "10.0.0.1:6443".parse().unwrap(),
            user: 0,
            inode,
        }
    }

    #[test]
    fn finds_addresses_shared_by_two_endpoints() {
        let a = "10.0.0.1:1";
        let b = "10.0.0.2:1";
        let c = "10.0.0.3:1";
        let parsed = |list: &[&str]| -> Vec<SocketAddr> {
            list.iter().map(|it| it.parse().unwrap()).collect()
        };
        let one = Endpoint::default();
        let two = Endpoint::default();
        let targets = [(&one, parsed(&[a, a, b])), (&two, parsed(&[b, c]))];
        assert_eq!(shared(&targets), parsed(&[b]).into_iter().collect());
    }

    #[test]
    fn local_components_do_not_count_on_their_own_node() {
        let programs = [(1, "kubelet"), (2, "kube-apiserver"), (3, "curl"), (4, "")];
        let programs = programs
            .map(|(inode, name)| (inode, name.to_owned()))
            .into();
        let sockets: Vec<Socket> = (1..=4).map(socket).collect();
        let endpoint = endpoint(sockets[0].remote);
        let named = Endpoint {
            host: "api.example".into(),
            ..endpoint.clone()
        };
        let own = ("10.0.0.1".to_owned(), 6443);
        for endpoint in [&endpoint, &named] {
            let here = summary(endpoint, &sockets, &programs, Some(&own));
            assert_eq!(
                (here.established, here.programs),
                (1, vec!["curl".to_owned()])
            );
        }
        let elsewhere = summary(&endpoint, &sockets, &programs, None);
        assert_eq!(elsewhere.established, 4);
        assert_eq!(elsewhere.programs, ["curl", "kube-apiserver", "kubelet"]);
    }

    /// The test's own connections are not counted, so another process has to connect.
    #[tokio::test]
    async fn counts_connections_of_another_process() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _mine = TcpStream::connect(address).await.unwrap();
        let (_served, _) = listener.accept().await.unwrap();
        let mut other = std::process::Command::new("/bin/bash")
            .arg("-c")
            .arg(format!(
                "exec 3<>/dev/tcp/127.0.0.1/{}; read -r _ <&3",
                address.port()
            ))
            .spawn()
            .unwrap();
        let (_accepted, _) = listener.accept().await.unwrap();
        let pace = Pace {
            watch: vec![endpoint(address)],
            ..Pace::default()
        };
        let paths = Paths::default();
        let mut connections = Connections::default();
        let counted = connections
            .count(&paths, &Markers::default(), &pace, None)
            .await;
        other.kill().unwrap();
        other.wait().unwrap();
        assert_eq!(counted.len(), 1);
        assert_eq!(counted[0].established, 1);
        assert_eq!(counted[0].programs, ["bash"]);
        let nothing = connections
            .count(&paths, &Markers::default(), &Pace::default(), None)
            .await;
        assert!(nothing.is_empty() && connections.programs.is_empty());
    }
}

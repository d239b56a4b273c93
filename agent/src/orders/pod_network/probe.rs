//! Uses the network from inside this node's trial pod, whose image has no program for that.

use crate::context::{Context, Done, Outcome};
use crate::kubernetes::health::dns;
use crate::net::interfaces;
use crate::orders::preflight::environment::packet_filter;
use crate::paths::Paths;
use nix::sched::{CloneFlags, setns};
use quorate_proto::kubeadm::first_service;
use quorate_proto::v1::{Code, NetworkProbed, ProbeNetwork, Problem};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;
use std::{io, thread};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// Where containerd mounts its pods' network namespaces: by default, and with `netns_mounts_under_state_dir`.
const NAMESPACES: [&str; 2] = [
    "/run/netns",
    "/run/containerd/io.containerd.grpc.v1.cri/netns",
];
const SERVICE_PORT: u16 = 443;
const DNS_PORT: u16 = 53;
/// The pod has to answer here, because a firewall that rejects looks like a closed port.
const POD_PORT: u16 = 7449;
/// Fills a jumbo frame, so that a wrong MTU shows.
const MESSAGE_BYTES: usize = 10_000;
/// Long enough for one retransmission of the SYN.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1200);
/// For how long the pod listens and retries. The agents do not begin at the same instant.
const WINDOW: Duration = Duration::from_millis(3500);
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub async fn run(context: &Context, order: &ProbeNetwork) -> Done {
    let subnet = match context.cluster()?.service_subnet.as_str() {
        "" => crate::kubeadm::user_settings::DEFAULT_SERVICE_SUBNET,
        named => named,
    };
    let service = first_service(subnet).map(|address| SocketAddr::new(address, SERVICE_PORT));
    let paths = context.paths.clone();
    let order = order.clone();
    let probed = tokio::task::spawn_blocking(move || probe(&paths, &order, service)).await;
    let mut probed = probed
        .unwrap_or_else(|error| Err(io::Error::other(error)))
        .map_err(|error| {
            Problem::new(
                Code::ProbeFailed,
                format!("cannot test the pod network: {error}"),
            )
        })?;
    if !probed.unreached.is_empty() {
        probed.hint = packet_filter::forwarding_obstacle()
            .await
            .unwrap_or_default();
    }
    Ok(Outcome::with(|result| result.network_probed = Some(probed)))
}

fn probe(
    paths: &Paths,
    order: &ProbeNetwork,
    service: Option<SocketAddr>,
) -> io::Result<NetworkProbed> {
    let own = order.own.clone().unwrap_or_default().pod_address;
    let own: IpAddr = own.parse().map_err(io::Error::other)?;
    let Some(namespace) = namespace_of(&NAMESPACES.map(|folder| paths.at(folder)), own) else {
        return Ok(NetworkProbed::default());
    };
    let service = service.ok_or_else(|| io::Error::other("the service subnet is invalid"))?;
    let resolver = resolv_conf(paths, &namespace)?;
    within(&namespace, || -> io::Result<NetworkProbed> {
        // All of its tasks run on this thread, and so in the namespace.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(exchange(own, order, service, &resolver))
    })?
}

async fn exchange(
    own: IpAddr,
    order: &ProbeNetwork,
    service: SocketAddr,
    resolver: &str,
) -> io::Result<NetworkProbed> {
    let listener = TcpListener::bind(SocketAddr::new(own, POD_PORT)).await?;
    let mut calls = JoinSet::new();
    for peer in &order.peers {
        let pod = SocketAddr::new(
            peer.pod_address.parse().map_err(io::Error::other)?,
            POD_PORT,
        );
        let name = peer.name.clone();
        calls.spawn(async move {
            let error = last_error(move || call(own, pod)).await?;
            Some((name, format!("the pod at {pod}: {error}")))
        });
    }
    let (_, calls, service_error, dns_error) = tokio::join!(
        timeout(WINDOW, answer(listener, order.peers.len())),
        calls.join_all(),
        last_error(|| connect(service)),
        last_error(|| resolve(resolver)),
    );
    let (unreached, errors): (Vec<String>, Vec<String>) = calls.into_iter().flatten().unzip();
    let service_error = service_error.map(|error| {
        format!("a pod cannot connect to the Service kubernetes at {service}: {error}")
    });
    Ok(NetworkProbed {
        from_pod: true,
        unreached,
        peer_error: errors.into_iter().next().unwrap_or_default(),
        service_error: service_error.unwrap_or_default(),
        dns_error: dns_error.unwrap_or_default(),
        hint: String::new(),
    })
}

/// `None` as soon as an attempt succeeds.
async fn last_error<T, F: Future<Output = io::Result<T>>>(
    attempt: impl Fn() -> F,
) -> Option<String> {
    let deadline = Instant::now() + WINDOW;
    loop {
        let error = attempt().await.err()?;
        if Instant::now() >= deadline {
            return Some(error.to_string());
        }
        sleep(RETRY_AFTER).await;
    }
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    timeout(ATTEMPT_TIMEOUT, TcpStream::connect(address)).await?
}

/// The message names the caller, whose address may be translated on the way.
async fn call(own: IpAddr, pod: SocketAddr) -> io::Result<u8> {
    let mut stream = connect(pod).await?;
    let mut message = own.to_string().into_bytes();
    message.resize(MESSAGE_BYTES, 0);
    let confirmed = async {
        stream.write_all(&message).await?;
        stream.read_u8().await
    };
    let lost = |_| io::Error::other("it connects, but large packets are lost, as with a wrong MTU");
    timeout(ATTEMPT_TIMEOUT, confirmed).await.map_err(lost)?
}

/// Returns once this many different pods have been answered.
async fn answer(listener: TcpListener, callers: usize) {
    let mut open = JoinSet::<io::Result<Vec<u8>>>::new();
    let mut answered = BTreeSet::new();
    while answered.len() < callers {
        tokio::select! {
            // Each caller has one connection at a time, and may have given up on three.
            Ok((mut stream, _)) = listener.accept(), if open.len() < 4 * callers => {
                open.spawn(async move {
                    let mut message = vec![0; MESSAGE_BYTES];
                    stream.read_exact(&mut message).await?;
                    stream.write_u8(0).await.map(|()| message)
                });
            }
            Some(done) = open.join_next() => answered.extend(done.ok().and_then(Result::ok)),
            else => return,
        }
    }
}

/// Asks the servers of a `resolv.conf` in turn.
async fn resolve(resolver: &str) -> io::Result<()> {
    let values = |key: &'static str| {
        resolver
            .lines()
            .filter_map(move |line| line.strip_prefix(key))
            .flat_map(str::split_whitespace)
    };
    let domain = values("search").find(|domain| domain.starts_with("svc."));
    let name = format!(
        "kubernetes.default.{}",
        domain.unwrap_or("svc.cluster.local")
    );
    let mut failure = "the pod has no name server".to_owned();
    for server in values("nameserver").flat_map(str::parse::<IpAddr>) {
        match dns::query(SocketAddr::new(server, DNS_PORT), &name).await {
            Ok(()) => return Ok(()),
            Err(error) => failure = format!("a pod asked {server} for {name}: {error}"),
        }
    }
    Err(io::Error::other(failure))
}

/// What the kubelet has given the pod, such as the address of a node-local cache. containerd also mounts it in the sandbox.
fn resolv_conf(paths: &Paths, namespace: &File) -> io::Result<String> {
    let wanted = namespace.metadata()?.ino();
    let processes = fs::read_dir(paths.at("/proc"))?
        .flatten()
        .map(|entry| entry.path());
    processes
        .filter(|process| {
            fs::metadata(process.join("ns/net")).is_ok_and(|found| found.ino() == wanted)
        })
        .find_map(|process| fs::read_to_string(process.join("root/etc/resolv.conf")).ok())
        .ok_or_else(|| io::Error::other("the trial pod has no process with a resolv.conf"))
}

fn namespace_of(folders: &[PathBuf], address: IpAddr) -> Option<File> {
    let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten();
    let mut namespaces = entries.filter_map(|it| File::open(it.path()).ok());
    namespaces
        .find(|it| within(it, || interfaces::with_address(address).is_some()).unwrap_or(false))
}

/// Runs `work` on a thread of its own, which ends with it, so that nothing else ever runs in the namespace.
fn within<T: Send>(namespace: &File, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    let entered = || {
        setns(namespace, CloneFlags::CLONE_NEWNET)?;
        Ok(work())
    };
    thread::scope(|scope| scope.spawn(entered).join())
        .unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::NetworkNode;

    /// Loopback addresses stand for the pods. Nothing listens at the third, as if a firewall rejected the connection.
    #[tokio::test]
    async fn a_peer_has_to_answer_but_may_begin_late() {
        let service = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let service = service.local_addr().unwrap();
        let pod = async |own: u8, peers: &[u8]| {
            sleep(RETRY_AFTER * 3 * u32::from(own)).await;
            let peers = peers.iter().map(|last| NetworkNode {
                name: format!("n{last}"),
                pod_address: format!("127.52.0.{last}"),
                kube_proxy: false,
            });
            let order = ProbeNetwork {
                own: None,
                peers: peers.collect(),
            };
            exchange(IpAddr::from([127, 52, 0, own]), &order, service, "")
                .await
                .unwrap()
        };
        let (first, second) = tokio::join!(pod(1, &[2, 3]), pod(2, &[1]));
        assert_eq!(first.unreached, ["n3"]);
        assert!(first.peer_error.contains("refused"), "{first:?}");
        assert!(second.unreached.is_empty() && second.service_error.is_empty());
        assert_eq!(second.dns_error, "the pod has no name server");
    }
}

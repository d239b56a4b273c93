//! Connects to the `kubernetes` Service and to pods of other nodes, from the network namespace of one of this node's pods. A node without a
//! suitable pod connects from the host.

use crate::context::{Context, Done, Outcome};
use crate::net::interfaces;
use nix::sched::{CloneFlags, setns};
use quorate_proto::kubeadm::first_service;
use quorate_proto::v1::{Code, NetworkProbed, ProbeNetwork, Problem};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

/// Where containerd mounts its pods' network namespaces: by default, and with `netns_mounts_under_state_dir`.
const NAMESPACES: [&str; 2] = [
    "/run/netns",
    "/run/containerd/io.containerd.grpc.v1.cri/netns",
];
const SERVICE_PORT: u16 = 443;
/// The discard port. A pod's kernel refuses the connection, which proves the path in both directions and disturbs no application.
const POD_PORT: u16 = 9;
/// Long enough for one retransmission of the SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1200);
/// Each connection to the Service may go to another API server.
const ATTEMPTS: usize = 3;

pub async fn run(context: &Context, order: &ProbeNetwork) -> Done {
    let service = first_service(&context.cluster()?.service_subnet)
        .map(|it| SocketAddr::new(it, SERVICE_PORT));
    let (folders, order) = (NAMESPACES.map(|it| context.paths.at(it)), order.clone());
    let probed = tokio::task::spawn_blocking(move || probe(&folders, &order, service)).await;
    let probed = probed.unwrap_or_else(|error| Err(io::Error::other(error)));
    let mut outcome = Outcome::done();
    outcome.result.network_probed = Some(probed.map_err(|error| {
        Problem::new(
            Code::ProbeFailed,
            format!("cannot test the pod network: {error}"),
        )
    })?);
    Ok(outcome)
}

fn probe(
    folders: &[PathBuf],
    order: &ProbeNetwork,
    service: Option<SocketAddr>,
) -> io::Result<NetworkProbed> {
    let own = order.own.clone().unwrap_or_default();
    let namespace = own
        .pod_address
        .parse()
        .ok()
        .and_then(|it| namespace_of(folders, it));
    let from_pod = namespace.is_some();
    let (service_error, unreached) = within(namespace.as_ref(), || {
        // New threads inherit the namespace.
        thread::scope(|scope| {
            let peers = Vec::from_iter(order.peers.iter().filter_map(|peer| {
                let pod = SocketAddr::new(peer.pod_address.parse().ok()?, POD_PORT);
                Some((peer, scope.spawn(move || answers(pod, from_pod))))
            }));
            let service = service.filter(|_| from_pod || own.kube_proxy);
            // A host without a default route cannot send to a Service's address. Pods have a route of their own.
            let error = service
                .and_then(|it| connect(it).err())
                .filter(|it| from_pod || it.kind() != ErrorKind::NetworkUnreachable);
            let silent = peers
                .into_iter()
                .filter_map(|(peer, it)| (!it.join().ok()?).then(|| peer.name.clone()));
            (error, silent.collect())
        })
    })?;
    Ok(NetworkProbed {
        from_pod,
        service_error: service
            .zip(service_error)
            .map(|(service, error)| format!("{service}: {error}"))
            .unwrap_or_default(),
        unreached,
    })
}

/// Some pod networks give the host no route to the pods of other nodes, which is no fault.
fn answers(pod: SocketAddr, from_pod: bool) -> bool {
    let error = connect(pod).err().map(|it| it.kind());
    error.is_none_or(|it| {
        it == ErrorKind::ConnectionRefused || (!from_pod && it == ErrorKind::NetworkUnreachable)
    })
}

fn connect(address: SocketAddr) -> io::Result<()> {
    let attempt = || TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).map(drop);
    (1..ATTEMPTS).fold(attempt(), |result, _| result.or_else(|_| attempt()))
}

fn namespace_of(folders: &[PathBuf], address: IpAddr) -> Option<File> {
    let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten();
    let mut namespaces = entries.filter_map(|it| File::open(it.path()).ok());
    namespaces.find(|it| {
        within(Some(it), || interfaces::with_address(address).is_some()).unwrap_or(false)
    })
}

/// Runs `work` on a thread of its own, which ends with it, so that nothing else ever runs in the namespace.
fn within<T: Send>(namespace: Option<&File>, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    let entered = || {
        if let Some(namespace) = namespace {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
        }
        Ok(work())
    };
    thread::scope(|scope| scope.spawn(entered).join())
        .unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::NetworkNode;
    use std::io::Read;
    use std::net::TcpListener;
    use std::process::{Command, Stdio};

    /// The pod is a namespace that is connected to nothing. It has the address .2, and the address .3 stands for a pod that answers.
    #[test]
    #[ignore = "needs root"]
    fn connections_come_from_the_pod_that_has_the_address() {
        let script = "ip link set lo up && ip link add v0 type veth peer name v1 && ip link set v0 up && ip link set v1 up \
                      && ip address add 192.0.2.2/24 dev v0 && ip address add 192.0.2.3/24 dev v0 && echo && exec cat";
        let mut pod = Command::new("unshare")
            .args(["--net", "sh", "-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        pod.stdout
            .take()
            .unwrap()
            .read_exact(&mut [0])
            .expect("this test needs root");
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("stale"), "").unwrap();
        std::os::unix::fs::symlink(
            format!("/proc/{}/ns/net", pod.id()),
            folder.path().join("cni-1"),
        )
        .unwrap();
        let folders = [folder.path().to_owned()];
        let node = |name: &str, last| NetworkNode {
            name: name.into(),
            pod_address: format!("192.0.2.{last}"),
            kube_proxy: true,
        };
        let namespace = namespace_of(&folders, "192.0.2.2".parse().unwrap()).expect("the pod");
        assert!(namespace_of(&folders, "192.0.2.4".parse().unwrap()).is_none());
        let listener = within(Some(&namespace), || TcpListener::bind("192.0.2.3:0"))
            .unwrap()
            .unwrap();
        let service = listener.local_addr().ok();

        let mut order = ProbeNetwork {
            own: Some(node("n1", 2)),
            peers: vec![node("n2", 3), node("n3", 4)],
        };
        let expected = NetworkProbed {
            from_pod: true,
            service_error: String::new(),
            unreached: vec!["n3".into()],
        };
        assert_eq!(probe(&folders, &order, service).unwrap(), expected);
        drop(listener);
        order.peers.clear();
        assert!(
            probe(&folders, &order, service)
                .unwrap()
                .service_error
                .contains("refused")
        );
        pod.wait().unwrap();
    }
}

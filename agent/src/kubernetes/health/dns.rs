//! Queries the cluster DNS for the `kubernetes` Service, at the address that pods use.

use super::workload::Workload;
use crate::host::kubelet_settings;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use quorate_proto::v1::{Code, Problem};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;

#[cfg(test)]
pub const SERVICE: &str = "/api/v1/namespaces/kube-system/services/kube-dns";
/// Selects the EndpointSlices of the `kube-dns` Service.
pub const OF_SERVICE: &str = "kubernetes.io/service-name=kube-dns";
const QUERY_TIMEOUT: Duration = Duration::from_millis(700);
/// A datagram may be lost.
const TRIES: usize = 2;
const HEADER_BYTES: usize = 12;
const A: u8 = 1;
const AAAA: u8 = 28;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The cluster has no `kube-dns` Service.
    NotInstalled,
    /// Holds a message that says what was resolved.
    Resolved(String),
    /// A DNS pod answers at its own address, but the Service's address does not lead to it from this node, and the cluster has no
    /// kube-proxy. Its replacement may route Service addresses for pods only.
    PodOnly(Problem),
    Failed(Problem),
}

pub async fn resolve(client: &Client, paths: &Paths) -> Result<Resolution, Problem> {
    let Some(service) = service(client).await? else {
        return Ok(Resolution::NotInstalled);
    };
    let name = service_name(paths);
    let failed = |cause: String| {
        Problem::new(
            Code::DnsUnavailable,
            format!("the cluster DNS does not resolve {name}"),
        )
        .because(cause)
        .next("kubectl -n kube-system logs -l k8s-app=kube-dns")
    };
    let slices = Api::<EndpointSlice>::namespaced(client.clone(), "kube-system");
    let slices = slices.list_cached(&everything().labels(OF_SERVICE)).await?;
    let (Some(address), Some(pod)) = (service_address(&service), ready_pod(&slices)) else {
        return Ok(Resolution::Failed(failed(
            "the Service kube-dns has no ready endpoint".to_owned(),
        )));
    };
    let resolved =
        |server: SocketAddr| Resolution::Resolved(format!("{} resolves {name}", server.ip()));
    let Err(error) = query(address, &name).await else {
        return Ok(resolved(address));
    };
    let cause = format!("{address}: {error}");
    Ok(match query(pod, &name).await {
        // A host without a default route cannot send to a Service's address. Pods have a route of their own.
        Ok(()) if error.kind() == ErrorKind::NetworkUnreachable => resolved(pod),
        Ok(()) => {
            let problem = failed(format!("{cause}, although the DNS pod at {pod} answers"))
                .next("check kube-proxy or its replacement, and the pod network between the nodes");
            // kube-proxy routes Service addresses for the host as it does for pods.
            let proxy = Workload::kube_proxy();
            match proxy.api(client).exists(&proxy.name).await? {
                true => Resolution::Failed(problem),
                false => Resolution::PodOnly(problem),
            }
        }
        Err(pod_error) => Resolution::Failed(failed(format!(
            "{cause}; the DNS pod at {pod}: {pod_error}"
        ))),
    })
}

/// `None` if the cluster has no DNS.
pub async fn service(client: &Client) -> Result<Option<Service>, Problem> {
    Api::<Service>::namespaced(client.clone(), "kube-system")
        .find("kube-dns")
        .await
}

/// The DNS name of the `kubernetes` Service.
pub fn service_name(paths: &Paths) -> String {
    format!("kubernetes.default.svc.{}", cluster_domain(paths))
}

/// The domain that the kubelet gives to pods.
pub fn cluster_domain(paths: &Paths) -> String {
    match kubelet_settings::read(paths).cluster_domain.as_str() {
        "" => "cluster.local".to_owned(),
        domain => domain.to_owned(),
    }
}

pub fn service_address(service: &Service) -> Option<SocketAddr> {
    let spec = service.spec();
    let udp = items(&spec.ports)
        .iter()
        .find(|it| text(&it.protocol) == "UDP")?;
    address(text(&spec.cluster_ip), udp.port)
}

fn ready_pod(slices: &[EndpointSlice]) -> Option<SocketAddr> {
    // Kubernetes counts an unknown state as ready.
    let is_ready = |it: &&Endpoint| {
        it.conditions
            .as_ref()
            .is_none_or(|it| it.ready != Some(false))
    };
    slices.iter().find_map(|slice| {
        let ready = slice.endpoints.iter().find(is_ready)?;
        let udp = items(&slice.ports)
            .iter()
            .find(|it| text(&it.protocol) == "UDP")?;
        address(ready.addresses.first()?, udp.port?)
    })
}

fn address(ip: &str, port: i32) -> Option<SocketAddr> {
    Some(SocketAddr::new(ip.parse().ok()?, port.try_into().ok()?))
}

async fn connect(server: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    Ok(socket)
}

/// Succeeds if the server has an address record for the name.
pub async fn query(server: SocketAddr, name: &str) -> io::Result<()> {
    // In a dual-stack cluster, the `kubernetes` Service has an address of one family only.
    let types = match server {
        SocketAddr::V4(_) => [A, AAAA],
        SocketAddr::V6(_) => [AAAA, A],
    };
    let socket = connect(server).await?;
    for record_type in types {
        let header = exchange(&socket, &question(name, record_type)?).await?;
        let answers = u16::from_be_bytes([header[6], header[7]]);
        match header[3] & 0x0f {
            0 if answers > 0 => return Ok(()),
            0 => {}
            2 => return Err(io::Error::other("the server returned SERVFAIL")),
            3 => return Err(io::Error::other("the server returned NXDOMAIN")),
            code => {
                return Err(io::Error::other(format!(
                    "the server returned error code {code}"
                )));
            }
        }
    }
    Err(io::Error::other("the response contains no address"))
}

/// Whether a name server responds at all. In an air gap it may know no name.
pub async fn answers(server: SocketAddr) -> bool {
    let response = async { exchange(&connect(server).await?, &question(".", A)?).await };
    response.await.is_ok()
}

/// Returns the header of the response.
async fn exchange(socket: &UdpSocket, question: &[u8]) -> io::Result<[u8; HEADER_BYTES]> {
    for _ in 0..TRIES {
        socket.send(question).await?;
        let mut header = [0; HEADER_BYTES];
        if let Ok(received) = tokio::time::timeout(QUERY_TIMEOUT, socket.recv(&mut header)).await
            && received? == HEADER_BYTES
            && header[..2] == question[..2]
        {
            return Ok(header);
        }
    }
    Err(io::Error::new(ErrorKind::TimedOut, "no answer"))
}

fn question(name: &str, record_type: u8) -> io::Result<Vec<u8>> {
    let mut packet = rand::random::<[u8; 2]>().to_vec();
    // Recursion desired, and one question.
    packet.extend([1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in name.split('.').filter(|label| !label.is_empty()) {
        packet.push(u8::try_from(label.len()).map_err(io::Error::other)?);
        packet.extend(label.bytes());
    }
    packet.extend([0, 0, record_type, 0, 1]);
    Ok(packet)
}

/// Starts a loopback DNS server that returns this response code, and registers it as the cluster DNS.
#[cfg(test)]
pub async fn serve(api: &crate::kubernetes::testing::FakeApi, code: u8) {
    use serde_json::json;
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
    let ports = json!([{"protocol": "UDP", "port": socket.local_addr().expect("address").port()}]);
    api.put(
        SERVICE,
        json!({"spec": {"clusterIP": "127.0.0.1", "ports": ports}}),
    );
    api.put(
        "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3Dkube-dns",
        json!({"items": [{"ports": ports, "endpoints": [{"addresses": ["127.0.0.1"]}]}]}),
    );
    tokio::spawn(async move {
        let mut packet = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut packet).await {
            let known = packet[HEADER_BYTES..length]
                == *b"\x0akubernetes\x07default\x03svc\x07cluster\x05local\0\0\x01\0\x01";
            (packet[2], packet[3], packet[7]) = (0x81, code, u8::from(known && code == 0));
            let _ = socket.send_to(&packet[..length], client).await;
        }
    });
}

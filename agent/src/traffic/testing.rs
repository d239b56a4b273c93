//! Objects and loopback ports for tests.

use serde_json::{Value, json};
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// The first letter of a pod's name is its node.
pub fn slice(service: &str, pods: &str) -> Value {
    let endpoint = |pod: &str| json!({"addresses": ["127.0.0.1"], "conditions": {"ready": true}, "nodeName": pod[..1], "targetRef": {"uid": pod}});
    let labels = json!({"kubernetes.io/service-name": service, "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"});
    json!({
        "metadata": {"namespace": "default", "name": service, "labels": labels},
        "addressType": "IPv4",
        "ports": [{"name": "web", "protocol": "TCP"}],
        "endpoints": Vec::from_iter(pods.split(' ').map(endpoint)),
    })
}

pub fn pod(name: &str) -> Value {
    let conditions = json!([{"type": "Initialized"}, {"type": "Ready", "status": "True"}]);
    json!({"metadata": {"namespace": "default", "name": name, "uid": name}, "spec": {"nodeName": name[..1]}, "status": {"conditions": conditions}})
}

pub fn closed_port() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    (socket.local_addr().expect("an address"), socket)
}

/// The kernel drops each SYN, because the listener's queue is full.
pub async fn silent_port() -> (SocketAddr, (TcpListener, TcpStream)) {
    let (address, socket) = closed_port();
    let listener = socket.listen(0).expect("listening");
    let queued = TcpStream::connect(address).await.expect("connected");
    (address, (listener, queued))
}

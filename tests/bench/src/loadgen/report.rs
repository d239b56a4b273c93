//! Pads the model's report with host facts and certificates, so that it is as large as a real agent's.

use super::cluster::Role;
use quorate_proto::v1::{CertificateInfo, HostFacts, NodeReport};

const VERSION: &str = "v1.33.13";
/// Certificates are valid from 2026 to 2126, so that none is renewed during a run.
const ISSUED: i64 = 1_767_225_600;
const EXPIRES: i64 = 4_922_899_200;
const WORKER: &[(&str, &str)] = &[
    ("/var/lib/quorate-agent/identity/cert.pem", "agent"),
    ("/etc/kubernetes/pki/ca.crt", "ca"),
    (
        "/var/lib/kubelet/pki/kubelet-client-current.pem",
        "kubelet-client",
    ),
    ("/var/lib/kubelet/pki/kubelet.crt", "kubelet-server"),
];
const MEMBER: &[(&str, &str)] = &[
    ("/etc/kubernetes/pki/apiserver.crt", "api-server"),
    (
        "/etc/kubernetes/pki/apiserver-kubelet-client.crt",
        "api-server-kubelet-client",
    ),
    (
        "/etc/kubernetes/pki/apiserver-etcd-client.crt",
        "api-server-etcd-client",
    ),
    (
        "/etc/kubernetes/pki/front-proxy-client.crt",
        "front-proxy-client",
    ),
    ("/etc/kubernetes/pki/front-proxy-ca.crt", "ca"),
    ("/etc/kubernetes/pki/etcd/ca.crt", "ca"),
    ("/etc/kubernetes/pki/etcd/server.crt", "etcd-server"),
    ("/etc/kubernetes/pki/etcd/peer.crt", "etcd-peer"),
    (
        "/etc/kubernetes/pki/etcd/healthcheck-client.crt",
        "etcd-healthcheck-client",
    ),
    ("/etc/kubernetes/admin.conf", "kubeconfig"),
    ("/etc/kubernetes/controller-manager.conf", "kubeconfig"),
    ("/etc/kubernetes/scheduler.conf", "kubeconfig"),
];

pub(super) fn fill(report: &mut NodeReport, name: &str, address: &str, role: Role) {
    report.host = Some(host(name, address));
    report.certificates = certificates(name, address, role);
    if let Some(etcd) = &mut report.etcd {
        etcd.version = "3.5.21".to_owned();
    }
}

fn host(name: &str, address: &str) -> HostFacts {
    HostFacts {
        hostname: name.to_owned(),
        machine_id: format!("{:0>32}", address.replace(['.', ':'], "f")),
        boot_id: "1b4e28ba-2fa1-11d2-883f-0016d3cca427".to_owned(),
        addresses: vec![address.to_owned()],
        os: "Debian GNU/Linux 12 (bookworm)".to_owned(),
        kernel: "6.1.0-28-amd64".to_owned(),
        architecture: "x86_64".to_owned(),
        cpus: 4,
        memory_bytes: 8 << 30,
        disk_bytes: 64 << 30,
        disk_free_bytes: 40 << 30,
        versions: ["containerd", "kubeadm", "kubectl", "kubelet"]
            .map(|it| (it.to_owned(), VERSION.to_owned()))
            .into(),
        uptime_seconds: 100_000,
        ..HostFacts::default()
    }
}

fn certificates(name: &str, address: &str, role: Role) -> Vec<CertificateInfo> {
    let member: &[_] = match role {
        Role::Member => MEMBER,
        Role::Worker => &[],
    };
    let all = WORKER.iter().chain(member);
    all.map(|(location, kind)| CertificateInfo {
        location: (*location).to_owned(),
        kind: (*kind).to_owned(),
        subject: format!("O=system:nodes, CN=system:node:{name}"),
        issuer: "CN=kubernetes".to_owned(),
        names: vec![name.to_owned(), address.to_owned()],
        not_before_unix: ISSUED,
        not_after_unix: EXPIRES,
        issued_unix: ISSUED,
        serial: "0123456789abcdef".to_owned(),
        ca: *kind == "ca",
        renewable: role == Role::Member && *kind != "ca" && *kind != "agent",
        problem: None,
    })
    .collect()
}

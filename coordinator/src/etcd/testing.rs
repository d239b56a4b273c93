//! A real etcd with its default limits, on loopback addresses of its own.

use super::Client;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_pki::{Ca, Leaf, Name, TlsMaterial, Usage};
use quorate_proto::v1::Endpoint;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

pub struct TestEtcd {
    members: Vec<(Ipv4Addr, Child)>,
    material: TlsMaterial,
    _folder: tempfile::TempDir,
}

impl TestEtcd {
    pub fn start(size: u8) -> Self {
        let (folder, now, hour) = (
            tempfile::tempdir().unwrap(),
            SystemTime::now(),
            Duration::from_secs(3_600),
        );
        let [a, b]: [u8; 2] = rand::random();
        let addresses = Vec::from_iter((1..=size).map(|it| Ipv4Addr::new(127, a | 0xe0, b, it)));
        let (ca, mut leaf) = (
            Ca::create("etcd", hour, now).unwrap(),
            Leaf::new("member", Usage::Both, hour),
        );
        leaf.names = addresses
            .iter()
            .map(|it| Name::Ip(IpAddr::V4(*it)))
            .collect();
        let pair = ca.issue(&leaf, now).unwrap();
        for (name, text) in [
            ("ca", ca.cert_pem()),
            ("crt", &pair.issued.cert_pem),
            ("key", &pair.key_pem),
        ] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let initial =
            Vec::from_iter(addresses.iter().map(|it| format!("{it}=http://{it}:7480"))).join(",");
        let start = |at: &Ipv4Addr| {
            let flags = format!(
                "--name {at} --initial-cluster {initial} --listen-peer-urls http://{at}:7480 --initial-advertise-peer-urls http://{at}:7480 \
                 --listen-client-urls https://{at}:7479 --advertise-client-urls https://{at}:7479 \
                 --cert-file crt --key-file key --trusted-ca-file ca --client-cert-auth"
            );
            let etcd = Command::new("etcd")
                .args(flags.split_whitespace())
                .current_dir(&folder)
                .stderr(Stdio::null())
                .spawn();
            (*at, etcd.expect("install the package etcd-server"))
        };
        let material = TlsMaterial {
            cert_chain_pem: pair.issued.cert_pem,
            key_pem: pair.key_pem,
            ca_bundle_pem: ca.cert_pem().to_owned(),
        };
        TestEtcd {
            members: addresses.iter().map(start).collect(),
            material,
            _folder: folder,
        }
    }

    pub fn client(&self) -> Client {
        let members = Vec::from_iter(self.members.iter().map(|it| Endpoint {
            host: it.0.to_string(),
            port: 7479,
        }));
        Client::new(
            &members,
            quorate_pki::client_config(&self.material).unwrap(),
            "/quorate",
        )
    }

    /// A stopped member drops every packet, like a machine without power.
    pub fn signal(&self, member: usize, signal: Signal) {
        kill(
            Pid::from_raw(self.members[member].1.id().try_into().unwrap()),
            signal,
        )
        .unwrap();
    }
}

impl Drop for TestEtcd {
    fn drop(&mut self) {
        for (_, process) in &mut self.members {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

//! Imitations of three kinds of load balancers for the Kubernetes API. Each has its own health check, and none retries a connection.
//!
//! The two that forward packets translate addresses, so a backend does not see its client's address as it would in a cloud.

use super::load::Target;
use crate::lab::{Host, Lab};
use anyhow::Result;
use std::net::Ipv4Addr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// HAProxy.
    Proxy,
    /// As on Google Cloud, each backend has a local route for the address, and so gets its own connections.
    Passthrough,
    /// As on AWS and Azure, a connection is lost if it is sent to the backend that has opened it.
    NoHairpin,
}

/// HTTPS GET /readyz at this interval. Two results in a row change a backend's state.
#[derive(Clone, Copy)]
pub struct Check {
    seconds: u32,
}

impl Check {
    pub const GOOGLE: Check = Check { seconds: 5 };
    pub const FAST: Check = Check { seconds: 1 };
}

/// One of each kind can run on a host, which must not be a node.
pub struct Balancer<'a> {
    pub host: &'a Host,
    pub kind: Kind,
}

impl Balancer<'_> {
    pub fn target(&self) -> Target {
        Target::at(Ipv4Addr::new(10, 77, 0, 240 + self.kind as u8).into(), 6443)
    }

    fn unit(&self) -> String {
        format!("balancer-{:?}", self.kind)
    }

    /// Starts it without backends.
    pub fn start(&self, lab: &Lab, Check { seconds }: Check) -> Result<()> {
        let host = self.host;
        let kind = self.kind;
        let unit = self.unit();
        let address = self.target().at;
        let file = format!("/etc/{unit}");
        let (text, command) = match kind {
            Kind::Proxy => {
                host.install_folder(&lab.debs(&["haproxy"])?)?;
                let config = format!(
                    "global\n maxconn 2000\ndefaults\n retries 0\n timeout connect 2s\n timeout client 1h\n timeout server 1h\n \
                     option httpchk GET /readyz\n default-server check check-ssl verify none inter {seconds}s fall 2 rise 2\n\
                     frontend front\n bind {address}:6443\n default_backend api\n"
                );
                (
                    config,
                    format!("/usr/sbin/haproxy -db -f {file} -f {file}.backends"),
                )
            }
            Kind::Passthrough | Kind::NoHairpin => (
                include_str!("cloud_balancer.sh").to_owned(),
                format!("/bin/bash {file} {kind:?} {address} {file}.backends {seconds} 2 2"),
            ),
        };
        host.write(&file, text, 0o644)?;
        self.list(&[])?;
        let service = format!(
            "ExecStartPre=/bin/ip address replace {address}/32 dev eth0\nExecStart={command}"
        );
        enable(host, &unit, &service)
    }

    /// The hosts must be running. Only the proxy ends its connections. A former backend keeps its local route.
    pub fn set_backends(&self, backends: &[&Host]) -> Result<()> {
        self.list(backends)?;
        // Otherwise the backends would answer ARP requests for the address.
        let route = format!(
            "Type=oneshot\nExecStart=/sbin/sysctl net.ipv4.conf.eth0.arp_ignore=1 net.ipv4.conf.eth0.arp_announce=2\nExecStart=/bin/ip route replace local {} dev eth0 proto 66",
            self.target().at
        );
        match self.kind {
            Kind::Proxy => self
                .host
                .ok(["systemctl", "restart", &self.unit()])
                .map(drop),
            Kind::Passthrough => backends
                .iter()
                .try_for_each(|host| enable(host, "balancer-route", &route)),
            Kind::NoHairpin => Ok(()),
        }
    }

    fn list(&self, backends: &[&Host]) -> Result<()> {
        let addresses = backends.iter().map(|host| host.ip());
        let text = match self.kind {
            Kind::Proxy => addresses.fold(
                "backend api\n balance roundrobin\n".to_owned(),
                |text, ip| format!("{text} server {ip} {ip}:6443\n"),
            ),
            Kind::Passthrough | Kind::NoHairpin => addresses.map(|ip| format!("{ip} ")).collect(),
        };
        self.host
            .write(&format!("/etc/{}.backends", self.unit()), text, 0o644)
    }

    /// Whether the health check has last found the backend healthy. The proxy logs nothing about one that has been healthy from the start.
    pub fn is_up(&self, backend: &Host) -> Result<bool> {
        let run = self.host.unit_property(&self.unit(), "InvocationID")?;
        let log = self.host.ok([
            "journalctl",
            "--output=cat",
            &format!("_SYSTEMD_INVOCATION_ID={}", run.trim()),
        ])?;
        let last = log.rsplit_once(&format!("{} is ", backend.ip()));
        Ok(last.map_or(self.kind == Kind::Proxy, |(_, state)| {
            state.starts_with("UP")
        }))
    }
}

fn enable(host: &Host, unit: &str, service: &str) -> Result<()> {
    let text = format!(
        "[Unit]\nStartLimitIntervalSec=0\n[Service]\n{service}\n[Install]\nWantedBy=multi-user.target\n"
    );
    host.write(&format!("/etc/systemd/system/{unit}.service"), text, 0o644)?;
    host.ok(["systemctl", "enable", unit])?;
    host.ok(["systemctl", "restart", unit]).map(drop)
}

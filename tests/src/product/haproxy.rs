//! An external HAProxy, configured by hand on a machine that quorate does not manage.

use crate::lab::{Host, Lab};
use anyhow::{Context, Result};
use std::net::SocketAddr;

const CONFIG: &str = "/etc/haproxy/haproxy.cfg";
const CERTIFICATE: &str = "/etc/haproxy/own.pem";
/// A powered-off member never responds, so the connect timeout must be shorter than the clients' timeout.
const DEFAULTS: &str = "\
global
    maxconn 2000
defaults
    mode tcp
    retries 1
    timeout connect 1s
    timeout client 10m
    timeout server 10m
";

pub struct Listener<'a> {
    pub port: u16,
    pub member_port: u16,
    pub members: Vec<&'a Host>,
    /// Whether health checks exclude unresponsive members.
    pub checks: bool,
    /// Whether HAProxy terminates TLS with its own certificate.
    pub terminates: bool,
    /// Whether it listens and connects on IPv6 instead of IPv4.
    pub ipv6: bool,
}

impl<'a> Listener<'a> {
    /// A correctly configured listener.
    pub fn right(port: u16, members: &[&'a Host]) -> Self {
        Listener {
            port,
            member_port: 2379,
            members: members.to_vec(),
            checks: true,
            terminates: false,
            ipv6: false,
        }
    }

    fn text(&self) -> String {
        let tls = match self.terminates {
            true => format!(" ssl crt {CERTIFICATE} alpn h2,http/1.1"),
            false => String::new(),
        };
        let any = if self.ipv6 { "[::]" } else { "" };
        let mut text = format!("listen port-{0}\n    bind {any}:{0}{tls}\n", self.port);
        text.push_str("    balance roundrobin\n");
        let check = match self.checks {
            true => " check inter 500ms fall 2 rise 1",
            false => "",
        };
        let again = match self.terminates {
            true => " ssl verify none",
            false => "",
        };
        for member in &self.members {
            let at = match self.ipv6 {
                true => SocketAddr::from((member.ip6(), self.member_port)),
                false => SocketAddr::from((member.ip(), self.member_port)),
            };
            text.push_str(&format!("    server {member} {at}{check}{again}\n"));
        }
        text
    }
}

/// Installs HAProxy and a self-signed certificate.
pub fn install(lab: &Lab, host: &Host) -> Result<()> {
    host.install_folder(&lab.debs(&["haproxy"])?)?;
    let key = "/root/own.key";
    let certificate = "/root/own.crt";
    let subject = format!("/CN={}", host.name());
    #[rustfmt::skip]
    host.ok(["openssl", "req", "-x509", "-nodes", "-days", "2", "-subj", &subject,
        "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", key, "-out", certificate])?;
    let both = host.ok(["cat", certificate, key])?;
    host.write(CERTIFICATE, both, 0o600)
}

/// Replaces all listeners, and closes existing connections.
pub fn serve(host: &Host, listeners: &[Listener]) -> Result<()> {
    let texts = listeners.iter().map(Listener::text);
    let config: String = std::iter::once(DEFAULTS.to_owned()).chain(texts).collect();
    host.write(CONFIG, config, 0o644)?;
    // Returns once HAProxy listens.
    host.ok(["systemctl", "restart", "haproxy.service"])
        .map(drop)
        .with_context(|| format!("{host}: HAProxy does not start"))
}

//! Parses and formats hosts and ports: IPv4, IPv6 and DNS names.

use quorate_pki::Name;
use quorate_proto::v1::Endpoint;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Parses `host:port`, `[v6]:port`, a host with the default port, or a URL as in a kubeconfig.
pub fn parse_endpoint(text: &str, default_port: u16) -> Result<Endpoint, String> {
    let (host, port) = split(without_url(text)?)?;
    let port = match port {
        None => default_port,
        Some(port) => port
            .parse::<u16>()
            .ok()
            .filter(|port| *port > 0)
            .ok_or_else(|| format!("'{port}' is not a port (1 to 65535)"))?,
    };
    Ok(Endpoint::new(parse_host(host)?, port.into()))
}

/// The host and port of an `https://` URL without a path. Any other text only loses a trailing slash.
pub fn without_url(text: &str) -> Result<&str, String> {
    let Some((scheme, rest)) = text.split_once("://") else {
        return Ok(text.trim_end_matches('/'));
    };
    let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
    if !scheme.eq_ignore_ascii_case("https") {
        return Err(format!(
            "'{text}': the cluster accepts only TLS; write https://{address} or {address}"
        ));
    }
    match path {
        "" => Ok(address),
        _ => Err(format!(
            "'{text}': an endpoint cannot have a path; write {address}"
        )),
    }
}

fn split(text: &str) -> Result<(&str, Option<&str>), String> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest
            .split_once(']')
            .ok_or_else(|| format!("'{text}': ']' is missing"))?;
        return match after.strip_prefix(':') {
            Some(port) => Ok((host, Some(port))),
            None if after.is_empty() => Ok((host, None)),
            None => Err(format!("'{text}': expected ':PORT' after ']'")),
        };
    }
    if text.parse::<Ipv6Addr>().is_ok() {
        return Ok((text, None));
    }
    match text.rsplit_once(':') {
        Some((host, port)) => Ok((host, Some(port))),
        None => Ok((text, None)),
    }
}

/// Returns the host in canonical form.
pub fn parse_host(text: &str) -> Result<String, String> {
    match Name::parse(text) {
        Ok(Name::Ip(ip)) => Ok(ip.to_string()),
        Ok(Name::Dns(name)) => Ok(name.to_ascii_lowercase()),
        Err(error) => Err(format!(
            "'{text}' is neither an IP address nor a DNS name: {error}"
        )),
    }
}

/// The address of a machine with several networks: the one that shares the longest prefix with a control plane's.
pub fn nearest(control_plane: &str, addresses: &[String]) -> String {
    let shared_bits = |address: &&String| match (address.parse(), control_plane.parse()) {
        (Ok(IpAddr::V4(one)), Ok(IpAddr::V4(other))) => {
            Some((one.to_bits() ^ other.to_bits()).leading_zeros())
        }
        (Ok(IpAddr::V6(one)), Ok(IpAddr::V6(other))) => {
            Some((one.to_bits() ^ other.to_bits()).leading_zeros())
        }
        _ => None,
    };
    // Of equals, the last one is the maximum.
    addresses
        .iter()
        .rev()
        .max_by_key(shared_bits)
        .cloned()
        .unwrap_or_default()
}

/// Stands in for the address that the agent of the node at this position will report, so that a file can be validated without it.
pub fn placeholder(at: usize) -> Option<String> {
    let bits = Ipv4Addr::new(198, 18, 0, 1).to_bits() + u32::try_from(at).ok()?;
    Some(Ipv4Addr::from_bits(bits).to_string())
}

/// Formats a host for use in a URL or in host:port.
pub fn bracketed(host: &str) -> String {
    match host.parse::<IpAddr>() {
        Ok(IpAddr::V6(ip)) => format!("[{ip}]"),
        Ok(IpAddr::V4(_)) | Err(_) => host.to_owned(),
    }
}

pub fn host_port(endpoint: &Endpoint) -> String {
    format!("{}:{}", bracketed(&endpoint.host), endpoint.port)
}

/// Parses the address that an endpoint is rotated to. Port 0 in the result keeps the current port.
pub fn parse_new_endpoint(text: &str) -> Result<Endpoint, String> {
    let text = without_url(text)?;
    if text.contains('%') {
        return Err(format!(
            "'{text}' is scoped to one network interface; use an address that all nodes can reach"
        ));
    }
    if let Some(port) = ambiguous_port(text) {
        let (host, _) = text.rsplit_once(':').unwrap_or((text, ""));
        return Err(format!(
            "ambiguous address: write [{host}]:{port} if {port} is the port, or [{text}] if it is part of the address"
        ));
    }
    let endpoint = parse_endpoint(text, 0)?;
    match endpoint.host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() || ip.is_multicast() => Err(format!(
            "{ip} is not a unicast address; use the address of a load balancer or a control plane"
        )),
        Ok(_) | Err(_) => Ok(endpoint),
    }
}

/// `fd00::1:6443` is a valid IPv6 address, but the user most likely meant a port.
fn ambiguous_port(text: &str) -> Option<u16> {
    /// The default ports of kube-apiserver and etcd.
    const DEFAULT_PORTS: [u16; 2] = [6443, 2379];
    text.parse::<Ipv6Addr>().ok()?;
    let port = text.rsplit(':').next()?.parse().ok()?;
    DEFAULT_PORTS.contains(&port).then_some(port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints() {
        for (text, want) in [
            ("10.0.0.1", Some(("10.0.0.1", 6443))),
            ("10.0.0.1:7000", Some(("10.0.0.1", 7000))),
            ("LB.example:443", Some(("lb.example", 443))),
            ("fd00::1", Some(("fd00::1", 6443))),
            ("[fd00::1]", Some(("fd00::1", 6443))),
            ("[fd00:0::1]:2379", Some(("fd00::1", 2379))),
            ("https://10.0.0.10:6443", Some(("10.0.0.10", 6443))),
            ("HTTPS://lb.example/", Some(("lb.example", 6443))),
            ("https://[fd00::1]:443/", Some(("fd00::1", 443))),
            ("lb.example:443/", Some(("lb.example", 443))),
            ("http://lb.example", None),
            ("https://lb.example/k8s/clusters/a", None),
            ("[fd00::1]x", None),
            ("[fd00::1", None),
            ("10.0.0.1:0", None),
            ("10.0.0.1:70000", None),
            ("", None),
            ("a b:1", None),
            ("$(id):1", None),
        ] {
            let got = parse_endpoint(text, 6443);
            match want {
                Some((host, port)) => {
                    let got = got.unwrap_or_else(|e| panic!("{text}: {e}"));
                    assert_eq!((got.host.as_str(), got.port), (host, port), "{text}");
                }
                None => assert!(got.is_err(), "{text}: {got:?}"),
            }
        }
    }
}

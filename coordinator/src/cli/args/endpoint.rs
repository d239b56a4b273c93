//! Arguments of `endpoint`.

use super::{ChangeArgs, ClusterArgs, DryRunArgs, OutputArgs};
use crate::cli::text::units::parse_duration;
use crate::spec::address;
use clap::{Args, Subcommand};
use quorate_proto::v1::Endpoint;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

/// The default ports of kube-apiserver and etcd.
const DEFAULT_PORTS: [u16; 2] = [6443, 2379];

#[derive(Debug, Subcommand)]
pub enum EndpointCommand {
    /// Show the endpoint, its references and any rotation in progress
    ///
    /// A reference is a file or object that contains the endpoint address. Exits with
    /// 3 if a reference has drifted or is unknown, or a certificate lacks a SAN.
    #[command(verbatim_doc_comment)]
    Show(EndpointShowArgs),
    /// Move a cluster to a new endpoint while it keeps serving
    ///
    /// Adds the new address to the certificates and switches all references to it. The
    /// old address is dropped after the soak period. See quorate-endpoint(7).
    ///
    /// Examples:
    ///   # Preview the move to an external load balancer
    ///   quorate endpoint rotate api.example.com:6443 --external --dry-run
    #[command(verbatim_doc_comment)]
    Rotate(RotateArgs),
    /// Roll back a rotation; possible until the old address is dropped
    Rollback(EndpointChangeArgs),
    /// Drop the old address without waiting for the soak period to end
    Drop(DropArgs),
    /// Update references that have drifted from the endpoint
    Repair(EndpointChangeArgs),
}

#[derive(Debug, Args)]
pub struct EndpointShowArgs {
    /// Cluster name; optional if there is only one
    #[arg(value_name = "CLUSTER", conflicts_with = "cluster")]
    pub name: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct RotateArgs {
    /// New endpoint; the port defaults to the current one
    #[arg(value_name = "HOST[:PORT]", value_parser = parse_address)]
    pub to: Endpoint,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// The new address is not served by a managed load balancer
    #[arg(long)]
    pub external: bool,
    /// How long the old address must be unused before it is dropped; 0 drops it immediately
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_soak)]
    pub soak: Duration,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct EndpointChangeArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Args)]
pub struct DropArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// Do not wait for unreachable nodes; they are updated when they reconnect
    #[arg(long)]
    pub without_absent: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Port 0 in the result keeps the current port.
fn parse_address(text: &str) -> Result<Endpoint, String> {
    let text = address::without_url(text)?;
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
    let endpoint = address::parse_endpoint(text, 0)?;
    match endpoint.host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() || ip.is_multicast() => Err(format!(
            "{ip} is not a unicast address; use the address of a load balancer or a control plane"
        )),
        Ok(_) | Err(_) => Ok(endpoint),
    }
}

/// `fd00::1:6443` is a valid IPv6 address, but the user most likely meant a port.
fn ambiguous_port(text: &str) -> Option<u16> {
    text.parse::<Ipv6Addr>().ok()?;
    let port = text.rsplit(':').next()?.parse().ok()?;
    DEFAULT_PORTS.contains(&port).then_some(port)
}

fn parse_soak(text: &str) -> Result<Duration, String> {
    match text {
        "0" | "0s" => Ok(Duration::ZERO),
        _ => parse_duration(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses() {
        for (text, host, port) in [
            ("10.0.0.20", "10.0.0.20", 0),
            ("10.0.0.20:7443", "10.0.0.20", 7443),
            ("fd00::2", "fd00::2", 0),
            ("[fd00::2]", "fd00::2", 0),
            ("[fd00::2]:6443", "fd00::2", 6443),
            ("[fd00::2:6443]", "fd00::2:6443", 0),
            ("API.example:6443", "api.example", 6443),
            ("https://api.example:6443/", "api.example", 6443),
        ] {
            let got = parse_address(text).unwrap();
            assert_eq!((got.host.as_str(), got.port), (host, port), "{text}");
        }
    }

    #[test]
    fn explains_invalid_addresses() {
        for (text, message) in [
            (
                "https://api.example:6443/healthz",
                "cannot have a path; write api.example:6443",
            ),
            ("fd00::2:6443", "write [fd00::2]:6443"),
            ("0.0.0.0", "not a unicast address"),
            ("[ff02::1]:6443", "not a unicast address"),
            ("[fd00::2", "']' is missing"),
            ("[fd00::2]6443", "expected ':PORT'"),
            ("10.0.0.20:0", "'0' is not a port (1 to 65535)"),
            ("10.0.0.20:http", "'http' is not a port"),
            ("10.0.0.300", "neither an IP address nor a DNS name"),
            ("fe80::1%eth0", "one network interface"),
            ("api_1.example", "neither an IP address nor a DNS name"),
            ("", "neither an IP address nor a DNS name"),
        ] {
            let error = parse_address(text).unwrap_err();
            assert!(error.contains(message), "{text}: {error}");
        }
    }

    #[test]
    fn soak_can_be_zero() {
        for (text, want) in [("0", 0), ("0s", 0), ("5m", 300)] {
            assert_eq!(parse_soak(text).unwrap().as_secs(), want);
        }
        assert!(parse_soak("0m").is_err() && parse_soak("").is_err());
    }
}

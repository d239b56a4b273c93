//! Arguments of `endpoint`.

use super::{ChangeArgs, ClusterArgs, ClusterChoice, DryRunArgs, OutputArgs};
use clap::{Args, Subcommand};
use quorate_proto::v1::Endpoint;
use quorate_spec::address::parse_new_endpoint;
use quorate_text::units::parse_duration_or_zero;
use std::time::Duration;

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
    #[command(flatten)]
    pub cluster: ClusterChoice,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct RotateArgs {
    /// New endpoint; the port defaults to the current one
    #[arg(value_name = "HOST[:PORT]", value_parser = parse_new_endpoint)]
    pub to: Endpoint,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// The new address is not served by a managed load balancer
    #[arg(long)]
    pub external: bool,
    /// How long the old address must be unused before it is dropped; 0 drops it immediately
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration_or_zero)]
    pub soak: Duration,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct EndpointChangeArgs {
    #[command(flatten)]
    pub cluster: ClusterChoice,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Args)]
pub struct DropArgs {
    #[command(flatten)]
    pub cluster: ClusterChoice,
    /// Do not wait for unreachable nodes; they are updated when they reconnect
    #[arg(long)]
    pub without_absent: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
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
            let got = parse_new_endpoint(text).unwrap();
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
            let error = parse_new_endpoint(text).unwrap_err();
            assert!(error.contains(message), "{text}: {error}");
        }
    }

    #[test]
    fn soak_can_be_zero() {
        for (text, want) in [("0", 0), ("0s", 0), ("5m", 300)] {
            assert_eq!(parse_duration_or_zero(text).unwrap().as_secs(), want);
        }
        assert!(parse_duration_or_zero("0m").is_err() && parse_duration_or_zero("").is_err());
    }
}

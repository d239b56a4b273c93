//! Builds and prints a [`Problem`]: what failed, where, the likely cause and the next step.

use crate::v1::{Class, Code, Problem};
use std::fmt;

/// What a finding has in place of the log of a chart's pod.
pub const LOG_WITHHELD: &str =
    "its log is not quoted here, because it may have the chart's secret values";
/// The prefix of a progress line that is shown even without `--verbose`.
pub const WARNING: &str = "warning: ";

impl Problem {
    /// Whether an order that failed with this problem would fail the same way if it were run again.
    pub fn is_permanent(&self) -> bool {
        [
            Code::CrashLoop,
            Code::PodCannotStart,
            Code::ManifestsRefused,
            Code::JobRunning,
            Code::TraefikExists,
            Code::DnsUnavailable,
            Code::UpdateRefused,
            Code::UpdateRolledBack,
            Code::UpdateFailed,
        ]
        .iter()
        .any(|code| self.code == *code)
    }

    pub fn class(&self) -> Option<Class> {
        self.code.split('-').next()?.parse().ok()
    }

    /// Several load balancers hold the virtual IP.
    pub fn split_virtual_ip(address: &str, holders: &[String]) -> Self {
        let what = format!(
            "{} hold the virtual IP {address} at the same time",
            holders.join(" and ")
        );
        Problem::new(Code::VirtualIpSplit, what)
            .because("they do not receive each other's VRRP packets, so the network does not carry the virtual IP correctly")
            .next("allow IP protocol 112 between the load balancers in firewalls and security groups")
    }

    pub fn etcd_full(bytes: u64, quota: u64) -> Self {
        let what = format!("etcd's data takes {} of {} MiB", bytes >> 20, quota >> 20);
        Problem::new(Code::EtcdFull, what)
            .because("a client stores more than the quota allows, and defragmenting frees too little")
            .next("delete objects or keys, then run quorate repair; with kubeadm, you can also apply a larger quota-backend-bytes in etcd.local.extraArgs")
    }

    pub fn unheld_virtual_ip(address: &str) -> Self {
        Problem::new(
            Code::VirtualIpUnheld,
            format!("no load balancer holds the virtual IP {address}"),
        )
        .because("keepalived does not run, or HAProxy does not answer on its statistics port")
        .next("quorate logs NODE keepalived")
    }

    pub fn new(code: Code, what: impl Into<String>) -> Self {
        Problem::unlisted(code.as_ref(), what)
    }

    pub fn internal(error: impl ToString) -> Self {
        Problem::new(Code::Internal, error.to_string())
    }

    /// A problem whose code may be missing from [`Code`], because it comes from another release.
    pub fn unlisted(code: &str, what: impl Into<String>) -> Self {
        Problem {
            code: code.to_owned(),
            what: what.into(),
            ..Problem::default()
        }
    }

    pub fn at(mut self, location: impl Into<String>) -> Self {
        self.r#where = location.into();
        self
    }

    pub fn because(mut self, cause: impl Into<String>) -> Self {
        self.cause = cause.into();
        self
    }

    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = next.into();
        self
    }

    /// Puts the node's name into advice such as `quorate logs NODE kubelet`, so that the command can be pasted.
    pub fn insert_node_name(&mut self, node: &str) {
        let named = format!("quorate logs {node}");
        self.next = self.next.replace("quorate logs NODE", &named);
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.what)?;
        if !self.r#where.is_empty() {
            write!(f, " ({})", self.r#where)?;
        }
        if !self.cause.is_empty() {
            write!(f, "\n  cause: {}", self.cause)?;
        }
        if !self.next.is_empty() {
            write!(f, "\n  next:  {}", self.next)?;
        }
        Ok(())
    }
}

impl std::error::Error for Problem {}

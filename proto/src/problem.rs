//! Builds and prints a [`Problem`]: what failed, where, the likely cause and the next step.

use crate::v1::Problem;
use std::fmt;

/// The code for a container or a service that exits each time it is started.
pub const CRASH_LOOP: &str = "crash-loop";
/// The code for a pod whose containers cannot be started: an image cannot be pulled, or a volume cannot be mounted.
pub const POD_CANNOT_START: &str = "pod-cannot-start";
/// The code for an add-on manifest that the API server rejects as invalid.
pub const MANIFESTS_REFUSED: &str = "manifests-refused";
/// The code for a cluster DNS that does not resolve Services.
pub const DNS_UNAVAILABLE: &str = "dns-unavailable";
/// The code for an update whose checks found a fatal problem before anything changed.
pub const UPDATE_REFUSED: &str = "update-refused";
/// The name of the finding about pods that a drain would lose for good.
pub const UNMANAGED_PODS: &str = "UnmanagedPods";
/// The name of the finding about budgets that hold up a drain.
pub const DISRUPTION_BUDGETS: &str = "DisruptionBudgets";
/// The code for an update that failed, after which the node runs as it did before.
pub const UPDATE_ROLLED_BACK: &str = "update-rolled-back";
/// The code for an update that failed, and could not be undone.
pub const UPDATE_FAILED: &str = "update-failed";
/// The code for an order that was ended by `CancelOrder`.
pub const ORDER_CANCELLED: &str = "order-cancelled";
/// The text of the DNS or kube-proxy finding if the cluster does not have that component.
pub const NOT_INSTALLED: &str = "not installed";
/// The prefix of a progress line that is shown even without `--verbose`.
pub const WARNING: &str = "warning: ";

impl Problem {
    /// Whether an order that failed with this problem would fail the same way if it were run again.
    pub fn is_permanent(&self) -> bool {
        [
            CRASH_LOOP,
            POD_CANNOT_START,
            MANIFESTS_REFUSED,
            DNS_UNAVAILABLE,
            UPDATE_REFUSED,
            UPDATE_ROLLED_BACK,
            UPDATE_FAILED,
        ]
        .contains(&self.code.as_str())
    }

    /// Several load balancers hold the virtual IP.
    pub fn split_virtual_ip(address: &str, holders: &[String]) -> Self {
        let what = format!(
            "{} hold the virtual IP {address} at the same time",
            holders.join(" and ")
        );
        Problem::new("virtual-ip-split", what)
            .because("they do not receive each other's VRRP packets, so the network does not carry the virtual IP correctly")
            .next("allow IP protocol 112 between the load balancers in firewalls and security groups")
    }

    pub fn unheld_virtual_ip(address: &str) -> Self {
        Problem::new(
            "virtual-ip-unheld",
            format!("no load balancer holds the virtual IP {address}"),
        )
        .because("keepalived does not run, or HAProxy does not answer on its statistics port")
        .next("quorate logs NODE keepalived")
    }

    pub fn new(code: &str, what: impl Into<String>) -> Self {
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

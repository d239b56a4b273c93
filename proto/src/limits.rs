//! Limits and intervals of the wire protocol, shared by both sides.

/// The number of the protocol between coordinator and agent. Raise it in a release that changes an order, a result or a report. An agent
/// with another number gets only what is [frozen](crate::frozen).
pub const PROTOCOL: u32 = 14;

/// How many of the pods that a node has frozen are named in its report.
pub const FENCED_PODS_NAMED: usize = 5;

/// The agent's Debian package. An agent reports the version that it was started from under this name.
pub const AGENT_PACKAGE: &str = "quorate-agent";
/// The largest message in a session or an operator's call. A cluster file with its add-on manifests must fit.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// The upper bits of an epoch hold the time of the coordinator's last restore from a backup, or 0. The lower bits increase with each start.
/// A coordinator that was restored later therefore always has the higher epoch, however often the old one restarts.
pub const EPOCH_RESTORE_SHIFT: u32 = 32;
/// The largest enrollment message, which holds a token and one certificate signing request.
pub const MAX_ENROLL_BYTES: usize = 16 * 1024;
/// The size of an artifact chunk. It is large enough to saturate a link and small enough to share a connection with orders.
pub const ARTIFACT_CHUNK_BYTES: usize = 256 * 1024;
/// The interval between an agent's heartbeats.
pub const HEARTBEAT_SECONDS: u32 = 15;
/// An agent counts as lost after three missed heartbeats.
pub const LOST_AFTER_SECONDS: u64 = 45;
/// The report interval of an idle agent.
pub const IDLE_REPORT_MS: u32 = 15_000;
/// The report interval of idle control planes, etcd members and load balancers. It bounds the time to detect a failure or drift.
pub const WATCHED_IDLE_REPORT_MS: u32 = 5_000;
/// The report interval during an operation on the cluster. Decisions wait for reports, so this limits the speed of a join.
pub const ACTIVE_REPORT_MS: u32 = 500;
/// With HTTP/2 keep-alive, a silent partition is detected after the interval plus the timeout.
pub const KEEPALIVE_INTERVAL_SECONDS: u64 = 20;
pub const KEEPALIVE_TIMEOUT_SECONDS: u64 = 10;
/// The most progress lines that may wait for a slow link. Older lines are dropped.
pub const PROGRESS_QUEUE: usize = 256;
/// The interval in which a running order reports its activity.
pub const ACTIVITY_INTERVAL_MS: u64 = 1_000;
/// The most lines that can be requested from the end of a log.
pub const LOG_LINES: u32 = 5_000;
/// Logs that are read or followed at the same time. Each reader holds a page of up to 1 MiB.
pub const LOG_READERS: usize = 16;

/// The bytes of a node's disk that pushed images leave free. By default, the kubelet evicts pods when less than 15% is.
pub fn eviction_reserve(used: u64, free: u64) -> u64 {
    used.saturating_add(free) / 5
}

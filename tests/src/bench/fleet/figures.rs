//! The measurements, and their targets on two cores.

/// One line of the table.
#[derive(Debug)]
pub struct Figure {
    /// The figure's name in the JSON file.
    pub key: &'static str,
    pub what: &'static str,
    pub unit: &'static str,
    pub targets: &'static [Target],
}

/// A target. For latencies it applies to the 99th percentile.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    AtMost(f64),
    AtLeast(f64),
    OfEtcd(f64),
    OfNats(f64),
}

macro_rules! figures {
    ($($name:ident: $key:literal, $what:literal, $unit:literal, [$($target:expr),*];)*) => {
        $(pub const $name: Figure = Figure {
            key: $key,
            what: $what,
            unit: $unit,
            targets: &[$($target),*],
        };)*
    };
}

use Target::{AtLeast, AtMost, OfEtcd, OfNats};

figures! {
    RAW_SYNCS: "raw_syncs", "appends with fdatasync", "/s", [];
    COMMITS: "commits", "durable commits, sequential", "/s", [];
    COMMIT_SHARE: "commits_of_raw", "relative to appends with fdatasync", "x", [AtLeast(0.9)];
    SLOW_COMMIT_SHARE: "slow_commits_of_raw", "the same with 5 ms syncs", "x", [];
    GROUP_COMMITS: "group_commits", "durable commits, 64 callers", "/s", [];
    SLOW_GROUP_SHARE: "slow_group_commits_of_raw", "relative to appends, with 5 ms syncs", "x", [AtLeast(10.0)];
    CERTIFICATES: "certificates", "certificates signed, one core", "/s", [];

    ENROLMENTS: "enrolments", "durable enrollments, from dial to certificate", "/s", [AtLeast(1000.0)];
    ENROLLMENT_CPU: "enrolment_cpu", "CPU per enrollment", "ms", [];
    MEMORY: "memory", "resident for 1,000 sessions", "MiB", [AtMost(35.0), OfEtcd(0.35), OfNats(0.85)];
    JOIN_CPU: "join_cpu", "CPU to join a worker", "ms", [AtMost(4.0)];
    JOIN_GROWTH: "join_growth", "CPU per join, relative to the smallest cluster", "x", [AtMost(1.5)];
    JOIN_WALL: "join_wall", "all workers joined, orders take no time", "s", [];
    LARGE_STATUS: "large_status", "the status of that cluster, all pages", "ms", [AtMost(1000.0)];
    LARGE_CHECK: "large_check", "all its nodes checked", "ms", [];

    ORDER: "order", "one order, durable, idle", "ms", [AtMost(2.0)];
    ORDER_LOADED: "order_loaded", "the same with 1,000 extra heartbeats/s", "ms", [AtMost(10.0)];
    HEARTBEATS: "heartbeats", "CPU of these heartbeats", "% of a core", [AtMost(5.0)];
    REST: "rest", "idle CPU, with reports and heartbeats", "% of a core", [];
    STATUS: "status", "status calls", "/s", [AtLeast(15000.0)];
    STATUS_TIME: "status_time", "a status call meanwhile", "ms", [AtMost(5.0)];
    LIST: "list", "all nodes listed", "ms", [];

    SLOW: "slow_clients", "8,000 half-open handshakes: the last is closed", "s", [AtMost(10.0)];
    SLOW_ORDER: "slow_clients_order", "one order meanwhile", "ms", [];
    SLOW_SHARE: "slow_clients_share", "its p99, relative to no slow clients", "x", [AtMost(2.0)];

    STORM: "storm", "killed and restarted: all reconnected", "s", [AtMost(8.0)];
    STORM_CPU: "storm_cpu", "CPU per reconnect", "ms", [AtMost(0.8)];
    STORM_ORDER: "storm_order", "one order meanwhile", "ms", [AtMost(10.0)];
    // Users wait for a second, which is the Kubernetes API's objective. Self-fencing nodes react to a missing reply
    // after three.
    STORM_COMMAND: "storm_command", "the command line meanwhile", "ms", [AtMost(1000.0)];
    STORM_HEARTBEAT: "storm_heartbeat", "a heartbeat's round trip meanwhile", "ms", [AtMost(1000.0)];

    BROADCAST: "broadcast", "one durable order each: all delivered", "s", [AtMost(0.5), OfEtcd(0.25), OfNats(1.2)];
    BROADCAST_TAKEN: "broadcast_taken", "the same, from when the file was accepted", "s", [];
    FAN_OUT: "fan_out", "one shared update: all delivered", "s", [];

    CLUSTERS: "clusters", "ten-node clusters formed in 30 s", "clusters", [];
    // A tenth of two cores.
    CLUSTERS_REST: "clusters_rest", "idle CPU of these clusters", "% of a core", [AtMost(20.0)];
    CLUSTERS_MEMORY: "clusters_memory", "resident for 1,000 agents in them", "MiB", [AtMost(35.0)];
    CLUSTERS_ORDER: "clusters_order", "one order, each to another cluster", "ms", [AtMost(2.0)];
    CLUSTERS_ONE: "clusters_one", "the status of one", "ms", [AtMost(5.0)];
    CLUSTERS_ALL: "clusters_all", "the status of all", "ms", [AtMost(1000.0)];
}

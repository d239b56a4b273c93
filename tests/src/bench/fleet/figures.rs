//! The measurements of the fleet benchmark.

/// One line of the table.
#[derive(Debug)]
pub struct Figure {
    /// The figure's name in the JSON file.
    pub key: &'static str,
    pub what: &'static str,
    pub unit: &'static str,
}

macro_rules! figures {
    ($($name:ident: $key:literal, $what:literal, $unit:literal;)*) => {
        $(pub const $name: Figure = Figure {
            key: $key,
            what: $what,
            unit: $unit,
        };)*
    };
}

figures! {
    RAW_SYNCS: "raw_syncs", "appends with fdatasync", "/s";
    COMMITS: "commits", "durable commits, sequential", "/s";
    COMMIT_SHARE: "commits_of_raw", "relative to appends with fdatasync", "x";
    SLOW_COMMIT_SHARE: "slow_commits_of_raw", "the same with 5 ms syncs", "x";
    GROUP_COMMITS: "group_commits", "durable commits, 64 callers", "/s";
    SLOW_GROUP_SHARE: "slow_group_commits_of_raw", "relative to appends, with 5 ms syncs", "x";
    CERTIFICATES: "certificates", "certificates signed, one core", "/s";

    ENROLMENTS: "enrolments", "durable enrollments, from dial to certificate", "/s";
    ENROLLMENT_CPU: "enrolment_cpu", "CPU per enrollment", "ms";
    MEMORY: "memory", "resident for 1,000 sessions", "MiB";
    JOIN_CPU: "join_cpu", "CPU to join a worker", "ms";
    JOIN_GROWTH: "join_growth", "CPU per join, relative to the smallest cluster", "x";
    JOIN_WALL: "join_wall", "all workers joined, orders take no time", "s";
    LARGE_STATUS: "large_status", "the status of that cluster, all pages", "ms";
    LARGE_CHECK: "large_check", "all its nodes checked", "ms";

    ORDER: "order", "one order, durable, idle", "ms";
    ORDER_LOADED: "order_loaded", "the same with 1,000 extra heartbeats/s", "ms";
    HEARTBEATS: "heartbeats", "CPU of these heartbeats", "% of a core";
    REST: "rest", "idle CPU, with reports and heartbeats", "% of a core";
    STATUS: "status", "status calls", "/s";
    STATUS_TIME: "status_time", "a status call meanwhile", "ms";
    LIST: "list", "all nodes listed", "ms";

    SLOW: "slow_clients", "8,000 half-open handshakes: the last is closed", "s";
    SLOW_ORDER: "slow_clients_order", "one order meanwhile", "ms";
    SLOW_SHARE: "slow_clients_share", "its p99, relative to no slow clients", "x";

    STORM: "storm", "killed and restarted: all reconnected", "s";
    STORM_CPU: "storm_cpu", "CPU per reconnect", "ms";
    STORM_ORDER: "storm_order", "one order meanwhile", "ms";
    STORM_COMMAND: "storm_command", "the command line meanwhile", "ms";
    STORM_HEARTBEAT: "storm_heartbeat", "a heartbeat's round trip meanwhile", "ms";

    BROADCAST: "broadcast", "one durable order each: all delivered", "s";
    BROADCAST_TAKEN: "broadcast_taken", "the same, from when the file was accepted", "s";
    FAN_OUT: "fan_out", "one shared update: all delivered", "s";

    CLUSTERS: "clusters", "ten-node clusters formed in 30 s", "clusters";
    CLUSTERS_REST: "clusters_rest", "idle CPU of these clusters", "% of a core";
    CLUSTERS_MEMORY: "clusters_memory", "resident for 1,000 agents in them", "MiB";
    CLUSTERS_ORDER: "clusters_order", "one order, each to another cluster", "ms";
    CLUSTERS_ONE: "clusters_one", "the status of one", "ms";
    CLUSTERS_ALL: "clusters_all", "the status of all", "ms";
}

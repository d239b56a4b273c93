//! Arguments of `drill`.

use super::{ChangeArgs, ClusterArgs, Format};
use clap::{Args, Subcommand};
use quorate_text::units::parse_duration;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Simulate the crash of a control plane or an etcd member
    ///
    /// See quorate-drill(7).
    ///
    /// Examples:
    ///   # Take the control plane of the etcd leader down for one minute
    ///   quorate drill control-plane --for 1m
    #[command(verbatim_doc_comment)]
    ControlPlane {
        /// Node name [default: the etcd leader, whose failure has the most impact]
        node: Option<String>,
        #[command(flatten)]
        down: DownArgs,
    },
    /// Simulate the crash of a managed load balancer
    LoadBalancer {
        /// Node name [default: the holder of the virtual IP, or the first load balancer]
        node: Option<String>,
        #[command(flatten)]
        down: DownArgs,
    },
    /// Simulate the crash of a node, including its pods
    Node {
        /// Node name
        node: String,
        #[command(flatten)]
        down: DownArgs,
    },
    /// Cut a node off from the network by silently dropping its packets
    Network {
        /// Node name
        node: String,
        #[command(flatten)]
        down: DownArgs,
    },
    /// Cut off the node of a pod that writes to a new volume, and time until it writes elsewhere
    ///
    /// See quorate-stateful(7).
    Volume {
        /// Worker to cut off [default: one that has no other role]
        node: Option<String>,
        /// Storage class of the volume [default: the cluster's default]
        #[arg(long, value_name = "CLASS")]
        storage_class: Option<String>,
        /// How long the node is cut off, up to 2m
        #[arg(long = "for", value_name = "TIME", default_value = "90s", value_parser = parse_duration)]
        time: Duration,
        #[command(flatten)]
        drill: DrillArgs,
    },
    /// Evict a pod and wait until its replacement is ready with the same volumes
    Pod {
        /// Pod to evict
        #[arg(value_name = "NAMESPACE/POD")]
        pod: String,
        #[command(flatten)]
        drill: DrillArgs,
    },
}

#[derive(Debug, Args)]
pub struct DownArgs {
    /// Duration of the outage, from 5s to 2m
    #[arg(long = "for", value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub time: Duration,
    #[command(flatten)]
    pub drill: DrillArgs,
}

/// Flags of every drill.
#[derive(Debug, Args)]
pub struct DrillArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// Run the drill even if it causes downtime for clients
    #[arg(long)]
    pub accept_downtime: bool,
    /// Print the plan without changing anything
    #[arg(long, conflicts_with_all = ["yes", "no_wait", "timeout"])]
    pub dry_run: bool,
    /// Output format of the results or of --dry-run
    #[arg(
        short,
        long,
        value_enum,
        default_value_t,
        value_name = "FORMAT",
        conflicts_with = "no_wait"
    )]
    pub output: Format,
    #[command(flatten)]
    pub change: ChangeArgs,
}

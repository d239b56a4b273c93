//! Arguments of `cluster`, `status` and `check`.

use super::{DryRunArgs, OutputArgs};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Shut down a cluster gracefully
    ///
    /// Takes an etcd snapshot, then stops the workers, the load balancers and the
    /// control planes, one control plane at a time. The cluster stays stopped across
    /// reboots until you start it. See quorate-cluster(7).
    #[command(verbatim_doc_comment)]
    Stop(StopArgs),
    /// Start a stopped cluster; its machines can boot in any order
    Start(StartArgs),
    /// Stop managing a cluster, so that its name and nodes can be reused
    Forget(ForgetArgs),
}

#[derive(Debug, Args)]
pub struct ForgetArgs {
    /// Cluster name
    pub cluster: String,
    /// Reset the nodes first, which deletes all cluster data on them
    #[arg(long)]
    pub reset: bool,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StopArgs {
    /// Cluster name
    pub cluster: String,
    /// Skip the etcd snapshot
    #[arg(long)]
    pub no_snapshot: bool,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StartArgs {
    /// Cluster name
    pub cluster: String,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Cluster name [default: all clusters]
    pub cluster: Option<String>,
    /// Watch for changes; with -o json, print the full state and then one object per change
    #[arg(short, long)]
    pub watch: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Cluster name [default: all clusters]
    pub cluster: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

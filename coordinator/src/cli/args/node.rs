//! What `quorate node` takes.

use super::{ChangeArgs, Format, OutputArgs};
use clap::{Args, Subcommand, ValueEnum};
use std::net::IpAddr;

#[derive(Debug, Args)]
pub struct NodesArgs {
    /// Only nodes of this name; * stands for any characters
    pub name: Option<String>,
    /// Only nodes of this cluster
    #[arg(long, value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// Only nodes that are this in their cluster
    #[arg(long, value_enum)]
    pub role: Option<NodeRole>,
    /// Only nodes whose agent is in this state
    #[arg(long, value_enum)]
    pub state: Option<NodeState>,
    #[command(flatten)]
    pub limit: LimitArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Of lists that grow with the number of nodes.
#[derive(Clone, Copy, Debug, Args)]
pub struct LimitArgs {
    /// At most so many [default: all; a long table on a terminal may leave out what needs no care]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NodeRole {
    /// A control plane or an etcd member; also written control-plane
    #[value(alias = "control-plane")]
    Member,
    Worker,
    LoadBalancer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NodeState {
    Connected,
    /// Enrolled, and without a session
    Lost,
    Revoked,
}

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Take a node out of its cluster: load balancers, pods, etcd, the machine itself, its certificate
    Remove(RemoveArgs),
    /// Let another machine take a node's place, or the same one after it was reinstalled
    Replace(ReplaceArgs),
    /// Shut a node's agent out for good. Its cluster membership stays as it is.
    Revoke {
        /// The node
        name: String,
        /// Do not ask for the name
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// The node that goes
    pub name: String,
    #[command(flatten)]
    pub leaving: LeavingArgs,
}

#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// The node that goes
    pub old: String,
    /// The node that takes its roles and its place [default: a machine of the same name, which enrols anew]
    pub new: Option<String>,
    /// Address of the new node [default: the one that its agent reports]
    #[arg(long, value_name = "IP", requires = "new")]
    pub address: Option<IpAddr>,
    #[command(flatten)]
    pub leaving: LeavingArgs,
}

/// Of every way to take a node out.
#[derive(Debug, Args)]
pub struct LeavingArgs {
    /// The machine is gone for good: do not wait for what only it could do. Refused while it is alive.
    #[arg(long)]
    pub dead: bool,
    /// Let it go whatever storage says (`storage` of the cluster file): what only this node holds is lost
    #[arg(long)]
    pub without_storage_check: bool,
    /// Only show what would be done
    #[arg(long, conflicts_with_all = ["yes", "no_wait", "timeout"])]
    pub dry_run: bool,
    /// Output format of --dry-run
    #[arg(short, long, value_enum, value_name = "FORMAT", requires = "dry_run")]
    pub output: Option<Format>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

//! Arguments of `repair`.

use super::{ClusterArgs, DryRunArgs};
use clap::Args;

#[derive(Debug, Args)]
pub struct RepairArgs {
    /// Checks whose findings to repair, as `quorate check` names them [default: all that fail]
    #[arg(value_name = "CHECK")]
    pub checks: Vec<String>,
    /// Repair only this node; repeat for several
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub node: Vec<String>,
    /// Rebuild this node's etcd member from the others, whatever the checks find
    #[arg(long, value_name = "NODE", conflicts_with_all = ["checks", "node"])]
    pub rebuild_member: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

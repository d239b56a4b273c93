//! The flags of `quorate uninstall`.

use clap::Args;

#[derive(Clone, Copy, Debug, Args)]
pub struct UninstallArgs {
    /// Print the plan without changing anything
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Leave the volumes and the etcd snapshots on the machines' disks
    #[arg(long, conflicts_with = "delete_data")]
    pub keep_data: bool,
    /// Delete the volumes and the etcd snapshots from the machines' disks
    #[arg(long)]
    pub delete_data: bool,
    /// Skip the prompts; the data stays unless you add --delete-data
    #[arg(long)]
    pub yes: bool,
}

//! Arguments of `init`, `serve`, `backup` and `restore`.

use super::SourceArgs;
use clap::Args;
use std::path::PathBuf;

/// The configuration directory that the systemd unit reads.
pub const CONFIG_DIR: &str = "/etc/quorate";

const CONFIG_FILE: &str = "/etc/quorate/coordinator.yaml";

#[derive(Debug, Args)]
pub struct InitArgs {
    /// Address at which agents and users reach the coordinator; repeat for up to four, preferred first
    #[arg(long, value_name = "HOST:PORT", required = true)]
    pub advertise: Vec<String>,
    #[command(flatten)]
    pub setup: SetupArgs,
}

/// Flags shared by `init` and `restore`.
#[derive(Debug, Args)]
pub struct SetupArgs {
    /// State directory
    #[arg(long, value_name = "DIR", default_value = "/var/lib/quorate")]
    pub state_dir: PathBuf,
    /// Configuration directory
    #[arg(long, value_name = "DIR", default_value = CONFIG_DIR)]
    pub config_dir: PathBuf,
    /// Do not enable or start the service
    #[arg(long)]
    pub no_start: bool,
}

#[derive(Debug, Args)]
pub struct ServeArgs {
    /// Configuration file; see quorate-coordinator-file(5)
    #[arg(
        long,
        value_name = "FILE",
        default_value = CONFIG_FILE
    )]
    pub config: PathBuf,
}

#[derive(Debug, Args)]
pub struct BackupArgs {
    /// Backup file to write; it contains the CA private key, so store it securely
    pub file: PathBuf,
    /// Overwrite the file if it exists
    #[arg(long)]
    pub force: bool,
    /// Read the state of a stopped coordinator from the local disk
    #[arg(long)]
    pub offline: bool,
    /// Configuration file of the stopped coordinator
    #[arg(
        long,
        value_name = "FILE",
        requires = "offline",
        default_value = CONFIG_FILE
    )]
    pub config: PathBuf,
}

#[derive(Debug, Args)]
pub struct SupportBundleArgs {
    /// Only this cluster [default: all clusters, and the machines that are in none]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Only these nodes' logs and files [default: up to 100 nodes]
    #[arg(long = "node", value_name = "NAME", value_delimiter = ',')]
    pub nodes: Vec<String>,
    /// Archive to write [default: support-bundle-TIME.tar.gz]
    #[arg(short, long)]
    pub file: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file written by `quorate backup`
    #[arg(required_unless_present = "from", conflicts_with = "from")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub source: SourceArgs,
    /// ID of the backup at the location [default: the newest]
    #[arg(long, value_name = "ID", requires = "from")]
    pub backup: Option<String>,
    /// New address at which agents and users reach the coordinator; repeat for up to four [default: the addresses in
    /// the backup]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Vec<String>,
    /// Move existing coordinator state aside; nothing is deleted
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub setup: SetupArgs,
}

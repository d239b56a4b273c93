//! Arguments of `init`, `serve`, `backup`, `restore` and `coordinator`.

use super::{ClusterFilter, IntentArgs, OutputArgs, SourceArgs};
use clap::{Args, Subcommand};
use quorate_text::units::parse_duration;
use std::path::PathBuf;
use std::time::Duration;

pub use quorate_setup::init::CONFIG_DIR;

pub const STATE_DIR: &str = "/var/lib/quorate";
pub const CONFIG_FILE: &str = "/etc/quorate/coordinator.yaml";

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
    #[arg(long, value_name = "DIR", default_value = STATE_DIR)]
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
    #[command(flatten)]
    pub cluster: ClusterFilter,
    /// Only these nodes' logs and files [default: up to 100 nodes]
    #[arg(long = "node", value_name = "NAME", value_delimiter = ',')]
    pub nodes: Vec<String>,
    /// Archive to write [default: support-bundle-TIME.tar.gz]
    #[arg(short, long, visible_alias = "write")]
    pub file: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file written by `quorate coordinator backup`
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

#[derive(Debug, Subcommand)]
pub enum CoordinatorCommand {
    /// Make enrolled machines standby coordinators
    ///
    /// The coordinator's own machine must be enrolled too. See quorate-coordinators(7).
    ///
    /// Examples:
    ///   # Have three coordinators, if the first runs on cp1
    ///   quorate coordinator add cp2 cp3
    #[command(verbatim_doc_comment)]
    Add {
        #[command(flatten)]
        change: CoordinatorChangeArgs,
        #[command(flatten)]
        etcd: ExternalEtcdArgs,
    },
    /// List the coordinators; exits with 3 if one is lost or changing
    List(OutputArgs),
    /// Remove coordinators; the last one that remains keeps the state on its own disk
    Remove(CoordinatorChangeArgs),
    /// Back up the coordinator to a file
    ///
    /// The backup contains the state, the configuration and the unencrypted CA
    /// private key. It does not contain artifacts or etcd snapshots. For backups
    /// that do, see `quorate backups --help`.
    ///
    /// Examples:
    ///   quorate coordinator backup coordinator.backup
    #[command(verbatim_doc_comment)]
    Backup(BackupArgs),
    /// Restore a coordinator from a backup on this machine
    ///
    /// Examples:
    ///   # Restore under a new address
    ///   sudo quorate coordinator restore coordinator.backup --advertise 10.0.0.6:7443
    ///
    ///   # Restore the newest backup in a bucket, with the artifacts
    ///   sudo --preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY,AWS_SESSION_TOKEN \
    ///     --preserve-env=AWS_ENDPOINT_URL,AWS_ENDPOINT_URL_S3 \
    ///     --preserve-env=AWS_REGION,AWS_DEFAULT_REGION,AWS_CA_BUNDLE \
    ///     quorate coordinator restore --from s3://backups/site-a --identity key.txt
    #[command(verbatim_doc_comment)]
    Restore(RestoreArgs),
    /// Make this machine the only coordinator, after most of them were lost for good
    ///
    /// Run it as root on one survivor. Running operations are abandoned.
    #[command(verbatim_doc_comment)]
    Recover {
        /// Skip the confirmation prompt
        #[arg(long)]
        yes: bool,
    },
    /// Replace the coordinator's own CA, without enrolling any agent again
    ///
    /// It pauses once both CAs are trusted, and renews the context that it runs with. Exits with 3 while
    /// agents have yet to move. See quorate-coordinator-ca(7).
    ///
    /// Examples:
    ///   # Move the agents to a new CA, and then refuse the old one
    ///   quorate coordinator rotate-ca
    ///   quorate coordinator rotate-ca --complete
    #[command(verbatim_doc_comment)]
    RotateCa(RotateCaArgs),
    /// Upgrade quorate itself: every coordinator and every agent
    ///
    /// It stops at the first package that does not come up, and continues when you repeat it. Exits
    /// with 3 if it has left out an agent. See quorate-upgrade(7).
    ///
    /// Examples:
    ///   quorate coordinator upgrade quorate-agent.deb quorate-coordinator.deb
    #[command(verbatim_doc_comment)]
    Upgrade(UpgradeQuorateArgs),
    /// Renew root's context during a rotation of the CA (used by the agent)
    #[command(hide = true)]
    RenewContext,
    /// Set up a standby from standard input (used by the agent)
    #[command(hide = true)]
    SetUp,
    /// Remove this machine's standby (used by the agent)
    #[command(hide = true)]
    Leave,
}

#[derive(Debug, Args)]
pub struct CoordinatorChangeArgs {
    /// Names of the machines, as in `quorate node list`
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Print the plan without changing anything
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Stop waiting after this long; the change continues
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "30m")]
    pub timeout: Duration,
}

#[derive(Debug, Args)]
pub struct UpgradeQuorateArgs {
    /// The packages quorate-agent and quorate-coordinator of one version, for each architecture in use
    #[arg(required = true, value_name = "FILE")]
    pub packages: Vec<PathBuf>,
    /// Print the plan without changing anything
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct RotateCaArgs {
    #[command(flatten)]
    pub intent: IntentArgs,
    /// Complete or roll back although agents have not moved; they have to be enrolled again
    #[arg(long, requires = "IntentArgs")]
    pub force: bool,
    /// Print what has yet to move without changing anything
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Stop waiting for the connected agents after this long; they keep trying
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "5m")]
    pub timeout: Duration,
}

#[derive(Debug, Args)]
pub struct ExternalEtcdArgs {
    /// Keep the state in this etcd instead of a new one; never use the etcd of a cluster that quorate manages
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', requires_all = ["etcd_ca", "etcd_cert", "etcd_key"])]
    pub etcd: Vec<String>,
    /// CA certificate of that etcd
    #[arg(long, value_name = "FILE", requires = "etcd")]
    pub etcd_ca: Option<PathBuf>,
    /// Client certificate for that etcd
    #[arg(long, value_name = "FILE", requires = "etcd")]
    pub etcd_cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE", requires = "etcd")]
    pub etcd_key: Option<PathBuf>,
}

//! Arguments of `token`, `user`, `kubeconfig` and `audit`.

use super::{ClusterChoice, LimitArgs, OutputArgs};
use clap::{Args, Subcommand, ValueEnum};
use quorate_text::units::parse_duration;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a join token and print the command that enrolls a machine, or create a push token
    ///
    /// If the artifacts have the quorate-agent package, the command can install it too.
    ///
    /// Examples:
    ///   # Create a token that only cp1 can use, valid for 30 minutes
    ///   quorate token create --node cp1 --ttl 30m
    ///
    ///   # Print user data with which ten new machines join prod as workers
    ///   quorate token create --count 10 --cluster prod --role worker --cloud-init
    ///
    ///   # Print a password with which a pipeline pushes images and charts under apps.internal/shop
    ///   quorate token create --push apps.internal/shop --ttl 90d --save-ca ca.crt
    #[command(verbatim_doc_comment)]
    Create(CreateTokenArgs),
    /// List tokens, without their secrets
    List(TokensArgs),
    /// Revoke a token
    Revoke {
        /// Token ID, from `quorate token list`
        id: String,
    },
}

#[derive(Debug, Args)]
pub struct CreateTokenArgs {
    /// Restrict the token to this node name
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Lifetime of the token
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    pub ttl: Duration,
    /// Number of machines that can use the token
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "node", value_parser = clap::value_parser!(u32).range(1..))]
    pub count: u32,
    /// Make the machines join this cluster once they have enrolled
    #[arg(long, value_name = "CLUSTER", requires = "role")]
    pub cluster: Option<String>,
    /// Their roles in the cluster, separated by commas
    #[arg(long, requires = "cluster", value_delimiter = ',', value_parser = ["control-plane", "worker", "etcd", "load-balancer"])]
    pub role: Vec<String>,
    /// Their zone in the cluster
    #[arg(long, requires = "cluster")]
    pub zone: Option<String>,
    /// Print only the line that installs the agent and enrolls it
    #[arg(long)]
    pub install: bool,
    /// Print that line as cloud-init user data
    #[arg(long, conflicts_with = "install")]
    pub cloud_init: bool,
    /// Create a password for the coordinator's registry instead, which covers the names under this prefix
    #[arg(long, value_name = "PREFIX", conflicts_with_all = ["node", "count", "cluster", "install", "cloud_init"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub push: Option<String>,
    /// Write the CA that the registry's clients have to trust to this file
    #[arg(long, value_name = "FILE", requires = "push")]
    pub save_ca: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct TokensArgs {
    /// Filter by the node that a token is for or was used by; * is a wildcard
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Filter by state
    #[arg(long, value_parser = ["live", "used", "expired", "revoked"])]
    pub state: Option<String>,
    #[command(flatten)]
    pub limit: LimitArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user and write its context file
    ///
    /// Examples:
    ///   quorate user create alice --role operator -o alice.yaml
    #[command(verbatim_doc_comment)]
    Create {
        /// User name, as it appears in the audit log
        name: String,
        /// Role of the user
        #[arg(long, value_enum)]
        role: UserRole,
        /// Lifetime of the certificate
        #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_duration)]
        ttl: Duration,
        /// Context file to write
        #[arg(short, long, visible_alias = "write", value_name = "FILE")]
        output: PathBuf,
        /// Overwrite the file if it exists
        #[arg(long)]
        force: bool,
    },
    /// List the users that have a valid certificate
    List(OutputArgs),
    /// Revoke all certificates and join tokens of a user
    Revoke {
        /// User name
        name: String,
        /// Skip the confirmation prompt
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum UserRole {
    /// Full access, including user management
    Admin,
    /// Can change clusters
    Operator,
    /// Read-only access
    Viewer,
}

#[derive(Debug, Args)]
pub struct KubeconfigArgs {
    #[command(flatten)]
    pub cluster: ClusterChoice,
    /// User name in the certificate [default: your user name]
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Lifetime of the certificate
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_duration)]
    pub ttl: Duration,
    /// Write to this file (for etcd, this directory), or - for standard output [default: merge into ~/.kube/config;
    /// for etcd, ./CLUSTER-etcd]
    #[arg(
        short,
        long,
        visible_alias = "write",
        value_name = "OUT",
        conflicts_with = "merge"
    )]
    pub file: Option<PathBuf>,
    /// Merge into $KUBECONFIG or ~/.kube/config
    #[arg(long)]
    pub merge: bool,
    /// Overwrite existing files and kubeconfig entries
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Number of recent entries to show
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    pub limit: u32,
    #[command(flatten)]
    pub output: OutputArgs,
}

//! Arguments of `recover` and `snapshot`.

use super::{ClusterArgs, DryRunArgs, OutputArgs, SourceArgs};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Cluster to recover
    #[arg(long, value_name = "NAME")]
    pub cluster: String,
    /// Restore this snapshot, from `quorate snapshot list`; all later writes are lost
    #[arg(long, value_name = "ID")]
    pub snapshot: Option<String>,
    /// Node to recover from [default: the member with the highest applied index, or one that stores the snapshot]
    #[arg(long, value_name = "NODE")]
    pub from_member: Option<String>,
    /// Nodes that are permanently lost, or whose data is; refused while their etcd is running
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    pub without: Vec<String>,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// List snapshots and the nodes that store them
    List {
        /// Filter by cluster
        #[arg(long, value_name = "CLUSTER")]
        cluster: Option<String>,
        /// List the backups at this location instead: s3://BUCKET/PREFIX or a directory; needs no coordinator
        #[arg(long, value_name = "LOCATION")]
        from: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Download a snapshot
    ///
    /// The file contains every secret of the cluster, so store it securely.
    #[command(verbatim_doc_comment)]
    Export {
        /// Snapshot ID, from `quorate snapshot list`
        id: String,
        /// File to write
        file: PathBuf,
        /// Overwrite the file if it exists
        #[arg(long)]
        force: bool,
    },
    /// Take an etcd snapshot on two members
    Create(ClusterArgs),
    /// Restore a snapshot into a scratch etcd on a member, and count its objects
    ///
    /// The cluster is not changed. With --from, this reads a whole backup with its artifacts, decrypts
    /// its Secrets with its own keys, and names what a rebuilt site would need from elsewhere.
    ///
    /// Examples:
    ///   quorate snapshot verify
    ///   quorate snapshot verify --from s3://backups/site-a --identity key.txt
    #[command(verbatim_doc_comment)]
    Verify {
        /// Snapshot ID, from `quorate snapshot list` [default: the newest]
        id: Option<String>,
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        source: SourceArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
}

//! Arguments of `cluster recover`, `snapshot` and `backups`.

use super::{
    ClusterArgs, ClusterChoice, ClusterFilter, ClusterName, DryRunArgs, OutputArgs, SourceArgs,
};
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Debug, Args)]
#[command(
    mut_group("ClusterName", |group| group.required(false)),
    mut_arg("name", |name| name.required_unless_present_any(["cluster", "address"]))
)]
pub struct RecoverArgs {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Restore this snapshot, from `quorate snapshot list`; all later writes are lost
    #[arg(long, value_name = "ID")]
    pub snapshot: Option<String>,
    /// Node to recover from [default: the member with the highest applied index, or one that stores the snapshot]
    #[arg(long, value_name = "NODE")]
    pub from_member: Option<String>,
    /// Nodes that are permanently lost, or whose data is; refused while their etcd is running
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    pub without: Vec<String>,
    /// New address of the only control plane's machine; a coordinator on this machine follows it too. The only cluster needs no name
    #[arg(long, value_name = "IP", conflicts_with_all = ["snapshot", "from_member", "without"])]
    pub address: Option<std::net::IpAddr>,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// List snapshots and the nodes that store them
    List(SnapshotListArgs),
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
    /// Take an etcd snapshot on two members; with `backups` in the cluster file, it is then uploaded
    Create(ClusterChoice),
    /// Restore a snapshot into a scratch etcd on a member, and count its objects
    ///
    /// The cluster is not changed. With --from, this is `quorate backups verify`.
    #[command(verbatim_doc_comment)]
    Verify(VerifyArgs),
}

#[derive(Debug, Subcommand)]
pub enum BackupsCommand {
    /// List the restore points of each site; with --from, it needs no coordinator
    List(SnapshotListArgs),
    /// Check that a backup can rebuild its cluster
    ///
    /// Reads the whole backup with its artifacts, decrypts its Secrets with its own keys, and names
    /// what a rebuilt site would need from elsewhere. The cluster is not changed.
    ///
    /// Examples:
    ///   quorate backups verify --from s3://backups/site-a --identity key.txt
    #[command(verbatim_doc_comment)]
    #[command(group = clap::ArgGroup::new("location").arg("from").required(true))]
    Verify(VerifyArgs),
    /// List the claims in a backup, or the files of one; it needs no coordinator
    ///
    /// Examples:
    ///   quorate backups files --from /mnt/backups --identity key.txt
    ///   quorate backups files --from /mnt/backups --identity key.txt wiki/data uploads
    #[command(verbatim_doc_comment)]
    Files(FilesArgs),
    /// Write the files of a claim from a backup into a directory; it needs no coordinator
    ///
    /// The files keep their paths below the directory. Only root keeps their owners. If the backup is
    /// damaged, the command writes all that is left, names the files with lost content, and exits with 1.
    ///
    /// Examples:
    ///   quorate backups extract --from /mnt/backups --identity key.txt wiki/data uploads --to out
    #[command(verbatim_doc_comment)]
    Extract(ExtractArgs),
}

/// The restore point whose files are read.
#[derive(Debug, Args)]
pub struct PointArgs {
    /// Location of the backups: s3://BUCKET/PREFIX or a directory; see quorate-backups(7) for the credentials
    #[arg(long, value_name = "LOCATION")]
    pub from: String,
    /// File with the age identity that decrypts them
    #[arg(long, value_name = "FILE")]
    pub identity: PathBuf,
    /// ID of a restore point, or of a backup in `quorate volume backups`; the default is the newest
    #[arg(long, value_name = "ID")]
    pub backup: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub struct FilesArgs {
    /// Claim, as NAMESPACE/NAME; without it, the claims are listed
    pub claim: Option<String>,
    /// File or directory in the volume [default: all]
    pub path: Option<OsString>,
    #[command(flatten)]
    pub point: PointArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct ExtractArgs {
    /// Claim, as NAMESPACE/NAME
    pub claim: String,
    /// File or directory in the volume [default: all]
    pub path: Option<OsString>,
    /// Directory to write; it is created, or must be empty
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,
    #[command(flatten)]
    pub point: PointArgs,
}

#[derive(Debug, Args)]
pub struct SnapshotListArgs {
    #[command(flatten)]
    pub cluster: ClusterFilter,
    /// List the backups at this location: s3://BUCKET/PREFIX or a directory
    #[arg(long, value_name = "LOCATION")]
    pub from: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// ID of the snapshot or the backup [default: the newest]
    pub id: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub source: SourceArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

//! The flags of `quorate volume`.

use super::common::{ClusterArgs, DryRunArgs, OutputArgs};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// Show each claim with its machine, its usage and its newest backup
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Enlarge a claim
    ///
    /// No pod restarts, and updates of the claim's chart keep the size. A claim cannot shrink again.
    #[command(verbatim_doc_comment)]
    Grow {
        /// The claim, as NAMESPACE/NAME
        claim: String,
        /// Its new size, such as 20Gi
        size: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Send the data of claims to the location of the backups now
    ///
    /// Only what has changed is sent. Pods pause briefly. A claim is backed up with the others of its
    /// application. The command ends once the location has a new restore point.
    #[command(verbatim_doc_comment)]
    Backup {
        /// Claims, as NAMESPACE/NAME; the default is all
        #[arg(value_name = "CLAIM")]
        claims: Vec<String>,
        /// First read all stored data at the location, and send again what is damaged
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List the backups of volumes at a location
    Backups {
        /// Location of the backups: s3://BUCKET/PREFIX or a directory; see quorate-backups(7) for the credentials
        #[arg(long, value_name = "LOCATION")]
        from: String,
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Put the data of claims back from a backup
    ///
    /// The pods keep running until the data has arrived, and are then restarted.
    /// A claim that was deleted is created again.
    /// If the command is interrupted, run it again: it continues where it was.
    #[command(verbatim_doc_comment)]
    Restore(RestoreVolumeArgs),
    /// Return claims to the local copy from before an application's update
    Revert {
        /// Claims, as NAMESPACE/NAME; the default is all that have the copy
        #[arg(value_name = "CLAIM")]
        claims: Vec<String>,
        /// ID of the copy, as `quorate volume list -o wide` shows it; the default is the newest
        #[arg(long, value_name = "ID")]
        copy: Option<String>,
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        plan: DryRunArgs,
    },
    /// Let the pods of claims whose data is missing start without it
    AcceptEmpty(PlacedClaimsArgs),
    /// Delete the earlier data that restores and updates have kept, to make room
    Prune(PruneVolumesArgs),
}

#[derive(Debug, Args)]
pub struct PruneVolumesArgs {
    /// Claims, as NAMESPACE/NAME; the default is all
    #[arg(value_name = "CLAIM")]
    pub claims: Vec<String>,
    /// Delete the data of deleted claims instead
    #[arg(long)]
    pub deleted: bool,
    /// Print what would be deleted
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct PlacedClaimsArgs {
    /// Claims, as NAMESPACE/NAME
    #[arg(value_name = "CLAIM", required = true)]
    pub claims: Vec<String>,
    /// The node that gets the volumes; the default is their own, or else a worker with few volumes
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct RestoreVolumeArgs {
    #[command(flatten)]
    pub target: PlacedClaimsArgs,
    /// Location of the backups: s3://BUCKET/PREFIX or a directory; see quorate-backups(7) for the credentials
    #[arg(long, value_name = "LOCATION")]
    pub from: String,
    /// File with the age identity that decrypts them
    #[arg(long, value_name = "FILE")]
    pub identity: PathBuf,
    /// ID of a restore point, or of a backup in `quorate volume backups`; the default is the newest
    #[arg(long, value_name = "ID")]
    pub backup: Option<String>,
    /// If the backup is damaged, restore the rest, with zeros in place of the lost content
    #[arg(long)]
    pub partial: bool,
}

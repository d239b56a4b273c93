//! Arguments of `plan`, `apply` and `operation`.

use super::{ChangeArgs, OutputArgs, WatchArgs};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct FileArgs {
    /// Cluster file, or - for standard input
    #[arg(short, long, value_name = "FILE")]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct PlanArgs {
    #[command(flatten)]
    pub file: FileArgs,
    /// Exit with 3 if changes are pending
    #[arg(long)]
    pub detailed_exitcode: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct ApplyArgs {
    #[command(flatten)]
    pub file: FileArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Subcommand)]
pub enum OperationCommand {
    /// List operations
    List(OutputArgs),
    /// Show the steps of an operation, with timings and failed attempts
    Show {
        /// Operation ID, from `quorate operation list`
        id: String,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Watch an operation until it finishes
    Watch {
        /// Operation ID, from `quorate operation list`
        id: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Cancel an operation
    ///
    /// Stops waits and retries. Steps that cannot be interrupted finish first.
    #[command(verbatim_doc_comment)]
    Cancel {
        /// Operation ID, from `quorate operation list`
        id: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
}

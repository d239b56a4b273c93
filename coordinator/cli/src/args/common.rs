//! Flags that several commands share.

use clap::{Args, ValueEnum};
use quorate_proto::v1::RotationIntent;
use quorate_text::units::parse_duration;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[default]
    Table,
    /// Table with all columns and absolute times
    Wide,
    Json,
    Yaml,
    /// Names only, one per line
    Name,
}

/// The name of a flag's value, which the API uses too. Empty if the flag is absent.
pub fn word(value: Option<impl ValueEnum>) -> String {
    let value = value.and_then(|value| value.to_possible_value());
    value.map_or(String::new(), |value| value.get_name().to_owned())
}

#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
}

/// Flags of every command that starts an operation.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct ChangeArgs {
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Print the operation ID and exit; fail if another operation is in progress
    #[arg(long, conflicts_with = "timeout")]
    pub no_wait: bool,
    #[command(flatten)]
    pub watch: WatchArgs,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct WatchArgs {
    /// Stop waiting after this long; an operation that has started continues
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// Progress format
    #[arg(long, value_enum, default_value_t)]
    pub progress: ProgressMode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ProgressMode {
    /// Live display on a terminal, plain lines otherwise
    #[default]
    Auto,
    Plain,
    /// One JSON object per event on standard output, listing the nodes that changed
    Json,
}

/// Flags of every command that shows a plan before it starts an operation.
#[derive(Debug, Args)]
pub struct DryRunArgs {
    /// Print the plan without changing anything
    #[arg(long, conflicts_with_all = ["yes", "no_wait", "timeout"])]
    dry_run: bool,
    /// Output format of --dry-run
    #[arg(short, long, value_enum, value_name = "FORMAT", requires = "dry_run")]
    output: Option<Format>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

impl DryRunArgs {
    /// The format in which to print the plan, if this is a dry run.
    pub fn dry_run(&self) -> Option<Format> {
        self.dry_run.then(|| self.output.unwrap_or_default())
    }
}

/// For commands whose arguments name something else. All others also take the cluster as their argument.
#[derive(Clone, Debug, Args)]
pub struct ClusterArgs {
    /// Cluster name; optional if there is only one
    #[arg(long, value_name = "CLUSTER")]
    pub cluster: Option<String>,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct ClusterChoice {
    /// Cluster name; optional if there is only one
    #[arg(value_name = "CLUSTER")]
    name: Option<String>,
    /// The same as the argument CLUSTER
    #[arg(long)]
    cluster: Option<String>,
}

impl ClusterChoice {
    pub fn name(&self) -> Option<String> {
        self.name.clone().or(self.cluster.clone())
    }
}

#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct ClusterFilter {
    /// Only this cluster [default: all]
    #[arg(value_name = "CLUSTER")]
    name: Option<String>,
    /// The same as the argument CLUSTER
    #[arg(long)]
    cluster: Option<String>,
}

impl ClusterFilter {
    pub fn name(&self) -> Option<String> {
        self.name.clone().or(self.cluster.clone())
    }
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ClusterName {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    name: Option<String>,
    /// The same as the argument CLUSTER
    #[arg(long)]
    cluster: Option<String>,
}

impl ClusterName {
    pub fn name(&self) -> String {
        let name = self.name.clone().or(self.cluster.clone());
        name.unwrap_or_default()
    }
}

/// For lists that grow with the number of nodes.
#[derive(Clone, Copy, Debug, Args)]
pub struct LimitArgs {
    /// Maximum number of rows [default: all; on a terminal, long tables may omit healthy rows]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: Option<u32>,
}

/// Where backups are read from.
#[derive(Debug, Args)]
pub struct SourceArgs {
    /// Location of the backups: s3://BUCKET/PREFIX or a directory; see quorate-backups(7) for the credentials
    #[arg(long, value_name = "LOCATION", requires = "identity")]
    pub from: Option<String>,
    /// File with the age identity that decrypts them
    #[arg(long, value_name = "FILE", requires = "from")]
    pub identity: Option<std::path::PathBuf>,
}

/// Flags of the commands that rotate keys.
#[derive(Debug, Args)]
pub struct IntentArgs {
    /// Switch to the new keys, and refuse the old ones; this cannot be undone
    #[arg(long, conflicts_with = "rollback")]
    complete: bool,
    /// Discard the new keys of a rotation that is not completed
    #[arg(long)]
    rollback: bool,
}

impl IntentArgs {
    pub fn intent(&self) -> RotationIntent {
        match (self.complete, self.rollback) {
            (true, _) => RotationIntent::Complete,
            (false, true) => RotationIntent::RollBack,
            (false, false) => RotationIntent::Unspecified,
        }
    }
}

//! The command line as clap sees it: the commands here, what they take in [`options`].

mod certificates;
mod cluster;
mod drill;
mod endpoint;
mod logs;
mod member;
mod node;
mod options;
mod recover;

use super::exit;
use clap::{ArgAction, Args, Parser, Subcommand};
use std::path::PathBuf;

pub use certificates::*;
pub use cluster::*;
pub use drill::*;
pub use endpoint::*;
pub use logs::*;
pub use member::*;
pub use node::*;
pub use options::*;
pub use recover::*;

#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    about = "Form and keep highly available Kubernetes and etcd clusters on plain Debian machines",
    after_help = exit::HELP,
    arg_required_else_help = true,
    propagate_version = true,
    disable_help_flag = true,
    disable_version_flag = true
)]
pub struct Cli {
    #[command(flatten)]
    pub globals: Globals,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Options of every command")]
pub struct Globals {
    /// File with the coordinator's address and your certificate
    /// [default: ~/.config/quorate/context.yaml, then /etc/quorate/context.yaml]
    #[arg(
        long,
        global = true,
        env = "QUORATE_CONTEXT",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub context: Option<PathBuf>,
    /// No colours
    #[arg(long, global = true)]
    pub no_color: bool,
    /// Only data and errors
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// More about errors, and the tools' own lines while an operation runs
    #[arg(short, long, global = true)]
    pub verbose: bool,
    /// Print help
    // Always the short form: what else there is to say of each value stands in the manual.
    #[arg(short = 'h', long = "help", global = true, action = ArgAction::HelpShort)]
    _help: (),
    /// Print the version
    #[arg(short = 'V', long = "version", global = true, action = ArgAction::Version)]
    _version: (),
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make this machine a coordinator
    Init(InitArgs),
    /// Run the coordinator (what the systemd unit calls)
    Serve(ServeArgs),
    /// Write everything of this coordinator that another machine needs to one file
    Backup(BackupArgs),
    /// Make this machine the coordinator that a backup describes
    Restore(RestoreArgs),
    /// Join tokens for new nodes
    #[command(subcommand)]
    Token(TokenCommand),
    /// List enrolled nodes
    Nodes(NodesArgs),
    /// Remove, replace or revoke a node
    #[command(subcommand)]
    Node(NodeCommand),
    /// Remove an etcd member that belongs to no node
    #[command(subcommand)]
    Member(MemberCommand),
    /// Show what apply would do
    Plan(PlanArgs),
    /// Bring a cluster to what its file says
    Apply(ApplyArgs),
    /// Operations, running and past
    #[command(subcommand)]
    Operation(OperationCommand),
    /// Health of the clusters
    Status(StatusArgs),
    /// Run every health check, on every node
    Check(CheckArgs),
    /// Print the log of the agent or of a cluster component on a node
    Logs(LogsArgs),
    /// Snapshots of the clusters' etcd, kept on their members
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Bring back a cluster whose etcd has lost its quorum for good: from its best survivor, or a snapshot
    Recover(RecoverArgs),
    /// Stop, start or forget a whole cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Take a part of a live cluster down for a while, and measure what clients notice
    #[command(subcommand)]
    Drill(DrillCommand),
    /// Get access to a cluster: a kubeconfig, or certificates for etcd
    Kubeconfig(KubeconfigArgs),
    /// Packages, binaries and images that nodes install from
    #[command(subcommand, alias = "artifact")]
    Artifacts(ArtifactsCommand),
    /// People who may call the coordinator
    #[command(subcommand)]
    User(UserCommand),
    /// A cluster's endpoint: show it, move it to another address
    #[command(subcommand)]
    Endpoint(EndpointCommand),
    /// Certificates of the clusters: list them, renew them, change their names
    #[command(alias = "certificate")]
    Certificates(CertificatesArgs),
    /// The audit trail: who did what
    Audit(AuditArgs),
    /// Show the version
    Version,
    /// Print completions for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write manual pages into a folder
    #[command(hide = true)]
    Man {
        /// Is made if need be
        folder: PathBuf,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_is_content() {
        Cli::command().debug_assert();
    }

    #[test]
    fn help_is_short_and_leaves_nothing_out() {
        for flag in ["-h", "--help"] {
            let asked = Cli::try_parse_from(["quorate", "apply", flag]).unwrap_err();
            assert_eq!(asked.kind(), clap::error::ErrorKind::DisplayHelp);
            let text = asked.to_string();
            let of_all = text.find("Options of every command:").unwrap();
            assert!(text.find("--timeout").unwrap() < of_all, "{text}");
            assert!(text.find("--context").unwrap() > of_all, "{text}");
            assert!(text.lines().count() < 35, "{text}");
        }
        every_argument_is_explained(&Cli::command());
    }

    fn every_argument_is_explained(command: &clap::Command) {
        for argument in command.get_arguments() {
            let name = (command.get_name(), argument.get_id());
            assert!(argument.get_help().is_some(), "{name:?}");
        }
        command
            .get_subcommands()
            .for_each(every_argument_is_explained);
    }

    #[test]
    fn command_lines() {
        for (line, ok) in [
            ("token create --node cp1 --ttl 30m", true),
            ("token create --ttl soon", false),
            ("snapshot list --cluster prod -o wide", true),
            ("snapshot create", true),
            ("snapshot export 01K9 a --force", true),
            ("snapshot export 01K9", false),
            ("snapshot create prod", false),
            ("init", false),
            ("init --advertise a:1 --advertise b:2", true),
            ("backup", false),
            ("backup a --force", true),
            ("backup a --offline --config c", true),
            ("backup a --config c", false),
            (
                "restore a --advertise b:1 --advertise c:1 --force --no-start",
                true,
            ),
            ("apply -f - --yes --no-wait", true),
            ("apply -f a --no-wait --timeout 5m", false),
            ("apply", false),
            ("plan -f a --detailed-exitcode -o json", true),
            ("nodes -o wide --context c.yaml -q", true),
            ("nodes w* --cluster prod --role worker --state lost", true),
            ("nodes --limit 0", false),
            ("nodes --state gone", false),
            ("kubeconfig prod -f a --merge", false),
            ("kubeconfig", true),
            ("user create bob --role root -o a", false),
            ("user create bob --role viewer -o a", true),
            ("operation watch 01J --progress plain", true),
            ("operation cancel 01J --timeout 5m", true),
            ("operation cancel", false),
            ("operation show 01J -o json", true),
            ("logs cp1 kube-controller-manager -f --tail 0", true),
            ("logs cp1 sshd", false),
            ("logs cp1 --tail 5001", false),
            ("logs cp1 etcd --previous --follow", false),
            ("nodes --role control-plane", true),
            ("status prod -w", true),
            ("artifacts add", false),
            ("endpoint show", true),
            ("endpoint show prod -o wide", true),
            ("endpoint show prod --cluster prod", false),
            ("endpoint rotate", false),
            (
                "endpoint rotate --cluster prod 10.0.0.20 --external --yes",
                true,
            ),
            ("endpoint rotate [fd00::2]:6443 --soak 0 --no-wait", true),
            ("endpoint rotate api.example --soak 5m --timeout 1h", true),
            ("endpoint rotate api.example --soak soon", false),
            ("endpoint rotate http://api.example", false),
            ("endpoint rotate api.example -o json", false),
            ("endpoint rotate api.example --dry-run -o json", true),
            ("endpoint drop --cluster prod --without-absent", true),
            ("endpoint rollback prod", false),
            ("certificates", true),
            ("certificates prod -o wide", true),
            ("certificates list --cluster prod", true),
            ("certificates issued -o name", true),
            ("certificates issued agent/* --state live --limit 9", true),
            ("certificates prod --node w* --state not-ok", true),
            ("certificates --node w1 renew", true),
            ("certificates renew --node cp1 --node cp2 --yes", true),
            ("certificates -q renew --yes", true),
            ("certificates --context c.yaml issued -o name", true),
            ("certificates set-names --cluster prod", false),
            (
                "certificates set-names --add api.example --drop 10.0.0.9",
                true,
            ),
            ("certificates set-names --add *.example", false),
            ("cluster stop", false),
            ("cluster stop prod --no-snapshot --yes --timeout 1h", true),
            ("cluster stop prod --dry-run -o json", true),
            ("cluster stop prod --dry-run --yes", false),
            ("cluster start prod --no-snapshot", false),
            ("cluster start prod --no-wait", true),
            ("drill", false),
            ("drill control-plane", true),
            ("drill control-plane n1 --for 1m --yes -o json", true),
            ("drill load-balancer --accept-downtime --no-wait", true),
            ("drill load-balancer --no-wait -o json", false),
            ("drill node", false),
            ("drill node n1 --dry-run --yes", false),
            ("drill pod shop/web-1 --cluster prod", true),
            ("drill pod shop/web-1 --for 1m", false),
            ("recover", false),
            ("recover --cluster prod --without a,b --without c", true),
            (
                "recover --cluster prod --from-member a --dry-run -o json",
                true,
            ),
            ("recover --cluster prod --dry-run --yes", false),
            ("recover --cluster prod -o json", false),
            ("node remove cp3 --yes --timeout 10m", true),
            ("node remove", false),
            ("member remove 8e9e05c52164694d --cluster prod", true),
            ("member remove n1", false),
            ("node remove cp3 --without-storage-check --yes", true),
            ("node remove cp3 --dead --dry-run -o json", true),
            ("node remove cp3 -o json", false),
            ("node replace cp3", true),
            ("node replace cp3 cp4 --address 10.0.0.14 --no-wait", true),
            ("node replace cp3 --address 10.0.0.14", false),
            ("node replace cp3 cp4 --address cp4.example", false),
        ] {
            let words = std::iter::once("quorate").chain(line.split_whitespace());
            assert_eq!(Cli::try_parse_from(words).is_ok(), ok, "{line}");
        }
    }
}

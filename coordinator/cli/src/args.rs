//! The commands and their flags. Doc comments in this module are the help text and the man pages.

mod access;
mod apply;
mod artifacts;
mod certificates;
mod cluster;
mod common;
mod coordinator;
mod drill;
mod endpoint;
mod groups;
mod installer;
mod logs;
mod node;
mod recovery;
mod repair;
mod volume;

use super::exit;
use clap::{ArgAction, Args, Parser, Subcommand};
use std::path::PathBuf;

pub use {
    access::*, apply::*, artifacts::*, certificates::*, cluster::*, common::*, coordinator::*,
};
pub use {
    drill::*, endpoint::*, installer::*, logs::*, node::*, recovery::*, repair::*, volume::*,
};

#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    about = "Create and operate highly available Kubernetes and etcd clusters on Debian machines",
    after_help = exit::HELP,
    help_template = groups::template::<Command>(), mut_subcommands = show_description,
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
#[command(next_help_heading = "Global options")]
pub struct Globals {
    /// Path to the context file, which holds the coordinator's address and your credentials [default:
    /// ~/.config/quorate/context.yaml, then /etc/quorate/context.yaml]
    #[arg(
        long,
        global = true,
        env = "QUORATE_CONTEXT",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub context: Option<PathBuf>,
    /// Disable colored output
    #[arg(long, global = true)]
    pub no_color: bool,
    /// Print only results and errors
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Print error details, and the output of the tools that an operation runs
    #[arg(short, long, global = true)]
    pub verbose: bool,
    /// Print help
    // Always the compact layout. The man pages describe each value of a flag.
    #[arg(short = 'h', long = "help", global = true, action = ArgAction::HelpShort)]
    _help: (),
    /// Print the version
    #[arg(short = 'V', long = "version", global = true, action = ArgAction::Version)]
    _version: (),
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set up a coordinator on this machine
    ///
    /// Creates the CA, the configuration and an admin context file for root, then
    /// enables and starts quorate-coordinator.service.
    ///
    /// Examples:
    ///   # Set up a coordinator that nodes reach at 10.0.0.5
    ///   sudo quorate init --advertise 10.0.0.5:7443
    #[command(verbatim_doc_comment)]
    Init(InitArgs),
    /// Run the coordinator in the foreground (used by the systemd unit)
    Serve(ServeArgs),
    /// Short for `coordinator backup`
    Backup(BackupArgs),
    /// Short for `coordinator restore`
    Restore(RestoreArgs),
    /// List, add, remove, upgrade, back up, restore or recover coordinators; rotate their CA
    #[command(subcommand, alias = "coordinators")]
    Coordinator(CoordinatorCommand),
    /// Create, list or revoke the tokens that enroll machines or push images
    #[command(subcommand, alias = "tokens")]
    Token(TokenCommand),
    /// Short for `node list`
    Nodes(NodesArgs),
    /// List, reboot, patch, drain, uncordon, remove, replace or revoke nodes; upgrade agents
    #[command(subcommand)]
    Node(NodeCommand),
    /// Remove an etcd member that belongs to no node
    #[command(subcommand, alias = "members")]
    Member(MemberCommand),
    /// Take over a running kubeadm cluster, and write its cluster file
    ///
    /// Enroll the cluster's machines first. The command shows what it has found and asks
    /// before it continues. Nothing on the nodes is restarted or rewritten.
    /// See quorate-adopt(7).
    ///
    /// Examples:
    ///   # See what would be adopted
    ///   quorate adopt prod --from cp-1 --dry-run
    ///   # Adopt it
    ///   quorate adopt prod --from cp-1 --write cluster.yaml
    #[command(verbatim_doc_comment)]
    Adopt(AdoptArgs),
    /// Print a cluster file for another installer's configuration
    ///
    /// Reads KubeKey's files, a kubeadm configuration, a kURL Installer or a kubespray
    /// inventory, and lists what has no counterpart. Passwords and keys are never copied.
    /// It needs no coordinator. See quorate-import(7).
    ///
    /// Examples:
    ///   # Convert KubeKey's file
    ///   quorate import config-sample.yaml
    ///
    ///   # Convert the two files of KubeKey 4
    ///   quorate import inventory.yaml config.yaml
    #[command(verbatim_doc_comment)]
    Import {
        /// The files to convert, or - for standard input
        #[arg(value_name = "FILE", required = true)]
        files: Vec<std::path::PathBuf>,
    },
    /// Show the changes that apply would make
    ///
    /// See quorate-cluster-file(5) for the format of the file.
    ///
    /// Examples:
    ///   # Exit with 3 if the cluster differs from prod.yaml
    ///   quorate plan -f prod.yaml --detailed-exitcode
    #[command(verbatim_doc_comment)]
    Plan(PlanArgs),
    /// Create or update a cluster from a cluster file
    ///
    /// Shows the plan, asks for confirmation and watches the operation. The operation
    /// runs on the coordinator and continues if you press Ctrl-C.
    ///
    /// Examples:
    ///   # Create or update the cluster described in prod.yaml
    ///   quorate apply -f prod.yaml
    ///
    ///   # Start without confirmation and print the operation ID
    ///   quorate apply -f prod.yaml --yes --no-wait
    #[command(verbatim_doc_comment)]
    Apply(ApplyArgs),
    /// List, show, watch or cancel operations
    #[command(subcommand, alias = "operations")]
    Operation(OperationCommand),
    /// Show the status of clusters
    ///
    /// Shows nodes, etcd members, load balancers and certificates. Exits with 3 unless
    /// every cluster is healthy or stopped.
    ///
    /// Examples:
    ///   # Watch the cluster prod
    ///   quorate status prod --watch
    #[command(verbatim_doc_comment)]
    Status(StatusArgs),
    /// Run health checks on clusters and their nodes
    ///
    /// Exits with 3 if a check fails or reports a warning.
    #[command(verbatim_doc_comment)]
    Check(CheckArgs),
    /// Repair what `quorate check` finds
    ///
    /// Shows a plan, and repairs one node after the other. See quorate-repair(7).
    ///
    /// Examples:
    ///   # Show what would be done
    ///   quorate repair --dry-run
    ///
    ///   # Defragment etcd, and nothing else
    ///   quorate repair EtcdDatabase
    #[command(verbatim_doc_comment)]
    Repair(RepairArgs),
    /// Print the logs of the agent or a cluster component on a node
    ///
    /// Examples:
    ///   # Stream the kubelet logs of cp1
    ///   quorate logs cp1 kubelet -f
    ///
    ///   # Print the logs of the previous kube-apiserver container
    ///   quorate logs cp1 kube-apiserver --previous
    #[command(verbatim_doc_comment)]
    Logs(LogsArgs),
    /// Gather status, logs and configuration from all nodes into one archive
    ///
    /// Works while Kubernetes is down. Secrets are redacted, and the likely causes of
    /// failures are printed and come first in the archive. See quorate-support-bundle(7).
    ///
    /// Examples:
    ///   quorate support-bundle
    ///   quorate support-bundle --cluster prod --node cp1,cp2 --write prod.tar.gz
    #[command(verbatim_doc_comment)]
    SupportBundle(SupportBundleArgs),
    /// Print a link that signs you in to the web console
    ///
    /// Turns the console on if it is off. The link works once, for five minutes, and
    /// gives the browser your role. See quorate-console(7).
    ///
    /// Examples:
    ///   quorate console
    #[command(verbatim_doc_comment)]
    Console {
        /// Turn the console off and end all its sessions
        #[arg(long)]
        off: bool,
    },
    /// Create, list, verify or export the etcd snapshots on the nodes
    #[command(subcommand, alias = "snapshots")]
    Snapshot(SnapshotCommand),
    /// List, back up or restore the volumes on the nodes' disks
    #[command(subcommand, alias = "volumes")]
    Volume(VolumeCommand),
    /// List or verify the backups that are kept off site
    ///
    /// If the cluster file has a `backups` section, each snapshot is uploaded as a backup, so
    /// `quorate snapshot create` starts one. `quorate coordinator restore` and
    /// `quorate cluster restore` read them. See quorate-backups(7).
    #[command(subcommand, verbatim_doc_comment)]
    Backups(BackupsCommand),
    /// Short for `cluster recover`
    Recover(RecoverArgs),
    /// Write or export a cluster file; stop, start, recover, restore or forget a cluster
    #[command(subcommand, alias = "clusters")]
    Cluster(ClusterCommand),
    /// Simulate a failure in a running cluster and measure its impact on clients
    #[command(subcommand)]
    Drill(DrillCommand),
    /// Generate a kubeconfig, or client certificates for an etcd cluster
    ///
    /// The private key is generated locally and never leaves this machine.
    ///
    /// Examples:
    ///   # Merge credentials for prod into ~/.kube/config
    ///   quorate kubeconfig prod
    ///
    ///   # Write a separate kubeconfig that is valid for 7 days
    ///   quorate kubeconfig prod --ttl 7d --write prod.kubeconfig
    #[command(verbatim_doc_comment)]
    Kubeconfig(KubeconfigArgs),
    /// Pull, add, list or remove the packages, images and charts that nodes install
    #[command(subcommand, alias = "artifact")]
    Artifacts(ArtifactsCommand),
    /// Build or verify an installer; create its key and its licences
    #[command(subcommand)]
    Installer(InstallerCommand),
    /// Show or change the installed application, or make it highly available
    #[command(subcommand, alias = "app")]
    Application(ApplicationCommand),
    /// Create, list or revoke users
    #[command(subcommand, alias = "users")]
    User(UserCommand),
    /// Show, repair or rotate the endpoint; roll a rotation back, or drop the old address
    #[command(subcommand)]
    Endpoint(EndpointCommand),
    /// List or renew certificates, change their SANs, or rotate the CAs and keys
    ///
    /// Without a subcommand, lists the certificates on all nodes and exits with 3 if
    /// any is not ok.
    ///
    /// Examples:
    ///   # List the certificates that need attention
    ///   quorate certificates --state not-ok
    ///
    ///   # Renew the certificates on cp1
    ///   quorate certificates renew --cluster prod --node cp1
    #[command(verbatim_doc_comment)]
    #[command(alias = "certificate")]
    Certificates(CertificatesArgs),
    /// Show the audit log
    Audit(AuditArgs),
    /// Print the version
    Version,
    /// Print a shell completion script
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the man pages to a directory
    #[command(hide = true)]
    Man {
        /// Output directory, created if missing
        folder: PathBuf,
    },
}

/// Shows each command's description and examples in the compact help, where clap prints only the summary.
fn show_description(command: clap::Command) -> clap::Command {
    let command = command.mut_subcommands(show_description);
    let Some(description) = command.get_long_about().cloned() else {
        return command;
    };
    let template = "{before-help}{usage-heading} {usage}\n\n{all-args}";
    command.before_help(description).help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn definition_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn help_is_compact_and_complete() {
        for flag in ["-h", "--help"] {
            let help = Cli::try_parse_from(["quorate", "apply", flag]).unwrap_err();
            assert_eq!(help.kind(), clap::error::ErrorKind::DisplayHelp);
            let text = help.to_string();
            let globals = text.find("Global options:").unwrap();
            assert!(text.find("--timeout").unwrap() < globals, "{text}");
            assert!(text.find("--context").unwrap() > globals, "{text}");
            assert!(text.contains("\nExamples:\n"), "{text}");
            assert!(text.lines().count() < 45, "{text}");
        }
        check_help(&Cli::command());
    }

    #[test]
    fn each_command_is_in_one_group() {
        let help = Cli::command().render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            let is_shown = !command.is_hide_set();
            let lines = help.matches(&format!("\n  {name} ")).count();
            assert_eq!(lines, usize::from(is_shown), "{name}: {help}");
        }
    }

    /// Every argument has help, and every example parses.
    fn check_help(command: &clap::Command) {
        for argument in command.get_arguments() {
            let name = (command.get_name(), argument.get_id());
            assert!(argument.get_help().is_some(), "{name:?}");
        }
        let description = command.get_long_about().cloned().unwrap_or_default();
        for line in description.to_string().replace("sudo ", "").lines() {
            if line.starts_with("  quorate ") {
                Cli::try_parse_from(line.split_whitespace()).expect(line);
            }
        }
        command.get_subcommands().for_each(check_help);
    }

    #[test]
    fn accepts_and_rejects_command_lines() {
        for (line, ok) in [
            ("token create --node cp1 --ttl 30m", true),
            ("token create --ttl soon", false),
            ("snapshot list --cluster prod -o wide", true),
            ("snapshot create", true),
            ("snapshot export 01K9 a --force", true),
            ("snapshot export 01K9", false),
            ("snapshot create prod", true),
            ("backups list", true),
            ("backups list prod --from /mnt", true),
            ("backups verify --from /mnt --identity k", true),
            ("cluster restore prod", false),
            ("cluster stop --cluster prod", true),
            ("status --cluster prod", true),
            ("kubeconfig --cluster prod --write a", true),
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
            ("endpoint rollback prod", true),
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
            ("node replace cp3 --address 10.0.0.14", true),
            ("node replace cp3 cp4 --address cp4.example", false),
        ] {
            let words = std::iter::once("quorate").chain(line.split_whitespace());
            assert_eq!(Cli::try_parse_from(words).is_ok(), ok, "{line}");
        }
    }
}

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
mod notifications;
mod recovery;
mod repair;
#[cfg(test)]
mod tests;
mod uninstall;
mod volume;

use super::exit;
use clap::{ArgAction, Args, Parser, Subcommand};
use std::path::PathBuf;

pub use {
    access::*, apply::*, artifacts::*, certificates::*, cluster::*, common::*, coordinator::*,
};
pub use {
    drill::*, endpoint::*, installer::*, logs::*, node::*, notifications::*, recovery::*,
    repair::*, uninstall::*, volume::*,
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
    /// Have lasting problems told by mail or a webhook
    #[command(subcommand)]
    Notifications(NotificationsCommand),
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
    /// List or verify the backups that are kept off site, or take files from them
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
    ///
    /// See quorate-application(7), and for trouble quorate-support(7).
    #[command(subcommand, alias = "app")]
    Application(ApplicationCommand),
    /// Remove the cluster, its application and quorate from all machines
    ///
    /// Run it with sudo on a coordinator's machine. It shows the plan, asks for the name and
    /// about the data, and lists what it leaves. Off-site backups always stay.
    /// See quorate-run-installer(7).
    ///
    /// Examples:
    ///   # Show the plan
    ///   sudo quorate uninstall --dry-run
    ///
    ///   # Remove everything but the data, without a prompt
    ///   sudo quorate uninstall --keep-data --yes
    #[command(verbatim_doc_comment)]
    Uninstall(UninstallArgs),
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

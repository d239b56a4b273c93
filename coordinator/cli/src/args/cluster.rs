//! Arguments of `cluster`, `status` and `check`.

use super::{
    ClusterChoice, ClusterFilter, ClusterName, DryRunArgs, FileArgs, OutputArgs, RecoverArgs,
    SourceArgs,
};
use clap::{Args, Subcommand};
use ipnet::IpNet;
use quorate_proto::cidr;
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Write a starter cluster file for the enrolled machines that are in no cluster
    ///
    /// Examples:
    ///   quorate cluster init prod --virtual-ip 10.0.0.100
    ///   quorate apply -f cluster.yaml
    #[command(verbatim_doc_comment)]
    Init(StarterArgs),
    /// Print the cluster file with the cluster's current nodes and endpoint
    ///
    /// The comments and the paths are those of the file that was last applied.
    ///
    /// Examples:
    ///   quorate cluster export prod
    #[command(verbatim_doc_comment)]
    Export(ClusterChoice),
    /// Print the ufw commands that open what a cluster file's nodes need
    ///
    /// It needs no coordinator, and changes nothing. See quorate-preflight(7).
    ///
    /// Examples:
    ///   quorate cluster firewall -f cluster.yaml --machines 10.0.0.0/24
    #[command(verbatim_doc_comment)]
    Firewall(FirewallArgs),
    /// Shut down a cluster gracefully
    ///
    /// Takes an etcd snapshot, then stops the workers, the load balancers and the
    /// control planes, one control plane at a time. The cluster stays stopped across
    /// reboots until you start it. See quorate-cluster(7).
    #[command(verbatim_doc_comment)]
    Stop(StopArgs),
    /// Start a stopped cluster; its machines can boot in any order
    Start(StartArgs),
    /// Stop managing a cluster, so that its name and nodes can be reused
    Forget(ForgetArgs),
    /// Recover from a lost etcd quorum, or go back to a snapshot
    ///
    /// Rebuilds etcd from the most up-to-date surviving member or from a snapshot.
    /// Writes that are missing from that source are lost. See quorate-recovery(7).
    ///
    /// Examples:
    ///   # Preview a recovery without the lost nodes cp2 and cp3
    ///   quorate cluster recover prod --without cp2,cp3 --dry-run
    #[command(verbatim_doc_comment)]
    Recover(RecoverArgs),
    /// Rebuild a lost cluster on new machines from its backup
    ///
    /// Enroll the new machines under the names of the lost ones first. The cluster
    /// keeps its CAs, its keys and its objects. See quorate-backups(7).
    ///
    /// Examples:
    ///   quorate cluster restore prod --from /mnt/backups --identity key.txt
    #[command(verbatim_doc_comment)]
    Restore(RestoreClusterArgs),
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("location").arg("from").required(true))]
pub struct RestoreClusterArgs {
    #[command(flatten)]
    pub cluster: ClusterName,
    #[command(flatten)]
    pub source: SourceArgs,
    /// ID of the backup [default: the newest]
    #[arg(long, value_name = "ID")]
    pub backup: Option<String>,
    /// Restore a copy beside the running original; it writes and deletes nothing at the location
    #[arg(long)]
    pub rehearsal: bool,
    /// New virtual IP [default: the one in the backup]
    #[arg(long, value_name = "IP")]
    pub virtual_ip: Option<IpAddr>,
    /// Cluster file for other nodes or settings [default: the one in the backup, with the nodes' new addresses]
    #[arg(short, long, value_name = "FILE", conflicts_with = "virtual_ip")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StarterArgs {
    /// Cluster name
    #[arg(default_value = "default")]
    pub name: String,
    /// File to write
    #[arg(
        short,
        long,
        visible_alias = "write",
        value_name = "FILE",
        default_value = "cluster.yaml"
    )]
    pub output: PathBuf,
    /// Overwrite the file if it exists
    #[arg(long)]
    pub force: bool,
    /// Unused address in the nodes' subnet, at which clients reach the API whichever machine fails
    #[arg(long, value_name = "IP")]
    pub virtual_ip: Option<IpAddr>,
    /// Address of your own load balancer, such as a cloud's, which forwards TCP to port 6443 of the control planes
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "virtual_ip")]
    pub endpoint: Option<String>,
    /// Kubernetes version, or a minor release such as 1.37 for its newest patch [default: the newest among the artifacts, or else in the repository]
    #[arg(long, value_name = "VERSION")]
    pub kubernetes_version: Option<String>,
    /// Flat apt repository with Kubernetes and a Release.key [default: the Kubernetes project's]
    #[arg(long, value_name = "URL")]
    pub kubernetes_repository: Option<String>,
    /// Manifest of the pod network [default: Flannel]
    #[arg(long, value_name = "FILE")]
    pub network: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct FirewallArgs {
    #[command(flatten)]
    pub file: FileArgs,
    /// Print only what this node needs [default: what any node needs]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Subnets of the nodes and coordinators, which also cover machines that join later [default: the nodes' addresses]
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = parse_subnet)]
    pub machines: Vec<IpNet>,
}

fn parse_subnet(text: &str) -> Result<IpNet, &'static str> {
    let subnet = cidr::parse(text).or_else(|| Some(text.parse::<IpAddr>().ok()?.into()));
    let subnet = subnet.ok_or("write a subnet such as 10.0.0.0/24, or an address")?;
    Ok(subnet.trunc())
}

#[derive(Debug, Args)]
pub struct ForgetArgs {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Reset the nodes first, which deletes the cluster but keeps the data of its volumes
    #[arg(long)]
    pub reset: bool,
    /// Also delete the volumes of quorate's storage class, and their local copies
    #[arg(long, requires = "reset")]
    pub delete_volumes: bool,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StopArgs {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Skip the etcd snapshot
    #[arg(long, visible_alias = "without-snapshot")]
    pub no_snapshot: bool,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StartArgs {
    #[command(flatten)]
    pub cluster: ClusterName,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub cluster: ClusterFilter,
    /// Watch for changes; with -o json, print the full state and then one object per change
    #[arg(short, long)]
    pub watch: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    pub cluster: ClusterFilter,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// Name that the cluster gets
    #[arg(value_name = "NAME")]
    pub cluster: String,
    /// One of its control planes
    #[arg(long, value_name = "CONTROL-PLANE")]
    pub from: String,
    /// Cluster file to write
    #[arg(long, value_name = "FILE", default_value = "cluster.yaml")]
    pub write: PathBuf,
    /// Overwrite the file if it exists
    #[arg(long)]
    pub force: bool,
    /// Confirm that the cluster's earlier coordinator, which is still running, has forgotten it
    #[arg(long)]
    pub forgotten: bool,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

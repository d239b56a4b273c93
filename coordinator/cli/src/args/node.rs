//! Arguments of `nodes`, `node` and `member`.

use super::{ClusterArgs, DryRunArgs, LimitArgs, OutputArgs};
use clap::{Args, Subcommand, ValueEnum};
use std::net::IpAddr;

#[derive(Debug, Args)]
pub struct NodesArgs {
    /// Filter by node name; * is a wildcard
    pub name: Option<String>,
    /// Filter by cluster
    #[arg(long, value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// Filter by role
    #[arg(long, value_enum)]
    pub role: Option<NodeRole>,
    /// Filter by agent state
    #[arg(long, value_enum)]
    pub state: Option<NodeState>,
    #[command(flatten)]
    pub limit: LimitArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NodeRole {
    /// A control plane or an etcd member (alias: control-plane)
    #[value(alias = "control-plane")]
    Member,
    Worker,
    LoadBalancer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NodeState {
    Connected,
    /// Enrolled but disconnected
    Lost,
    Revoked,
}

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List enrolled nodes
    ///
    /// Examples:
    ///   # List the nodes of prod whose agent is disconnected
    ///   quorate node list --cluster prod --state lost
    ///
    ///   # List the nodes whose name starts with w, with all columns
    ///   quorate node list 'w*' -o wide
    #[command(verbatim_doc_comment)]
    List(NodesArgs),
    /// Remove a node from its cluster
    ///
    /// Takes the node out of the load balancers, drains it, removes its etcd member,
    /// resets the machine and revokes its certificate. See quorate-node(7).
    ///
    /// Examples:
    ///   # Preview the removal and its effect on quorum
    ///   quorate node remove cp3 --dry-run
    ///
    ///   # Remove a node that is permanently down
    ///   quorate node remove cp3 --dead
    #[command(verbatim_doc_comment)]
    Remove(RemoveArgs),
    /// Replace a node with another machine, or with the same one after a reinstall
    ///
    /// Examples:
    ///   # Replace the failed node cp3 with the enrolled node cp4
    ///   quorate node replace cp3 cp4 --dead
    #[command(verbatim_doc_comment)]
    Replace(ReplaceArgs),
    /// Reboot nodes without downtime, for example after a kernel update
    ///
    /// Each node is taken out of the load balancers, drained, rebooted, and put back
    /// once it is healthy. Control planes go one at a time. See quorate-maintenance(7).
    ///
    /// Examples:
    ///   # Reboot the nodes that need it
    ///   quorate node reboot --required
    #[command(verbatim_doc_comment)]
    Reboot(RebootArgs),
    /// Install the updates of the operating system, and reboot where needed
    ///
    /// A node that has updates is taken out of service as for a reboot. Held packages
    /// and those of Kubernetes, containerd, etcd and quorate stay. See quorate-maintenance(7).
    ///
    /// Examples:
    ///   quorate node patch --all
    #[command(verbatim_doc_comment)]
    Patch(PatchArgs),
    /// Make nodes unschedulable and evict their pods, respecting disruption budgets
    Drain(DrainArgs),
    /// Make nodes schedulable again
    Uncordon(UncordonArgs),
    /// Upgrade agents to the newest quorate-agent package of the coordinator's release
    ///
    /// One worker goes first. The others follow in batches, each with at most one control
    /// plane. The upgrade stops at the first agent that does not come back. Pods
    /// are not affected. See quorate-upgrade(7).
    ///
    /// Examples:
    ///   quorate artifacts add quorate-agent_*.deb
    ///   quorate node upgrade-agent
    #[command(verbatim_doc_comment)]
    UpgradeAgent(UpgradeAgentArgs),
    /// Revoke the certificate of a node's agent, without changing its cluster membership
    Revoke {
        /// Node name
        name: String,
        /// Skip the confirmation prompt
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("selection").required(true))]
pub struct RebootArgs {
    /// Nodes to reboot
    #[arg(group = "selection", value_name = "NAME")]
    pub names: Vec<String>,
    /// Reboot every node of the cluster
    #[arg(long, group = "selection")]
    pub all: bool,
    /// Reboot the nodes on which a package update needs it
    #[arg(long, group = "selection")]
    pub required: bool,
    #[command(flatten)]
    pub outage: OutageArgs,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("selection").required(true))]
pub struct PatchArgs {
    /// Nodes to patch
    #[arg(group = "selection", value_name = "NAME")]
    pub names: Vec<String>,
    /// Patch every node of the cluster
    #[arg(long, group = "selection")]
    pub all: bool,
    #[command(flatten)]
    pub outage: OutageArgs,
}

/// Flags shared by `node reboot` and `node patch`.
#[derive(Debug, Args)]
pub struct OutageArgs {
    /// Also reboot a node whose loss takes down the endpoint or the quorum
    #[arg(long)]
    pub accept_downtime: bool,
    /// Skip the storage check (`storage` in the cluster file)
    #[arg(long)]
    pub without_storage_check: bool,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct UpgradeAgentArgs {
    /// Nodes whose agents to upgrade [default: every node of the cluster]
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Number of agents to upgrade at a time
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch_size: u32,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct DrainArgs {
    /// Nodes to drain
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Skip the storage check (`storage` in the cluster file)
    #[arg(long)]
    pub without_storage_check: bool,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct UncordonArgs {
    /// Nodes to make schedulable
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Node to remove
    pub name: String,
    #[command(flatten)]
    pub removal: RemovalArgs,
}

#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// Node to remove
    pub old: String,
    /// Replacement node, which takes over its roles [default: a machine that enrolls again under the same name]
    pub new: Option<String>,
    /// IP address of the replacement, or the new address of the same machine [default: the address that its agent reports]
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// If the node has a coordinator, make the replacement one, which gets the key of the coordinator's CA (admins only)
    #[arg(long, conflicts_with = "no_wait")]
    pub move_coordinator: bool,
    #[command(flatten)]
    pub removal: RemovalArgs,
}

/// Flags shared by `node remove` and `node replace`.
#[derive(Debug, Args)]
pub struct RemovalArgs {
    /// The machine is permanently down: skip the steps that run on it; refused while it is alive
    #[arg(long)]
    pub dead: bool,
    /// Skip the storage check (`storage` in the cluster file); data stored only on this node is lost
    #[arg(long)]
    pub without_storage_check: bool,
    /// Give up the data of this claim, whose only copy is on the node; can be repeated
    #[arg(long, value_name = "NAMESPACE/CLAIM", value_delimiter = ',')]
    pub lose_volume: Vec<String>,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Remove an orphaned etcd member
    ///
    /// The member must not belong to a node in the cluster file, and the remaining
    /// members must keep quorum.
    #[command(verbatim_doc_comment)]
    Remove(MemberRemoveArgs),
}

#[derive(Debug, Args)]
pub struct MemberRemoveArgs {
    /// Hexadecimal member ID, from `quorate status -o wide` or etcdctl
    #[arg(value_parser = parse_member_id)]
    pub member: u64,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub plan: DryRunArgs,
}

fn parse_member_id(text: &str) -> Result<u64, String> {
    let id = u64::from_str_radix(text, 16).ok().filter(|id| *id != 0);
    id.ok_or_else(|| "expected an etcd member ID of up to 16 hexadecimal digits".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_member_ids() {
        for (text, expected) in [
            ("8e9e05c52164694d", Some(0x8e9e_05c5_2164_694d)),
            ("7", Some(7)),
            ("0", None),
            ("n1", None),
            ("18e9e05c52164694d", None),
            ("", None),
        ] {
            assert_eq!(parse_member_id(text).ok(), expected, "{text}");
        }
    }
}

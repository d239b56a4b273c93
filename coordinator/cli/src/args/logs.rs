//! Arguments of `logs` and `application logs`.

use clap::{Args, ValueEnum};
use quorate_proto::limits::LOG_LINES;
use quorate_proto::v1::LogComponent;

#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Node name
    pub node: String,
    /// Component to print the logs of
    #[arg(value_enum, default_value_t)]
    pub component: Component,
    #[command(flatten)]
    pub reading: ReadingArgs,
}

#[derive(Debug, Args)]
pub struct ApplicationLogsArgs {
    /// Workload or pod [default: one that is in trouble, or else the first]
    #[arg(value_name = "WORKLOAD|POD")]
    pub workload: Option<String>,
    /// Container or init container [default: one that crashes, or else the pod's default]
    #[arg(short, long, value_name = "NAME")]
    pub container: Option<String>,
    #[command(flatten)]
    pub reading: ReadingArgs,
}

#[derive(Clone, Copy, Debug, Args)]
pub struct ReadingArgs {
    /// Stream new lines until interrupted
    #[arg(short, long)]
    pub follow: bool,
    /// Number of recent lines to print, at most 5000
    #[arg(
        long,
        short = 'n',
        visible_alias = "lines",
        value_name = "N",
        default_value_t = 200,
        value_parser = clap::value_parser!(u32).range(..=i64::from(LOG_LINES))
    )]
    pub tail: u32,
    /// Print the logs of the previous container instance
    #[arg(short, long, conflicts_with = "follow")]
    pub previous: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Component {
    #[default]
    #[value(alias = "quorate-agent")]
    Agent,
    Kubelet,
    Containerd,
    Etcd,
    KubeApiserver,
    KubeControllerManager,
    KubeScheduler,
    KubeProxy,
    Haproxy,
    Keepalived,
    LocalProxy,
}

impl From<Component> for LogComponent {
    fn from(component: Component) -> Self {
        match component {
            Component::Agent => LogComponent::Agent,
            Component::Kubelet => LogComponent::Kubelet,
            Component::Containerd => LogComponent::Containerd,
            Component::Etcd => LogComponent::Etcd,
            Component::KubeApiserver => LogComponent::KubeApiserver,
            Component::KubeControllerManager => LogComponent::KubeControllerManager,
            Component::KubeScheduler => LogComponent::KubeScheduler,
            Component::KubeProxy => LogComponent::KubeProxy,
            Component::Haproxy => LogComponent::Haproxy,
            Component::Keepalived => LogComponent::Keepalived,
            Component::LocalProxy => LogComponent::LocalProxy,
        }
    }
}

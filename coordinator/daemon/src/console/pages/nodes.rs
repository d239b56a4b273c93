//! The list of nodes, a node, and its logs.

use super::cluster::MAX_NODES_CHECKED;
use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::{self, *};
use askama::Template;
use axum::extract::{Path, Query};
use quorate_proto::v1::*;
use quorate_text::causes::{self, Cause};
use serde::Deserialize;

const PAGE_SIZE: u32 = 100;
const LOG_LINES: u32 = 500;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Filter {
    name: String,
    cluster: String,
    role: String,
    state: String,
    after: String,
}

struct Node {
    info: NodeInfo,
    host: HostFacts,
}

impl Node {
    fn new(info: NodeInfo) -> Self {
        Node {
            host: info.host.clone().unwrap_or_default(),
            info,
        }
    }

    fn badge(&self) -> State {
        match &self.info.status {
            Some(status) => status.badge(),
            None if self.info.revoked => State::new("dim", "revoked"),
            None if self.info.connected => State::new("good", "connected"),
            None => State::new("bad", "not connected"),
        }
    }

    fn roles(&self) -> String {
        view::roles(&self.info.roles, self.info.distribution())
    }

    fn address(&self) -> &str {
        let address = self.info.status.as_ref().map(|it| &it.address);
        address.or(self.host.addresses.first()).map_or("", |it| it)
    }

    fn detail(&self) -> &str {
        self.info.status.as_ref().map_or("", |it| &it.detail)
    }

    fn version(&self) -> &str {
        self.info.status.as_ref().map_or("", |it| &it.version)
    }
}

#[derive(Template)]
#[template(path = "nodes.html")]
struct Nodes {
    filter: Filter,
    clusters: Vec<String>,
    nodes: Vec<Node>,
    counts: NodeCounts,
    next: String,
}

pub async fn all(session: Session, Query(filter): Query<Filter>) -> Shown {
    let request = ListNodesRequest {
        name: format!("*{}*", filter.name.trim().to_lowercase()),
        cluster: filter.cluster.clone(),
        role: filter.role.clone(),
        state: filter.state.clone(),
        page_size: PAGE_SIZE,
        page_token: filter.after.clone(),
        with_status: true,
    };
    let listed = answer(session.api().list_nodes(request)).await?;
    let clusters = session.status("").await?.clusters;
    let page = Nodes {
        filter,
        clusters: clusters.iter().map(|it| it.name.clone()).collect(),
        nodes: listed.nodes.into_iter().map(Node::new).collect(),
        counts: listed.counts.unwrap_or_default(),
        next: listed.next_page_token,
    };
    Page::live("Nodes", &page)
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Log {
    log: String,
    previous: bool,
}

impl Log {
    fn component(&self) -> LogComponent {
        LogComponent::ALL
            .into_iter()
            .find(|it| it.name() == self.log)
            .unwrap_or(LogComponent::Agent)
    }
}

#[derive(Template)]
#[template(path = "node.html")]
struct NodePage {
    node: Node,
    causes: Vec<Cause>,
    /// The node's checks find what its reports do not show, such as the repair of a stopped service.
    checks_itself: bool,
    log: Log,
    session: Session,
}

impl NodePage {
    /// The node's detail, unless a cause says the same.
    fn detail(&self) -> Option<&str> {
        let detail = self.node.detail();
        let is_shown = self.causes.iter().any(|it| it.problem.what == detail);
        (!detail.is_empty() && !is_shown).then_some(detail)
    }

    fn runs_pods(&self) -> bool {
        self.components().contains(&LogComponent::Kubelet.name())
    }

    /// The components that a node with these roles can have.
    fn components(&self) -> Vec<String> {
        let has = |role| self.node.info.roles.split(',').any(|it| it == role);
        let kubernetes = self.node.info.distribution() == Distribution::Kubeadm;
        let runs = |it: &LogComponent| match it {
            LogComponent::Agent | LogComponent::Unspecified => true,
            LogComponent::Etcd => has("member") || has("etcd"),
            LogComponent::Haproxy | LogComponent::Keepalived => has("load-balancer"),
            LogComponent::KubeApiserver
            | LogComponent::KubeControllerManager
            | LogComponent::KubeScheduler => kubernetes && has("member"),
            LogComponent::Kubelet
            | LogComponent::Containerd
            | LogComponent::KubeProxy
            | LogComponent::LocalProxy => kubernetes && (has("member") || has("worker")),
        };
        LogComponent::ALL
            .into_iter()
            .filter(runs)
            .map(LogComponent::name)
            .collect()
    }
}

pub async fn one(session: Session, Path(name): Path<String>, Query(log): Query<Log>) -> Shown {
    let request = ListNodesRequest {
        name: name.clone(),
        with_status: true,
        ..Default::default()
    };
    let listed = answer(session.api().list_nodes(request)).await?;
    let named = listed.nodes.into_iter().filter(|node| node.name == name);
    let enrolled = named.min_by_key(|node| node.revoked);
    let Some(info) = enrolled else {
        return Err(
            Problem::new(Code::MissingNode, "no machine has enrolled under this name")
                .at(name)
                .next("quorate token create")
                .into(),
        );
    };
    let cluster = match info.cluster.as_str() {
        "" => ClusterStatus::default(),
        cluster => session.cluster(cluster).await?.0,
    };
    let page = NodePage {
        node: Node::new(info),
        causes: causes::ranked(&causes::of_node(&cluster.conditions, &name)).0,
        checks_itself: cluster.nodes.len() <= MAX_NODES_CHECKED,
        log,
        session,
    };
    Page::live(&name, &page)
}

#[derive(Template)]
#[template(path = "logs.html")]
struct Logs {
    lines: Vec<LogLine>,
}

pub async fn logs(session: Session, Path(node): Path<String>, Query(log): Query<Log>) -> Shown {
    let request = ReadLogsRequest {
        node,
        component: log.component().into(),
        tail: LOG_LINES,
        previous: log.previous,
        ..Default::default()
    };
    let mut pages = answer(session.api().read_logs(request)).await?;
    let lines = pages.message().await?.unwrap_or_default().lines;
    Page::new("Logs", &Logs { lines })
}

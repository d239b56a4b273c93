//! Answers the coordinator's queries for logs and workloads. A query is not an order: it is not journaled and does not wait for running orders.

use crate::haproxy::Instance;
use crate::host::logs::{self, Attempt, Container, Page, Range, Unit};
use crate::host::service;
use crate::keepalived;
use crate::kubernetes::{client, workloads};
use crate::link::outbox::Outbox;
use crate::paths::Paths;
use quorate_proto::v1::{
    Code, ContainerRef, LogComponent, LogPage, LogQuery, LogReply, Problem, WorkloadList,
    WorkloadQuery,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Limits concurrent queries. The coordinator has the same limit for all nodes together.
static READERS: Semaphore = Semaphore::const_new(quorate_proto::limits::LOG_READERS);

/// Shorter than the coordinator waits for the workloads.
const LIST_TIMEOUT: Duration = Duration::from_secs(8);

enum Source {
    Journal(Unit<'static>),
    Pod(&'static str),
}

pub fn respond(paths: Paths, outbox: Arc<Outbox>, query: LogQuery) {
    let permit = READERS.try_acquire();
    tokio::spawn(async move {
        let mut reply = LogReply {
            id: query.id,
            ..LogReply::default()
        };
        let answered = match (&permit, &query.workloads) {
            (Ok(_), Some(asked)) => {
                let list = list_workloads(&paths, asked).await;
                list.map(|list| reply.workloads = Some(list))
            }
            (Ok(_), None) => {
                let page = read(paths, &query).await;
                page.map(|page| reply.page = Some(to_proto(page)))
            }
            (Err(_), _) => Err(Problem::new(
                Code::ExhaustedLogs,
                "the agent is reading too many logs",
            )
            .next("try again in a few seconds")),
        };
        reply.problem = answered.err();
        outbox.logs(reply);
    });
}

async fn list_workloads(paths: &Paths, query: &WorkloadQuery) -> Result<WorkloadList, Problem> {
    let client = client::admin(paths)?;
    let listed = tokio::time::timeout(LIST_TIMEOUT, workloads::list(&client, query)).await;
    listed.map_err(|_| Problem::new(Code::NoAnswer, "kube-apiserver did not respond in time"))?
}

async fn read(paths: Paths, query: &LogQuery) -> Result<Page, Problem> {
    if let Some(container) = &query.container {
        return read_container(paths, ContainerRef::clone(container), query.clone()).await;
    }
    let unit = match source(&paths, query)? {
        Source::Pod(name) => return read_pod(paths, name, query.clone()).await,
        Source::Journal(unit) => unit,
    };
    if query.previous {
        return Err(Problem::new(
            Code::InvalidLogs,
            "--previous applies to containers, and this component is a systemd service",
        )
        .next("use --tail to see earlier runs of the service"));
    }
    let page = logs::journal(unit, range(query)).await?;
    if let Unit::Named(name) = unit
        && page.cursor.is_empty()
        && service::property(name, "LoadState").await? == "not-found"
    {
        return Err(absent(format!("{name} is not installed on this node")));
    }
    Ok(page)
}

async fn read_pod(paths: Paths, name: &'static str, query: LogQuery) -> Result<Page, Problem> {
    let read = move || {
        match logs::container(&paths, Container::system(name), attempt(&query), range(&query)) {
            Err(problem) if problem.code != Code::LogAbsent => Err(problem),
            // The pod that is being followed was removed, and its replacement has not started yet.
            Err(_) if !query.cursor.is_empty() => Ok(Page {
                cursor: query.cursor,
                ..Page::default()
            }),
            Err(problem) if query.previous => {
                Err(problem.because("the container has not restarted on this node"))
            }
            Err(_) => Err(absent(format!("{name} has no container log on this node"))
                .next("if it should run here, the kubelet says why it does not: quorate logs NODE kubelet")),
            Ok(page) => Ok(page),
        }
    };
    off_the_runtime(read).await
}

async fn read_container(
    paths: Paths,
    named: ContainerRef,
    query: LogQuery,
) -> Result<Page, Problem> {
    // The container's name becomes a part of a path.
    let is_label = named
        .name
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || it == b'-');
    if !is_label {
        return Err(Problem::new(
            Code::InvalidLogs,
            "the container's name is not valid",
        ));
    }
    off_the_runtime(move || {
        let container = Container {
            namespace: &named.namespace,
            pod: &named.pod,
            name: &named.name,
            is_prefix: false,
        };
        match logs::container(&paths, container, attempt(&query), range(&query)) {
            Err(problem) if problem.code == Code::LogAbsent => {
                Err(problem.because("the kubelet has removed it, together with its container"))
            }
            page => page,
        }
    })
    .await
}

async fn off_the_runtime(
    read: impl FnOnce() -> Result<Page, Problem> + Send + 'static,
) -> Result<Page, Problem> {
    let read = tokio::task::spawn_blocking(read).await;
    read.unwrap_or_else(|error| Err(Problem::new(Code::AgentBug, error.to_string())))
}

fn source(paths: &Paths, query: &LogQuery) -> Result<Source, Problem> {
    let service = |name| Source::Journal(Unit::Named(name));
    Ok(match query.component() {
        LogComponent::Agent => Source::Journal(Unit::Agent),
        LogComponent::Kubelet => service("kubelet.service"),
        LogComponent::Containerd => service("containerd.service"),
        LogComponent::Haproxy => service(Instance::Balancer.unit()),
        LogComponent::LocalProxy => service(Instance::LocalProxy.unit()),
        LogComponent::Keepalived => service(keepalived::UNIT),
        LogComponent::Etcd if etcd_is_a_pod(paths, &query.cursor) => Source::Pod("etcd"),
        LogComponent::Etcd => service(crate::etcd::standalone::unit::name()),
        LogComponent::KubeApiserver => Source::Pod("kube-apiserver"),
        LogComponent::KubeControllerManager => Source::Pod("kube-controller-manager"),
        LogComponent::KubeScheduler => Source::Pod("kube-scheduler"),
        LogComponent::KubeProxy => Source::Pod("kube-proxy"),
        LogComponent::Unspecified => {
            return Err(
                Problem::new(Code::AgentTooOld, "the agent does not know this component")
                    .next("upgrade the quorate-agent package on the node"),
            );
        }
    })
}

/// A node can have logs from an earlier cluster of the other distribution, so its current PKI files take precedence.
fn etcd_is_a_pod(paths: &Paths, cursor: &str) -> bool {
    if !cursor.is_empty() {
        // Cursors of the journal start with a letter.
        return cursor.starts_with(|first: char| first.is_ascii_digit());
    }
    let etcd = Container::system("etcd");
    paths.kubernetes("pki/etcd").exists()
        || (!paths.etcd_pki().exists()
            && logs::container(paths, etcd, Attempt::Newest, Range::After("")).is_ok())
}

fn attempt(query: &LogQuery) -> Attempt {
    match query.previous {
        true => Attempt::Previous,
        false => Attempt::Newest,
    }
}

fn range(query: &LogQuery) -> Range<'_> {
    match query.cursor.as_str() {
        "" => Range::Last(query.tail as usize),
        cursor => Range::After(cursor),
    }
}

fn absent(what: String) -> Problem {
    Problem::new(Code::LogAbsent, what)
        .because("the node's role does not include this component, or it has not been started yet")
        .next("list the role of each node: quorate node list")
}

fn to_proto(page: Page) -> LogPage {
    LogPage {
        lines: page.lines.into(),
        cursor: page.cursor,
        truncated: page.truncated,
        container: None,
    }
}

//! Waits, with a timeout, for this node's kubelet and API server by probing them directly.

use super::crash_loop::{self, API_SERVER, ETCD};
use crate::context::Context;
use crate::kube::api::{self, Api};
use crate::kube::kubelet_probe::kubelet_health;
use crate::kube::objects::nodes::node_path;
use crate::net::http::{Answer, Call, Connection, Target};
use quorate_proto::v1::Problem;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Between two questions: a tenth of what an API server takes to start at best, and cheap to answer.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// One answer; an API server that has just started may take its time.
const ANSWER: Duration = Duration::from_secs(5);
/// kubeadm's own limit for control plane components and for the kubelet.
pub const START_LIMIT: Duration = Duration::from_secs(240);

/// Asks until there is an answer, the limit is over, or the order's time is.
pub async fn until<T>(
    context: &Context,
    what: &str,
    limit: Duration,
    mut ask: impl AsyncFnMut() -> Result<T, Problem>,
) -> Result<T, Problem> {
    let limit = limit.min(context.time_left());
    let end = Instant::now() + limit;
    loop {
        match ask().await {
            Ok(answer) => return Ok(answer),
            Err(problem) if Instant::now() >= end => {
                let node = context.node().map_or("NODE", |node| &node.name);
                let what = format!("timed out after {} s waiting for {what}", limit.as_secs());
                return Err(Problem::new("not-ready", what)
                    .at(problem.r#where)
                    .because(problem.what)
                    .next(format!("quorate check; quorate logs {node} kubelet")));
            }
            Err(_) => tokio::time::sleep(ASK_EVERY).await,
        }
    }
}

/// Like [`until`], for something that needs the kubelet and these static pods. Fails early if one of them cannot start.
pub async fn until_started<T>(
    context: &Context,
    what: &str,
    pods: &[&'static str],
    ask: impl AsyncFnMut() -> Result<T, Problem>,
) -> Result<T, Problem> {
    crash_loop::guard(context, pods, until(context, what, START_LIMIT, ask)).await
}

/// Until the API server of this node says that it is ready.
pub async fn api(context: &Context) -> Result<(), Problem> {
    let target = api::target(&context.paths)?;
    let what = "the API server of this node";
    until_started(context, what, &[ETCD, API_SERVER], async || {
        let answer = readyz(&target).await?;
        match answer.success() {
            true => Ok(()),
            false => Err(
                Problem::new("not-ready", format!("/readyz answers {}", answer.status))
                    .at(target.url()),
            ),
        }
    })
    .await
}

/// Until the API server of this node says anything.
pub async fn answers(context: &Context) -> Result<(), Problem> {
    let target = api::target(&context.paths)?;
    let what = "the API server of this node to answer";
    until_started(context, what, &[ETCD, API_SERVER], async || {
        readyz(&target).await.map(drop)
    })
    .await
}

async fn readyz(target: &Target) -> Result<Answer, Problem> {
    let mut connection = Connection::open(target, ANSWER).await?;
    connection.call(Call::get("/readyz"), ANSWER).await
}

/// Until the kubelet has registered this node.
pub async fn registered(context: &Context) -> Result<Value, Problem> {
    let path = node_path(&context.node()?.name);
    let mut api = Api::new(&context.paths)?;
    let what = "the kubelet to register its node";
    until_started(context, what, &[ETCD, API_SERVER], async || {
        let node = api.get(&path).await?;
        node.ok_or_else(|| Problem::new("not-ready", "there is no such node").at(&path))
    })
    .await
}

pub async fn kubelet(context: &Context) -> Result<(), Problem> {
    until_started(context, "the kubelet", &[], async || {
        kubelet_health(ANSWER).await
    })
    .await
}

//! `run-order ROOT ORDER` executes one order with the agent's code, on a node whose files are under `ROOT`.
//!
//! Like the unit of an order, it is a process of its own, so a test can kill it. `ORDER` is a JSON file, and an
//! artifact's name is its path. The progress goes to stderr, and the result to stdout as JSON. Helm runs this program too, as its
//! post-renderer. Of `FinishMember`, which needs a host, it runs only the part that holds the volumes of a restored cluster.

use anyhow::{Context as _, Result};
use quorate_agent::context::{Artifacts, Context, Outcome, Progress};
use quorate_agent::orders::claims::restore_gate;
use quorate_agent::paths::Paths;
use quorate_agent::{helm, orders};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Activity, ArtifactRef, Order, Problem};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

struct Stderr;

impl Progress for Stderr {
    fn line(&self, text: &str) {
        eprintln!("{text}");
    }

    fn activity(&self, _activity: Activity) {}
}

struct LocalFiles;

#[tonic::async_trait]
impl Artifacts for LocalFiles {
    async fn fetch(&self, artifact: &ArtifactRef) -> Result<PathBuf, Problem> {
        Ok(PathBuf::from(&artifact.name))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args_os().skip(1);
    let mut argument = || arguments.next().context("usage: run-order ROOT ORDER");
    let first = argument()?;
    if first == helm::POST_RENDER {
        return Ok(helm::post_render(argument()?.as_ref())?);
    }
    let paths = Paths::under(first);
    let order: Order = serde_json::from_slice(&std::fs::read(argument()?)?)?;
    let context = Context {
        paths,
        deadline: Instant::now() + Duration::from_secs(order.timeout_seconds.into()),
        order: Arc::new(order),
        material: None,
        progress: Arc::new(Stderr),
        artifacts: Arc::new(LocalFiles),
    };
    let result = if matches!(context.order.action, Some(Action::FinishMember(_))) {
        let held = restore_gate::hold_local_volumes(&context).await;
        held.map(|()| Outcome::done())
    } else {
        orders::execute(&context).await
    };
    let result = result.map(|outcome| outcome.result);
    println!("{}", serde_json::to_string(&result)?);
    Ok(())
}

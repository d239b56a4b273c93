//! Set-up and assertions that the tests of several orders share.

use crate::context::Context;
use crate::host::files;
use crate::kube::objects::kube_proxy;
use crate::kube::testing::FakeApi;
use crate::paths::Paths;
use crate::state::markers;
use crate::testing::context::{FakeArtifacts, context_under};
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Endpoint, Finding, Problem, Severity};
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The context of an order without artifacts.
pub fn context_at(paths: &Paths) -> Context {
    context_under(paths.clone(), FakeArtifacts::of(&[])).0
}

/// Writes a file and creates its parent directories.
pub fn write_file(path: &Path, text: &str, mode: u32) {
    files::write_atomic(path, text.as_bytes(), mode).unwrap();
}

/// Writes a world-readable file at a host path under `paths`.
pub fn write_at(paths: &Paths, path: &str, text: &str) {
    write_file(&paths.at(path), text, 0o644);
}

/// Starts a fake API server on a node that belongs to cluster `c`.
pub async fn api_in_cluster() -> FakeApi {
    let api = FakeApi::start().await;
    markers::update(&api.paths, |markers| markers.cluster_id = "c".into()).unwrap();
    api
}

pub fn endpoint_at(host: &str) -> Option<Endpoint> {
    Some(Endpoint {
        host: host.into(),
        port: 6443,
    })
}

pub fn binary_artifact(name: &str) -> ArtifactRef {
    ArtifactRef {
        name: name.into(),
        kind: ArtifactKind::Binary as i32,
        ..ArtifactRef::default()
    }
}

/// A ready kube-proxy pod that was started for `endpoint`.
pub fn kube_proxy_pod(name: &str, node: &str, endpoint: &str) -> Value {
    json!({
        "metadata": {"name": name, "annotations": {kube_proxy::ANNOTATION: endpoint}},
        "spec": {"nodeName": node},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    })
}

pub fn severities(findings: &[Finding]) -> Vec<Severity> {
    findings.iter().map(Finding::severity).collect()
}

/// Asserts that the problem has a cause and a next step.
#[track_caller]
pub fn assert_explained(problem: &Problem) {
    assert!(!problem.cause.is_empty(), "no cause: {problem}");
    assert!(!problem.next.is_empty(), "no next step: {problem}");
}

/// A child process that is killed when dropped.
pub struct Process(pub Child);

impl Process {
    /// Starts the command and discards its output.
    pub fn spawn(command: &mut Command) -> Self {
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Process(command.spawn().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

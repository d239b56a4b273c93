//! Set-up and assertions that the tests of several orders share.

use crate::context::Context;
use crate::host::tool::Output;
use crate::host::{fault_injection, files};
use crate::kubernetes::objects::kube_proxy;
use crate::kubernetes::testing::FakeApi;
use crate::paths::Paths;
use crate::state::markers;
use crate::testing::context::{FakeArtifacts, RecordedProgress, context_under};
use crate::testing::fixtures::{DAY, node_at};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_pki::{Ca, IssuedWithKey};
use quorate_proto::v1::{
    ArtifactKind, ArtifactRef, ClusterConfig, Distribution, Endpoint, Finding, JoinMaterial,
    Markers, NodeConfig, Problem, Severity,
};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// The context of an order without artifacts.
pub fn context_at(paths: &Paths) -> Context {
    recording_at(paths).0
}

/// Like [`context_at`], with what the order says.
pub fn recording_at(paths: &Paths) -> (Context, RecordedProgress) {
    context_under(paths.clone(), FakeArtifacts::of(&[]))
}

/// The context of an order for a node of the kubeadm cluster `c`.
pub fn context_on(paths: &Paths, node: NodeConfig) -> Context {
    let mut context = context_at(paths);
    let order = Arc::make_mut(&mut context.order);
    let cluster = order.cluster.insert(cluster_of(Distribution::Kubeadm, ""));
    cluster.id = "c".into();
    order.node = Some(node);
    context
}

pub fn cluster_of(distribution: Distribution, version: &str) -> ClusterConfig {
    ClusterConfig {
        distribution: distribution as i32,
        version: version.into(),
        ..ClusterConfig::default()
    }
}

pub fn member() -> NodeConfig {
    NodeConfig {
        member: true,
        ..node_at("n1", "10.0.0.1")
    }
}

/// The sealed part of an order with these files.
pub fn material_of(files: &[(&str, &str)]) -> JoinMaterial {
    let file = |&(name, text): &(&str, &str)| (name.to_owned(), text.as_bytes().to_vec());
    JoinMaterial {
        files: files.iter().map(file).collect(),
        ..JoinMaterial::default()
    }
}

/// The markers of a node that has finished these steps.
pub fn marked(steps: &[&str]) -> Markers {
    serde_json::from_value(steps.iter().map(|step| (*step, "sha256:0")).collect()).unwrap()
}

/// Stores a certificate and its key where kubeadm does.
pub fn store_pair(paths: &Paths, stem: &str, certificate: &str, key: &str) {
    let file = paths.pki().join(stem);
    write_file(&file.with_extension("crt"), certificate, 0o644);
    write_file(&file.with_extension("key"), key, 0o600);
}

/// Creates a CA and stores it where kubeadm does.
pub fn store_ca(paths: &Paths, stem: &str, created: SystemTime) -> Ca {
    let ca = Ca::create("kubernetes", 3650 * DAY, created).unwrap();
    store_pair(paths, stem, ca.cert_pem(), ca.key_pem());
    ca
}

pub fn kubeconfig_with(ca: &Ca, client: &IssuedWithKey) -> String {
    let texts: [&str; 3] = [ca.cert_pem(), &client.issued.cert_pem, &client.key_pem];
    let [ca, certificate, key] = texts.map(|text| BASE64_STANDARD.encode(text));
    format!(
        "clusters:\n- name: c\n  cluster:\n    server: https://c\n    certificate-authority-data: {ca}\ncontexts:\n- {{name: x, context: {{cluster: c, user: u}}}}\n\
         current-context: x\nusers:\n- name: u\n  user:\n    client-certificate-data: {certificate}\n    client-key-data: {key}\n"
    )
}

/// Runs `work` with `play` in the place of all programs.
pub async fn with_programs<T>(
    play: impl FnMut(&[&str], &str) -> Option<Output> + 'static,
    work: impl Future<Output = T>,
) -> T {
    fault_injection::begin(|_| true, play, None);
    let result = work.await;
    fault_injection::end();
    result
}

/// Repeats `attempt` until it succeeds, for far longer than a busy machine needs.
pub async fn until_ok<T, E: std::fmt::Debug>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let since = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(since.elapsed() < Duration::from_secs(60), "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub async fn eventually(mut holds: impl AsyncFnMut() -> bool) {
    until_ok(async || holds().await.then_some(()).ok_or("it does not hold")).await;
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
    Some(Endpoint::new(host, 6443))
}

pub fn deb(package: &str, version: &str) -> ArtifactRef {
    ArtifactRef {
        digest: format!("sha256:{package}{version}"),
        kind: ArtifactKind::Deb as i32,
        package: package.into(),
        version: version.into(),
        ..ArtifactRef::default()
    }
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
        "metadata": {"name": name, "namespace": "kube-system", "annotations": {kube_proxy::ANNOTATION: endpoint}},
        "spec": {"nodeName": node, "terminationGracePeriodSeconds": 30},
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

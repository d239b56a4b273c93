//! The helm binary from the artifacts, set up for one chart and this node's API server.

use super::archive;
use super::cluster::Wanted;
use super::overrides::POST_RENDER;
use super::revisions::MAX_UNPACKED_BYTES;
use crate::context::Context;
use crate::host::files;
use crate::host::logs::known_secrets;
use crate::host::tool::{Output, Tool};
use crate::kubernetes::client;
use crate::kubernetes::health::{blames_dependency, quote_output};
use crate::net::http::authority;
use kube::Client;
use quorate_proto::helm::Helm;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use serde_json::{Value, json};
use std::path::PathBuf;

const PLUGIN: &str = "quorate";

/// Its files are deleted when it is dropped.
pub struct Program {
    pub version: Helm,
    /// The path of the chart.
    pub archive: String,
    /// The flags that give the chart its values.
    pub values: Vec<String>,
    path: String,
    /// The values may be secret, so it is in /run.
    home: PathBuf,
    cluster: [String; 3],
}

impl Program {
    pub async fn fetch(wanted: &Wanted<'_>) -> Result<Self, Problem> {
        Self::fetch_into("helm", wanted).await
    }

    /// A preview runs beside other orders, so it has its own files.
    pub async fn fetch_for_preview(wanted: &Wanted<'_>) -> Result<Self, Problem> {
        let order = files::sha256(wanted.context.order.id.as_bytes()).unwrap_or_default();
        Self::fetch_into(&format!("helm-{order}"), wanted).await
    }

    async fn fetch_into(folder: &str, wanted: &Wanted<'_>) -> Result<Self, Problem> {
        let Wanted {
            context,
            action,
            chart,
            ..
        } = wanted;
        let artifact = action.helm.as_ref().ok_or_else(|| {
            Problem::new(Code::ManifestsRefused, "the artifacts have no helm binary")
                .next("quorate artifacts pull -f FILE")
        })?;
        let helm = install(context, artifact).await?;
        let (host, port) = client::local_endpoint(&context.paths)?;
        let kubeconfig = context.paths.kubernetes("admin.conf");
        let mut program = Program {
            version: Helm::V3,
            archive: String::new(),
            values: Vec::new(),
            path: helm.display().to_string(),
            home: context.paths.runtime().join(folder),
            cluster: [
                format!("--namespace={}", chart.namespace),
                format!("--kubeconfig={}", kubeconfig.display()),
                format!("--kube-apiserver=https://{}", authority(&host, port)),
            ],
        };
        files::remove_tree(&program.home)?;
        program.version = Helm::of(&program.tool(&["version", "--short"]).ok().await?.stdout)?;
        program.archive = program.write("chart.tgz", &archive::decode(chart)?)?;
        for (at, values) in chart.values.iter().enumerate() {
            let file = program.write(&format!("values-{at}.yaml"), values.as_bytes())?;
            program.values.push(format!("--values={file}"));
        }
        Ok(program)
    }

    /// Returns the file's path.
    pub fn write(&self, name: &str, content: &[u8]) -> Result<String, Problem> {
        let file = self.home.join(name);
        files::write_atomic(&file, content, 0o600)?;
        Ok(file.display().to_string())
    }

    pub fn tool<'a>(&self, words: &[&str]) -> Tool<'a> {
        let plugins = self.home.join("plugins");
        Tool::new(self.path.clone())
            .max_stdout(MAX_UNPACKED_BYTES)
            .env("HOME", &self.home)
            .env("HELM_PLUGINS", plugins)
            .args(words.iter().copied())
            .args(self.cluster.clone())
    }

    /// Renders a chart with the values, for the cluster's version of Kubernetes and without its objects.
    pub async fn template<'a>(&self, client: &Client, words: &[&str]) -> Result<Tool<'a>, Problem> {
        let server = client.apiserver_version().await.map_err(client::problem)?;
        let version = server.git_version;
        Ok(self
            .tool(&[&["template"], words].concat())
            .arg(format!("--kube-version={version}"))
            .args(self.values.clone()))
    }

    /// The flags that pass the rendered objects through the agent's [`POST_RENDER`] command, with this argument.
    pub fn post_renderer(&self, argument: &str) -> Result<Vec<String>, Problem> {
        let agent =
            std::env::current_exe().map_err(files::cannot("find the agent for", &self.home))?;
        let renderer = match self.version {
            Helm::V3 => agent.display().to_string(),
            Helm::V4 => {
                let plugin = json!({
                    "apiVersion": "v1",
                    "type": "postrenderer/v1",
                    "name": PLUGIN,
                    "version": "1.0.0",
                    "runtime": "subprocess",
                    "runtimeConfig": {"platformCommand": [{"command": agent.display().to_string()}]},
                });
                let file = format!("plugins/{PLUGIN}/plugin.yaml");
                self.write(&file, plugin.to_string().as_bytes())?;
                PLUGIN.to_owned()
            }
        };
        Ok(vec![
            format!("--post-renderer={renderer}"),
            format!("--post-renderer-args={POST_RENDER}"),
            format!("--post-renderer-args={argument}"),
        ])
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Err(problem) = files::remove_tree(&self.home) {
            tracing::warn!(%problem, "cannot delete Helm's files");
        }
    }
}

/// Copies the binary once for each artifact.
async fn install(context: &Context, artifact: &ArtifactRef) -> Result<PathBuf, Problem> {
    let helm = context.paths.own_programs().join("helm");
    let origin_file = files::with_suffix(&helm, ".origin");
    let origin = format!("{} {}", artifact.name, artifact.digest);
    if !helm.exists() || files::text_or_empty(&origin_file) != origin {
        // Releases up to 0.4.0 kept it with the state.
        for old in ["helm", "helm.origin"] {
            files::remove(&context.paths.state().join(old))?;
        }
        files::remove(&origin_file)?;
        files::install_binary(&context.artifacts.fetch(artifact).await?, &helm)?;
        files::write_atomic(&origin_file, origin.as_bytes(), 0o644)?;
    }
    Ok(helm)
}

/// The flags that tell [`Program::template`] that the cluster serves the object's kind.
pub fn api_version_flags(object: &Value) -> [String; 2] {
    let version = object["apiVersion"].as_str().unwrap_or_default();
    let kind = object["kind"].as_str().unwrap_or_default();
    [
        format!("--api-versions={version}"),
        format!("--api-versions={version}/{kind}"),
    ]
}

/// Why Helm has failed, where no hook is the cause.
pub fn failure(context: &Context, what: String, output: &Output) -> Problem {
    let lines = Vec::from_iter(output.stderr.lines().map(str::to_owned));
    let blames_api =
        |line: &String| line.contains("etcdserver:") || line.contains("failed calling webhook");
    let problem = match blames_dependency(&lines) || lines.iter().any(blames_api) {
        true => Problem::new(Code::ApiUnavailable, what)
            .next("if this persists, check the service that the cause names: quorate check"),
        false => Problem::new(Code::ManifestsRefused, what)
            .next("correct the chart or its values, and apply the cluster file again"),
    };
    let secrets = known_secrets(context.material.as_deref());
    problem.because(quote_output(&lines, &secrets))
}

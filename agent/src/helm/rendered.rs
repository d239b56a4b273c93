//! Makes what Helm has rendered readable for the agent.
//!
//! Go's YAML parser accepts text that the agent's refuses, such as a comment that follows a quote without a space. kubectl has the same
//! parser as Helm, so it converts such a document to JSON.

use super::revisions::{Content, HookPhase, MAX_UNPACKED_BYTES, Rendered};
use crate::deployed::objects::{self, SEPARATOR};
use crate::kubernetes::kubectl::kubectl;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use serde_json::{Deserializer, Value};

pub async fn content(
    paths: &Paths,
    rendered: Rendered,
    namespace: &str,
) -> Result<Content, Problem> {
    let manifest = readable(paths, &rendered.manifest).await?;
    let mut content = Content {
        objects: objects::read_in(&manifest, namespace)?,
        manifest,
        first_deployed: rendered.info.first_deployed,
        ..Content::default()
    };
    for hook in rendered.hooks.unwrap_or_default() {
        let objects = objects::read_in(&readable(paths, &hook.manifest).await?, namespace)?;
        if matches!(hook.last_run.phase, HookPhase::Running | HookPhase::Failed) {
            content.unfinished_hook = objects.first().cloned();
        }
        content.hooks.extend(objects);
    }
    Ok(content)
}

/// The manifest, with JSON in the place of each document that only kubectl can parse.
pub async fn readable(paths: &Paths, manifest: &str) -> Result<String, Problem> {
    let mut documents = Vec::new();
    for document in manifest.split(SEPARATOR) {
        let Err(problem) = objects::read_rendered(document) else {
            documents.push(document.to_owned());
            continue;
        };
        let output = kubectl(paths)?
            .args([
                "patch",
                "--local",
                "--type=merge",
                "--patch={}",
                "--output=json",
                "--filename=-",
            ])
            .input(document)
            .max_stdout(MAX_UNPACKED_BYTES)
            .run()
            .await?;
        // kubectl prints the items of a list one after the other.
        let converted = Deserializer::from_str(&output.stdout).into_iter();
        match converted.collect::<Result<Vec<Value>, _>>() {
            Ok(all) if output.success() => documents.extend(all.iter().map(objects::as_json)),
            Ok(_) | Err(_) => return Err(problem),
        }
    }
    Ok(documents.join(SEPARATOR))
}

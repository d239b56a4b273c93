//! Gives fields of a manifest other values than the chart has, also as Helm's post-renderer.

use crate::context::malformed;
use crate::deployed::objects;
use crate::host::files;
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::Path;

/// The agent's command that Helm runs as a post-renderer.
pub const POST_RENDER: &str = "post-render";

/// A field of an object that gets another value than the chart has.
#[derive(Debug, Serialize, Deserialize)]
pub struct Override {
    /// With its kind and namespace.
    pub object: String,
    pointer: String,
    value: Value,
}

impl Override {
    pub fn new(object: String, pointer: &str, value: Value) -> Self {
        Override {
            object,
            pointer: pointer.to_owned(),
            value,
        }
    }
}

/// Rewrites only the documents that change. One that cannot be parsed is an error only if it may be the object of an override.
pub fn apply(manifest: &str, namespace: &str, overrides: &[Override]) -> Result<String, Problem> {
    let rewrite = |objects: Vec<Value>| {
        let [mut object] = <[Value; 1]>::try_from(objects).ok()?;
        let names = objects::names(&objects::in_namespace(object.clone(), namespace));
        let mut applied = 0_usize;
        for change in overrides.iter().filter(|one| names.contains(&one.object)) {
            if let Some(field) = object.pointer_mut(&change.pointer) {
                field.clone_from(&change.value);
                applied += 1;
            }
        }
        (applied > 0).then(|| (objects::as_json(&object), applied))
    };
    let mut documents = Vec::new();
    let mut unapplied = overrides.len();
    for document in manifest.split(objects::SEPARATOR) {
        let rewritten = rewrite(objects::read(document));
        let (text, applied) = rewritten.unwrap_or_else(|| (document.to_owned(), 0));
        unapplied = unapplied.saturating_sub(applied);
        documents.push(text);
    }
    if unapplied > 0 {
        objects::read_rendered(manifest)?;
    }
    Ok(documents.join(objects::SEPARATOR))
}

/// The command [`POST_RENDER`]: copies a manifest from stdin to stdout, with the overrides in this file.
pub fn post_render(file: &Path) -> Result<(), Problem> {
    let input: Option<(String, Vec<Override>)> = files::read_valid_json(file)?;
    let (namespace, overrides) = input.ok_or_else(|| malformed("the overrides cannot be read"))?;
    let manifest = std::io::read_to_string(std::io::stdin());
    let manifest = manifest.map_err(files::cannot("read the manifest for", file))?;
    println!("{}", apply(&manifest, &namespace, &overrides)?);
    Ok(())
}

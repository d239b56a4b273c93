//! Applies the definitions in a chart's `crds` directories, which Helm creates at an installation and never updates.
//!
//! A definition only ever gains versions and fields, because the API server drops from stored objects what their definition lacks.

use super::program::Program;
use super::rendered;
use super::revisions::MAX_UNPACKED_BYTES;
use crate::context::Context;
use crate::deployed::{POLL, objects};
use crate::kubernetes::calls::CONFLICT;
use crate::kubernetes::prelude::*;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, CustomResourceDefinitionStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::api::{ApiResource, DynamicObject, Request};
use quorate_proto::v1::{Code, Problem};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::io::{self, Read};
use std::time::{Duration, Instant};

pub const KIND: &str = "CustomResourceDefinition";
/// Deeper than the subcharts of any real chart.
const MAX_DEPTH: usize = 10;
const ESTABLISHED_WITHIN: Duration = Duration::from_secs(60);
/// How long before a release's first revision Helm creates its definitions.
const CREATED_WITHIN: Duration = Duration::from_secs(120);
/// The release for which quorate has updated a definition or put it back.
const RELEASE_MARK: &str = "quorate.dev/release";
/// Helm creates a definition as one of these managers, and a repair as the other.
const SHARED_MANAGERS: [&str; 2] = ["helm", "quorate"];
/// An API server uses a new schema shortly after it has stored it, and no status says when.
const SCHEMA_DELAY: Duration = Duration::from_secs(1);

type DefinitionStatus = Slim<CustomResourceDefinition, IgnoredAny, CustomResourceDefinitionStatus>;

/// The chart with only its definitions and what decides which subcharts are enabled. `None` if it has no definitions.
///
/// `helm show crds` includes disabled subcharts, and the templates may not render before the definitions exist.
pub fn chart_of_definitions(archive: &[u8]) -> Result<Option<Vec<u8>>, Problem> {
    let mut has_definitions = false;
    let stripped = strip(archive, MAX_DEPTH, &mut has_definitions).map_err(|error| {
        Problem::new(Code::ManifestsRefused, "the chart's archive cannot be read")
            .because(error.to_string())
            .next("package the chart again")
    })?;
    Ok(has_definitions.then_some(stripped))
}

fn strip(archive: &[u8], depth: usize, has_definitions: &mut bool) -> io::Result<Vec<u8>> {
    let mut stripped = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    let unpacked = GzDecoder::new(archive).take(MAX_UNPACKED_BYTES as u64);
    for entry in tar::Archive::new(unpacked).entries()? {
        let mut entry = entry?;
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let path = entry.path()?.to_string_lossy().into_owned();
        let segments = Vec::from_iter(path.split('/').skip(1));
        let mut in_chart = &segments[..];
        while let ["charts", _, _, ..] = in_chart {
            in_chart = &in_chart[2..];
        }
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        match in_chart {
            ["Chart.yaml" | "requirements.yaml" | "values.yaml"] => {}
            ["crds", _, ..] => *has_definitions = true,
            ["charts", subchart] if subchart.ends_with(".tgz") && depth > 0 => {
                content = strip(&content, depth - 1, has_definitions)?;
            }
            _ => continue,
        }
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        stripped.append_data(&mut header, &path, &content[..])?;
    }
    stripped.into_inner()?.finish()
}

/// The objects in the `crds` directories of the chart and of its enabled subcharts.
pub async fn render(
    context: &Context,
    client: &Client,
    program: &Program,
    chart_of_definitions: &[u8],
) -> Result<Vec<Value>, Problem> {
    let chart = program.write("crds.tgz", chart_of_definitions)?;
    let helm = program
        .template(client, &["--include-crds", &chart])
        .await?;
    let output = helm.ok().await?;
    objects::read_rendered(&rendered::readable(&context.paths, &output.stdout).await?)
}

/// Returns once the API server uses the definitions.
pub async fn apply(
    context: &Context,
    client: &Client,
    owner: Owner<'_>,
    rendered: &[Value],
) -> Result<(), Problem> {
    let release = owner.release;
    // A typed definition would lose the fields that a later Kubernetes adds.
    let resource = ApiResource::erase::<CustomResourceDefinition>(&());
    let definitions = Api::<DynamicObject>::all_with(client.clone(), &resource);
    let is_definition = |object: &&Value| object["kind"] == KIND;
    let mut changed = Vec::new();
    for wanted in rendered.iter().filter(is_definition) {
        let name = wanted["metadata"]["name"].as_str().unwrap_or_default();
        match definitions.find(name).await? {
            None => {
                let created = create(&definitions, owner, wanted).await;
                client::unless(&[CONFLICT], created).map_err(|problem| refused(name, problem))?;
            }
            Some(live) if !owner.manages(&live) => {
                if lacks(&live.data, wanted) {
                    context.warn(format!(
                        "the CRD {name} lacks fields or versions that the chart {release} has, and stays as it is because something else manages it"
                    ));
                }
                continue;
            }
            // It has come from a later version of this chart or of another.
            Some(live) if lacks(wanted, &live.data) && !lacks(&live.data, wanted) => continue,
            Some(live) => {
                let mut patch = update(&live.data, wanted);
                mark(&mut patch, release);
                let params = PatchParams {
                    field_manager: Some(owner.manager()),
                    ..PatchParams::default()
                };
                let patched = definitions.patch(name, &params, &Patch::Merge(patch)).await;
                let patched = client::unless(&[CONFLICT], patched);
                let patched = patched.map_err(|problem| refused(name, problem))?;
                if patched.is_some_and(|new| new.data["spec"] == live.data["spec"]) {
                    continue;
                }
            }
        }
        context.say(format!("applied the CRD {name}"));
        changed.push(name);
    }
    for name in &changed {
        await_established(client, name).await?;
    }
    if !changed.is_empty() {
        tokio::time::sleep(SCHEMA_DELAY).await;
    }
    Ok(())
}

/// Sends the definition as the chart has it, for the API server to judge.
async fn create(
    definitions: &Api<DynamicObject>,
    owner: Owner<'_>,
    wanted: &Value,
) -> kube::Result<IgnoredAny> {
    let params = PostParams {
        field_manager: Some(owner.manager()),
        ..PostParams::default()
    };
    let request =
        Request::new(definitions.resource_url()).create(&params, wanted.to_string().into());
    let client = definitions.clone().into_client();
    client
        .request(request.map_err(kube::Error::BuildRequest)?)
        .await
}

fn refused(name: &str, answer: Problem) -> Problem {
    match answer.code == Code::ApiRefused {
        true => Problem::new(
            Code::ApiRefused,
            format!("the API server did not accept the CRD {name}"),
        )
        .because(answer.what)
        .next("correct the chart, and apply the cluster file again"),
        false => answer,
    }
}

/// The release that brings the definitions.
#[derive(Clone, Copy)]
pub struct Owner<'a> {
    pub release: &'a str,
    /// When Helm first installed it.
    pub installed: Option<Timestamp>,
}

impl Owner<'_> {
    fn manager(self) -> String {
        format!("quorate-{}", self.release)
    }

    /// Several charts bring the same definitions, such as those of the Gateway API, and some people apply them by hand.
    fn manages(self, live: &DynamicObject) -> bool {
        let own_manager = self.manager();
        let is_marked = live.annotation(RELEASE_MARK) == Some(self.release);
        // Helm does not mark the definitions that it creates, so only their age tells which release they came with.
        let times = live
            .metadata
            .creation_timestamp
            .timestamp()
            .zip(self.installed);
        let came_with_release = times.is_some_and(|(created, installed)| {
            installed.duration_since(created).unsigned_abs() < CREATED_WITHIN
        });
        let is_own = |writer: &ManagedFieldsEntry| {
            let manager = text(&writer.manager);
            manager == own_manager
                || (is_marked && SHARED_MANAGERS.contains(&manager))
                || (came_with_release && manager == "helm")
        };
        let writers = live.managed_fields().iter();
        let release = live.annotation(objects::RELEASE_NAME);
        release.is_none_or(|release| release == self.release)
            && writers.filter(|it| has_set_versions(it)).all(is_own)
    }
}

fn has_set_versions(writer: &ManagedFieldsEntry) -> bool {
    let fields = writer.fields_v1.as_ref();
    fields.is_some_and(|fields| fields.0.pointer("/f:spec/f:versions").is_some())
}

pub fn mark(definition: &mut Value, release: &str) {
    definition["metadata"]["annotations"][RELEASE_MARK] = json!(release);
}

fn update(live: &Value, wanted: &Value) -> Value {
    let mut patch = json!({"spec": wanted["spec"]});
    patch["spec"]["versions"] = widened(wanted, live).into();
    for field in ["labels", "annotations"] {
        if wanted["metadata"][field].is_object() {
            patch["metadata"][field] = wanted["metadata"][field].clone();
        }
    }
    // A controller has replaced the chart's placeholder.
    const CA: &str = "/spec/conversion/webhook/clientConfig/caBundle";
    if let Some((placeholder, ca)) = patch.pointer_mut(CA).zip(live.pointer(CA)) {
        *placeholder = ca.clone();
    }
    patch
}

fn versions_of(definition: &Value) -> &[Value] {
    let versions = definition["spec"]["versions"].as_array();
    versions.map_or(&[], Vec::as_slice)
}

/// Whether `other` has a version or a field that `definition` has not.
pub fn lacks(definition: &Value, other: &Value) -> bool {
    widened(definition, other) != versions_of(definition)
}

/// The versions of `definition`, with the versions and fields that only `other` has.
pub fn widened(definition: &Value, other: &Value) -> Vec<Value> {
    const SCHEMA: &str = "/schema/openAPIV3Schema";
    let mut versions = versions_of(definition).to_vec();
    for version in versions_of(other) {
        let same = versions
            .iter_mut()
            .find(|own| own["name"] == version["name"]);
        match same {
            Some(same) => {
                if let Some((own, more)) = same.pointer_mut(SCHEMA).zip(version.pointer(SCHEMA)) {
                    add_fields(own, more);
                }
            }
            None => {
                let mut kept = version.as_object().cloned().unwrap_or_default();
                kept.insert("storage".to_owned(), json!(false));
                versions.push(kept.into());
            }
        }
    }
    versions
}

fn add_fields(schema: &mut Value, other: &Value) {
    for nested in ["items", "additionalProperties"] {
        if let Some((own, more)) = schema.get_mut(nested).zip(other.get(nested)) {
            add_fields(own, more);
        }
    }
    let own = schema.get_mut("properties").and_then(Value::as_object_mut);
    let Some((own, more)) = own.zip(other["properties"].as_object()) else {
        return;
    };
    for (name, field) in more {
        match own.get_mut(name) {
            Some(same) => add_fields(same, field),
            None => drop(own.insert(name.clone(), field.clone())),
        }
    }
}

async fn await_established(client: &Client, name: &str) -> Result<(), Problem> {
    let definitions = Api::<DefinitionStatus>::all(client.clone());
    let began = Instant::now();
    while began.elapsed() < ESTABLISHED_WITHIN {
        let found = definitions.find(name).await?;
        let conditions = found
            .as_ref()
            .map_or(&[][..], |it| items(&it.status.conditions));
        if conditions
            .iter()
            .any(|it| it.type_ == "Established" && it.status == "True")
        {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
    Err(
        Problem::new(Code::ApiRefused, "the API server does not serve the CRD")
            .at(definitions.path(name))
            .next("its conditions say why: kubectl describe crd"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::object;

    #[test]
    fn a_definition_that_helm_has_created_belongs_to_the_release_that_it_came_with() {
        let versions = json!({"f:spec": {"f:versions": {}}});
        let live = json!({"metadata": {
            "creationTimestamp": "2026-01-01T00:00:00Z",
            "managedFields": [{"manager": "helm", "fieldsV1": versions}],
        }});
        for (installed, expected) in [
            (Some("2026-01-01T00:00:03.5+00:00"), true),
            (Some("2026-03-01T00:00:00Z"), false),
            (None, false),
        ] {
            let owner = Owner {
                release: "app",
                installed: installed.map(|time| time.parse().unwrap()),
            };
            assert_eq!(
                owner.manages(&object(live.clone())),
                expected,
                "{installed:?}"
            );
        }
    }

    #[test]
    fn a_definition_that_a_repair_has_put_back_still_belongs_to_its_release() {
        let fields = json!({"f:spec": {"f:versions": {}}});
        let mut live =
            json!({"metadata": {"managedFields": [{"manager": "quorate", "fieldsV1": fields}]}});
        let owner = Owner {
            release: "app",
            installed: None,
        };
        assert!(!owner.manages(&object(live.clone())));
        mark(&mut live, "app");
        assert!(owner.manages(&object(live)));
    }
}

//! The objects of an add-on that are meant to last: where they are in the API, and which of them have been deleted.

use super::hooks;
use crate::kubernetes::calls::NOT_FOUND;
use crate::kubernetes::inventory::{self, name_of};
use crate::kubernetes::prelude::*;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource;
use kube::api::{ApiResource, DynamicObject, GetParams, Request};
use kube::core::GroupVersion;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Between the documents of a manifest.
pub const SEPARATOR: &str = "\n---";
/// It begins a document that quorate has written. Helm would take a whole manifest that starts with a brace for JSON.
const AS_JSON: &str = "\n# Written by quorate\n";
/// The annotation by which Helm knows an object as that of a release.
pub const RELEASE_NAME: &str = "meta.helm.sh/release-name";

/// Parses as Kubernetes does, and skips the documents that it cannot. A file with such a document is refused before it is applied.
pub fn read(yaml: &str) -> Vec<Value> {
    let documents = yaml.split(SEPARATOR);
    documents.flat_map(read_document).flatten().collect()
}

/// Parses what Helm has rendered. A skipped document could be a claim that has to be kept, or a workload that is not ready.
pub fn read_rendered(yaml: &str) -> Result<Vec<Value>, Problem> {
    let mut all = Vec::new();
    for document in yaml.split(SEPARATOR) {
        all.extend(read_document(document).map_err(|error| {
            let template = document
                .lines()
                .find_map(|it| it.strip_prefix("# Source: "));
            Problem::new(
                Code::ManifestsRefused,
                "an object of the chart cannot be read",
            )
            .at(template.unwrap_or_default())
            .because(crate::yaml::yaml_error(&error))
            .next("correct the template, and apply again")
        })?);
    }
    Ok(all)
}

fn read_document(text: &str) -> Result<Vec<Value>, serde_saphyr::Error> {
    let options = serde_saphyr::options! {
        legacy_octal_numbers: true,
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
    };
    let document: Value = match text.strip_prefix(AS_JSON).map(serde_json::from_str) {
        Some(Ok(object)) => object,
        _ => quorate_proto::yaml::from_str_with_options(&format!("{text}\n"), options)?,
    };
    let items = document["items"].as_array().cloned();
    let mut objects = items.unwrap_or_else(|| vec![document]);
    objects.retain(|object| object["metadata"]["name"].as_str().is_some_and(is_name));
    Ok(objects)
}

/// The object as a document of a manifest.
pub fn as_json(object: &Value) -> String {
    format!("{AS_JSON}{object}")
}

/// Whether an object of any kind can have this name.
fn is_name(name: &str) -> bool {
    !["", ".", ".."].contains(&name) && !name.contains(['/', '%'])
}

/// Like [`read_rendered`], for the manifest of a release in this namespace.
pub fn read_in(yaml: &str, default: &str) -> Result<Vec<Value>, Problem> {
    let objects = read_rendered(yaml)?.into_iter();
    Ok(objects
        .map(|object| in_namespace(object, default))
        .collect())
}

/// Gives an object a namespace, unless it has one. The API server ignores that of a kind without namespaces.
pub fn in_namespace(mut object: Value, default: &str) -> Value {
    if namespace(&object).is_none() {
        object["metadata"]["namespace"] = json!(default);
    }
    object
}

/// What runs once or expires is neither missed nor put back.
pub fn lasts(object: &Value) -> bool {
    !hooks::is_hook(object)
        && match object["kind"].as_str().unwrap_or_default() {
            "Job" | "Event" | "Lease" | "CertificateSigningRequest" => false,
            "Pod" => object["spec"]["restartPolicy"]
                .as_str()
                .is_none_or(|policy| policy == "Always"),
            // Without the CA that a Job has patched in, it would refuse every request.
            "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration" => {
                comes_with_ca(object)
            }
            "Secret" => object["type"] != "bootstrap.kubernetes.io/token",
            _ => true,
        }
}

/// Whether each webhook of the configuration has its CA, or gets it from cert-manager.
fn comes_with_ca(configuration: &Value) -> bool {
    let mut webhooks = elements(&configuration["webhooks"]);
    let annotations = configuration["metadata"]["annotations"].to_string();
    webhooks.all(|it| {
        it["clientConfig"]["caBundle"]
            .as_str()
            .is_some_and(|ca| !ca.is_empty())
    }) || annotations.contains("cert-manager.io/inject-ca-from")
}

/// The elements of a list in a manifest, which may leave it out.
pub fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn namespace(object: &Value) -> Option<&str> {
    object["metadata"]["namespace"]
        .as_str()
        .filter(|name| !name.is_empty())
}

/// The object's name if its kind has no namespaces, and if it has.
pub fn names(object: &Value) -> [String; 2] {
    [None, namespace(object).or(Some("default"))].map(|namespace| name_of(object, namespace))
}

/// The paths of those that exist, by name.
pub async fn present(
    client: &Client,
    objects: &[Value],
) -> Result<BTreeMap<String, String>, Problem> {
    let mut locator = Locator::default();
    let mut found = BTreeMap::new();
    let mut located = BTreeMap::new();
    for object in objects.iter().filter(|object| lasts(object)) {
        match locator.locate(client, object).await {
            Ok(place) => located.extend(place.map(|it| (it.name, it.path))),
            // An aggregated API is down, perhaps for want of another of these objects.
            Err(problem) if problem.code == Code::ApiRefused => {
                found.insert(name_of(object, namespace(object)), group_version(object));
            }
            Err(problem) => return Err(problem),
        }
    }
    let doubted = inventory::unlisted(client, located.clone()).await;
    for (name, path) in doubted {
        // One that cannot be read does not count as deleted.
        if inventory::exists(client, &path).await == Ok(false) {
            located.remove(&name);
        }
    }
    found.extend(located);
    Ok(found)
}

pub struct Place {
    /// One of the object's [`names`].
    pub name: String,
    pub path: String,
    /// The objects of its kind and namespace, among which it has `own_name`.
    pub api: Api<DynamicObject>,
    pub own_name: String,
}

impl Place {
    pub async fn find(&self) -> Result<Option<DynamicObject>, Problem> {
        self.api.find(&self.own_name).await
    }
}

/// Finds objects in the API. It reads the discovery document of each group version once.
#[derive(Default)]
pub struct Locator(BTreeMap<String, Vec<APIResource>>);

impl Locator {
    /// `None` if the API does not serve the object's kind.
    pub async fn locate(
        &mut self,
        client: &Client,
        object: &Value,
    ) -> Result<Option<Place>, Problem> {
        let [api_version, kind, own_name] = [
            &object["apiVersion"],
            &object["kind"],
            &object["metadata"]["name"],
        ]
        .map(|field| field.as_str().unwrap_or_default());
        let version = api_version.parse::<GroupVersion>().ok();
        let Some(version) = version.filter(|it| is_name(&it.version)) else {
            return Ok(None);
        };
        if !self.0.contains_key(api_version) {
            self.0
                .insert(api_version.to_owned(), served(client, &version).await?);
        }
        let mut resources = self.0[api_version].iter();
        let Some(served) = resources.find(|it| it.kind == kind && !it.name.contains('/')) else {
            return Ok(None);
        };
        let resource = ApiResource::from_gvk_with_plural(&version.with_kind(kind), &served.name);
        let namespace = served
            .namespaced
            .then(|| namespace(object).unwrap_or("default"));
        let api = match namespace {
            Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
            None => Api::all_with(client.clone(), &resource),
        };
        // The request has the path with its name escaped.
        let request = Request::new(api.resource_url()).get(own_name, &GetParams::default());
        Ok(request.ok().map(|request| Place {
            name: name_of(object, namespace),
            path: request.uri().path().to_owned(),
            api,
            own_name: own_name.to_owned(),
        }))
    }
}

async fn served(client: &Client, version: &GroupVersion) -> Result<Vec<APIResource>, Problem> {
    let list = match version.group.is_empty() {
        true => client.list_core_api_resources(&version.version).await,
        false => {
            client
                .list_api_group_resources(&version.api_version())
                .await
        }
    };
    Ok(client::unless(&[NOT_FOUND], list)?
        .unwrap_or_default()
        .resources)
}

fn group_version(object: &Value) -> String {
    match object["apiVersion"].as_str() {
        Some("v1") => "/api/v1".to_owned(),
        version => format!("/apis/{}", version.unwrap_or_default()),
    }
}

/// A manifest of the `wanted` objects that do not exist. A `lost` namespace returns whole, with its Jobs, whose results went with it.
pub async fn deleted(
    client: &Client,
    mut objects: Vec<Value>,
    wanted: &[String],
    lost: &[String],
) -> Result<String, Problem> {
    let present = present(client, &objects).await?;
    objects.retain(|object| {
        let own = names(object);
        let home = namespace(object).or(own[0].strip_prefix("Namespace "));
        let is_wanted = lasts(object) && own.iter().any(|name| wanted.contains(name));
        (is_wanted || lost.iter().any(|name| Some(name.as_str()) == home))
            && !own.iter().any(|name| present.contains_key(name))
    });
    Ok(match objects.is_empty() {
        true => String::new(),
        false => json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    #[test]
    fn values_are_read_as_kubernetes_reads_them() {
        let yaml = "metadata: &m {name: a}\nspec:\n  <<: *m\n  a: [0644, '0644', on, 'on']\n  b: |\n    text\n---\n";
        assert_eq!(
            read(yaml)[0]["spec"],
            json!({"name": "a", "a": [0o644, "0644", true, "on"], "b": "text\n"})
        );
    }

    #[test]
    fn a_rendered_document_may_be_empty_but_not_invalid() {
        let head = "---\n# Source: app/templates/a.yaml\nmetadata: {name: a}\n";
        let with_empty = format!("{head}---\n# Source: app/templates/b.yaml\n---\n\n---");
        assert_eq!(read_rendered(&with_empty).map(|it| it.len()), Ok(1));
        let problem = read_rendered(&format!("{head}spec: [")).unwrap_err();
        assert_eq!(problem.r#where, "app/templates/a.yaml");
    }

    #[tokio::test]
    async fn neither_an_object_that_exists_nor_a_finished_job_is_applied_again() {
        let fake = FakeApi::start().await;
        let client = fake.kube();
        fake.put(
            "/api/v1",
            json!({"resources": [{"kind": "ConfigMap", "name": "configmaps", "namespaced": true}]}),
        );
        let path = |name: &str| format!("/api/v1/namespaces/default/configmaps/{name}");
        let documents = [
            ("v1", "ConfigMap", "a"),
            ("v1", "ConfigMap", "b"),
            ("batch/v1", "Job", "c"),
        ]
        .map(|(version, kind, name)| {
            format!("apiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}}}")
        });
        let objects = read(&documents.join("\n---\n"));
        fake.put(&path("a"), json!({}));
        fake.put(&path("b"), json!({}));
        let recorded = present(&client, &objects).await.unwrap();
        assert_eq!(recorded["ConfigMap default/b"], path("b"));
        fake.remove(&path("b"));
        let names = Vec::from_iter(recorded.into_keys());
        for (wanted, expected) in [(&names[..], &objects[1..2]), (&names[..1], &objects[..0])] {
            let manifest = deleted(&client, objects.clone(), wanted, &[])
                .await
                .unwrap();
            assert_eq!(read(&manifest), expected);
        }
        let job = vec![json!({"kind": "Job", "metadata": {"name": "c", "namespace": "lost"}})];
        assert_eq!(
            read(
                &deleted(&client, job.clone(), &[], &["lost".to_owned()])
                    .await
                    .unwrap()
            ),
            job
        );
    }

    #[tokio::test]
    async fn many_objects_of_one_kind_are_found_in_their_list() {
        let fake = FakeApi::start().await;
        fake.put(
            "/api/v1",
            json!({"resources": [{"kind": "ConfigMap", "name": "configmaps", "namespaced": true}]}),
        );
        let object = |at: usize| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("a{at}")}});
        let objects = Vec::from_iter((0..20).map(object));
        // The fake would answer a request for any one of them with 404.
        let list = json!({"items": &objects[1..]});
        fake.put("/api/v1/namespaces/default/configmaps", list);
        let found = present(&fake.kube(), &objects).await.unwrap();
        assert_eq!(found.len(), 19);
        assert!(!found.contains_key("ConfigMap default/a0"));
    }

    #[test]
    fn a_webhook_returns_only_with_its_ca() {
        for (ca, expected) in [(None, false), (Some("ca"), true)] {
            let hooks = json!({"kind": "ValidatingWebhookConfiguration", "webhooks": [{"clientConfig": {"caBundle": ca}}]});
            assert_eq!(lasts(&hooks), expected);
        }
    }
}

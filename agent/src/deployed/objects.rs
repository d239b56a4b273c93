//! The objects of an add-on that are meant to last: where they are in the API, and which of them have been deleted.

use super::hooks;
use crate::json::{Verbatim, lenient_structs};
use crate::kubernetes::api::{Api, percent_encode};
use crate::kubernetes::inventory::{self, name_of};
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Between the documents of a manifest.
pub const SEPARATOR: &str = "\n---";
/// The annotation by which Helm knows an object as that of a release.
pub const RELEASE_NAME: &str = "meta.helm.sh/release-name";

lenient_structs! {
    struct Discovery { resources: Vec<Resource> }
    struct Resource { kind: String, name: String, namespaced: bool }

    struct WebhookConfiguration { webhooks: Vec<Verbatim<Webhook>> }
    struct Webhook { client_config: WebhookClient }
    struct WebhookClient { ca_bundle: String }
}

/// Parses as Kubernetes does, and skips the documents that it cannot.
pub fn read(yaml: &str) -> Vec<Value> {
    let objects = |text: &str| {
        let options = serde_saphyr::options! {
            legacy_octal_numbers: true,
            duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        };
        let document: Value =
            quorate_proto::yaml::from_str_with_options(&format!("{text}\n"), options)
                .unwrap_or_default();
        document["items"]
            .as_array()
            .cloned()
            .unwrap_or_else(|| vec![document])
    };
    yaml.split(SEPARATOR)
        .flat_map(objects)
        .filter(|object| object["metadata"]["name"].is_string())
        .collect()
}

/// Like [`read`], for the manifest of a release in this namespace.
pub fn read_in(yaml: &str, default: &str) -> Vec<Value> {
    let objects = read(yaml).into_iter();
    objects
        .map(|object| in_namespace(object, default))
        .collect()
}

/// Gives an object a namespace, unless it has one. The API server ignores that of a kind without namespaces.
pub fn in_namespace(mut object: Value, default: &str) -> Value {
    if namespace(&object).is_none() {
        object["metadata"]["namespace"] = json!(default);
    }
    object
}

/// What runs once or expires is neither missed nor put back.
fn lasts(object: &Value) -> bool {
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
    let WebhookConfiguration { webhooks } = configuration.clone().into();
    let annotations = configuration["metadata"]["annotations"].to_string();
    webhooks
        .iter()
        .all(|it| !it.client_config.ca_bundle.is_empty())
        || annotations.contains("cert-manager.io/inject-ca-from")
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
    api: &mut Api,
    objects: &[Value],
) -> Result<BTreeMap<String, String>, Problem> {
    let mut locator = Locator::default();
    let mut found = BTreeMap::new();
    for object in objects.iter().filter(|object| lasts(object)) {
        match locator.locate(api, object).await {
            // One that cannot be read does not count as deleted.
            Ok(Some(place)) if inventory::exists(api, &place.path).await != Ok(false) => {
                found.insert(place.name, place.path);
            }
            Ok(_) => {}
            // An aggregated API is down, perhaps for want of another of these objects.
            Err(problem) if problem.code == Code::ApiRefused => {
                found.insert(name_of(object, namespace(object)), group_version(object));
            }
            Err(problem) => return Err(problem),
        }
    }
    Ok(found)
}

pub struct Place {
    /// One of the object's [`names`].
    pub name: String,
    pub path: String,
}

/// Finds objects in the API. It reads the discovery document of each group version once.
#[derive(Default)]
pub struct Locator(BTreeMap<String, Discovery>);

impl Locator {
    /// `None` if the API does not serve the object's kind.
    pub async fn locate(
        &mut self,
        api: &mut Api,
        object: &Value,
    ) -> Result<Option<Place>, Problem> {
        let group = group_version(object);
        if !self.0.contains_key(&group) {
            self.0
                .insert(group.clone(), api.get_or_empty(&group).await?);
        }
        Ok(place_in(object, &group, &self.0[&group]))
    }
}

fn group_version(object: &Value) -> String {
    match object["apiVersion"].as_str() {
        Some("v1") => "/api/v1".to_owned(),
        version => format!("/apis/{}", version.unwrap_or_default()),
    }
}

fn place_in(object: &Value, group: &str, discovery: &Discovery) -> Option<Place> {
    let serves =
        |resource: &&Resource| object["kind"] == resource.kind && !resource.name.contains('/');
    let resource = discovery.resources.iter().find(serves)?;
    let namespace = resource
        .namespaced
        .then(|| namespace(object).unwrap_or("default"));
    let scope = namespace
        .map(|name| format!("namespaces/{}/", percent_encode(name)))
        .unwrap_or_default();
    let name = percent_encode(object["metadata"]["name"].as_str()?);
    Some(Place {
        name: name_of(object, namespace),
        path: format!("{group}/{scope}{}/{name}", resource.name),
    })
}

/// A manifest of the `wanted` objects that do not exist. A `lost` namespace returns whole, with its Jobs, whose results went with it.
pub async fn deleted(
    api: &mut Api,
    mut objects: Vec<Value>,
    wanted: &[String],
    lost: &[String],
) -> Result<String, Problem> {
    let present = present(api, &objects).await?;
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

    #[tokio::test]
    async fn neither_an_object_that_exists_nor_a_finished_job_is_applied_again() {
        let fake = FakeApi::start().await;
        let mut api = Api::new(&fake.paths).unwrap();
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
        let recorded = present(&mut api, &objects).await.unwrap();
        assert_eq!(recorded["ConfigMap default/b"], path("b"));
        fake.remove(&path("b"));
        let names = Vec::from_iter(recorded.into_keys());
        for (wanted, expected) in [(&names[..], &objects[1..2]), (&names[..1], &objects[..0])] {
            let manifest = deleted(&mut api, objects.clone(), wanted, &[])
                .await
                .unwrap();
            assert_eq!(read(&manifest), expected);
        }
        let job = vec![json!({"kind": "Job", "metadata": {"name": "c", "namespace": "lost"}})];
        assert_eq!(
            read(
                &deleted(&mut api, job.clone(), &[], &["lost".to_owned()])
                    .await
                    .unwrap()
            ),
            job
        );
    }

    #[test]
    fn a_webhook_returns_only_with_its_ca() {
        for (ca, expected) in [(None, false), (Some("ca"), true)] {
            let hooks = json!({"kind": "ValidatingWebhookConfiguration", "webhooks": [{"clientConfig": {"caBundle": ca}}]});
            assert_eq!(lasts(&hooks), expected);
        }
    }
}

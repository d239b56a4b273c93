//! Reads and writes objects as JSON, through the agent's client.

use anyhow::{Context, Result};
use http::{Method, Request, header};
use quorate_agent::kubernetes::calls::{CONFLICT, NOT_FOUND, path_exists, read_path};
use quorate_agent::kubernetes::client;
use quorate_agent::paths::Paths;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

/// The path of an API group's version, and a plural name in it.
#[derive(Clone, Copy)]
pub struct Resource(pub &'static str, pub &'static str);

pub const BUDGETS: Resource = Resource("/apis/policy/v1", "poddisruptionbudgets");
pub const CLAIMS: Resource = Resource("/api/v1", "persistentvolumeclaims");
pub const CONFIG_MAPS: Resource = Resource("/api/v1", "configmaps");
pub const DEFINITIONS: Resource =
    Resource("/apis/apiextensions.k8s.io/v1", "customresourcedefinitions");
pub const DEPLOYMENTS: Resource = Resource("/apis/apps/v1", "deployments");
pub const JOBS: Resource = Resource("/apis/batch/v1", "jobs");
pub const NODES: Resource = Resource("/api/v1", "nodes");
pub const PODS: Resource = Resource("/api/v1", "pods");
pub const SECRETS: Resource = Resource("/api/v1", "secrets");
pub const SERVICES: Resource = Resource("/api/v1", "services");
pub const SLICES: Resource = Resource("/apis/discovery.k8s.io/v1", "endpointslices");
pub const STATEFUL_SETS: Resource = Resource("/apis/apps/v1", "statefulsets");
pub const STORAGE_CLASSES: Resource = Resource("/apis/storage.k8s.io/v1", "storageclasses");
pub const VOLUMES: Resource = Resource("/api/v1", "persistentvolumes");

pub struct Client {
    client: kube::Client,
    runtime: Runtime,
}

impl Client {
    pub fn new(paths: &Paths) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Client {
            client: runtime.block_on(async { client::admin(paths) })?,
            runtime,
        })
    }

    /// Runs a function of the agent that takes its client.
    pub fn call<T>(&self, function: impl AsyncFnOnce(&kube::Client) -> T) -> T {
        self.runtime.block_on(function(&self.client))
    }

    pub fn find(&self, path: &str) -> Result<Option<Value>> {
        Ok(self.runtime.block_on(read_path(&self.client, path))?)
    }

    pub fn exists(&self, path: &str) -> Result<bool> {
        Ok(self.runtime.block_on(path_exists(&self.client, path))?)
    }

    /// A PATCH is a merge patch. Returns `None` on a conflict, and if the object does not exist.
    pub fn write(&self, method: Method, path: &str, body: &Value) -> Result<Option<Value>> {
        let content_type = match method == Method::PATCH {
            true => "application/merge-patch+json",
            false => "application/json",
        };
        let request = Request::builder().method(method).uri(path);
        let request = request.header(header::CONTENT_TYPE, content_type);
        let sent = self
            .client
            .request(request.body(body.to_string().into_bytes())?);
        Ok(client::unless(
            &[NOT_FOUND, CONFLICT],
            self.runtime.block_on(sent),
        )?)
    }

    /// The objects of a kind without namespaces, or those of all namespaces.
    pub fn all(&self, Resource(group, plural): Resource) -> Collection<'_> {
        Collection {
            client: self,
            path: format!("{group}/{plural}"),
        }
    }

    pub fn within(&self, namespace: &str, Resource(group, plural): Resource) -> Collection<'_> {
        Collection {
            client: self,
            path: format!("{group}/namespaces/{namespace}/{plural}"),
        }
    }
}

pub struct Collection<'a> {
    client: &'a Client,
    path: String,
}

impl Collection<'_> {
    pub fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    pub fn list(&self) -> Result<Vec<Value>> {
        let list = self.client.find(&self.path)?.unwrap_or_default();
        Ok(list["items"].as_array().cloned().unwrap_or_default())
    }

    pub fn get(&self, name: &str) -> Result<Value> {
        let found = self.find(name)?;
        found.with_context(|| format!("{} does not exist", self.path_of(name)))
    }

    /// An object that is being deleted does not count.
    pub fn has(&self, name: &str) -> Result<bool> {
        Ok(self.find(name)?.is_some_and(|object| !is_deleted(&object)))
    }

    fn find(&self, name: &str) -> Result<Option<Value>> {
        self.client.find(&self.path_of(name))
    }

    pub fn create(&self, object: &Value) -> Result<Value> {
        let created = self.client.write(Method::POST, &self.path, object)?;
        created.with_context(|| format!("cannot create {}", self.path_of(name_of(object))))
    }

    /// Applies a merge patch. `name` may end with a subresource, such as `/status`.
    pub fn patch(&self, name: &str, patch: &Value) -> Result<Value> {
        let path = self.path_of(name);
        let patched = self.client.write(Method::PATCH, &path, patch)?;
        patched.with_context(|| format!("{path} is gone, or has changed meanwhile"))
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        let path = self.path_of(name);
        let deleted = self.client.write(Method::DELETE, &path, &json!({}))?;
        anyhow::ensure!(deleted.is_some(), "{path} does not exist");
        Ok(())
    }
}

pub fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

pub fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

//! A client for this node's API server that authenticates with kubeadm's `admin.conf`.

use super::client::{self, CALL_TIMEOUT};
pub use super::client::{admin_target as target, kubelet_target, local_endpoint};
use super::types::Metadata;
use crate::net::http::{Call, Response, Target};
use crate::paths::Paths;
use hyper::Method;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;
use std::time::Duration;

/// Objects per page of a list, the same as in kubectl.
const PAGE_SIZE: usize = 500;
/// The page limit for one list. It allows more than the 150,000 pods that a cluster supports.
const MAX_PAGES: usize = 400;
/// The kubelet and controllers also write to the objects that the agent changes. Each conflict costs one attempt.
pub const ATTEMPTS: usize = 10;
const FROM_CACHE: &str = "resourceVersion=0";

/// Reuses its connection between calls, and reconnects when the connection is lost.
pub struct Api {
    target: Option<Target>,
    client: Result<kube::Client, Problem>,
}

impl From<&kube::Client> for Api {
    fn from(client: &kube::Client) -> Self {
        Api {
            target: None,
            client: Ok(client.clone()),
        }
    }
}

/// Makes a request read from the API server's cache, which may be stale. A read from etcd would wait for a quorum.
pub fn cached(path: &str) -> String {
    with_parameter(path, FROM_CACHE)
}

fn with_parameter(path: &str, parameter: &str) -> String {
    let join = if path.contains('?') { '&' } else { '?' };
    format!("{path}{join}{parameter}")
}

/// Percent-encodes a path segment or a query parameter value.
pub fn percent_encode(text: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

impl Api {
    pub fn new(paths: &Paths) -> Result<Self, Problem> {
        Ok(Api::at(target(paths)?))
    }

    /// Uses other credentials than the administrator's, such as the kubelet's.
    pub fn at(target: Target) -> Self {
        Api {
            client: client::connect(target.clone(), CALL_TIMEOUT),
            target: Some(target),
        }
    }

    /// The same connection, for code that has moved to kube.
    pub fn kube(&self) -> kube::Client {
        self.client.clone().expect("a valid address")
    }

    pub fn with_timeout(self, timeout: Duration) -> Self {
        match self.target.clone() {
            Some(target) => Api {
                client: client::connect(target, timeout),
                ..self
            },
            None => self,
        }
    }

    /// Connects through a cluster endpoint instead of the local address.
    pub fn via_endpoint(paths: &Paths, host: &str, port: u16) -> Result<Self, Problem> {
        let target = Target {
            host: host.to_owned(),
            port,
            ..target(paths)?
        };
        Ok(Api::at(target))
    }

    async fn open(&self, call: Call<'_>) -> Result<http::Response<kube::client::Body>, Problem> {
        let content_type = match call.method == Method::PATCH {
            true => "application/merge-patch+json",
            false => "application/json",
        };
        let request = http::Request::builder()
            .method(call.method)
            .uri(call.path)
            .header("accept", call.accept)
            .header("content-type", content_type);
        let request = request
            .body(call.body.unwrap_or_default().into())
            .map_err(Problem::internal)?;
        self.client
            .clone()?
            .send(request)
            .await
            .map_err(client::problem)
    }

    async fn call(&self, call: Call<'_>) -> Result<Response, Problem> {
        let (head, body) = Box::pin(self.open(call)).await?.into_parts();
        let warnings = head.headers.get_all("warning").iter();
        let warnings = warnings
            .filter_map(|it| {
                Some(
                    it.to_str()
                        .ok()?
                        .split_once('"')?
                        .1
                        .strip_suffix('"')?
                        .replace("\\\"", "\""),
                )
            })
            .collect();
        let body = body.collect_bytes().await.map_err(client::problem)?;
        Ok(Response {
            status: head.status.as_u16(),
            body,
            warnings,
            retry_after: None,
        })
    }

    /// Returns `None` if the object does not exist.
    pub async fn get<T: From<Value>>(&mut self, path: &str) -> Result<Option<T>, Problem> {
        let answer = self.call(Call::get(path)).await?;
        Ok(object_unless(&[404], path, answer)?.map(T::from))
    }

    /// An object that does not exist counts as empty.
    pub async fn get_or_empty<T: From<Value>>(&mut self, path: &str) -> Result<T, Problem> {
        Ok(T::from(self.get(path).await?.unwrap_or_default()))
    }

    /// Reads only the metadata, because the object may be large or secret.
    pub async fn exists(&mut self, path: &str) -> Result<bool, Problem> {
        let accept =
            "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
        let answer = self
            .call(Call {
                accept,
                ..Call::get(path)
            })
            .await?;
        Ok(answer.success() || object_unless(&[404], path, answer)?.is_some())
    }

    pub async fn is_forbidden(&mut self, path: &str) -> Result<bool, Problem> {
        Ok(self.call(Call::get(path)).await?.status == 403)
    }

    /// Reads a whole list, in pages. A kind that the API server does not know has no objects.
    pub async fn list<T: From<Value>>(&mut self, mut path: &str) -> Result<Vec<T>, Problem> {
        if let Some(uncached) = path.strip_suffix(FROM_CACHE) {
            // The API server's cache ignores the page size.
            match self.page(path).await {
                Err(problem) if problem.code == Code::AnswerTooLarge => {
                    path = uncached.trim_end_matches(['?', '&'])
                }
                page => return Ok(page?.0),
            }
        }
        let first = with_parameter(path, &format!("limit={PAGE_SIZE}"));
        let mut next = first.clone();
        let mut items = Vec::new();
        for _ in 0..MAX_PAGES {
            let (found, token) = self.page(&next).await?;
            items.extend(found);
            if token.is_empty() {
                return Ok(items);
            }
            next = format!("{first}&continue={}", percent_encode(&token));
        }
        let what = format!("the list has more than {MAX_PAGES} pages");
        Err(Problem::new(Code::AnswerTooLarge, what).at(path))
    }

    /// Reads a long list in pages. It skips the fields that `T` lacks instead of building them, but a field of the wrong type is an error.
    pub async fn skim<T: serde::de::DeserializeOwned>(
        &mut self,
        path: &str,
    ) -> Result<Vec<T>, Problem> {
        #[derive(serde::Deserialize)]
        struct Page<T> {
            metadata: Value,
            items: Option<Vec<T>>,
        }
        let first = with_parameter(path, &format!("limit={PAGE_SIZE}"));
        let mut next = first.clone();
        let mut items = Vec::new();
        for _ in 0..MAX_PAGES {
            let answer = self.call(Call::get(&next)).await?;
            let Some(page) = serde_json::from_slice::<Page<T>>(&answer.body)
                .ok()
                .filter(|_| answer.success())
            else {
                object_unless(&[], path, answer)?;
                break;
            };
            items.extend(page.items.into_iter().flatten());
            match page.metadata["continue"].as_str().unwrap_or_default() {
                "" => return Ok(items),
                token => next = format!("{first}&continue={}", percent_encode(token)),
            }
        }
        Err(Problem::new(Code::ApiRefused, "the list cannot be read to its end").at(path))
    }

    /// Like [`Api::list`], where an empty list has consequences: it never reads a cache, and any answer but a whole list is an error.
    pub async fn list_strictly<T: From<Value>>(&mut self, path: &str) -> Result<Vec<T>, Problem> {
        #[derive(serde::Deserialize)]
        #[serde(from = "Value", bound = "T: From<Value>")]
        struct Item<T>(T);
        impl<T: From<Value>> From<Value> for Item<T> {
            fn from(json: Value) -> Self {
                Item(json.into())
            }
        }
        let items: Vec<Item<T>> = self.skim(path).await?;
        Ok(items.into_iter().map(|item| item.0).collect())
    }

    /// The items of one response, and the token for the next page, which is empty after the last one.
    pub async fn page<T: From<Value>>(&mut self, path: &str) -> Result<(Vec<T>, String), Problem> {
        let mut page: Value = self.get_or_empty(path).await?;
        let token = page["metadata"]["continue"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let items = page
            .get_mut("items")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten();
        Ok((items.map(|it| T::from(it.take())).collect(), token))
    }

    /// Applies the merge patch that `change` returns, if any, and starts again after a conflict. Returns whether the object exists.
    pub async fn update<T: From<Value>>(
        &mut self,
        path: &str,
        change: impl Fn(&T) -> Result<Option<Value>, Problem>,
    ) -> Result<bool, Problem> {
        for _ in 0..ATTEMPTS {
            let Some(patch) = self.get(path).await?.map(|it| change(&it)) else {
                return Ok(false);
            };
            match patch? {
                Some(patch) if !self.merge_if_present(path, &patch).await? => {}
                Some(_) | None => return Ok(true),
            }
        }
        Err(conflict(path))
    }

    /// Returns when an object of the list has changed since this version of it, or after `within`.
    pub async fn await_change(
        self,
        list: &str,
        version: &str,
        within: Duration,
    ) -> Result<(), Problem> {
        let from = format!("watch=true&resourceVersion={}", percent_encode(version));
        let path = with_parameter(list, &from);
        let first = async {
            let mut answer = self.open(Call::get(&path)).await?;
            if !answer.status().is_success() {
                return Err(Problem::new(Code::ApiRefused, "the watch was refused").at(list));
            }
            http_body_util::BodyExt::frame(answer.body_mut()).await;
            Ok(())
        };
        tokio::time::timeout(within, first).await.unwrap_or(Ok(()))
    }

    /// A plain-text resource, such as a pod's log. `None` if it cannot be read in time.
    pub async fn text(&self, path: &str, within: Duration) -> Option<String> {
        let call = Call {
            accept: "*/*",
            ..Call::get(path)
        };
        let answer = tokio::time::timeout(within, self.call(call))
            .await
            .ok()?
            .ok()?;
        answer
            .success()
            .then(|| String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// Returns `None` if an object with that name already exists.
    pub async fn create(&mut self, path: &str, body: &Value) -> Result<Option<Value>, Problem> {
        let answer = self.send(Method::POST, path, body).await?;
        object_unless(&[409], path, answer)
    }

    /// Returns `None` on a conflict. The caller must then read the object again.
    pub async fn merge(&mut self, path: &str, patch: &Value) -> Result<Option<Value>, Problem> {
        let answer = self.send(Method::PATCH, path, patch).await?;
        object_unless(&[409], path, answer)
    }

    /// Returns false on a conflict, and if the object is gone. The caller must then read it again.
    pub async fn merge_if_present(&mut self, path: &str, patch: &Value) -> Result<bool, Problem> {
        let answer = self.send(Method::PATCH, path, patch).await?;
        Ok(object_unless(&[404, 409], path, answer)?.is_some())
    }

    /// Tells a refusal, whose message it returns, from a failure of the server. The object is null if its name is taken.
    pub async fn try_create(
        &mut self,
        path: &str,
        body: &Value,
    ) -> Result<Result<Value, String>, Problem> {
        let answer = self.send(Method::POST, path, body).await?;
        let is_refusal = (400..500).contains(&answer.status);
        match object_unless(&[409], path, answer) {
            Err(problem) if is_refusal => Ok(Err(problem.what)),
            other => other.map(|object| Ok(object.unwrap_or_default())),
        }
    }

    /// What the API server would warn of if it applied this merge patch.
    pub async fn dry_run_warnings(
        &mut self,
        path: &str,
        patch: &Value,
    ) -> Result<Vec<String>, Problem> {
        let path = with_parameter(path, "dryRun=All");
        let mut answer = self.send(Method::PATCH, &path, patch).await?;
        let warnings = std::mem::take(&mut answer.warnings);
        object_unless(&[404], &path, answer).map(|_| warnings)
    }

    /// Returns whether the object existed.
    pub async fn delete(&mut self, path: &str) -> Result<bool, Problem> {
        let call = Call {
            method: Method::DELETE,
            ..Call::get(path)
        };
        let answer = self.call(call).await?;
        Ok(object_unless(&[404], path, answer)?.is_some())
    }

    /// Evicts a pod, unless its disruption budget forbids that. Returns `None` if another pod has its name by now.
    pub async fn evict(&mut self, pod: &Metadata) -> Result<Option<Value>, Problem> {
        let name = &pod.name;
        let namespace = &pod.namespace;
        let eviction = serde_json::json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name, "namespace": namespace},
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        });
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
        self.create(&path, &eviction).await
    }

    /// Deletes with `DeleteOptions`. Returns false if the object does not exist or a precondition fails.
    pub async fn delete_with_options(
        &mut self,
        path: &str,
        options: &Value,
    ) -> Result<bool, Problem> {
        let answer = self.send(Method::DELETE, path, options).await?;
        Ok(object_unless(&[404, 409], path, answer)?.is_some())
    }

    /// Returns false if the object is gone, or has changed since it was read.
    pub async fn delete_unless_changed(
        &mut self,
        path: &str,
        read: &Metadata,
    ) -> Result<bool, Problem> {
        let unchanged =
            serde_json::json!({"uid": read.uid, "resourceVersion": read.resource_version});
        self.delete_with_options(path, &serde_json::json!({"preconditions": unchanged}))
            .await
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Response, Problem> {
        let call = Call {
            method,
            body: Some(body.to_string().into()),
            ..Call::get(path)
        };
        self.call(call).await
    }
}

pub fn conflict(path: &str) -> Problem {
    let what = "every attempt to update the object conflicted with another write";
    Problem::new(Code::ApiRefused, what).at(path)
}

/// The object in the response, or `None` for one of the `expected` error statuses.
fn object_unless(expected: &[u16], path: &str, answer: Response) -> Result<Option<Value>, Problem> {
    if expected.contains(&answer.status) {
        return Ok(None);
    }
    let value: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    if answer.success() {
        return Ok(Some(value));
    }
    // The body is a Status object. Its message names objects but never quotes their content.
    let message = value["message"].as_str().unwrap_or("no reason given");
    Err(Problem::new(
        Code::ApiRefused,
        format!("kube-apiserver returned HTTP {}: {message}", answer.status),
    )
    .at(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::{FakeApi, response};
    use serde_json::json;

    #[test]
    fn an_error_includes_the_status_and_its_message() {
        let read = |status, body| object_unless(&[], "/api", response(status, body));
        for (status, body, reason) in [
            (
                403,
                r#"{"message":"nodes is forbidden"}"#,
                "nodes is forbidden",
            ),
            (502, "<html>", "no reason given"),
        ] {
            let expected = format!("kube-apiserver returned HTTP {status}: {reason}");
            assert_eq!(read(status, body).unwrap_err().what, expected);
        }
        assert_eq!(read(200, r#"{"a":1}"#), Ok(Some(json!({"a": 1}))));
    }

    #[tokio::test]
    async fn a_list_is_read_to_its_last_page() {
        let fake = FakeApi::start().await;
        let list = "/api/v1/namespaces/a/pods?fieldSelector=x";
        fake.put(list, json!({"metadata": {"continue": "b+="}, "items": [1]}));
        let second = format!("{list}&continue=b%2B%3D");
        fake.put(&second, json!({"metadata": {"continue": ""}, "items": [2]}));
        assert_eq!(fake.client().list::<Value>(list).await.unwrap(), [1, 2]);
    }
}

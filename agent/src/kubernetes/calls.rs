//! The calls that [`kube::Api`] lacks. Each returns a [`Problem`] that names its object.

use super::client::{problem, status, unless, unreadable};
use super::slim::Slim;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use kube::api::{
    DeleteParams, GetParams, ListParams, Patch, PatchParams, PostParams, Request, Resource,
    WatchParams,
};
use kube::{Api, Client};
use quorate_proto::v1::{Code, Problem};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt::Debug;

/// Objects per page of a list, the same as in kubectl.
const PAGE_SIZE: u32 = 500;
/// The page limit for one list. It allows more than the 150,000 pods that a cluster supports.
const MAX_PAGES: usize = 400;
/// The kubelet and controllers also write to the objects that the agent changes. Each conflict costs one attempt.
pub const ATTEMPTS: usize = 10;
/// Each list that is being read has a page in the agent's memory.
const LISTS_AT_ONCE: usize = 4;

pub const NOT_FOUND: u16 = 404;
pub const CONFLICT: u16 = 409;

/// Reads a few of the `lists` at a time, and joins them in their order. The first failure ends the others.
pub async fn joined<T, F>(lists: Vec<F>) -> Result<Vec<T>, Problem>
where
    F: Future<Output = Result<Vec<T>, Problem>>,
{
    let mut waiting = lists.into_iter();
    let mut reading = FuturesOrdered::new();
    let mut all = Vec::new();
    loop {
        while reading.len() < LISTS_AT_ONCE
            && let Some(list) = waiting.next()
        {
            reading.push_back(list);
        }
        let Some(list) = reading.next().await else {
            return Ok(all);
        };
        all.extend(list?);
    }
}

#[expect(async_fn_in_trait, reason = "its only implementation is Send")]
pub trait ApiExt<K> {
    /// Returns `None` if the object does not exist.
    async fn find(&self, name: &str) -> Result<Option<K>, Problem>;

    /// Reads from the API server's cache, which may be stale. A read from etcd would wait for a quorum.
    async fn find_cached(&self, name: &str) -> Result<Option<K>, Problem>;

    /// Reads only the metadata, because the object may be large or secret.
    async fn exists(&self, name: &str) -> Result<bool, Problem>;

    /// Reads a whole list, in pages. Any other answer is an error, also a 404.
    async fn list_all(&self, params: &ListParams) -> Result<Vec<K>, Problem>;

    /// Like [`ApiExt::list_all`], and keeps only what `keep` makes of each object, so that one page is in memory at a time.
    async fn list_map<T>(
        &self,
        params: &ListParams,
        keep: impl FnMut(K) -> Option<T>,
    ) -> Result<Vec<T>, Problem>;

    /// Like [`ApiExt::list_all`], for a custom resource. A kind that the API server does not know has no objects.
    async fn list_if_served(&self, params: &ListParams) -> Result<Vec<K>, Problem>;

    /// Reads a list from the API server's cache, which has no pages. A list that is too large for one response is read from etcd.
    async fn list_cached(&self, params: &ListParams) -> Result<Vec<K>, Problem>;

    /// Returns `None` if an object with that name already exists.
    async fn create_if_absent(&self, object: &K) -> Result<Option<K>, Problem>
    where
        K: Serialize;

    /// Like [`ApiExt::create_if_absent`], and sends the fields that `K` does not have too.
    async fn create_from(&self, object: &Value) -> Result<Option<K>, Problem>;

    /// Like [`ApiExt::create_from`], and tells a refusal, whose message it returns, from a failure of the server.
    async fn try_create(
        &self,
        params: &PostParams,
        object: &Value,
    ) -> Result<Result<Option<K>, String>, Problem>;

    /// Applies a merge patch to an object that must exist. Returns `None` on a conflict.
    async fn merge(&self, name: &str, patch: &Value) -> Result<Option<K>, Problem>;

    /// Like [`ApiExt::merge`], for the status.
    async fn merge_status(&self, name: &str, patch: &Value) -> Result<Option<K>, Problem>;

    /// Returns false on a conflict, and if the object is gone.
    async fn merge_if_present(&self, name: &str, patch: &Value) -> Result<bool, Problem>;

    /// Applies the merge patch that `change` returns, if any, and starts again after a conflict. Returns whether the object exists.
    async fn update(
        &self,
        name: &str,
        change: impl Fn(&K) -> Result<Option<Value>, Problem>,
    ) -> Result<bool, Problem>;

    /// What the API server would warn of if it applied this merge patch.
    async fn dry_run_warnings(&self, name: &str, patch: &Value) -> Result<Vec<String>, Problem>;

    /// Returns false if the object does not exist, or if a precondition fails.
    async fn delete_if_present(&self, name: &str, params: &DeleteParams) -> Result<bool, Problem>;

    /// The path of an object, for the location of a problem.
    fn path(&self, name: &str) -> String;
}

impl<K: Resource + Clone + DeserializeOwned + Debug> ApiExt<K> for Api<K> {
    async fn find(&self, name: &str) -> Result<Option<K>, Problem> {
        found(self.get(name).await).map_err(at(self.path(name)))
    }

    async fn find_cached(&self, name: &str) -> Result<Option<K>, Problem> {
        found(self.get_with(name, &GetParams::any()).await).map_err(at(self.path(name)))
    }

    async fn exists(&self, name: &str) -> Result<bool, Problem> {
        let read = unless(&[NOT_FOUND], self.get_metadata(name).await);
        Ok(read.map_err(at(self.path(name)))?.is_some())
    }

    async fn list_all(&self, params: &ListParams) -> Result<Vec<K>, Problem> {
        self.list_map(params, Some).await
    }

    async fn list_map<T>(
        &self,
        params: &ListParams,
        keep: impl FnMut(K) -> Option<T>,
    ) -> Result<Vec<T>, Problem> {
        let read = pages(self, params, keep).await;
        read.map_err(problem).map_err(at(self.resource_url()))
    }

    async fn list_if_served(&self, params: &ListParams) -> Result<Vec<K>, Problem> {
        let read = unless(&[NOT_FOUND], pages(self, params, Some).await);
        Ok(read.map_err(at(self.resource_url()))?.unwrap_or_default())
    }

    async fn list_cached(&self, params: &ListParams) -> Result<Vec<K>, Problem> {
        match self.list(&params.clone().at("0")).await.map_err(problem) {
            Ok(list) => Ok(list.items),
            Err(problem) if problem.code == Code::AnswerTooLarge => self.list_all(params).await,
            Err(problem) => Err(at(self.resource_url())(problem)),
        }
    }

    async fn create_if_absent(&self, object: &K) -> Result<Option<K>, Problem>
    where
        K: Serialize,
    {
        self.create_from(&serde_json::json!(object)).await
    }

    async fn create_from(&self, object: &Value) -> Result<Option<K>, Problem> {
        let created = post(self, &PostParams::default(), object).await;
        unless(&[CONFLICT], created).map_err(at(self.resource_url()))
    }

    async fn try_create(
        &self,
        params: &PostParams,
        object: &Value,
    ) -> Result<Result<Option<K>, String>, Problem> {
        let created = post(self, params, object).await;
        let is_refusal = matches!(created.as_ref().err().and_then(status), Some(400..500));
        match unless(&[CONFLICT], created) {
            Err(problem) if is_refusal => Ok(Err(problem.what)),
            other => other.map(Ok).map_err(at(self.resource_url())),
        }
    }

    async fn merge(&self, name: &str, patch: &Value) -> Result<Option<K>, Problem> {
        let params = PatchParams::default();
        let merged = self.patch(name, &params, &Patch::Merge(patch)).await;
        unless(&[CONFLICT], merged).map_err(at(self.path(name)))
    }

    async fn merge_status(&self, name: &str, patch: &Value) -> Result<Option<K>, Problem> {
        let params = PatchParams::default();
        let merged = self.patch_status(name, &params, &Patch::Merge(patch)).await;
        unless(&[CONFLICT], merged).map_err(at(self.path(name)))
    }

    async fn merge_if_present(&self, name: &str, patch: &Value) -> Result<bool, Problem> {
        let params = PatchParams::default();
        let merged = self.patch(name, &params, &Patch::Merge(patch)).await;
        let merged = unless(&[NOT_FOUND, CONFLICT], merged);
        Ok(merged.map_err(at(self.path(name)))?.is_some())
    }

    async fn update(
        &self,
        name: &str,
        change: impl Fn(&K) -> Result<Option<Value>, Problem>,
    ) -> Result<bool, Problem> {
        for _ in 0..ATTEMPTS {
            let Some(patch) = self.find(name).await?.map(|it| change(&it)) else {
                return Ok(false);
            };
            match patch? {
                Some(patch) if !self.merge_if_present(name, &patch).await? => {}
                Some(_) | None => return Ok(true),
            }
        }
        Err(conflict(&self.path(name)))
    }

    async fn dry_run_warnings(&self, name: &str, patch: &Value) -> Result<Vec<String>, Problem> {
        let params = PatchParams::default().dry_run();
        let request = Request::new(self.resource_url()).patch(name, &params, &Patch::Merge(patch));
        let request = request.map_err(|error| problem(kube::Error::BuildRequest(error)))?;
        let client = self.clone().into_client();
        let sent = client.send(request.map(Into::into)).await;
        let (head, body) = sent.map_err(problem)?.into_parts();
        if !head.status.is_success() && head.status != NOT_FOUND {
            let body = body.collect_bytes().await.map_err(problem)?;
            let status: kube::core::Status = serde_json::from_slice(&body).unwrap_or_default();
            let refusal = kube::Error::Api(status.with_code(head.status.as_u16()).boxed());
            return Err(problem(refusal).at(self.path(name)));
        }
        let warnings = head.headers.get_all(http::header::WARNING).iter();
        let text = |header: &http::HeaderValue| {
            let quoted = header.to_str().ok()?.split_once('"')?.1;
            Some(quoted.strip_suffix('"')?.replace("\\\"", "\""))
        };
        Ok(warnings.filter_map(text).collect())
    }

    async fn delete_if_present(&self, name: &str, params: &DeleteParams) -> Result<bool, Problem> {
        let deleted = unless(&[NOT_FOUND, CONFLICT], self.delete(name, params).await);
        Ok(deleted.map_err(at(self.path(name)))?.is_some())
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.resource_url())
    }
}

/// Any JSON object parses as a type of k8s-openapi, so one without a name is refused here.
fn found<K: Resource>(read: kube::Result<K>) -> Result<Option<K>, Problem> {
    match unless(&[NOT_FOUND], read)? {
        Some(object) if object.meta().name.is_none() => Err(unreadable(
            &serde::de::Error::missing_field("metadata.name"),
        )),
        object => Ok(object),
    }
}

async fn post<K: Resource + Clone + DeserializeOwned>(
    api: &Api<K>,
    params: &PostParams,
    object: &Value,
) -> kube::Result<K> {
    let request = Request::new(api.resource_url()).create(params, object.to_string().into_bytes());
    let client = api.clone().into_client();
    client
        .request(request.map_err(kube::Error::BuildRequest)?)
        .await
}

async fn pages<K: Clone + DeserializeOwned + Debug, T>(
    api: &Api<K>,
    params: &ListParams,
    mut keep: impl FnMut(K) -> Option<T>,
) -> kube::Result<Vec<T>> {
    let mut params = params.clone().limit(params.limit.unwrap_or(PAGE_SIZE));
    let mut kept = Vec::new();
    for _ in 0..MAX_PAGES {
        let page = api.list(&params).await?;
        kept.extend(page.items.into_iter().filter_map(&mut keep));
        params.continue_token = page.metadata.continue_.filter(|it| !it.is_empty());
        if params.continue_token.is_none() {
            return Ok(kept);
        }
    }
    let what = format!("the list has more than {MAX_PAGES} pages");
    let too_long = Problem::new(Code::AnswerTooLarge, what);
    Err(kube::Error::Service(too_long.into()))
}

/// Returns when an object of the list has changed since this version of it, or when the watch ends. The caller limits the time.
pub async fn await_change<K>(api: &Api<K>, list: &ListParams, version: &str) -> Result<(), Problem>
where
    K: Clone + DeserializeOwned + Debug,
{
    let params = WatchParams {
        label_selector: list.label_selector.clone(),
        field_selector: list.field_selector.clone(),
        ..WatchParams::default().disable_bookmarks()
    };
    let events = api.watch(&params, version).await.map_err(problem)?;
    std::pin::pin!(events).next().await;
    Ok(())
}

/// Notes the version of the list, and returns [`await_change`] from that version on. A watch that fails counts as a change.
pub async fn next_change<K>(
    api: Api<K>,
    list: ListParams,
) -> Result<BoxFuture<'static, ()>, Problem>
where
    K: Clone + DeserializeOwned + Debug + Send + 'static,
{
    let page = api.list(&list.clone().limit(1)).await.map_err(problem)?;
    let version = page.metadata.resource_version.unwrap_or_default();
    Ok(Box::pin(async move {
        let _ = await_change(&api, &list, &version).await;
    }))
}

/// Reads what has this path, such as one that was stored. Returns `None` if nothing has.
pub async fn read_path<T: DeserializeOwned>(
    client: &Client,
    path: &str,
) -> Result<Option<T>, Problem> {
    let read = client.request(get(path, "application/json")?).await;
    unless(&[NOT_FOUND], read).map_err(at(path))
}

/// Reads only the metadata of an object. The path may also be that of an API group.
pub async fn path_exists(client: &Client, path: &str) -> Result<bool, Problem> {
    let accept = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
    let read = client
        .request::<serde::de::IgnoredAny>(get(path, accept)?)
        .await;
    Ok(unless(&[NOT_FOUND], read).map_err(at(path))?.is_some())
}

/// The paths of the objects on the first page of a collection. It reads only their metadata.
pub async fn first_paths(client: &Client, collection: &str) -> Result<Vec<String>, Problem> {
    #[derive(Deserialize)]
    struct Page {
        items: Option<Vec<Slim<()>>>,
    }
    let accept =
        "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";
    let request = get(&format!("{collection}?limit={PAGE_SIZE}"), accept)?;
    let page = client.request::<Page>(request).await;
    let page = page.map_err(problem).map_err(at(collection))?;
    let names = page
        .items
        .into_iter()
        .flatten()
        .filter_map(|it| it.metadata.name);
    Ok(names.map(|name| format!("{collection}/{name}")).collect())
}

/// A GET for which [`kube::Api`] has no method.
pub fn get(path: &str, accept: &str) -> Result<http::Request<Vec<u8>>, Problem> {
    let request = http::Request::get(path).header(http::header::ACCEPT, accept);
    let request = request.body(Vec::new());
    request.map_err(|error| problem(kube::Error::HttpError(error)).at(path))
}

/// Gives a location to a problem that has none.
fn at(path: impl Into<String>) -> impl FnOnce(Problem) -> Problem {
    move |problem| match problem.r#where.is_empty() {
        true => problem.at(path),
        false => problem,
    }
}

pub fn conflict(path: &str) -> Problem {
    let what = "every attempt to update the object conflicted with another write";
    Problem::new(Code::ApiRefused, what).at(path)
}

/// A plain-text resource, such as `/metrics`.
pub async fn read_text(client: &Client, path: &str) -> Result<String, Problem> {
    client
        .request_text(get(path, "*/*")?)
        .await
        .map_err(problem)
}

/// All objects of a kind, without the managed fields, which take most of their memory.
pub async fn all_of<K>(client: &Client) -> Result<Vec<K>, Problem>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let lighten = |mut object: K| {
        object.meta_mut().managed_fields = None;
        Some(object)
    };
    Api::all(client.clone())
        .list_map(&in_small_pages(), lighten)
        .await
}

/// Selects every object, for [`ApiExt::list_map`] of whole objects. A page of 100 pods takes about 5 MB.
pub fn in_small_pages() -> ListParams {
    ListParams::default().limit(100)
}

/// Selects every object.
pub fn everything() -> ListParams {
    ListParams::default()
}

/// Selects the pods that are bound to a node.
pub fn on_node(node: &str) -> ListParams {
    ListParams::default().fields(&format!("spec.nodeName={node}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn lists_are_read_a_few_at_a_time_and_joined_in_order() {
        let list = |number: usize| async move {
            sleep(Duration::from_secs(1)).await;
            Ok::<_, Problem>(vec![number])
        };
        let numbers = 0..3 * LISTS_AT_ONCE;
        let start = Instant::now();
        let lists = Vec::from_iter(numbers.clone().map(list));
        assert_eq!(joined(lists).await.unwrap(), Vec::from_iter(numbers));
        assert_eq!(start.elapsed().as_secs(), 3);
    }
}

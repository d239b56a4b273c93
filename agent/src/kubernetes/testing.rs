//! A fake API server that keeps objects in memory, supports merge patches with resource versions, and requires mutual TLS.

use crate::host::files;
use crate::paths::Paths;
use crate::testing::fixtures::{ca, issue};
use crate::testing::temp_root::temp_paths;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use quorate_pki::Usage;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;
use tokio_rustls::TlsAcceptor;

/// As kubeadm writes it. The CA, the certificate and the key are `ca`, `crt` and `key`.
pub const KUBECONFIG: &str = "apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: Y2E=
    server: https://10.0.0.1:6443
  name: kubernetes
contexts:
- context:
    cluster: kubernetes
    user: kubernetes-admin
  name: kubernetes-admin@kubernetes
current-context: kubernetes-admin@kubernetes
kind: Config
preferences: {}
users:
- name: kubernetes-admin
  user:
    client-certificate-data: Y3J0
    client-key-data: a2V5
";

/// Runs at each mutating request, with its method and path and all objects.
pub type Hook = Box<dyn FnMut(&Method, &str, &mut BTreeMap<String, Value>) + Send>;

#[derive(Default)]
struct Hooks {
    before: Option<Hook>,
    after: Option<Hook>,
    /// The status and the body with which a request for a path is answered, whatever is stored.
    replies: BTreeMap<String, (u16, String)>,
}

pub struct FakeApi {
    pub paths: Paths,
    objects: Arc<Mutex<BTreeMap<String, Value>>>,
    hooks: Arc<Mutex<Hooks>>,
    /// One task for each connection that was accepted.
    connections: Arc<Mutex<Vec<AbortHandle>>>,
    _root: tempfile::TempDir,
}

impl FakeApi {
    /// Listens on the loopback address, and writes a control plane's kubeconfigs under `paths` that point to it.
    pub async fn start() -> Self {
        let (root, paths) = temp_paths();
        let ca = ca();
        let material = issue(&ca, "test", &["127.0.0.1"], Usage::Server).trusting(ca.cert_pem());
        let client = issue(&ca, "test", &[], Usage::Client);
        let mut config = quorate_pki::mutual_server_config(&material, None).expect("tls");
        config.alpn_protocols.clear();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let port = listener.local_addr().expect("address").port();
        let encode = |text: &str| STANDARD.encode(text);
        let config_file = format!(
            "clusters:\n- cluster:\n    certificate-authority-data: {}\n    server: https://127.0.0.1:{port}\n  name: kubernetes\ncontexts:\n- context: {{cluster: kubernetes, user: u}}\n  name: c\ncurrent-context: c\nusers:\n- name: u\n  user:\n    client-certificate-data: {}\n    client-key-data: {}\n",
            encode(ca.cert_pem()),
            encode(&client.issued.cert_pem),
            encode(&client.key_pem),
        );
        for name in ["admin.conf", "controller-manager.conf"] {
            let file = paths.kubernetes_folder().join(name);
            files::write_atomic(&file, config_file.as_bytes(), 0o600).expect("written");
        }
        let api = FakeApi {
            paths,
            objects: Arc::default(),
            hooks: Arc::default(),
            connections: Arc::default(),
            _root: root,
        };
        let objects = api.objects.clone();
        let hooks = api.hooks.clone();
        let connections = api.connections.clone();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let Ok(tls) = acceptor.accept(tcp).await else {
                    continue;
                };
                let objects = objects.clone();
                let hooks = hooks.clone();
                let service =
                    service_fn(move |request| answer(request, objects.clone(), hooks.clone()));
                let serving = tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(tls), service),
                );
                connections
                    .lock()
                    .expect("lock")
                    .push(serving.abort_handle());
            }
        });
        api
    }

    pub fn kube(&self) -> kube::Client {
        super::client::admin(&self.paths).expect("kubeconfigs")
    }

    /// Returns how many connections were accepted since the last call.
    pub fn close_connections(&self) -> usize {
        let mut connections = self.connections.lock().expect("lock");
        connections.drain(..).inspect(AbortHandle::abort).count()
    }

    /// Answers each GET of this path with this status and body, whatever its query.
    pub fn reply(&self, path: &str, status: u16, body: &str) {
        let replies = &mut self.hooks.lock().expect("lock").replies;
        replies.insert(path.to_owned(), (status, body.to_owned()));
    }

    /// Stores an object, or a whole list under its path and query.
    pub fn put(&self, path: &str, mut object: Value) {
        if object["metadata"].is_object() && object["metadata"]["resourceVersion"].is_null() {
            object["metadata"]["resourceVersion"] = json!("1");
        }
        self.objects
            .lock()
            .expect("lock")
            .insert(path.to_owned(), object);
    }

    pub fn get(&self, path: &str) -> Value {
        let objects = self.objects.lock().expect("lock");
        objects.get(path).cloned().unwrap_or_default()
    }

    pub fn all(&self) -> BTreeMap<String, Value> {
        self.objects.lock().expect("lock").clone()
    }

    pub fn remove(&self, path: &str) {
        self.objects.lock().expect("lock").remove(path);
    }

    pub fn before(&self, hook: Hook) {
        self.hooks.lock().expect("lock").before = Some(hook);
    }

    pub fn after(&self, hook: Hook) {
        self.hooks.lock().expect("lock").after = Some(hook);
    }
}

async fn answer(
    request: Request<Incoming>,
    objects: Arc<Mutex<BTreeMap<String, Value>>>,
    hooks: Arc<Mutex<Hooks>>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let method = request.method().clone();
    let path = canonical(&request.uri().to_string());
    let bare = request.uri().path().to_owned();
    let body = request.into_body().collect().await?.to_bytes();
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let mut objects = objects.lock().expect("lock");
    let mut hooks = hooks.lock().expect("lock");
    let is_mutating = method != Method::GET;
    if !is_mutating && let Some((status, body)) = hooks.replies.get(&bare) {
        return Ok(reply(*status, body.clone()));
    }
    if is_mutating && let Some(before) = &mut hooks.before {
        before(&method, &path, &mut objects);
    }
    let stored = objects.keys().find(|it| canonical(it) == path).cloned();
    let key = stored.as_deref().unwrap_or(&path);
    let whole = key.strip_suffix("/status").unwrap_or(key);
    let answered = collection(&method, key, &body, &mut objects);
    let (status, value) =
        answered.unwrap_or_else(|| match (method.clone(), objects.get_mut(whole)) {
            (_, None) => (404, json!({"message": "not found"})),
            (Method::PATCH, Some(object)) if uid_differs(object, &body) => {
                (422, json!({"message": "metadata.uid: field is immutable"}))
            }
            (Method::DELETE, Some(object)) if uid_differs(object, &body) => {
                (409, json!({"message": "another uid"}))
            }
            (Method::PATCH | Method::PUT, Some(object)) => change(object, &body),
            (Method::DELETE, Some(pod)) if is_graceful(pod, &body) => {
                pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
                (200, success())
            }
            (Method::DELETE, Some(_)) => {
                objects.remove(whole);
                (200, success())
            }
            (_, Some(object)) => (200, named(whole, object)),
        });
    if is_mutating && let Some(after) = &mut hooks.after {
        after(&method, &path, &mut objects);
    }
    let value = match status {
        ..400 => value,
        _ => {
            json!({"kind": "Status", "status": "Failure", "code": status, "message": value["message"]})
        }
    };
    Ok(reply(status, value.to_string()))
}

fn reply(status: u16, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = hyper::StatusCode::from_u16(status).expect("status");
    response
}

fn success() -> Value {
    json!({"kind": "Status", "status": "Success"})
}

/// The path with its parameters decoded and sorted. The fake has no cache, and a test writes the pages of a list itself.
fn canonical(uri: &str) -> String {
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let is_ignored =
        |it: &str| it.is_empty() || it == "resourceVersion=0" || it.starts_with("limit=");
    let decode = |it: &str| {
        percent_decode_str(&it.replace('+', " "))
            .decode_utf8_lossy()
            .into_owned()
    };
    let mut parameters = Vec::from_iter(query.split('&').filter(|it| !is_ignored(it)).map(decode));
    parameters.sort();
    match parameters.is_empty() {
        true => path.to_owned(),
        false => format!("{path}?{}", parameters.join("&")),
    }
}

/// The parts of a path, of which those that it lacks are empty.
#[derive(Default)]
struct Address<'a> {
    version: &'a str,
    group: &'a str,
    namespace: &'a str,
    plural: &'a str,
    name: &'a str,
}

impl<'a> Address<'a> {
    /// Returns `None` for anything but an object or a collection.
    fn of(path: &'a str) -> Option<Self> {
        let parts = Vec::from_iter(path.split('/'));
        let (group, version, rest) = match &parts[..] {
            ["", "api", version, rest @ ..] => ("", *version, rest),
            ["", "apis", group, version, rest @ ..] => (*group, *version, rest),
            _ => return None,
        };
        let (namespace, plural, name) = match *rest {
            [plural] => ("", plural, ""),
            [plural, name] => ("", plural, name),
            ["namespaces", namespace, plural] => (namespace, plural, ""),
            ["namespaces", namespace, plural, name] => (namespace, plural, name),
            _ => return None,
        };
        (!path.contains('?')).then_some(Address {
            version,
            group,
            namespace,
            plural,
            name,
        })
    }

    fn is_in(&self, list: &Address) -> bool {
        (self.group, self.version, self.plural) == (list.group, list.version, list.plural)
            && !self.name.is_empty()
            && (list.namespace.is_empty() || list.namespace == self.namespace)
    }
}

/// The object with the name and the namespace of its path, unless the test has given it others.
fn named(path: &str, object: &Value) -> Value {
    let mut object = object.clone();
    let address = Address::of(path).filter(|it| !it.name.is_empty() && object.is_object());
    let address = address.unwrap_or_default();
    for (key, value) in [("name", address.name), ("namespace", address.namespace)] {
        if !value.is_empty() && object["metadata"][key].is_null() {
            object["metadata"][key] = json!(value);
        }
    }
    object
}

/// Handles requests on a collection: create, evict, and list or delete by label and field.
fn collection(
    method: &Method,
    path: &str,
    body: &Value,
    objects: &mut BTreeMap<String, Value>,
) -> Option<(u16, Value)> {
    if *method == Method::POST && path.ends_with("/eviction") {
        objects.insert(path.to_owned(), body.clone());
        return Some((201, success()));
    }
    if *method == Method::POST && path.contains("dryRun=") {
        return Some((201, body.clone()));
    }
    if *method == Method::POST {
        let path = format!("{path}/{}", body["metadata"]["name"].as_str()?);
        if objects.contains_key(&path) {
            return Some((409, json!({"message": "already exists"})));
        }
        objects.insert(path, body.clone());
        return Some((201, body.clone()));
    }
    // A list that the test wrote itself.
    if objects.contains_key(path) {
        return None;
    }
    let (under, query) = path.split_once('?').unwrap_or((path, ""));
    let list = Address::of(under).filter(|it| it.name.is_empty() && !query.contains("watch="))?;
    let chosen = |path: &str, object: &Value| {
        Address::of(path).is_some_and(|it| it.is_in(&list)) && selects(query, &named(path, object))
    };
    if *method == Method::DELETE {
        objects.retain(|path, object| !chosen(path, object));
        return Some((200, success()));
    }
    let items = objects.iter().filter(|(path, object)| chosen(path, object));
    let items = Vec::from_iter(items.map(|(path, object)| named(path, object)));
    Some((200, json!({"metadata": {}, "items": items})))
}

/// Whether an object meets the selectors of a query. The fake knows `key`, `key=value` and `key!=value`.
fn selects(query: &str, object: &Value) -> bool {
    let mut parameters = query.split('&').filter_map(|it| it.split_once('='));
    parameters.all(|(parameter, terms)| {
        terms.split(',').all(|term| {
            let (key, wanted) = term.split_once('=').unzip();
            let key = key.unwrap_or(term);
            let bare = key.trim_end_matches('!');
            let found = match parameter {
                "labelSelector" => object["metadata"]["labels"][bare].as_str(),
                "fieldSelector" => bare
                    .split('.')
                    .fold(object, |it, field| &it[field])
                    .as_str()
                    .or(Some("")),
                _ => return true,
            };
            wanted.map_or(found.is_some(), |_| (found == wanted) == (bare == key))
        })
    })
}

/// A pod that has a grace period stays until its kubelet has stopped it, unless the delete options waive that.
fn is_graceful(pod: &Value, options: &Value) -> bool {
    pod["spec"]["terminationGracePeriodSeconds"].is_u64() && options["gracePeriodSeconds"] != 0
}

/// Whether the delete options or the patch name a different UID. The fake gives none to what is created.
fn uid_differs(object: &Value, body: &Value) -> bool {
    let wanted = [&body["preconditions"]["uid"], &body["metadata"]["uid"]];
    let mut wanted = wanted.into_iter().filter(|it| !it.is_null());
    wanted.any(|it| *it != object["metadata"]["uid"].as_str().unwrap_or_default())
}

fn change(object: &mut Value, patch: &Value) -> (u16, Value) {
    let version = object["metadata"]["resourceVersion"].clone();
    let asked = &patch["metadata"]["resourceVersion"];
    if !asked.is_null() && *asked != version {
        return (409, json!({"message": "changed meanwhile"}));
    }
    merge(object, patch);
    let next = version
        .as_str()
        .and_then(|it| it.parse::<u64>().ok())
        .unwrap_or(1)
        + 1;
    object["metadata"]["resourceVersion"] = json!(next.to_string());
    (200, object.clone())
}

/// RFC 7396.
pub fn merge(object: &mut Value, patch: &Value) {
    let Some(changes) = patch.as_object() else {
        *object = patch.clone();
        return;
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (key, value) in changes {
        if !value.is_null() {
            merge(&mut object[key.as_str()], value);
        } else if let Some(map) = object.as_object_mut() {
            map.remove(key);
        }
    }
}

pub fn object<K: serde::de::DeserializeOwned>(json: Value) -> K {
    serde_json::from_value(json).expect("an object of its kind")
}

/// A kubeconfig without credentials whose current context points to `server`.
pub fn kubeconfig_for(server: &str) -> String {
    format!(
        "clusters:\n- cluster:\n    server: {server}\n  name: c\ncontexts:\n- context: {{cluster: c, user: u}}\n  name: x\ncurrent-context: x\n"
    )
}

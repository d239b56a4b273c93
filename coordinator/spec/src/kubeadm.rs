//! The user's kubeadm, kubelet and kube-proxy documents (pure).
//!
//! The coordinator checks and normalizes them when it reads a cluster file. Agents of every release then get v1beta4 documents that they
//! accept, and a stored cluster is never validated again by rules that are newer than its file.

pub mod arguments;
pub mod convert;
pub mod managed;
pub mod schema;

use super::syntax::items;
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;

/// The errors and warnings for one document. The location of each problem is `KIND FIELD`.
#[derive(Debug, Default)]
pub struct Findings {
    pub mistakes: Vec<Problem>,
    pub warnings: Vec<String>,
}

impl Findings {
    fn mistake(&mut self, kind: Kind, field: &str, what: &str, next: impl Into<String>) {
        let problem = Problem::new(Code::KubeadmDocuments, format!("{field} {what}"));
        let location = format!("{} {field}", kind.name());
        self.mistakes.push(problem.at(location).next(next));
    }

    fn warn(&mut self, kind: Kind, field: &str, what: &str) {
        self.warnings
            .push(format!("{} {field} {what}", kind.name()));
    }
}

/// The lists of `{name, value}` arguments in a document of this kind, as JSON pointers.
fn argument_lists(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Cluster => &[API_SERVER, CONTROLLERS, SCHEDULER, ETCD],
        Kind::Init | Kind::Join => &[KUBELET],
        Kind::Kubelet | Kind::KubeProxy => &[],
    }
}

/// The arguments in one such list.
fn arguments_in<'a>(document: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    document.pointer(list).into_iter().flat_map(items)
}

const API_SERVER: &str = "/apiServer/extraArgs";
const CONTROLLERS: &str = "/controllerManager/extraArgs";
const SCHEDULER: &str = "/scheduler/extraArgs";
const ETCD: &str = "/etcd/local/extraArgs";
const KUBELET: &str = "/nodeRegistration/kubeletExtraArgs";

/// A JSON pointer as users write a field: `apiServer.extraArgs`.
fn dotted(pointer: &str) -> String {
    pointer.trim_start_matches('/').replace('/', ".")
}

/// Removes the field at a JSON pointer and returns its value.
pub fn take(document: &mut Value, pointer: &str) -> Option<Value> {
    let (parent, name) = pointer.rsplit_once('/')?;
    document.pointer_mut(parent)?.as_object_mut()?.remove(name)
}

/// Formats a scalar as a command-line value.
pub fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

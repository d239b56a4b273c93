//! The cluster file that an import builds.

use super::source::{self, Source};
use super::{Format, secrets};
use crate::address::{bracketed, placeholder};
use crate::export::field;
use crate::file::Role;
use quorate_proto::kubeadm::documents::Kind;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The order in which the top-level fields are written.
const FIELDS: [&str; 11] = [
    "name",
    "distribution",
    "version",
    "endpoint",
    "certificateNames",
    "loadBalancer",
    "nodes",
    "ignorePreflightErrors",
    "kubernetes",
    "proxy",
    "registries",
];

#[derive(Default)]
pub struct Draft {
    fields: Value,
    pub nodes: Vec<Node>,
    /// The documents of `kubernetes.config`.
    pub documents: Vec<Value>,
    /// The pod network that the other installer would have installed.
    pub network: Option<String>,
    pub to_do: Vec<String>,
}

#[derive(Default)]
pub struct Node {
    pub name: String,
    pub address: Option<String>,
    pub roles: Vec<Role>,
    pub labels: Option<Value>,
    pub taints: Option<Value>,
}

impl Draft {
    /// Sets the field at a JSON pointer in the cluster file, unless the value is absent.
    pub fn set(&mut self, pointer: &str, value: Option<impl Into<Value>>) {
        set(&mut self.fields, pointer, value);
    }

    /// Moves texts from the source into the cluster file. Each pair has the pointers in both.
    pub fn take_texts(&mut self, source: &mut Source, fields: &[(&str, &str)]) {
        for (from, to) in fields {
            self.set(to, source.text(from));
        }
    }

    /// Keeps the items that an earlier document has given.
    pub fn set_list(&mut self, pointer: &str, mut items: Vec<String>) {
        let earlier = source::take_list(&mut self.fields, pointer);
        items.retain(|it| !earlier.contains(it));
        self.set(pointer, filled([earlier, items].concat()));
    }

    pub fn set_endpoint(&mut self, host: &str, port: &str) {
        self.set("/endpoint", Some(format!("{}:{port}", bracketed(host))));
    }

    /// Sets a field in one of kubeadm's documents, unless the value is absent.
    pub fn configure(&mut self, kind: Kind, pointer: &str, value: Option<impl Into<Value>>) {
        let has_kind = |document: &Value| document["kind"] == kind.name();
        if value.is_some() && !self.documents.iter().any(has_kind) {
            self.documents.push(kind.document());
        }
        if let Some(document) = self.documents.iter_mut().find(|one| has_kind(one)) {
            set(document, pointer, value);
        }
    }

    pub fn set_arguments(&mut self, component: &str, arguments: Vec<Value>) {
        let pointer = format!("/{component}/extraArgs");
        self.configure(Kind::Cluster, &pointer, filled(arguments));
    }

    /// Returns whether there is such a node. Case does not matter, because Kubernetes names nodes in lower case.
    pub fn add_role(&mut self, name: &str, role: Role) -> bool {
        let node = self
            .nodes
            .iter_mut()
            .find(|it| it.name.eq_ignore_ascii_case(name));
        node.map(|it| it.roles.extend((!it.roles.contains(&role)).then_some(role)))
            .is_some()
    }

    /// Puts the named nodes in this order. The others keep their places.
    pub fn arrange(&mut self, names: &[&String]) {
        let rank = |node: &Node| {
            names
                .iter()
                .position(|it| it.eq_ignore_ascii_case(&node.name))
        };
        let mut places = Vec::from_iter(self.nodes.iter_mut().filter(|it| rank(it).is_some()));
        let mut nodes = Vec::from_iter(places.iter_mut().map(|it| std::mem::take(*it)));
        nodes.sort_by_cached_key(rank);
        for (place, node) in places.into_iter().zip(nodes) {
            *place = node;
        }
    }

    /// Makes the control planes the load balancers that share this address.
    pub fn set_virtual_ip(&mut self, address: &str) {
        self.set_endpoint(address, "8443");
        self.set("/loadBalancer/mode", Some("managed"));
        self.set("/loadBalancer/virtualIP", Some(address));
        for node in self
            .nodes
            .iter_mut()
            .filter(|it| it.roles.contains(&Role::ControlPlane))
        {
            node.roles.push(Role::LoadBalancer);
        }
        self.to_do.push("The virtual IP serves the API on port 8443, because the API servers on the same machines use 6443.".to_owned());
    }

    /// Returns the text, and what remains to be done.
    pub fn finish(mut self, format: Format) -> (String, Vec<String>) {
        self.place_etcd();
        for node in self.nodes.extract_if(.., |it| it.roles.is_empty()) {
            self.to_do.push(format!(
                "The host {} is left out, because it has no role that quorate knows.",
                node.name
            ));
        }
        let name = self.fields["name"]
            .as_str()
            .unwrap_or("default")
            .to_lowercase();
        self.set("/name", Some(name));
        self.set("/distribution", Some("kubeadm"));
        self.fields["nodes"] = self.nodes.iter().map(Node::fields).collect();
        let documents = std::mem::take(&mut self.documents);
        self.set("/kubernetes/config", filled(documents));
        let mut removed = Vec::new();
        secrets::remove(&mut self.fields, "", &mut removed);
        self.to_do.extend(
            removed
                .iter()
                .map(|it| format!("{it} may hold a password or a key, and was not copied.")),
        );
        if self.fields["proxy"]
            .as_object()
            .is_some_and(|it| it.keys().all(|it| it == "noProxy"))
            && self.fields["proxy"].take().get("noProxy").is_some()
        {
            self.to_do
                .push("proxy.noProxy is left out, because there is no proxy.".to_owned());
        }
        self.to_do.push(format!(
            "Add the manifest or chart of the pod network{} to kubernetes.addons.",
            self.network
                .map(|it| format!(" ({it})"))
                .unwrap_or_default()
        ));
        let set = FIELDS.iter().filter(|it| !self.fields[it].is_null());
        let body = String::from_iter(set.map(|it| write(it, &self.fields[it])));
        self.to_do.extend(problems(&body, &self.nodes));
        (format!("# Imported from {format}.\n{body}"), self.to_do)
    }

    /// etcd runs on all control planes, or on machines that do nothing else.
    fn place_etcd(&mut self) {
        let has = |node: &Node, role| node.roles.contains(&role);
        let members = Vec::from_iter(self.nodes.iter().filter(|it| has(it, Role::Etcd)));
        if members.iter().all(|it| it.roles == [Role::Etcd]) {
            return;
        }
        if self
            .nodes
            .iter()
            .any(|it| has(it, Role::Etcd) != has(it, Role::ControlPlane))
        {
            let names = Vec::from_iter(members.iter().map(|it| it.name.as_str())).join(", ");
            self.to_do.push(format!(
                "etcd was on {names}, and now runs on the control planes. To survive the loss of one, have three control planes, or three nodes with only the role etcd."
            ));
        }
        for node in &mut self.nodes {
            node.roles.retain(|it| *it != Role::Etcd);
        }
    }
}

impl Node {
    fn fields(&self) -> Value {
        let mut node = json!({"name": self.name.to_lowercase(), "roles": self.roles});
        set(&mut node, "/address", self.address.clone());
        let labels = source::map(self.labels.clone()).into_iter();
        for (key, value) in labels {
            node["labels"][key] = json!(source::scalar(&value).unwrap_or_default());
        }
        set(&mut node, "/taints", self.taints.clone());
        node
    }
}

/// Writes a top-level field. A node begins with its name, and not in alphabetical order.
fn write(key: &str, value: &Value) -> String {
    let Some(nodes) = value
        .as_array()
        .filter(|it| key == "nodes" && !it.is_empty())
    else {
        return field(key, value);
    };
    let item = |node: &Value| {
        let keys = ["name", "address", "roles", "labels", "taints"].into_iter();
        let text = String::from_iter(keys.filter_map(|it| Some(field(it, node.get(it)?))));
        format!("  - {}\n", text.trim_end().replace('\n', "\n    "))
    };
    format!("nodes:\n{}", String::from_iter(nodes.iter().map(item)))
}

fn set(document: &mut Value, pointer: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        let keys = pointer.split('/').skip(1);
        *keys.fold(document, |outer, key| &mut outer[key]) = value.into();
    }
}

fn filled<T>(list: Vec<T>) -> Option<Vec<T>> {
    (!list.is_empty()).then_some(list)
}

/// What `quorate plan` would say about the file itself.
fn problems(text: &str, nodes: &[Node]) -> Vec<String> {
    let address = |name: &str| {
        let mut nodes = nodes.iter();
        placeholder(nodes.position(|it| it.name.eq_ignore_ascii_case(name))?)
    };
    let problems = crate::resolve::resolve(text, &BTreeMap::new(), &address).err();
    let line = |it: quorate_proto::v1::Problem| {
        let parts = [it.r#where, it.what, it.cause]
            .into_iter()
            .filter(|it| !it.is_empty());
        Vec::from_iter(parts).join(": ")
    };
    problems.into_iter().flatten().map(line).collect()
}

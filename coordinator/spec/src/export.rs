//! Writes the cluster file of a desired state (pure).
//!
//! Commands other than `apply` change only the version, the nodes, the endpoint and the certificate names. These are updated in the text that was last
//! applied, which keeps its comments and its paths.

mod rebuild;
#[cfg(test)]
mod tests;
mod yaml;

use super::address::{host_port, parse_endpoint, parse_host};
use super::file::{self, ClusterFile, Mode, Role, is_blank};
use super::resolve::{Examined, default_host, examine};
use super::{Spec, SpecNode};
use quorate_proto::v1::{Endpoint, NodeConfig, Problem};
use quorate_text::input;
use rebuild::rebuild;
pub use rebuild::without;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::ops::Range;
use yaml::nodes;
pub use yaml::{field, node_item};

/// `applied` is the last file that was applied, unless an earlier release has applied it.
pub fn file(spec: &Spec, applied: Option<&str>) -> String {
    let spec = &*as_written(spec);
    let Some((text, parsed)) = applied.and_then(|it| Some((it, file::parse(it).ok()?))) else {
        return rebuild(spec).0;
    };
    let edited = edit(text, &parsed, spec);
    match file::parse(&edited).is_ok_and(|it| changed_fields(&it, spec).is_empty()) {
        true => edited,
        // The file is JSON, or its anchors are in the way.
        false => rewrite(text, &parsed, spec).unwrap_or_else(|| rebuild(spec).0),
    }
}

/// Without the roles that the file only implies.
fn as_written(spec: &Spec) -> Cow<'_, Spec> {
    if !spec.implied_balancers {
        return Cow::Borrowed(spec);
    }
    let mut written = spec.clone();
    for node in written.nodes.iter_mut() {
        node.config.load_balancer = false;
    }
    Cow::Owned(written)
}

/// The errors that the cluster file would have with one more node.
pub fn problems_with(spec: &Spec, node: &NodeConfig) -> Vec<Problem> {
    let problems = |spec: &Spec| {
        let (text, attachments) = rebuild(spec);
        super::resolve::resolve(&text, &attachments, &|_| None)
            .err()
            .unwrap_or_default()
    };
    let mut spec = Spec {
        manifests: Vec::new(),
        ..spec.clone()
    };
    let known = problems(&spec);
    spec.nodes.push(SpecNode {
        config: node.clone(),
    });
    let mut found = problems(&spec);
    found.retain(|it| !known.contains(it));
    found
}

/// The desired state with another version, and its file.
pub fn with_version(
    spec: &Spec,
    applied: Option<&str>,
    version: &str,
) -> Result<(Examined, String), Vec<Problem>> {
    let mut wanted = spec.clone();
    wanted.cluster.version = version.to_owned();
    let (text, attachments) = rebuild(&Spec {
        manifests: Vec::new(),
        ..wanted.clone()
    });
    let examined = examine(&text, &attachments, &|_| None)?;
    wanted.cluster.version = examined.spec.cluster.version.clone();
    let text = file(&wanted, applied);
    let documents_as_written = wanted.cluster.kubeadm_documents.clone();
    Ok((
        Examined {
            spec: wanted,
            documents_as_written,
            ..examined
        },
        text,
    ))
}

/// The top-level fields in which the file differs from the desired state, with their new values.
fn changed_fields(file: &ClusterFile, spec: &Spec) -> Vec<(&'static str, Value)> {
    let mut changed = Vec::new();
    let bare = |version: &str| version.trim_start_matches('v').to_owned();
    if bare(file.version.as_deref().unwrap_or_default()) != bare(&spec.cluster.version) {
        changed.push(("version", json!(spec.cluster.version)));
    }
    // The first of the implied load balancers is the first control plane.
    let mode = match spec.implied_balancers {
        true => Mode::None,
        false => spec.mode,
    };
    let endpoint = match &file.endpoint {
        Some(text) => parse_endpoint(text, spec.api_port()).ok(),
        None => default_host(spec.nodes.iter(), mode, spec.virtual_ip.as_deref())
            .map(|host| Endpoint::new(host, spec.api_port().into())),
    };
    if endpoint != spec.cluster.endpoint {
        changed.push((
            "endpoint",
            json!(spec.cluster.endpoint.as_ref().map(host_port)),
        ));
    }
    let names = file
        .certificate_names
        .iter()
        .map(|it| parse_host(it).unwrap_or(it.clone()));
    if !names.eq(spec.cluster.extra_names.iter().cloned()) {
        changed.push(("certificateNames", json!(spec.cluster.extra_names)));
    }
    let mut pairs = file.nodes.iter().zip(&spec.nodes);
    if file.nodes.len() != spec.nodes.len() || !pairs.all(|(it, node)| describes(it, &node.config))
    {
        changed.push(("nodes", Value::Null));
    }
    changed
}

/// A node that was removed and has joined again may differ in anything.
fn describes(written: &file::Node, node: &NodeConfig) -> bool {
    let has = |role| written.roles.contains(&role);
    written.name == node.name
        && written.address.as_ref().is_none_or(|list| {
            list.split(',').all(|it| {
                parse_host(it.trim()).is_ok_and(|it| node.addresses().any(|own| own == it))
            })
        })
        && (has(Role::ControlPlane) || has(Role::Etcd)) == (node.member || node.etcd)
        && (has(Role::Worker), has(Role::LoadBalancer)) == (node.worker, node.load_balancer)
        && written.zone.as_deref().unwrap_or_default() == node.zone
        && written.provider_id.as_deref().unwrap_or_default() == node.provider_id
        && (&written.labels, written.taints.len()) == (&node.labels, node.taints.len())
}

fn edit(text: &str, parsed: &ClusterFile, spec: &Spec) -> String {
    // The stored file may begin with a byte order mark.
    let mut text = input::decode_lossy(text.as_bytes()).trim_end().to_owned() + "\n";
    for (key, value) in changed_fields(parsed, spec) {
        let nodes = block(&text, "nodes").unwrap_or_default();
        let range = block(&text, key).unwrap_or(nodes.start..nodes.start);
        let new = match key {
            "nodes" => edit_nodes(&text[range.clone()], parsed, spec),
            _ => field(key, &value),
        };
        text.replace_range(range, &new);
    }
    text
}

/// The lines of a top-level field, without the comments and empty lines that follow it.
fn block(text: &str, key: &str) -> Option<Range<usize>> {
    let mut found = None::<Range<usize>>;
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let end = at + line.len();
        let continues =
            line.starts_with([' ', ']', '}']) || line.split_whitespace().next() == Some("-");
        match &mut found {
            None if line.strip_prefix(key).is_some_and(|it| it.starts_with(':')) => {
                found = Some(at..end)
            }
            Some(range) if !is_blank(line) && continues => range.end = end,
            Some(_) if !is_blank(line) => break,
            Some(_) | None => {}
        }
        at = end;
    }
    found
}

/// Keeps the text of each node that is still in the cluster, with the comments above it.
fn edit_nodes(block: &str, parsed: &ClusterFile, spec: &Spec) -> String {
    let (head, rest) = block.split_at(block.find('\n').map_or(0, |at| at + 1));
    let first = rest.lines().find(|it| !is_blank(it)).unwrap_or_default();
    let indent = &first[..first.len() - first.trim_start().len()];
    let mut items = Vec::<String>::new();
    let mut comments = String::new();
    for line in rest.split_inclusive('\n') {
        comments.push_str(line);
        if line
            .strip_prefix(indent)
            .is_some_and(|it| it.starts_with('-'))
        {
            items.push(std::mem::take(&mut comments));
        } else if let Some(item) = items.last_mut().filter(|_| !is_blank(line)) {
            item.push_str(&std::mem::take(&mut comments));
        }
    }
    if items.len() != parsed.nodes.len() {
        return nodes(spec);
    }
    let item = |node: &SpecNode| match parsed
        .nodes
        .iter()
        .position(|it| describes(it, &node.config))
    {
        Some(at) => items[at].clone(),
        None => node_item(&node.config, spec.member_role(), indent),
    };
    head.to_owned() + &String::from_iter(spec.nodes.iter().map(item))
}

/// Loses the comments and the order of the fields.
fn rewrite(text: &str, parsed: &ClusterFile, spec: &Spec) -> Option<String> {
    let mut fields: serde_json::Map<String, Value> =
        quorate_proto::yaml::from_str(file::without_empty_documents(text)).ok()?;
    fields.extend(
        changed_fields(parsed, spec)
            .into_iter()
            .map(|(key, it)| (key.to_owned(), it)),
    );
    fields.remove("nodes");
    Some(String::from_iter(fields.iter().map(|(key, it)| field(key, it))) + &nodes(spec))
}

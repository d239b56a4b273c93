//! From the records of the releases up to 0.5.0.

mod application_change;
mod documents;
mod volume_backups;

use quorate_store::{AuditRecord, Copy, Key, Kind, Prefix, StoreError};
use serde_json::{Value, json};

pub fn migrate(records: &mut Copy) -> Result<(), StoreError> {
    let old = records.clone();
    let mut additions = old.values::<AuditRecord>(&Prefix::all(Kind::Audit))?;
    additions.retain(|entry| entry.what == "add-artifact");
    records.edit(Kind::Artifact, |_, artifact| {
        attribute(artifact, &additions)
    })?;
    records.edit(Kind::Cluster, |_, cluster| begin_adoption(cluster, &old))?;
    records.edit(Kind::Cluster, |_, cluster| documents::of_cluster(cluster))?;
    records.edit(Kind::Cluster, |_, cluster| {
        volume_backups::follow_the_default(cluster, &old)
    })?;
    records.edit(Kind::Node, |_, node| copy_placement(node, &old))?;
    records.edit(Kind::Meta, |name, record| match name {
        "application-change" => application_change::list_the_copy(record),
        _ => None,
    })
}

/// Before 0.4.0, only the audit log said that no admin has added an artifact.
fn attribute(artifact: &Value, additions: &[AuditRecord]) -> Option<Value> {
    let digest = artifact["digest"].as_str()?;
    let own = additions.iter().filter(|it| it.detail.ends_with(digest));
    let operators = own.map(|entry| entry.who.strip_prefix("operator/"));
    let operators: Vec<&str> = operators.collect::<Option<_>>()?;
    with_default(artifact, "operator", json!(operators.last()?))
}

/// 0.2.0 stored no state for a running adoption.
fn begin_adoption(cluster: &Value, old: &Copy) -> Option<Value> {
    let key = Key::operation(cluster["operation"].as_str()?);
    let operation: Value = old.read(&key).ok()??;
    with_default(cluster, "adopting", json!({})).filter(|_| operation["kind"] == "adopt")
}

/// 0.2.0 stored the placement of a machine's token only with its join.
fn copy_placement(node: &Value, old: &Copy) -> Option<Value> {
    let join: Value = old.read(&Key::join(node["name"].as_str()?)).ok()??;
    with_default(node, "placement", join["placement"].clone())
        .filter(|_| join["node_id"] == node["id"])
}

/// The record with this value, if it lacks the field.
fn with_default(record: &Value, field: &str, value: Value) -> Option<Value> {
    let mut fields = record
        .as_object()
        .filter(|_| record[field].is_null())?
        .clone();
    fields.insert(field.to_owned(), value);
    Some(fields.into())
}

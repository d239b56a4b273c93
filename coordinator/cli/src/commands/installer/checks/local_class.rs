//! Decides whether an installer's cluster has quorate's storage class.

use super::installation::{Addon, Installation};
use super::storage;
use crate::download::render::Rendered;
use serde_json::Value;

/// What the vendor's cluster file says in `storage.local`.
#[derive(Clone, Copy)]
pub enum LocalClass {
    On,
    Off,
    Unstated,
}

impl LocalClass {
    pub fn of(cluster_file: &Value) -> Self {
        match cluster_file.pointer("/storage/local") {
            None => LocalClass::Unstated,
            Some(Value::Bool(false)) => LocalClass::Off,
            Some(_) => LocalClass::On,
        }
    }

    /// A default class would take the claims that are meant for the vendor's own volumes.
    pub fn is_added_to(self, rendered: &[Rendered]) -> bool {
        let addons = rendered.iter().map(|one| Addon::new(one, &one.addon.name));
        matches!(self, LocalClass::Unstated) && !storage::has_own(&Installation(addons.collect()))
    }

    pub fn exists_with(self, rendered: &[Rendered]) -> bool {
        matches!(self, LocalClass::On) || self.is_added_to(rendered)
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::object;
    use super::*;
    use quorate_proto::v1::Manifest;
    use serde_json::json;

    #[test]
    fn the_class_is_added_unless_the_vendor_has_decided_or_brings_storage() {
        let claim = object("v1", storage::CLAIM, "spec: {}");
        let volume = object("v1", "PersistentVolume", "spec: {}");
        let class = object("storage.k8s.io/v1", "StorageClass", "provisioner: p");
        for (section, object, is_added, exists) in [
            (json!(null), &claim, true, true),
            (json!({"check": {}}), &claim, true, true),
            (json!(null), &volume, false, false),
            (json!(null), &class, false, false),
            (json!({"local": false}), &claim, false, false),
            (json!({"local": true}), &class, false, true),
            (json!({"local": {"keepDeleted": "1d"}}), &claim, false, true),
        ] {
            let stated = LocalClass::of(&json!({"storage": section}));
            let rendered = [Rendered::read(Manifest::default(), object)];
            assert_eq!(
                (stated.is_added_to(&rendered), stated.exists_with(&rendered)),
                (is_added, exists),
                "{section} with {object}"
            );
        }
    }
}

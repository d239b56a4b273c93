//! Compares the sizes that a manifest gives to a claim, or to a StatefulSet's templates of claims, with the live ones. Pure.

use super::{claims, objects};
use crate::kubernetes::claims::objects::bytes;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::Value;

pub const SET_KIND: &str = "StatefulSet";
const SIZE: &str = "/spec/resources/requests/storage";

/// A size that differs. One that is no quantity has 0 bytes.
#[derive(Debug, PartialEq)]
pub struct Resize {
    /// The name of the template. `None` if the object is a claim.
    pub template: Option<String>,
    /// Where both versions of the object have the size.
    pub pointer: String,
    pub live: Value,
    pub wanted: Value,
}

impl Resize {
    pub fn live_bytes(&self) -> u64 {
        amount(&self.live)
    }

    pub fn wanted_bytes(&self) -> u64 {
        amount(&self.wanted)
    }

    pub fn grows(&self) -> bool {
        self.wanted_bytes() > self.live_bytes()
    }

    pub fn shrinks(&self) -> bool {
        (1..self.live_bytes()).contains(&self.wanted_bytes())
    }

    /// What has the size, in the object that has this name.
    pub fn subject(&self, object: &str) -> String {
        match &self.template {
            Some(template) => format!("the claims \"{template}\" of {object}"),
            None => object.to_owned(),
        }
    }

    /// Whether the size applies to this claim. A StatefulSet knows its claims only by their names.
    pub fn applies_to(&self, claim: &PersistentVolumeClaim, object: &Value) -> bool {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let has_name = match &self.template {
            Some(template) => {
                let ordinal = claim.name().strip_prefix(&format!("{template}-{name}-"));
                ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
            }
            None => claim.name() == name,
        };
        has_name && objects::namespace(object) == Some(claim.namespace_name())
    }
}

pub fn has_sizes(object: &Value) -> bool {
    object["kind"] == claims::KIND || (object["kind"] == SET_KIND && templates(object).count() > 0)
}

/// A template that has another name or place than before is no resize, and the API server refuses it.
pub fn resizes(live: &Value, wanted: &Value) -> Vec<Resize> {
    let resize = |template: Option<&str>, pointer: String| {
        let resize = Resize {
            template: template.map(str::to_owned),
            live: live.pointer(&pointer)?.clone(),
            wanted: wanted.pointer(&pointer)?.clone(),
            pointer,
        };
        let sizes = [resize.live_bytes(), resize.wanted_bytes()];
        (sizes[0] != sizes[1] && sizes[0] > 0).then_some(resize)
    };
    if !has_sizes(wanted) {
        return Vec::new();
    }
    if wanted["kind"] == claims::KIND {
        return Vec::from_iter(resize(None, SIZE.to_owned()));
    }
    let pairs = templates(live).zip(templates(wanted)).enumerate();
    let of_template = |(at, (old, new)): (usize, (&Value, &Value))| {
        let name = &new["metadata"]["name"];
        let name = name.as_str().filter(|_| old["metadata"]["name"] == *name)?;
        resize(Some(name), format!("/spec/volumeClaimTemplates/{at}{SIZE}"))
    };
    pairs.filter_map(of_template).collect()
}

fn templates(set: &Value) -> impl Iterator<Item = &Value> {
    objects::elements(&set["spec"]["volumeClaimTemplates"])
}

fn amount(quantity: &Value) -> u64 {
    match quantity.as_str() {
        Some(text) => bytes(text),
        None => bytes(&quantity.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    fn set(templates: &[(&str, &str)]) -> Value {
        let template = |(name, size): &(&str, &str)| json!({"metadata": {"name": name}, "spec": {"resources": {"requests": {"storage": size}}}});
        let templates = Vec::from_iter(templates.iter().map(template));
        json!({"kind": SET_KIND, "metadata": {"name": "db", "namespace": "app"}, "spec": {"volumeClaimTemplates": templates}})
    }

    #[test]
    fn only_another_amount_in_the_same_template_is_a_resize() {
        let live = set(&[("a", "1Gi"), ("b", "1Gi"), ("c", "2Gi"), ("d", "1Gi")]);
        let wanted = set(&[("a", "1024Mi"), ("b", "2Gi"), ("c", "1Gi"), ("e", "2Gi")]);
        let found = resizes(&live, &wanted);
        let found = found.iter().map(|it| (it.template.as_deref(), it.grows()));
        assert_eq!(
            Vec::from_iter(found),
            [(Some("b"), true), (Some("c"), false)]
        );
    }

    #[test]
    fn a_templates_size_applies_only_to_the_claims_of_its_set() {
        let wanted = set(&[("data", "2Gi")]);
        let resize = resizes(&set(&[("data", "1Gi")]), &wanted).remove(0);
        for (namespace, name, applies) in [
            ("app", "data-db-12", true),
            ("app", "data-db-1-0", false),
            ("app", "logs-db-0", false),
            ("other", "data-db-0", false),
        ] {
            let claim =
                testing::object(json!({"metadata": {"namespace": namespace, "name": name}}));
            assert_eq!(resize.applies_to(&claim, &wanted), applies, "{name}");
        }
    }
}

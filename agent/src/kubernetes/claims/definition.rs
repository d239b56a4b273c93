//! What is needed to create a deleted claim again, besides its name, class and size. It goes into restore points unencrypted. Pure.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use quorate_proto::v1::Claim;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// By these, Helm and Argo CD recognize their objects. Other annotations may hold anything, such as the whole manifest.
const OWNERS: [&str; 3] = ["meta.helm.sh/", "helm.sh/", "argocd.argoproj.io/"];
/// For all claims of a report.
const MAX_BYTES: usize = 256 * 1024;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definition {
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub access_modes: Vec<String>,
}

pub fn of(claim: &PersistentVolumeClaim) -> String {
    let mut annotations = claim.annotations().clone();
    annotations.retain(|key, _| OWNERS.iter().any(|prefix| key.starts_with(prefix)));
    let definition = Definition {
        labels: claim.labels().clone(),
        annotations,
        access_modes: items(&claim.spec().access_modes).to_vec(),
    };
    serde_json::json!(definition).to_string()
}

/// Drops the definitions that do not fit into a report.
pub fn limit(claims: &mut [Claim]) {
    let mut room = MAX_BYTES;
    for claim in claims {
        match room.checked_sub(claim.definition.len()) {
            Some(left) => room = left,
            None => claim.definition.clear(),
        }
    }
}

/// A backup of version 0.5.0 has no definition.
pub fn parse(text: &str) -> Definition {
    let mut definition: Definition = serde_json::from_str(text).unwrap_or_default();
    if definition.access_modes.is_empty() {
        definition.access_modes.push("ReadWriteOnce".to_owned());
    }
    definition
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    #[test]
    fn a_claim_keeps_its_owner_and_no_other_annotation() {
        let annotations = json!({"meta.helm.sh/release-name": "wiki", "token": "hunter2"});
        let metadata = json!({"labels": {"app": "db"}, "annotations": annotations});
        let spec = json!({"accessModes": ["ReadWriteOncePod"]});
        let definition = parse(&of(&testing::object(
            json!({"metadata": metadata, "spec": spec}),
        )));
        let expected = Definition {
            labels: [("app".into(), "db".into())].into(),
            annotations: [("meta.helm.sh/release-name".into(), "wiki".into())].into(),
            access_modes: vec!["ReadWriteOncePod".into()],
        };
        assert_eq!(definition, expected);
    }
}

//! What a cluster's record keeps of its adoption.

use quorate_proto::v1::{CheckName, ClusterConfig, Code, Problem, UnreadSetting};
use quorate_spec::{Spec, adopted};
use quorate_text::names::is_listed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The entry in `ignorePreflightErrors` that gives up the settings that could not be read.
const UNREAD_CHECK: CheckName = CheckName::UnreadSettings;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AdoptionRecord {
    pub at_ms: u64,
    /// The cluster as it was found. A node that is enrolled later is compared with this.
    pub found: ClusterConfig,
    pub ca_hash: String,
    /// The nodes whose agents have yet to record the adoption.
    pub pending: BTreeSet<String>,
    /// The control planes whose static pods had local edits.
    pub edited: BTreeSet<String>,
    /// The settings that the nodes have and the written file lacks.
    pub unread: BTreeSet<UnreadSetting>,
    /// A file that differs from the written one has been applied.
    pub changed: bool,
}

impl AdoptionRecord {
    /// Whether the coordinator still restarts nothing by itself.
    pub fn is_new(&self, now: quorate_planner::model::Time) -> bool {
        now.0.saturating_sub(self.at_ms) < Self::RENEWAL_DELAY_MS
    }

    /// Certificates are not renewed automatically for this long, because an adoption restarts nothing.
    pub const RENEWAL_DELAY_MS: u64 = 24 * 60 * 60 * 1_000;

    /// Whether the API server did not answer, so that the cluster has to be adopted again once it does.
    pub fn is_partial(&self) -> bool {
        !self.changed && self.unread.contains(&UnreadSetting::ConfigMaps)
    }

    /// The settings that a node would go without if it were set up from `spec`. There are none once a changed file has been accepted.
    pub fn lacking(&self, spec: &Spec, cluster: &str) -> Vec<Problem> {
        if self.changed || gives_up_unread(spec) {
            return Vec::new();
        }
        let refusal = |setting: &UnreadSetting| {
            let (what, next) = adopted::describe_unread(*setting, cluster);
            Problem::new(Code::RefusedChange, what)
                .at("cluster file")
                .because("new and updated nodes would go without them")
                .next(format!(
                    "{next}; to give them up, add {UNREAD_CHECK} to ignorePreflightErrors"
                ))
        };
        self.unread
            .iter()
            .filter(|it| !has(spec, **it))
            .map(refusal)
            .collect()
    }
}

fn gives_up_unread(spec: &Spec) -> bool {
    is_listed(&spec.cluster.ignore_preflight_errors, UNREAD_CHECK)
}

fn has(spec: &Spec, setting: UnreadSetting) -> bool {
    match setting {
        UnreadSetting::Files => !spec.files.is_empty(),
        UnreadSetting::Proxy => spec.access.proxy.is_some(),
        UnreadSetting::Containerd => {
            !spec.access.registries.is_empty()
                || spec.containerd.iter().any(|it| !it.drop_ins.is_empty())
        }
        UnreadSetting::ConfigMaps | UnreadSetting::Unspecified => false,
    }
}

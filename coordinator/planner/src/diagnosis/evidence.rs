//! What a diagnosis is made from.

use super::checked::Checked;
use crate::coordinators::agents::AgentWait;
use crate::model::{Inputs, Time};
use crate::round::Round;
use quorate_proto::v1::{
    CheckLine, EndpointRefStatus, Finding, Health, HttpsStatus, KubeNode, LoadBalancerStatus,
    NodeReport,
};
use quorate_text::units::rfc3339;
use std::collections::BTreeMap;

pub struct Evidence<'a> {
    pub cx: Inputs<'a>,
    pub round: &'a Round,
    pub cluster: &'a str,
    /// The cluster file's `ignorePreflightErrors`.
    pub ignored: &'a [String],
    pub kubeadm_documents: &'a [String],
    /// The health of a cluster that is not expected to work, such as one that is forming or stopped.
    pub stage: Option<Health>,
    /// Whether the endpoint is the virtual IP, or resolves to it.
    pub is_endpoint_virtual: bool,
    /// The last report of each connected agent.
    pub reports: BTreeMap<&'a String, &'a NodeReport>,
    /// The connected agents of another protocol. They have no report.
    pub other_versions: &'a BTreeMap<String, OtherVersion>,
    /// It is `None` if no control plane lists the Nodes.
    pub node_objects: Option<BTreeMap<&'a String, &'a KubeNode>>,
    /// The pressure and the stuck pods that a control plane sees. `where` names the node.
    pub seen_on_nodes: &'a [Finding],
    pub balancers: &'a [LoadBalancerStatus],
    pub references: Vec<EndpointRefStatus>,
    pub https: Option<HttpsStatus>,
    /// When the licence of the cluster's application expires, if it does.
    pub licence_expires_unix: Option<i64>,
    /// What the agents have judged of Kubernetes' components, and the coordinator's stores of volumes, backups and settings.
    pub verdicts: Vec<CheckLine>,
    pub checked: &'a Checked,
}

pub struct OtherVersion {
    pub agent: String,
    pub leader: String,
    pub wait: AgentWait,
}

/// Whether the agent reports that pods are frozen. It repeats that when it reconnects.
pub fn has_frozen_pods(report: &NodeReport) -> bool {
    report.isolation.as_ref().is_some_and(|it| it.stopped)
}

/// Completes a sentence with `, since TIME`, if the time is known.
pub fn since(time: Option<Time>) -> String {
    let unix_ms = time.map(|it| i64::try_from(it.0).unwrap_or(i64::MAX));
    unix_ms.map_or_else(String::new, |it| format!(", since {}", rfc3339(it)))
}

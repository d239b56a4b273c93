//! Turns an action and its form into a call of the API, and into the equivalent command (pure).

use quorate_proto::v1::*;
use quorate_spec::address::parse_new_endpoint;
use quorate_text::units::{parse_duration_or_zero, seconds};
use serde::Deserialize;

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Drain,
    Uncordon,
    Reboot,
    Remove,
    Replace,
    Rotate,
    Renew,
    Repair,
    Upgrade,
    Snapshot,
    Cancel,
    AddCoordinators,
    RemoveCoordinator,
}

/// The fields of all actions' forms.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Fields {
    pub cluster: String,
    pub node: String,
    pub operation: String,
    /// The name of the finding to repair.
    pub check: String,
    pub accept_downtime: bool,
    pub dead: bool,
    /// The node's name, typed to confirm that it is dead or that its data is lost.
    pub typed: String,
    pub successor: String,
    /// The claims whose data is given up with the node.
    pub lose_volumes: String,
    pub to: String,
    pub external: bool,
    pub soak: String,
    pub version: String,
    /// The revision of the plan that was shown.
    pub revision: u64,
}

impl Fields {
    /// What the confirmation posts, so that exactly the plan that was shown is started.
    pub fn planned(&self) -> Vec<(&'static str, &str)> {
        let flag = |set| if set { "true" } else { "" };
        let all = [
            ("cluster", self.cluster.as_str()),
            ("node", &self.node),
            ("operation", &self.operation),
            ("check", &self.check),
            ("accept_downtime", flag(self.accept_downtime)),
            ("dead", flag(self.dead)),
            ("successor", &self.successor),
            ("lose_volumes", &self.lose_volumes),
            ("to", &self.to),
            ("external", flag(self.external)),
            ("soak", &self.soak),
            ("version", &self.version),
        ];
        all.into_iter().filter(|it| !it.1.is_empty()).collect()
    }

    /// The field `node` as a list.
    fn names(&self) -> Vec<&str> {
        list(&self.node)
    }

    pub fn lost_volumes(&self) -> Vec<&str> {
        list(&self.lose_volumes)
    }

    /// Whether the user has to type the node's name.
    pub fn is_destructive(&self) -> bool {
        self.dead || !self.lost_volumes().is_empty()
    }

    pub fn soak(&self) -> &str {
        Some(self.soak.trim())
            .filter(|it| !it.is_empty())
            .unwrap_or("1m")
    }
}

fn list(text: &str) -> Vec<&str> {
    text.split([' ', ',']).filter(|it| !it.is_empty()).collect()
}

pub enum Call {
    Maintenance(MaintenanceRequest),
    Removal(RemovalRequest),
    EndpointRotation(RotateEndpointRequest),
    Renewal(RenewClusterCertificatesRequest),
    Repair(RepairRequest),
    Upgrade(PlanRequest),
    Snapshot(CreateSnapshotRequest),
    Cancellation(CancelOperationRequest),
    Coordinators(ChangeCoordinatorsRequest),
}

impl Action {
    pub fn title(self, fields: &Fields) -> String {
        let Fields { cluster, node, .. } = fields;
        match self {
            Action::Drain => format!("Drain {node}"),
            Action::Uncordon => format!("Uncordon {node}"),
            Action::Reboot => format!("Reboot {node}"),
            Action::Remove => format!("Remove {node}"),
            Action::Replace => format!("Replace {node}"),
            Action::Rotate => format!("Rotate the endpoint of {cluster}"),
            Action::Renew => format!(
                "Renew the certificates of {}",
                if node.is_empty() { cluster } else { node }
            ),
            Action::Repair => format!("Repair {}", if node.is_empty() { cluster } else { node }),
            Action::Upgrade => format!("Upgrade {cluster}"),
            Action::Snapshot => format!("Take a snapshot of {cluster}"),
            Action::Cancel => "Cancel the operation".to_owned(),
            Action::AddCoordinators => "Add standby coordinators".to_owned(),
            Action::RemoveCoordinator => format!("Remove the coordinator on {node}"),
        }
    }

    /// The method that starts it.
    pub fn method(self) -> &'static str {
        match self {
            Action::Drain | Action::Uncordon | Action::Reboot => "MaintainNodes",
            Action::Remove | Action::Replace => "RemoveNode",
            Action::Rotate => "RotateEndpoint",
            Action::Renew => "RenewClusterCertificates",
            Action::Repair => "Repair",
            Action::Upgrade => "Apply",
            Action::Snapshot => "CreateSnapshot",
            Action::Cancel => "CancelOperation",
            Action::AddCoordinators | Action::RemoveCoordinator => "ChangeCoordinators",
        }
    }

    /// Whether it changes what the cluster file says.
    pub fn outdates_file(self) -> bool {
        matches!(
            self,
            Action::Remove | Action::Replace | Action::Rotate | Action::Upgrade
        )
    }

    pub fn is_complete(self, fields: &Fields) -> bool {
        !(self == Action::Rotate && fields.to.is_empty()
            || self == Action::AddCoordinators && fields.names().is_empty()
            || self == Action::Upgrade && fields.version.is_empty())
    }

    pub fn call(self, fields: &Fields) -> Result<Call, Problem> {
        let cluster = fields.cluster.clone();
        let node = fields.node.clone();
        let invalid = |what: String| Problem::new(Code::InvalidForm, what);
        let maintenance = |action: MaintenanceAction| {
            Call::Maintenance(MaintenanceRequest {
                action: action.into(),
                nodes: vec![node.clone()],
                accept_downtime: fields.accept_downtime,
                ..Default::default()
            })
        };
        Ok(match self {
            Action::Drain => maintenance(MaintenanceAction::Drain),
            Action::Uncordon => maintenance(MaintenanceAction::Uncordon),
            Action::Reboot => maintenance(MaintenanceAction::Reboot),
            Action::Remove | Action::Replace => Call::Removal(RemovalRequest {
                node,
                dead: fields.dead,
                replace: self == Action::Replace,
                successor: fields.successor.trim().to_owned(),
                lose_volumes: fields
                    .lost_volumes()
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
                ..Default::default()
            }),
            Action::Rotate => Call::EndpointRotation(RotateEndpointRequest {
                cluster,
                to: Some(parse_new_endpoint(fields.to.trim()).map_err(invalid)?),
                external: fields.external,
                soak_seconds: seconds(parse_duration_or_zero(fields.soak()).map_err(invalid)?),
                expected_revision: fields.revision,
            }),
            Action::Renew => Call::Renewal(RenewClusterCertificatesRequest {
                cluster,
                nodes: Vec::from_iter((!node.is_empty()).then_some(node)),
            }),
            Action::Repair => Call::Repair(RepairRequest {
                cluster,
                checks: vec![fields.check.clone()],
                nodes: Vec::from_iter((!node.is_empty()).then_some(node)),
                ..Default::default()
            }),
            Action::Upgrade => Call::Upgrade(PlanRequest {
                cluster,
                version: fields.version.trim().to_owned(),
                ..Default::default()
            }),
            Action::Snapshot => Call::Snapshot(CreateSnapshotRequest { cluster }),
            Action::AddCoordinators => Call::Coordinators(ChangeCoordinatorsRequest {
                add: fields.names().into_iter().map(str::to_owned).collect(),
                ..Default::default()
            }),
            Action::RemoveCoordinator => Call::Coordinators(ChangeCoordinatorsRequest {
                remove: vec![node],
                ..Default::default()
            }),
            Action::Cancel => Call::Cancellation(CancelOperationRequest {
                id: fields.operation.clone(),
            }),
        })
    }

    /// The fields can come from a link that someone else has made, so each is quoted.
    pub fn command(self, fields: &Fields) -> String {
        let line = |words: &[&str]| {
            shlex::try_join(
                ["quorate"]
                    .iter()
                    .chain(words)
                    .copied()
                    .filter(|it| !it.is_empty()),
            )
            .unwrap_or_default()
        };
        let flag = |set: bool, name| if set { name } else { "" };
        let cluster = &*fields.cluster;
        let node = &*fields.node;
        let dead = flag(fields.dead, "--dead");
        let lost = fields.lost_volumes().into_iter();
        let lost = Vec::from_iter(lost.flat_map(|claim| ["--lose-volume", claim]));
        match self {
            Action::Drain => line(&["node", "drain", node]),
            Action::Uncordon => line(&["node", "uncordon", node]),
            Action::Reboot => line(&[
                "node",
                "reboot",
                node,
                flag(fields.accept_downtime, "--accept-downtime"),
            ]),
            Action::Remove => line(&[&["node", "remove", node, dead], &lost[..]].concat()),
            Action::Replace => {
                let words = ["node", "replace", node, fields.successor.trim(), dead];
                line(&[&words, &lost[..]].concat())
            }
            Action::Rotate => line(&[
                "endpoint",
                "rotate",
                fields.to.trim(),
                "--cluster",
                cluster,
                "--soak",
                fields.soak(),
                flag(fields.external, "--external"),
            ]),
            Action::Renew => line(&[
                "certificates",
                "renew",
                "--cluster",
                cluster,
                flag(!node.is_empty(), "--node"),
                node,
            ]),
            Action::Upgrade => format!(
                "# After setting version: {:?} in the cluster file\n{}",
                fields.version.trim(),
                line(&["apply", "-f", "cluster.yaml"])
            ),
            Action::Repair => line(&[
                "repair",
                "--cluster",
                cluster,
                flag(!node.is_empty(), "--node"),
                node,
                &fields.check,
            ]),
            Action::Snapshot => line(&["snapshot", "create", "--cluster", cluster]),
            Action::AddCoordinators => {
                line(&[&["coordinator", "add"], &fields.names()[..]].concat())
            }
            Action::RemoveCoordinator => line(&["coordinator", "remove", node]),
            Action::Cancel => line(&["operation", "cancel", &fields.operation]),
        }
    }
}

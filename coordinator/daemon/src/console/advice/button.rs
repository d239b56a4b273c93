//! The buttons and sections that advice can name, with their labels and addresses.

use super::site::Place;
use crate::server::authorize::may_call;

#[derive(Clone, Copy, Debug)]
pub enum Button {
    AddMachines,
    AddNode,
    AddStandbys,
    Application,
    BackUpNow,
    Backups,
    Checks,
    Clusters,
    Discard,
    Https,
    Interrupt,
    Licence,
    /// Holds the component, or nothing for the agent.
    Logs(&'static str),
    Nodes,
    Notifications,
    Operations,
    Remove,
    Renew,
    Repair,
    Replace,
    Restore,
    Review,
    RotateEndpoint,
    Settings,
    Snapshot,
    Stop,
    SupportBundle,
    Uncordon,
    Volumes,
    Workloads,
}

pub struct Link {
    pub label: &'static str,
    /// `None` if the user's role may not use it.
    pub address: Option<String>,
    /// It is drawn as a button, because quorate does the rest.
    pub is_prominent: bool,
}

impl Button {
    /// If the node or the cluster is unknown, the link leads to their list.
    #[rustfmt::skip]
    pub fn link(self, place: &Place<'_>) -> Link {
        const READ: &str = "Status";
        const CHANGE: &str = "ConfigureApplication";
        let page = |path: &str| path.to_owned();
        let cluster = |rest: &str| place.cluster.map_or(page("/clusters"), |name| format!("/clusters/{}{rest}", encode(name)));
        let on_cluster = |action: &str| place.cluster.map_or(page("/clusters"), |name| format!("/actions/{action}?cluster={}", encode(name)));
        let on_node = |action: &str| place.node.map_or(page("/nodes"), |name| format!("/actions/{action}?node={}", encode(name)));
        let (label, method, address) = match self {
            Button::AddMachines => ("Add machines", CHANGE, page("/application/machines")),
            Button::AddNode => ("Add node", "CreateToken", cluster("/add-node")),
            Button::AddStandbys => ("Add standbys", "ChangeCoordinators", page("/actions/add-coordinators")),
            Button::Application => ("Application", READ, page("/application")),
            Button::BackUpNow => ("Back up now", "BackUpVolumes", page("/application/backups#backups")),
            Button::Backups => ("Backups", READ, page("/application/backups")),
            Button::Checks => ("Checks", READ, cluster("#checks")),
            Button::Clusters => ("Clusters", READ, page("/clusters")),
            Button::Discard => ("Discard", CHANGE, page("/application#draft")),
            Button::Https => ("HTTPS", CHANGE, page("/application/https")),
            Button::Interrupt => ("Interrupt the migration", CHANGE, page("/application#interrupt")),
            Button::Licence => ("Licence", CHANGE, page("/application/licence")),
            Button::Logs(log) => ("Logs", "ReadLogs", place.node.map_or(page("/nodes"), |name| format!("/nodes/{}?log={log}#logs", encode(name)))),
            Button::Nodes => ("Nodes", READ, page("/nodes")),
            Button::Notifications => ("Notifications", "ShowNotifications", page("/notifications")),
            Button::Operations => ("Operations", READ, page("/operations")),
            Button::Remove => ("Remove", "RemoveNode", on_node("remove")),
            Button::Renew => ("Renew", "RenewClusterCertificates", on_cluster("renew")),
            Button::Repair => ("Repair", READ, repair(place).unwrap_or_else(|| cluster("#checks"))),
            Button::Replace => ("Replace", "RemoveNode", on_node("replace")),
            Button::Restore => ("Restore…", "SwitchVolumes", cluster("#restore-points")),
            Button::Review => ("Review", CHANGE, page("/application/review")),
            Button::RotateEndpoint => ("Rotate endpoint", "RotateEndpoint", on_cluster("rotate")),
            Button::Settings => ("Settings", CHANGE, page("/application/settings")),
            Button::Snapshot => ("Take one", "CreateSnapshot", on_cluster("snapshot")),
            Button::Stop => ("Stop the change", CHANGE, page("/application#steps")),
            Button::SupportBundle if place.is_customer => ("Support bundle", "Apply", page("/application#main")),
            Button::SupportBundle => ("Support bundle", "Apply", cluster("#main")),
            Button::Uncordon => ("Uncordon", "MaintainNodes", on_node("uncordon")),
            Button::Volumes => ("Volumes", READ, cluster("#volumes")),
            Button::Workloads => ("Workloads", READ, page("/application#usage")),
        };
        Link {
            label,
            address: may_call(place.role, method).then_some(address),
            is_prominent: matches!(self, Button::Repair),
        }
    }
}

/// On a node's page, the repair is for that node only.
fn repair(place: &Place<'_>) -> Option<String> {
    let (cluster, check) = (encode(place.cluster?), encode(place.repair?));
    let mut address = format!("/actions/repair?cluster={cluster}&check={check}");
    address.extend(
        place
            .shown_node
            .map(|name| format!("&node={}", encode(name))),
    );
    Some(address)
}

fn encode(text: &str) -> String {
    let encoded = askama::filters::urlencode_strict(text);
    encoded.map(|it| it.to_string()).unwrap_or_default()
}

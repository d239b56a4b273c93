//! The part of the protocol that programs of different versions share. It keeps an agent of another protocol connected and its pods
//! running, and it carries every upgrade of quorate. The `.proto` files mark its fields, and `frozen/fields.txt` pins them.

use crate::coordinators::PACKAGE;
use crate::limits::AGENT_PACKAGE;
use crate::v1::coordinator_message::Message;
use crate::v1::order::Action;
use crate::v1::{ArtifactRef, ClusterConfig, Code, Install, NodeConfig, Order, Problem};

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// A client of the operator service names its version with this.
pub const USER_AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));
/// The protocol of release 0.4.0. An older agent is upgraded by hand.
pub const OLDEST_UPGRADABLE: u32 = 12;

/// The methods that `quorate coordinator upgrade` and an installer's update call. A command line of another version may call no other.
pub const OPERATOR_METHODS: [&str; 11] = [
    "ListCoordinators",
    "ListNodes",
    "ListArtifacts",
    "ListAudit",
    "AddArtifact",
    "UpgradeQuorate",
    "WatchOperation",
    "ShowApplication",
    "StageApplication",
    "ConfigureApplication",
    "DeployApplication",
];

/// Completes the only order that an agent of another protocol gets: it installs one of quorate's own packages from `artifacts`.
/// The agent records `packages_marker`, so that must be the marker that it has reported.
pub fn installation(
    order: Order,
    node: &str,
    package: &str,
    artifacts: Vec<ArtifactRef>,
    packages_marker: &str,
) -> Order {
    let install = Install {
        packages: vec![package.to_owned()],
        artifacts,
        packages_digest: packages_marker.to_owned(),
        packages_only: true,
        ..Install::default()
    };
    Order {
        action: Some(Action::Install(install)),
        // Agents require both settings, although this installation uses neither.
        cluster: Some(ClusterConfig::default()),
        node: Some(NodeConfig {
            name: node.to_owned(),
            ..NodeConfig::default()
        }),
        ..order
    }
}

/// Whether the order is an [`installation`].
pub fn is_installation(order: &Order) -> bool {
    let Some(Action::Install(install)) = &order.action else {
        return false;
    };
    install.packages_only && (install.packages == [AGENT_PACKAGE] || install.packages == [PACKAGE])
}

/// Whether an agent with another protocol may get this message.
pub fn admits(protocol: u32, message: &Message) -> bool {
    match message {
        Message::Welcome(_)
        | Message::Pulse(_)
        | Message::Heard(_)
        | Message::Pace(_)
        | Message::Acknowledge(_)
        | Message::Cancel(_)
        | Message::Goodbye(_) => true,
        Message::Delivery(delivery) => {
            protocol >= OLDEST_UPGRADABLE && delivery.order.as_ref().is_some_and(is_installation)
        }
        Message::LogQuery(_) => false,
    }
}

/// The refusal of anything else that such an agent is asked for.
pub fn other_agent(node: &str, version: &str) -> Problem {
    let what = format!("the agent on {node} has version {version}, and the coordinator {VERSION}");
    Problem::new(Code::AgentTooOld, what)
        .at(node)
        .because("an agent of another version keeps its pods running, and takes no order except its upgrade")
        .next("quorate status says what its upgrade waits for")
}

/// The refusal of any command of another version, except an upgrade.
pub fn other_command_line(coordinator: &str) -> Problem {
    let what = format!(
        "this command line has another version than the coordinator, which has {coordinator}"
    );
    Problem::new(Code::VersionMismatch, what)
        .because("a command line of another version can only upgrade quorate")
        .next(format!(
            "use the quorate of {PACKAGE} {coordinator}; or, for a newer release: quorate coordinator upgrade ./quorate-*.deb"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{Delivery, LogQuery, Pace};
    use prost::Message as _;
    use prost_types::field_descriptor_proto::Label;
    use prost_types::{FieldDescriptorProto, FileDescriptorSet};
    use std::collections::BTreeSet;

    fn files() -> FileDescriptorSet {
        FileDescriptorSet::decode(crate::DESCRIPTOR).unwrap()
    }

    /// The field as a `.proto` file declares it.
    fn declaration(field: &FieldDescriptorProto) -> String {
        let scalar = field.r#type().as_str_name().replace("TYPE_", "");
        let named = field.type_name().rsplit_once('.');
        let kind = named.map_or(scalar.to_lowercase(), |(_, name)| name.to_owned());
        let repeated = if field.label() == Label::Repeated {
            "repeated "
        } else {
            ""
        };
        format!("{repeated}{kind} {} = {}", field.name(), field.number())
    }

    /// If this fails, undo the change: the agents and coordinators of every release depend on these fields for their upgrade.
    #[test]
    fn the_frozen_fields_are_those_of_release_0_5_0() {
        let mut present = BTreeSet::new();
        for message in files().file.iter().flat_map(|file| &file.message_type) {
            let line = |field| format!("{}: {}", message.name(), declaration(field));
            present.extend(message.field.iter().map(line));
        }
        for pinned in include_str!("frozen/fields.txt").lines() {
            assert!(present.contains(pinned), "{pinned}");
        }
    }

    #[test]
    fn the_frozen_methods_exist() {
        let mut present = BTreeSet::new();
        for service in files().file.iter().flat_map(|file| &file.service) {
            let methods = service.method.iter();
            present.extend(methods.map(|method| format!("{}/{}", service.name(), method.name())));
        }
        let of_machines = [
            "Agent/Session",
            "Agent/FetchArtifact",
            "Agent/Renew",
            "Standby/Report",
            "Standby/FetchArtifact",
        ];
        let of_users = OPERATOR_METHODS.map(|method| format!("Operator/{method}"));
        for method in of_machines.map(str::to_owned).iter().chain(&of_users) {
            assert!(present.contains(method), "{method}");
        }
    }

    #[test]
    fn another_protocol_gets_its_pace_and_its_upgrade_and_nothing_else() {
        let install = |package| {
            Message::Delivery(Box::new(Delivery {
                order: Some(installation(
                    Order::default(),
                    "n1",
                    package,
                    Vec::new(),
                    "",
                )),
                ..Delivery::default()
            }))
        };
        for (protocol, message, expected) in [
            (13, install(AGENT_PACKAGE), true),
            (99, install(PACKAGE), true),
            (13, install("haproxy"), false),
            (OLDEST_UPGRADABLE - 1, install(AGENT_PACKAGE), false),
            (0, Message::Pace(Pace::default()), true),
            (13, Message::Delivery(Box::default()), false),
            (13, Message::LogQuery(LogQuery::default()), false),
        ] {
            assert_eq!(
                admits(protocol, &message),
                expected,
                "{protocol} {message:?}"
            );
        }
    }
}

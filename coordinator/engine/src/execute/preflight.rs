//! Finds the problems of a new node that the node cannot see itself: another machine with the same identity, and ports
//! that members cannot reach. The node's preflight check reports them with its own findings.

use crate::agents::{AgentState, AgentStates};
use quorate_planner::model::NodeName;
use quorate_proto::check::{fatal, warning};
use quorate_proto::coordinators::machine;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{CheckName, Code, Finding, Order, Problem};
use std::collections::HashMap;
use std::sync::OnceLock;

/// The values of /etc/machine-id before the first boot has set it.
const NO_MACHINE_ID: [&str; 2] = ["", "uninitialized"];

/// Converts a member's findings about `node`, named `Reach-NODE-PORT`, into findings of `node`.
pub fn findings_from(member: &str, node: &str, findings: &[Finding]) -> Vec<Finding> {
    let own = |finding: &Finding| {
        let about = finding.subject(CheckName::Reach)?.rsplit_once('-');
        let (_, port) = about.filter(|(of, _)| *of == node)?;
        let mut problem = finding.problem.clone().unwrap_or_default();
        problem.what = format!("from {member}, {}", problem.what);
        problem.next = format!("allow connections from {member} to TCP port {port} of this node");
        Some(fatal(
            CheckName::ReachedFrom.of(format!("{member}-{port}")),
            problem,
        ))
    };
    findings.iter().filter_map(own).collect()
}

/// Finds machines in the cluster file that share an identity.
pub struct DuplicateMachines<'a> {
    agents: &'a AgentStates,
    /// The nodes that have each identity. Built on first use, because most rounds run no preflight check.
    owners: OnceLock<HashMap<Identity<'a>, Vec<&'a str>>>,
}

#[derive(PartialEq, Eq, Hash)]
enum Identity<'a> {
    MachineId(&'a str),
    Hostname(&'a str),
    ProductUuid(&'a str),
    Mac(&'a str),
}

impl<'a> DuplicateMachines<'a> {
    pub fn among(agents: &'a AgentStates) -> Self {
        DuplicateMachines {
            agents,
            owners: OnceLock::new(),
        }
    }

    /// Adds the findings that `node` cannot make itself to its preflight order.
    pub fn add_findings(&self, order: &mut Order, node: &NodeName, seen: Vec<Finding>) {
        if let Some(Action::Preflight(preflight)) = &mut order.action {
            preflight.extra_findings = self.of(&node.0);
            preflight.extra_findings.extend(seen);
        }
    }

    fn of(&self, node: &str) -> Vec<Finding> {
        let owners = self.owners.get_or_init(|| {
            let mut owners: HashMap<_, Vec<&str>> = HashMap::new();
            for (name, agent) in self.agents {
                for identity in Identity::all(agent) {
                    owners.entry(identity).or_default().push(name);
                }
            }
            owners
        });
        let own = self.agents.get(node).into_iter().flat_map(Identity::all);
        let shared = own.filter_map(|identity| {
            let other = owners.get(&identity)?.iter().find(|it| **it != node)?;
            Some(identity.duplicate_finding(node, other))
        });
        shared.collect()
    }
}

impl<'a> Identity<'a> {
    fn all(agent: &'a AgentState) -> impl Iterator<Item = Self> {
        let host = agent.host();
        let id = host.map(|it| it.machine_id.as_str());
        let id = id.filter(|it| !NO_MACHINE_ID.contains(it));
        let name = host.map(|it| it.hostname.as_str());
        let name = name.filter(|it| !it.is_empty());
        let uuid = host.map(|it| it.product_uuid.as_str());
        let uuid = uuid.filter(|it| !it.is_empty());
        let macs = host.into_iter().flat_map(|it| &it.mac_addresses);
        (id.map(Self::MachineId).into_iter())
            .chain(name.map(Self::Hostname))
            .chain(uuid.map(Self::ProductUuid))
            .chain(macs.map(|it| Self::Mac(it)))
    }

    fn duplicate_finding(&self, node: &str, other: &str) -> Finding {
        match self {
            Identity::MachineId(id) => {
                let what = format!("{node} and {other} have the same machine id, {id}");
                let problem = Problem::new(Code::MachineIdTwice, what)
                    .at("/etc/machine-id")
                    .because("they were copied from one disk; DHCP may give both the same address, and pod networks treat them as one machine")
                    .next(format!("on {}: rm /etc/machine-id; systemd-machine-id-setup; reboot", machine(node)));
                fatal(CheckName::UniqueMachineId, problem)
            }
            Identity::Hostname(name) => {
                let what = format!("{node} and {other} have the same hostname, {name}");
                let problem = Problem::new(Code::HostnameTwice, what)
                    .at("/etc/hostname")
                    .because("they were copied from one disk; Kubernetes requires a unique hostname for each machine")
                    .next(format!("on {0}: hostnamectl hostname {0}", machine(node)));
                fatal(CheckName::UniqueHostname, problem)
            }
            Identity::ProductUuid(uuid) => {
                let what = format!("{node} and {other} have the same product UUID, {uuid}");
                let problem = Problem::new(Code::ProductUuidTwice, what)
                    .at("/sys/class/dmi/id/product_uuid")
                    .because(
                        "they were cloned; storage drivers and some pod networks treat them as one machine",
                    )
                    .next(format!("give {node} a unique UUID in the hypervisor"));
                warning(CheckName::UniqueProductUuid, problem)
            }
            Identity::Mac(mac) => {
                let what = format!("{node} and {other} have the same MAC address, {mac}");
                let problem = Problem::new(Code::MacTwice, what)
                    .at("/sys/class/net")
                    .because("they were cloned; on one network they get each other's packets")
                    .next(format!(
                        "give {node} a unique MAC address, unless the interfaces are on separate networks"
                    ));
                warning(CheckName::UniqueMac, problem)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{HostFacts, Severity};

    fn agent(machine_id: &str, hostname: &str) -> AgentState {
        agent_on(HostFacts {
            machine_id: machine_id.to_owned(),
            hostname: hostname.to_owned(),
            ..HostFacts::default()
        })
    }

    fn agent_on(host: HostFacts) -> AgentState {
        AgentState::reporting(|report| report.host = Some(host))
    }

    #[test]
    fn duplicate_machine_ids_and_hostnames_are_found() {
        for (own, other, expected) in [
            (("1", "n1"), ("2", "n2"), &[][..]),
            (("1", "n1"), ("1", "n2"), &["UniqueMachineId"]),
            (("1", "debian"), ("2", "debian"), &["UniqueHostname"]),
            (
                ("1", "debian"),
                ("1", "debian"),
                &["UniqueMachineId", "UniqueHostname"],
            ),
            (("", ""), ("", ""), &[]),
            (("uninitialized", "n1"), ("uninitialized", "n2"), &[]),
        ] {
            let mut agents = AgentStates::from([
                ("n1".to_owned(), agent(own.0, own.1)),
                ("n2".to_owned(), agent(other.0, other.1)),
                ("n3".to_owned(), AgentState::default()),
            ]);
            let found = DuplicateMachines::among(&agents).of("n1");
            let names: Vec<&str> = found.iter().map(|finding| &*finding.name).collect();
            assert_eq!(names, expected, "{own:?} {other:?}");
            assert_eq!(DuplicateMachines::among(&agents).of("n3"), []);
            agents.remove("n2");
            assert_eq!(DuplicateMachines::among(&agents).of("n1"), []);
        }
    }

    #[test]
    fn cloned_hardware_causes_warnings() {
        let clone = |name: &str| {
            let host = HostFacts {
                product_uuid: "u".into(),
                mac_addresses: vec![name.into(), "shared".into()],
                ..HostFacts::default()
            };
            (name.to_owned(), agent_on(host))
        };
        let found = DuplicateMachines::among(&["n1", "n2"].map(clone).into()).of("n1");
        let names: Vec<&str> = found.iter().map(|it| &*it.name).collect();
        assert_eq!(names, ["UniqueProductUuid", "UniqueMac"]);
        assert!(found.iter().all(|it| it.severity() == Severity::Warning));
    }

    #[test]
    fn a_members_findings_are_attributed_to_the_new_node() {
        let problem = Problem::new(Code::PeerUnreachable, "10.0.0.4:2380 is not reachable");
        let finding =
            |node: &str| fatal(CheckName::Reach.of(format!("{node}-2380")), problem.clone());
        let seen = findings_from("n1", "n-4", &["n", "n-4", "n-4-1"].map(finding));
        assert_eq!(seen.len(), 1);
        assert_eq!(seen[0].name, "ReachedFrom-n1-2380");
        let problem = seen[0].problem.clone().unwrap_or_default();
        assert_eq!(problem.code, "peer-unreachable", "the code stays retryable");
        assert_eq!(problem.what, "from n1, 10.0.0.4:2380 is not reachable");
    }
}

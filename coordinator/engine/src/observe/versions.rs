//! The versions that a cluster's nodes really run.

use crate::agents::{AgentState, AgentStates};
use quorate_planner::model::Time;
use quorate_proto::releases::{self, Date, Minor, parse_version};
use quorate_proto::v1::{Code, Problem};
use quorate_spec::Spec;
use quorate_spec::settings::{KUBELET_VERSION, VERSION};
use quorate_state::{ClusterRecord, updates};
use quorate_text::names::named;
use std::collections::BTreeMap;

/// The version of one component on one node.
pub struct Running {
    pub node: String,
    /// What the node reports, or else what quorate has installed.
    pub version: String,
    /// Whether the version is neither the one in the cluster file nor the one that quorate has installed.
    pub by_hand: bool,
}

/// The nodes whose version is unknown are left out.
pub struct Versions {
    /// The API servers, or the members of a standalone etcd.
    pub servers: Vec<Running>,
    pub kubelets: Vec<Running>,
}

pub fn of(record: &ClusterRecord, agents: &AgentStates) -> Versions {
    let spec = &record.spec;
    let update = &record.update;
    let report = |name: &str| {
        let agent = agents.get(name).filter(|it| it.connected)?;
        agent.report.as_deref()
    };
    let views = spec
        .members()
        .filter_map(|it| report(&it.config.name)?.kube.as_ref());
    let listed = views
        .filter(|it| it.nodes_known)
        .take(1)
        .flat_map(|it| &it.nodes);
    let listed: BTreeMap<_, _> = listed.map(|it| (&it.name, &it.kubelet_version)).collect();
    let running = |node: &String, setting: &str, reported: Option<&String>| {
        let release = record.in_effect.release.of(node);
        let earlier = release.and_then(|it| it.get(setting));
        let installed = earlier.unwrap_or(&spec.cluster.version);
        let reported = reported.filter(|it| parse_version(it).is_some());
        let version = reported.or(earlier)?;
        let is_ours = [installed, &spec.cluster.version]
            .iter()
            .any(|it| it.is_empty() || parse_version(it) == parse_version(version));
        let uncertain =
            update.uncertain_servers.contains(node) || update.uncertain_nodes.contains(node);
        Some(Running {
            node: node.clone(),
            version: version.clone(),
            by_hand: !is_ours && !uncertain,
        })
    };
    let servers = spec.members().filter_map(|node| {
        let name = &node.config.name;
        let reported = report(name).and_then(|it| match spec.runs_static_pods(&node.config) {
            true => Some(&it.kube.as_ref()?.api_version),
            false => Some(&it.etcd.as_ref()?.version),
        });
        running(name, VERSION, reported)
    });
    let nodes = spec.nodes.iter().map(|it| &it.config);
    let kubelets = nodes
        .filter(|it| spec.has_kubelet(it))
        .filter_map(|it| running(&it.name, KUBELET_VERSION, listed.get(&it.name).copied()));
    Versions {
        servers: servers.collect(),
        kubelets: kubelets.collect(),
    }
}

/// For `quorate status`: the versions and images that differ from the desired ones, and a rollout that has stopped.
pub fn notes(record: &ClusterRecord, agents: &AgentStates) -> Vec<String> {
    let versions = of(record, agents);
    let wanted = &record.spec.cluster.version;
    let server = if record.spec.has_kubernetes() {
        "kube-apiserver"
    } else {
        "etcd"
    };
    let mut notes = Vec::new();
    for (component, running) in [(server, &versions.servers), ("kubelet", &versions.kubelets)] {
        let mut groups: BTreeMap<(&str, bool), Vec<&str>> = BTreeMap::new();
        for it in running {
            if !wanted.is_empty() && parse_version(&it.version) != parse_version(wanted) {
                groups
                    .entry((&it.version, it.by_hand))
                    .or_default()
                    .push(&it.node);
            }
        }
        notes.extend(groups.iter().map(|((version, by_hand), nodes)| {
            let cause = match by_hand {
                true => "; it was changed by hand, so set the version in the file and apply it",
                false => "",
            };
            let nodes = named(nodes);
            format!(
                "{component} runs {version} on {nodes}, and the cluster file says {wanted}{cause}"
            )
        }));
    }
    let lacks_images = |agent: &&AgentState| {
        let markers = agent.markers();
        markers.is_some_and(|it| {
            (!it.finished.is_empty() || !it.worker.is_empty()) && it.images != record.images
        })
    };
    let runs_pods = |it: &&AgentState| {
        let node = record.spec.node(&it.name);
        node.is_some_and(|it| it.config.member || it.config.worker)
    };
    let lacking = agents.values().filter(runs_pods).filter(lacks_images);
    let lacking = Vec::from_iter(lacking.map(|it| it.name.as_str()));
    if !lacking.is_empty() && !record.images.is_empty() && record.operation.is_none() {
        notes.push(format!(
            "the image archives have not reached {} yet; if that lasts, apply the file to see why",
            named(&lacking)
        ));
    }
    let update = &record.update;
    if !update.run.active && !update.from_version.is_empty() {
        let left = updates::desired(record);
        let nodes = left.servers.union(&left.nodes).map(|it| it.0.as_str());
        let (behind, stopped): (Vec<_>, Vec<_>) = nodes.partition(|it| update.behind.contains(*it));
        for (nodes, next) in [
            (behind, "an unreachable worker is updated when it returns"),
            (
                stopped,
                "apply the file again, or apply the earlier file to roll back",
            ),
        ] {
            if !nodes.is_empty() {
                notes.push(format!(
                    "the cluster file has not reached {}; {next}",
                    named(&nodes)
                ));
            }
        }
    }
    notes
}

/// The warning that the file's release of Kubernetes is out of support.
pub fn support_ended(spec: &Spec, now: Time) -> Option<Problem> {
    let minor = Minor::parse(&spec.cluster.version).filter(|_| spec.has_kubernetes())?;
    let today = Date::at(now.0 / 1_000);
    let last = releases::support_ends(minor).filter(|it| *it < today)?;
    let supported = releases::known_minors().find(|it| !releases::support_has_ended(*it, today));
    let goal = supported.map_or("a supported release".to_owned(), |it| {
        format!("{it} or later")
    });
    let what =
        format!("support for Kubernetes {minor} ended on {last}, so it gets no security fixes");
    let next = format!("use {goal}; a running cluster goes up one minor version at a time");
    Some(
        Problem::new(Code::ReleaseUnsupported, what)
            .at("cluster file, version")
            .next(next),
    )
}

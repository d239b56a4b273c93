//! Collects metrics from in-memory state. The number of series depends on the number of clusters and claims, not of nodes.

use super::{process, volumes};
use crate::server::Components;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use quorate_engine::api::entrances;
use quorate_proto::v1::CoordinatorState;
use quorate_proto::v1::{CertificateInfo, CheckName, Problem};
use quorate_setup::VERSION;
use quorate_state::node_index::NodePlacements;
use quorate_system::instruments::INSTRUMENTS;
use std::collections::{BTreeMap, BTreeSet};

/// A control plane has about twenty certificates, plus those in user kubeconfigs.
const CERTIFICATES_PER_NODE: usize = 200;
/// Agents report the certificate kinds; there are about fifteen.
const KINDS_PER_CLUSTER: usize = 50;
/// The limit on series for unreadable certificates. `quorate certificates` lists them all.
const MAX_UNREADABLE: usize = 200;
/// The maximum length of a label value. Real paths are shorter.
const MAX_LABEL_CHARS: usize = 256;

type Labels = Vec<(&'static str, String)>;

/// A standby has no `parts`. It lacks `quorate_build_info`, whose absence thus means that no coordinator serves.
pub fn collect(parts: Option<&Components>) -> Result<Registry, Problem> {
    let mut registry = Registry::default();
    let leads = ConstGauge::new(i64::from(parts.is_some()));
    registry.register(
        "quorate_leader",
        "1 on the coordinator that serves, 0 on a standby",
        leads,
    );
    let Some(parts) = parts else {
        return Ok(registry);
    };
    let lost = parts
        .coordinators
        .list()?
        .coordinators
        .iter()
        .filter(|it| it.state() == Some(CoordinatorState::Lost))
        .count();
    registry.register(
        "quorate_coordinators_lost",
        "Standby coordinators that do not report",
        ConstGauge::new(number(lost)),
    );
    let version = [("version", VERSION)];
    registry.register(
        "quorate_build",
        "Version of the running coordinator; the value is 1",
        Info::new(version),
    );
    nodes(parts, &mut registry)?;
    let [tolerances, healthy, causes] = [(); 3].map(|()| Family::<Labels, Gauge>::default());
    let [times, warnings, sizes] = [(); 3].map(|()| Family::<Labels, Gauge>::default());
    for cluster in parts.engine.shared.cached_clusters() {
        let Ok((status, diagnosis)) = parts.engine.assess(&cluster.record.name) else {
            continue;
        };
        let labels = vec![("cluster", status.name.clone())];
        let tolerates = status
            .availability
            .as_ref()
            .map_or(0, |availability| availability.tolerates);
        tolerances.get_or_create(&labels).set(i64::from(tolerates));
        healthy
            .get_or_create(&labels)
            .set(i64::from(status.is_as_desired()));
        for root in diagnosis.conditions().filter(|it| it.caused_by.is_none()) {
            let check = [("check", root.id.kind.to_string())];
            causes.get_or_create(&[&labels[..], &check].concat()).inc();
        }
        if let Some(backups) = &status.backups {
            let is_failing = diagnosis.of_kind(CheckName::Backups).any(|it| !it.passes());
            let seconds = backups.data_unix_ms / 1_000;
            times.get_or_create(&labels).set(seconds);
            warnings.get_or_create(&labels).set(i64::from(is_failing));
            let stored = i64::try_from(backups.stored_bytes).unwrap_or(i64::MAX);
            sizes.get_or_create(&labels).set(stored);
        }
    }
    registry.register(
        "quorate_cluster_healthy",
        "1 if the cluster is healthy, or was stopped on purpose",
        healthy,
    );
    registry.register(
        "quorate_cluster_failing_conditions",
        "Conditions that are false or unknown, without their consequences",
        causes,
    );
    registry.register(
        "quorate_cluster_failure_tolerance",
        "Machines that may fail before etcd, the API, the endpoint or DNS goes down; 0 if that is unknown",
        tolerances,
    );
    registry.register(
        "quorate_backup_timestamp_seconds",
        "Time of the oldest data that a restore would bring, in seconds since 1970; 0 if none is known",
        times,
    );
    registry.register(
        "quorate_backup_failing",
        "1 if the last upload of a backup has failed, or the newest backup is overdue",
        warnings,
    );
    registry.register(
        "quorate_backup_stored_bytes",
        "Size of the cluster's restore points at the location; 0 if it is not known",
        sizes,
    );
    volumes::register(&parts.engine.volume_lines(), &mut registry);
    let figures = parts.engine.gauges();
    let waiting = [
        ("store", parts.store.waiting()),
        ("events", parts.sessions.events_waiting()),
        ("agents", parts.sessions.messages_waiting()),
        ("clusters", figures.events_waiting),
    ];
    registry.register(
        "quorate_queue_length",
        "Transactions, events and messages waiting in a queue",
        counts("queue", &waiting),
    );
    let watchers = [
        ("status", figures.status_watchers),
        ("operation", figures.operation_watchers),
    ];
    registry.register(
        "quorate_watchers",
        "Clients that are watching the status or an operation",
        counts("of", &watchers),
    );
    INSTRUMENTS.register(&mut registry);
    process::register(&mut registry);
    Ok(registry)
}

fn nodes(parts: &Components, registry: &mut Registry) -> Result<(), Problem> {
    let mut nodes = parts.auth.nodes()?;
    nodes.retain(|node| node.revoked_unix.is_none());
    let placements = parts.engine.node_placements();
    let mut certificates = Certificates {
        placements: &placements,
        expiries: BTreeMap::new(),
        kinds: BTreeMap::new(),
        unreadable: BTreeSet::new(),
    };
    for own in parts.auth.own_certificates()? {
        certificates.add_expiry("", &format!("coordinator-{}", own.kind), own.not_after_unix);
    }
    for cluster in parts.engine.shared.cached_clusters() {
        if let Some(https) = entrances::https(&cluster.record).filter(|it| it.expires_unix != 0) {
            certificates.add_expiry(&cluster.record.name, "https", https.expires_unix);
        }
    }
    for node in &nodes {
        // This is the issued certificate. The node also reports the one that it holds.
        certificates.add_node_expiry(&node.name, "agent", node.certificate_expires_unix);
    }
    let (connected, reports) = parts.sessions.reports();
    for (node, report) in &reports {
        let all = report.certificates.iter().take(CERTIFICATES_PER_NODE);
        all.for_each(|one| certificates.reported(node, one));
    }
    for (name, help, count) in [
        (
            "quorate_agents_connected",
            "Nodes whose agent is connected",
            connected,
        ),
        (
            "quorate_agents_enrolled",
            "Nodes that are enrolled and not revoked",
            nodes.len(),
        ),
    ] {
        registry.register(name, help, ConstGauge::new(number(count)));
    }
    certificates.register(registry);
    Ok(())
}

struct Certificates<'a> {
    placements: &'a NodePlacements,
    /// The earliest expiry by cluster and kind.
    expiries: BTreeMap<(String, String), i64>,
    kinds: BTreeMap<String, usize>,
    /// A set, because Prometheus rejects a whole scrape that repeats a label set.
    unreadable: BTreeSet<Labels>,
}

impl<'a> Certificates<'a> {
    fn cluster_of(&self, node: &str) -> &'a str {
        self.placements.get(node).map_or("", |home| &home.cluster)
    }

    fn reported(&mut self, node: &str, one: &CertificateInfo) {
        // 0 means unknown.
        if one.not_after_unix != 0 {
            self.add_node_expiry(node, &one.kind, one.not_after_unix);
        }
        if one.problem.is_some() && self.unreadable.len() < MAX_UNREADABLE {
            self.unreadable.insert(vec![
                ("cluster", truncate_label(self.cluster_of(node))),
                ("node", truncate_label(node)),
                ("kind", truncate_label(&one.kind)),
                ("place", truncate_label(&one.location)),
            ]);
        }
    }

    fn add_node_expiry(&mut self, node: &str, kind: &str, unix: i64) {
        self.add_expiry(self.cluster_of(node), kind, unix);
    }

    fn add_expiry(&mut self, cluster: &str, kind: &str, unix: i64) {
        let key = (truncate_label(cluster), truncate_label(kind));
        if let Some(first) = self.expiries.get_mut(&key) {
            *first = unix.min(*first);
            return;
        }
        let kinds = self.kinds.entry(key.0.clone()).or_default();
        if *kinds < KINDS_PER_CLUSTER {
            *kinds += 1;
            self.expiries.insert(key, unix);
        }
    }

    fn register(self, registry: &mut Registry) {
        let expiries = Family::<Labels, Gauge>::default();
        for ((cluster, kind), unix) in self.expiries {
            let labels = vec![("cluster", cluster), ("kind", kind)];
            expiries.get_or_create(&labels).set(unix);
        }
        let unreadable = Family::<Labels, Gauge>::default();
        for labels in &self.unreadable {
            unreadable.get_or_create(labels).set(1);
        }
        registry.register(
            "quorate_certificate_expiry_timestamp_seconds",
            "Earliest expiry of the certificates of a kind, in seconds since 1970",
            expiries,
        );
        registry.register(
            "quorate_certificate_unreadable",
            "1 for a certificate that a node could not read or that does not match its key or CA",
            unreadable,
        );
    }
}

/// One series for each value of the label.
fn counts(label: &'static str, all: &[(&str, usize)]) -> Family<Labels, Gauge> {
    let family = Family::<Labels, Gauge>::default();
    for (value, count) in all {
        let labels = vec![(label, value.to_string())];
        family.get_or_create(&labels).set(number(*count));
    }
    family
}

fn truncate_label(text: &str) -> String {
    text.chars().take(MAX_LABEL_CHARS).collect()
}

fn number(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

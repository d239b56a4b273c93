//! Writes a cluster file from the desired state alone. It serves clusters that an earlier release has applied, which have neither charts,
//! nor a proxy, nor registries.

use super::yaml::{field, nodes};
use crate::Spec;
use crate::address::host_port;
use crate::rollout::Share;
use crate::storage::Check;
use quorate_planner::model::{DeadNodePolicy, Publishing};
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Attachments = BTreeMap<String, String>;

/// Returns the text and the files that it references. Fields that have their default value are left out.
pub fn rebuild(spec: &Spec) -> (String, Attachments) {
    let mut attachments = Attachments::new();
    let all = fields(spec, &mut attachments);
    let distribution = json!(spec.distribution());
    let minimal = format!(
        "{{name: a, distribution: {distribution}, version: v1.33.0, nodes: [{{name: a, address: 192.0.2.1, roles: [{}]}}]}}",
        spec.member_role().as_str()
    );
    let minimal = crate::resolve::resolve(&minimal, &Attachments::new(), &|_| None).ok();
    let defaults = minimal
        .map(|it| fields(&it, &mut Attachments::new()))
        .unwrap_or_default();
    let mut text = "# Generated from the desired state, because an earlier release has applied this cluster's file.\n".to_owned();
    if !attachments.is_empty() {
        let paths = Vec::from_iter(attachments.keys().map(|it| format!("{it:?}")));
        text += &format!(
            "# Check the paths of the files that it references: {}\n",
            paths.join(", ")
        );
    }
    let cluster = &spec.cluster;
    text += &field("name", &json!(cluster.name));
    text += &field("distribution", &distribution);
    text.extend((!cluster.version.is_empty()).then(|| field("version", &json!(cluster.version))));
    text += &field("endpoint", &json!(cluster.endpoint.as_ref().map(host_port)));
    text += &nodes(spec);
    for (at, (key, value)) in all.into_iter().enumerate() {
        let default = defaults.get(at).map_or(&Value::Null, |it| &it.1);
        text.extend(without(value, default).map(|it| field(key, &it)));
    }
    (text, attachments)
}

pub fn without(value: Value, default: &Value) -> Option<Value> {
    let Value::Object(map) = value else {
        return Some(value).filter(|it| it != default && !it.is_null());
    };
    let kept = map
        .into_iter()
        .filter_map(|(key, it)| Some((key.clone(), without(it, &default[key])?)));
    Some(Value::Object(kept.collect())).filter(|it| *it != json!({}))
}

fn fields(spec: &Spec, attachments: &mut Attachments) -> Vec<(&'static str, Value)> {
    let frontends = spec.frontends.iter();
    let frontends = frontends.map(
        |it| json!({"name": it.name, "port": it.port, "backendPort": it.backend_port, "to": it.to}),
    );
    let balancer = json!({
        "mode": spec.mode,
        "virtualIP": spec.virtual_ip,
        "nodeLocal": spec.cluster.node_local,
        "statsPort": spec.stats_port,
        "statsAddress": spec.stats_addresses,
        "proveWithin": duration(u64::from(spec.probes * crate::probes::PAUSE_SECONDS)),
        "shutdownDelay": spec.documents.shutdown_delay_seconds.map(|it| format!("{it}s")),
        "frontends": Value::from_iter(frontends),
        "services": (spec.publishing != Publishing::Off).then_some(true),
    });
    let every = spec
        .snapshots
        .every_seconds
        .map_or("never".to_owned(), |it| duration(it.into()));
    let storage = spec.storage.as_ref().map(|it| match &it.check {
        Check::Command(words) => json!({"command": words, "timeout": duration(it.seconds.into())}),
        Check::RookCeph(namespace) => {
            json!({"rook-ceph": {"namespace": namespace}, "timeout": duration(it.seconds.into())})
        }
    });
    let mut storage = json!({"check": storage});
    if let Some(local) = &spec.local_volumes {
        let keep = duration(local.keep_seconds.into());
        storage["local"] = json!({"directory": local.directory, "keepDeleted": keep});
    }
    let rollout = json!({
        "maxUnavailable": match spec.rollout.max_unavailable {
            Share::Nodes(nodes) => json!(nodes),
            Share::Percent(percent) => json!(format!("{percent}%")),
        },
        "drainTimeout": duration(spec.rollout.drain_seconds.into()),
        "forceDrain": spec.rollout.force_drain,
    });
    let window = spec.maintenance.window.as_ref();
    let maintenance = json!({
        "autoRepair": spec.maintenance.auto_repair,
        "window": window.map(|it| &it.text),
        "timeZone": window.map(|it| &it.time_zone),
    });
    vec![
        ("certificateNames", json!(spec.cluster.extra_names)),
        ("loadBalancer", balancer),
        ("kubernetes", kubernetes(spec, attachments)),
        ("install", install(spec, attachments)),
        (
            "ignorePreflightErrors",
            json!(spec.cluster.ignore_preflight_errors),
        ),
        (
            "snapshots",
            json!({"every": every, "keep": spec.snapshots.keep}),
        ),
        ("deadNodes", dead_nodes(spec)),
        ("storage", storage),
        (
            "orphans",
            json!({"after": duration(spec.orphans_after_ms / 1_000)}),
        ),
        ("rollout", rollout),
        ("maintenance", maintenance),
        ("security", json!(spec.documents.security)),
        ("files", files(spec, attachments)),
    ]
}

fn kubernetes(spec: &Spec, attachments: &mut Attachments) -> Value {
    let Some(containerd) = &spec.containerd else {
        return Value::Null;
    };
    attachments.extend(
        spec.manifests
            .iter()
            .map(|it| (it.name.clone(), it.yaml.clone())),
    );
    let mut drop_ins = BTreeMap::new();
    for (name, text) in &containerd.drop_ins {
        let path = format!("{}.toml", name.trim_end_matches(".toml"));
        attachments.insert(path.clone(), text.clone());
        drop_ins.insert(name, path);
    }
    let cluster = &spec.cluster;
    json!({
        "podSubnet": Some(cluster.pod_subnet.as_str()).filter(|it| !it.is_empty()).unwrap_or(crate::subnets::NONE),
        "serviceSubnet": cluster.service_subnet,
        "dnsDomain": cluster.dns_domain,
        "kubeletCertificateNames": spec.kubelet_names,
        "config": spec.documents.own.join("\n---\n"),
        "addons": Vec::from_iter(spec.manifests.iter().map(|it| &it.name)),
        "containerd": {
            "dropIns": drop_ins,
            "version": cluster.containerd_version,
            "sandboxImage": containerd.sandbox_image,
            "systemdCgroup": containerd.systemd_cgroup,
            "restrictOomScoreAdj": containerd.restrict_oom_score_adj,
        },
    })
}

fn install(spec: &Spec, attachments: &mut Attachments) -> Value {
    let source = spec.apt.as_ref().filter(|it| !it.line.is_empty()).map(|apt| {
        let words = |name| apt.line.lines().find_map(|it| it.strip_prefix(name)).unwrap_or_default();
        attachments.insert("apt-key.asc".to_owned(), apt.key_pem.clone());
        let components = Vec::from_iter(words("Components:").split_whitespace());
        json!({"uri": words("URIs: "), "suite": words("Suites: "), "components": components, "key": "apt-key.asc"})
    });
    json!({"hostSources": spec.apt.is_some() && source.is_none(), "apt": source, "hold": spec.hold, "packages": spec.packages})
}

fn dead_nodes(spec: &Spec) -> Value {
    let it = &spec.dead_nodes;
    json!({
        "policy": match it.policy {
            DeadNodePolicy::Off => "off",
            DeadNodePolicy::Taint => "taint",
            DeadNodePolicy::Fence => "fence",
            DeadNodePolicy::Purge => "purge",
        },
        "after": duration(it.after_ms / 1_000),
        "purgeAfter": (it.purge_after_ms > 0).then(|| duration(it.purge_after_ms / 1_000)),
        "minHealthyControlPlanes": it.min_healthy_control_planes,
        "minHealthyWorkers": it.min_healthy_workers,
    })
}

/// The content is secret, so each file is referenced by a path.
fn files(spec: &Spec, attachments: &mut Attachments) -> Value {
    let member = spec.member_role().as_str();
    let entries = spec.files.iter().map(|it| {
        let source = format!("files{}", it.path);
        attachments.insert(source.clone(), it.content.0.clone());
        let roles = Vec::from_iter(it.members.then_some(member).into_iter().chain(it.workers.then_some("worker")));
        json!({"path": it.path, "source": source, "mode": format!("{:04o}", it.mode), "roles": roles})
    });
    Value::from_iter(entries)
}

fn duration(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3_600, 'h'), (60, 'm')];
    let (size, unit) = units
        .into_iter()
        .find(|it| seconds.is_multiple_of(it.0))
        .unwrap_or((1, 's'));
    format!("{}{unit}", seconds / size)
}

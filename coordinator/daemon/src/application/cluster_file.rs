//! Writes the cluster file of an application: the vendor's, with what the customer has changed since (pure).

use quorate_artifacts::compare_versions;
use quorate_planner::model::Publishing;
use quorate_proto::v1::{ApplicationRelease, Code, Problem};
use quorate_spec::APPLICATION;
use quorate_spec::export::field;
use quorate_spec::file::{self, ClusterFile, LocalSettings, Mode, Role, Switch};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::cmp::Ordering;

fn unreadable(cause: impl ToString) -> Problem {
    Problem::new(
        Code::FileSyntax,
        "cannot read the application's cluster file",
    )
    .because(cause.to_string())
    .next("ask the vendor for a corrected file")
}

fn typed<T: DeserializeOwned>(value: Value) -> Result<T, Problem> {
    // The message could quote a password.
    serde_json::from_value(value)
        .map_err(|_| unreadable("the vendor's changes do not fit those that were applied here"))
}

pub fn parse(text: &str) -> Result<ClusterFile, Problem> {
    file::parse(text).map_err(unreadable)
}

/// The vendor's cluster file, with the defaults of `quorate cluster init`.
pub fn of_vendor(release: &ApplicationRelease) -> Result<ClusterFile, Problem> {
    let mut file = parse(&release.cluster_file)?;
    file.name.clone_from(&release.name);
    file.load_balancer.node_local = true;
    file.security.get_or_insert_default();
    Ok(file)
}

/// The `current` file without the application's charts, and with what the vendor has changed from `old` to `new`.
pub fn updated(
    current: &str,
    old: &ApplicationRelease,
    new: &ApplicationRelease,
) -> Result<ClusterFile, Problem> {
    let mut current = parse(current)?;
    let (old, new) = (of_vendor(old)?, of_vendor(new)?);
    let charts = format!("{APPLICATION}/");
    current.kubernetes.addons.retain(|addon| {
        !addon
            .chart
            .iter()
            .chain(&addon.path)
            .any(|path| path.starts_with(&charts))
    });
    let mut file: ClusterFile = typed(pruned(merge(&tree(&old), &tree(&current), &tree(&new))))?;
    // The customer's settings of Traefik must not keep it when the vendor takes it away.
    if old.has_traefik() && !new.has_traefik() {
        file.ingress = new.ingress;
    }
    // A build stops adding the class once a chart has storage of its own, but claims may still use it.
    file.storage.local = file.storage.local.or(current.storage.local);
    // The same goes for a load balancer of the vendor's. Visitors may use the ports that Services have until that has taken them.
    file.load_balancer.services = file
        .load_balancer
        .services
        .or(current.load_balancer.services);
    file.load_balancer.stats_port = file.load_balancer.stats_port.or(current
        .load_balancer
        .stats_port
        .filter(|_| file.load_balancer.services == Some(true)));
    let versions = [current.version, new.version].into_iter().flatten();
    file.version = versions.max_by(|one, other| compare_kubernetes(one, other));
    Ok(file)
}

pub fn has_newer_kubernetes(release: &ApplicationRelease, other: &ApplicationRelease) -> bool {
    let version = |release| of_vendor(release).ok()?.version;
    let versions = version(release).zip(version(other));
    versions.is_some_and(|(own, other)| compare_kubernetes(&own, &other).is_gt())
}

fn compare_kubernetes(one: &str, other: &str) -> Ordering {
    compare_versions(one.trim_start_matches('v'), other.trim_start_matches('v'))
}

/// Where both have changed a value, the customer's stays.
fn merge(base: &Value, customer: &Value, vendor: &Value) -> Value {
    fn identity(item: &Value) -> &Value {
        ["name", "path", "chart"]
            .iter()
            .find_map(|key| item.get(*key))
            .unwrap_or(item)
    }
    fn find<'a>(list: &'a Value, item: &Value) -> &'a Value {
        let mut items = list.as_array().into_iter().flatten();
        items
            .find(|other| identity(other) == identity(item))
            .unwrap_or(&Value::Null)
    }
    match (customer, vendor) {
        _ if customer == base => vendor.clone(),
        _ if vendor == base => customer.clone(),
        (Value::Object(ours), Value::Object(theirs)) => {
            let keys = ours.keys().chain(theirs.keys());
            Value::Object(
                keys.map(|key| (key.clone(), merge(&base[key], &customer[key], &vendor[key])))
                    .collect(),
            )
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            let items = theirs
                .iter()
                .chain(ours.iter().filter(|item| find(vendor, item).is_null()));
            let merged =
                items.map(|item| merge(find(base, item), find(customer, item), find(vendor, item)));
            Value::Array(merged.filter(|item| !item.is_null()).collect())
        }
        _ => customer.clone(),
    }
}

fn tree(file: &ClusterFile) -> Value {
    let addons = file.kubernetes.addons.iter();
    let mut tree = json!(file);
    tree["kubernetes"]["addons"] = Value::from_iter(addons.map(|addon| {
        if addon.plain {
            json!(addon.path)
        } else {
            json!(addon)
        }
    }));
    pruned(tree)
}

/// Removes the fields that are null or an empty list, at any depth.
fn pruned(value: Value) -> Value {
    match value {
        Value::Object(mut map) => {
            map.retain(|_, inner| !inner.is_null() && *inner != json!([]));
            Value::Object(
                map.into_iter()
                    .map(|(key, inner)| (key, pruned(inner)))
                    .collect(),
            )
        }
        Value::Array(list) => Value::from_iter(list.into_iter().map(pruned)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}

pub fn text(file: &ClusterFile) -> String {
    let mut tree = tree(file);
    if tree["ingress"].as_object().is_some_and(|it| it.len() == 1) {
        tree["ingress"] = tree["ingress"]["controller"].take();
    }
    let fields = tree
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| **value != json!({}));
    "# The coordinator has the files whose paths start with installer:/. Updates keep what you change here, except in the application's charts.\n".to_owned()
        + &String::from_iter(fields.map(|(key, value)| field(key, value)))
}

pub fn add_control_planes(file: &mut ClusterFile, machines: &[String]) -> Result<(), Problem> {
    for name in machines {
        if file.nodes.iter().all(|node| node.name != *name) {
            file.nodes.push(typed(
                json!({"name": name, "roles": [Role::ControlPlane, Role::Worker]}),
            )?);
        }
    }
    Ok(())
}

pub fn set_data_directory(file: &mut ClusterFile, directory: &str) {
    let mut settings = match file.storage.local.take() {
        Some(Switch::Settings(settings)) => settings,
        Some(Switch::Enabled(_)) | None => LocalSettings::default(),
    };
    settings.directory = Some(directory.to_owned());
    file.storage.local = Some(Switch::Settings(settings));
}

/// The managed load balancers are the control planes. A cluster that publishes Services has them as such without the role.
pub fn balance(file: &mut ClusterFile, mode: Mode, virtual_ip: Option<String>) {
    (file.load_balancer.mode, file.load_balancer.virtual_ip) = (mode, virtual_ip);
    let has_role =
        mode == Mode::Managed && (file.publishing() == Publishing::Off || has_balancer_role(file));
    for node in file
        .nodes
        .iter_mut()
        .filter(|node| node.roles.contains(&Role::ControlPlane))
    {
        node.roles.retain(|role| *role != Role::LoadBalancer);
        node.roles.extend(has_role.then_some(Role::LoadBalancer));
    }
}

/// The virtual IP still needs its load balancers if an update stops publishing Services.
pub fn keep_balancers(file: &mut ClusterFile) {
    if file.load_balancer.mode == Mode::Managed && !has_balancer_role(file) {
        balance(file, Mode::Managed, file.load_balancer.virtual_ip.clone());
    }
}

fn has_balancer_role(file: &ClusterFile) -> bool {
    let mut nodes = file.nodes.iter();
    nodes.any(|node| node.roles.contains(&Role::LoadBalancer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_merges_both_forms_of_ingress() {
        const PROXY: &str = "{trustedProxies: [192.0.2.7]}";
        let file = |ingress: &str| {
            format!("{{name: c, distribution: kubeadm, nodes: [], ingress: {ingress}}}")
        };
        let release = |ingress: &str| ApplicationRelease {
            name: "c".to_owned(),
            cluster_file: file(ingress),
            ..ApplicationRelease::default()
        };
        for (old, customers, new, expected) in [
            ("traefik", "traefik", "{}", json!("traefik")),
            (
                "{args: [--api]}",
                "{args: [--api]}",
                "traefik",
                json!("traefik"),
            ),
            (
                "traefik",
                "none",
                "{accessLog: true}",
                json!({"controller": "none", "accessLog": true}),
            ),
            ("traefik", PROXY, "null", json!(null)),
            (
                "traefik",
                PROXY,
                "{args: [--api]}",
                json!({"controller": "traefik", "trustedProxies": ["192.0.2.7"], "args": ["--api"]}),
            ),
        ] {
            let current = file(customers).replacen("[]", "[{name: n1, roles: worker}]", 1);
            let merged = updated(&current, &release(old), &release(new)).unwrap();
            let written: Value = quorate_proto::yaml::from_str(&text(&merged)).unwrap();
            assert_eq!(written["ingress"], expected, "{old} {customers} {new}");
        }
    }

    #[test]
    fn an_update_brings_the_storage_class_and_takes_it_away_only_if_it_says_so() {
        let release = |storage: &str| ApplicationRelease {
            cluster_file: format!(
                "{{name: c, distribution: kubeadm, nodes: [], storage: {{{storage}}}}}"
            ),
            ..ApplicationRelease::default()
        };
        for (old, new, local) in [
            ("", "", json!(null)),
            ("", "local: {}", json!({})),
            ("local: {}", "", json!({})),
            ("local: {}", "local: false", json!(false)),
        ] {
            let old = release(old);
            let new = release(new);
            let current = old
                .cluster_file
                .replace("[]", "[{name: n1, roles: worker}]");
            let file = updated(&current, &old, &new).unwrap();
            assert_eq!(tree(&file)["storage"]["local"], local);
        }
    }
}

//! Turns the vendor's cluster file into the one that customers get.

use super::recipe::invalid;
use crate::attachments::{MAX_FILE_BYTES, PathField, path_fields};
use crate::files;
use quorate_proto::v1::{Manifest, Problem};
use quorate_spec::{INSTALLER, file};
use quorate_text::yaml::to_yaml;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::Path;

const CUSTOMERS_FIELDS: [&str; 7] = [
    "nodes",
    "endpoint",
    "loadBalancer.mode",
    "loadBalancer.virtualIP",
    "proxy",
    "backups",
    "https",
];
/// The fields that say where the build downloads from. They may hold the vendor's credentials.
const BUILD_FIELDS: [(&str, &str); 2] = [("", "registries"), ("/install", "apt")];

pub fn read(path: &Path, name: &str) -> Result<Value, Problem> {
    let mut text =
        file::without_empty_documents(&files::read_text(path, MAX_FILE_BYTES)?).to_owned();
    let written = quorate_proto::yaml::from_str::<Map<String, Value>>(&text);
    let mut written = Value::Object(
        written.map_err(|error| invalid(path, "", error.without_snippet().to_string()))?,
    );
    for field in CUSTOMERS_FIELDS {
        let value = field.split('.').fold(&written, |value, key| &value[key]);
        if !value.is_null() && *value != json!([]) {
            return Err(
                invalid(path, field, "this differs for each customer").next("remove the field")
            );
        }
    }
    if written
        .get("distribution")
        .is_some_and(|given| given != "kubeadm")
    {
        return Err(invalid(
            path,
            "distribution",
            "an application needs kubeadm",
        ));
    }
    for (field, value) in [
        ("name", json!(name)),
        ("distribution", json!("kubeadm")),
        ("nodes", json!([])),
    ] {
        if written.get(field).is_none() {
            text += &format!("\n{field}: {value}");
        }
        written[field] = value;
    }
    // The text has the right line numbers, but nothing can be appended to JSON.
    let typed =
        file::parse(&text).or_else(|error| file::parse(&to_yaml(&written)).map_err(|_| error));
    let mut typed = json!(typed.map_err(|error| invalid(path, "", error))?);
    let mut texts = BTreeMap::<String, Value>::new();
    each_scalar(&mut typed, "", &mut |field, value| {
        texts.extend(value.is_string().then(|| (field.to_owned(), value.take())))
    });
    // Without their types, `version: 1.10`, `mode: 0644` and `policy: off` are misread.
    each_scalar(&mut written, "", &mut |field, value| {
        if let Some(text) = texts.remove(field).filter(|_| !value.is_string()) {
            *value = text;
        }
    });
    Ok(written)
}

/// Returns the text and its attachments. It refers only to files in the installer.
pub fn ship(
    mut cluster: Value,
    addons: &[Manifest],
    read: &BTreeMap<String, String>,
) -> (String, BTreeMap<String, String>) {
    for (section, field) in BUILD_FIELDS.into_iter().chain([("/kubernetes", "addons")]) {
        if let Some(Value::Object(section)) = cluster.pointer_mut(section) {
            section.remove(field);
        }
    }
    let paths = path_fields(&to_yaml(&cluster));
    let mut attachments = BTreeMap::new();
    let mut attach = |name: String, content: &str| {
        let path = format!("{INSTALLER}{name}");
        attachments.insert(path.clone(), content.to_owned());
        json!(path)
    };
    each_scalar(&mut cluster, "", &mut |field, value| {
        if let Some(PathField { path, .. }) = paths.iter().find(|one| one.field == field) {
            *value = attach(
                format!("files/{path}"),
                read.get(path).map_or("", String::as_str),
            );
        }
    });
    let entry = |addon: &Manifest| {
        let name = &addon.name;
        let mut entry = json!({"name": name, "wait": addon.wait});
        if !addon.pod_security.is_empty() {
            entry["podSecurity"] = json!(addon.pod_security);
        }
        let Some(chart) = &addon.chart else {
            entry["path"] = attach(format!("manifests/{name}"), &addon.yaml);
            return entry;
        };
        entry["chart"] = attach(format!("charts/{name}.tgz"), &chart.archive);
        if chart.timeout_seconds > 0 {
            entry["timeout"] = json!(format!("{}s", chart.timeout_seconds));
        }
        if chart.keep_data {
            entry["keepData"] = json!(true);
        }
        entry["namespace"] = json!(chart.namespace);
        let values = chart.values.iter().enumerate();
        entry["valuesFiles"] = values
            .map(|(at, text)| attach(format!("charts/{name}/values-{at}.yaml"), text))
            .collect();
        entry
    };
    cluster["kubernetes"]["addons"] = addons.iter().map(entry).collect();
    (to_yaml(&cluster), attachments)
}

/// Fields are named like `files[0].source`.
fn each_scalar(value: &mut Value, field: &str, visit: &mut dyn FnMut(&str, &mut Value)) {
    match value {
        Value::Object(map) => map
            .iter_mut()
            .for_each(|(key, inner)| each_scalar(inner, &format!("{field}.{key}"), visit)),
        Value::Array(list) => list
            .iter_mut()
            .enumerate()
            .for_each(|(at, inner)| each_scalar(inner, &format!("{field}[{at}]"), visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            visit(field.trim_start_matches('.'), value)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shipped_addon_resolves_as_the_vendors_does() {
        let resolve = |text: &str, files: &BTreeMap<String, String>| {
            let addons = file::parse(text).unwrap().kubernetes.addons;
            quorate_spec::addons::resolve(&addons, 0, files).unwrap()
        };
        let addon = json!({"chart": "c", "namespace": "own", "values": {"a": 1}, "wait": false, "podSecurity": "privileged", "keepData": true});
        let cluster = json!({"name": "a", "distribution": "kubeadm", "nodes": [], "kubernetes": {"addons": [addon]}});
        let files = BTreeMap::from([("c".to_owned(), "AAAA".to_owned())]);
        let written = [resolve(&cluster.to_string(), &files)];
        let (text, files) = ship(cluster, &written, &files);
        assert_eq!([resolve(&text, &files)], written);
    }

    #[test]
    fn customers_get_the_settings_as_written_and_none_of_the_vendors_credentials() {
        let source = tempfile::NamedTempFile::new().unwrap();
        let text = "deadNodes: {policy: off}\nfiles: [{path: /a, source: /a, mode: 0640, roles: worker}]\n\
                    registries: {r.example: {username: SECRET, passwordFile: p}}\ninstall: {apt: {uri: 'https://SECRET@a', suite: /, key: p}}";
        std::fs::write(&source, text).unwrap();
        let files = BTreeMap::from([
            ("/a".to_owned(), "a".to_owned()),
            ("p".to_owned(), "SECRET".to_owned()),
        ]);
        let shipped = ship(read(source.path(), "notes").unwrap(), &[], &files);
        assert!(!format!("{shipped:?}").contains("SECRET"));
        let copied = file::parse(&shipped.0).unwrap().files.remove(0);
        assert_eq!(
            [
                &copied.path,
                &copied.mode.unwrap(),
                &shipped.1[&copied.source.unwrap()]
            ],
            ["/a", "0640", "a"]
        );
    }
}

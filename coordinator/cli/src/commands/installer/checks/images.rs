//! Finds what looks like an image outside the `image` fields of containers, and is not packed.

use super::finding::Finding;
use super::installation::{Installation, Object, nested_fields};
use quorate_proto::kubeadm::is_image;
use quorate_spec::images::{full_name, is_repository, is_tag};
use regex::Regex;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::LazyLock;

const PUBLIC_REGISTRIES: [&str; 7] = [
    "docker.io",
    "quay.io",
    "ghcr.io",
    "gcr.io",
    "registry.k8s.io",
    "public.ecr.aws",
    "mcr.microsoft.com",
];
const FILE_ENDINGS: [&str; 10] = [
    ".png", ".jpg", ".jpeg", ".gif", ".svg", ".ico", ".webp", ".img", ".iso", ".qcow2",
];
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    let registry = r"localhost(?::\d+)?|[\w-]+(?:\.[\w-]+)+(?::\d+)?|[\w-]+:\d+";
    let pattern = format!(
        r"^(?:(?<registry>{registry})/)?(?<path>[^:@]+)(?::(?<tag>[^:@]+))?(?<digest>@sha256:[0-9a-f]{{64}})?$"
    );
    Regex::new(&pattern).expect("a valid pattern")
});
static VERSION: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^(latest$|v\d+$|v?\d+\.\d+)").expect("a valid pattern"));
/// The name of a flag, a variable or a key whose value is an image.
static IMAGE_KEY: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)image([_-]?name)?:?$|^related_image_").expect("a valid pattern")
});

#[derive(Deserialize)]
struct Variable<'a> {
    name: &'a str,
    value: &'a str,
}

/// An image in the form that charts and operators often use.
#[derive(Deserialize)]
struct Parts<'a> {
    #[serde(default)]
    registry: &'a str,
    repository: &'a str,
    tag: &'a str,
}

/// `packed` has full names.
pub fn check(installation: &Installation, packed: &BTreeSet<String>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for object in installation.objects() {
        let texts = texts(object);
        let mentioned = BTreeSet::from_iter(
            texts
                .iter()
                .flat_map(|text| text.lines())
                .flat_map(images_in),
        );
        for image in mentioned
            .into_iter()
            .filter(|image| !is_packed(image, packed))
        {
            let finding = Finding::of(
                object,
                "what looks like an image is not in the installer, so a customer without internet access cannot run it",
                "if the application uses it, list it under kubernetes.images in the cluster file; with --offline, also pass its archive",
            );
            findings.push(finding.with(image));
        }
    }
    findings
}

/// A program may add the tag to a name that has none.
fn is_packed(image: &str, packed: &BTreeSet<String>) -> bool {
    let full = full_name(image);
    let wanted = match image.ends_with(":latest") {
        true => &full,
        false => full.trim_end_matches(":latest"),
    };
    packed.iter().any(|name| is_image(name, wanted))
}

/// The object's settings, each behind its name. Nothing comes from a Secret, because the warnings quote what they find.
fn texts(object: &Object) -> Vec<String> {
    let is_all_settings = object.is_custom() || object.is("ConfigMap");
    let root = if object.is("ConfigMap") {
        "data"
    } else {
        "spec"
    };
    let mut texts = Vec::new();
    for (key, field) in nested_fields(object.field(root)) {
        if key == "env" {
            let variables = items(field).filter_map(|item| Variable::deserialize(item).ok());
            texts.extend(variables.map(|Variable { name, value }| format!("{name}={value}")));
        } else if is_all_settings || ["args", "command"].contains(&key) {
            texts.extend(setting(key, field));
        }
    }
    texts
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn setting(key: &str, field: &Value) -> Option<String> {
    if let Some(text) = field.as_str() {
        return Some(format!("{key}: {text}"));
    }
    if field.is_array() {
        return Some(Vec::from_iter(items(field).filter_map(Value::as_str)).join(" "));
    }
    let Parts {
        registry,
        repository,
        tag,
    } = Parts::deserialize(field).ok()?;
    let image = format!("{registry}/{repository}:{tag}");
    Some(format!("{key}: {}", image.trim_start_matches('/')))
}

fn images_in(line: &str) -> Vec<&str> {
    if line.trim_start().starts_with('#') {
        return Vec::new();
    }
    let is_separator = |letter: char| letter.is_whitespace() || "\"'`=,;()[]\\".contains(letter);
    let mut words = Vec::from_iter(line.split(is_separator));
    words.retain(|word| !["", ":", "-"].contains(word));
    let is_image_field = words.len() == 2 && words[0] == "image:";
    let mut images = Vec::new();
    let mut key = "";
    for word in words {
        let name = word.trim_end_matches('}');
        if looks_like_image(name, IMAGE_KEY.is_match(key), is_image_field) {
            images.push(name);
        }
        key = word;
    }
    images
}

/// `host:port`, `namespace/service:port` and `key/name:effect` are valid names of images too, so a name needs a further sign.
fn looks_like_image(word: &str, follows_key: bool, is_image_field: bool) -> bool {
    let Some(parts) = REFERENCE.captures(word) else {
        return false;
    };
    let path = &parts["path"];
    let registry = parts.name("registry").map(|registry| registry.as_str());
    let tag = parts.name("tag").map(|tag| tag.as_str());
    let is_file = FILE_ENDINGS.iter().any(|ending| word.ends_with(ending));
    if !is_repository(path) || !tag.is_none_or(is_tag) || is_file {
        return false;
    }
    let is_public = registry.is_some_and(|host| PUBLIC_REGISTRIES.contains(&host));
    match tag {
        _ if parts.name("digest").is_some() => true,
        Some(tag) => follows_key || is_public || (word.contains('/') && VERSION.is_match(tag)),
        None if is_image_field => !["true", "false", "null", "none", "auto"].contains(&word),
        None => follows_key && is_public,
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::{app, object};
    use super::*;

    #[test]
    fn images_are_told_from_addresses_paths_and_labels() {
        let digest = format!("own@sha256:{}", "0".repeat(64));
        for (line, image) in [
            (
                "--acme-http01-solver-image=quay.io/jetstack/solver:v1.19.1",
                "quay.io/jetstack/solver:v1.19.1",
            ),
            (
                "daemon --engine-image longhornio/engine:master-head",
                "longhornio/engine:master-head",
            ),
            (
                "--config-reloader=r.example:5000/a/reloader:0.8",
                "r.example:5000/a/reloader:0.8",
            ),
            ("--sidecar=ghcr.io/a/b:main", "ghcr.io/a/b:main"),
            ("RELATED_IMAGE_DB=postgres:17", "postgres:17"),
            (r#"{"helperImage":"busybox:1"}"#, "busybox:1"),
            ("  - image: busybox", "busybox"),
            ("--base-image=quay.io/a/b", "quay.io/a/b"),
            (&digest, &digest),
        ] {
            assert_eq!(images_in(line), [image]);
        }
        for line in [
            "https://quay.io/a/b:1.0 oci://ghcr.io/a/b:1.0 image=http://a.example:80/b",
            "db:5432 db.app.svc:5432/app 10.0.0.1:80 0.0.0.0:9402 10.0.0.0/8 IMAGE_SERVICE=thumbs:8080",
            "/etc/a/b:1.0 ./a/b:1.0 /usr/bin:/bin unix:///run/a.sock",
            "app/web:8080 node-role.kubernetes.io/control-plane:NoSchedule kubernetes.io/os:linux apps/v1",
            "$(REGISTRY)/a:1.0 ${REGISTRY}/a/b:1.0 image=a/b:${TAG} image=%s/b:1.0",
            "image: img/logo.png",
            "image: true",
            r#"sum(memory{image="",container!=""})"#,
            "# image: a/b:1.0",
        ] {
            assert_eq!(images_in(line), [""; 0], "{line}");
        }
    }

    #[test]
    fn arguments_variables_configmaps_and_custom_resources_are_read_but_no_secret() {
        let container = "{args: [--image, 'a:1'], env: [{name: B_IMAGE, value: 'b:1'}, {name: C_IMAGE, value: 'packed:1'}]}";
        let installation = app(&[
            &object("v1", "Pod", &format!("spec: {{containers: [{container}]}}")),
            &object(
                "v1",
                "ConfigMap",
                r#"data: {pod: "containers:\n- image: c\n- image: packed"}"#,
            ),
            &object(
                "a.io/v1",
                "Db",
                "spec: {imageName: 'd:1', proxy: {image: {repository: e, tag: '1'}}}",
            ),
            &object("v1", "Secret", "stringData: {image: 'f:1'}"),
        ]);
        let findings = check(&installation, &BTreeSet::from([full_name("packed:1")]));
        let subjects = Vec::from_iter(findings.into_iter().map(|finding| finding.subject));
        assert_eq!(
            subjects,
            [
                "Pod a: a:1",
                "Pod a: b:1",
                "ConfigMap a: c",
                "Db a: d:1",
                "Db a: e:1"
            ]
        );
    }
}

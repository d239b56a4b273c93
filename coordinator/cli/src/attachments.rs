//! Bundles a cluster file and the files that it references into one request. The coordinator validates the contents;
//! this module only finds the paths.

use super::{certificate_files, chart, files};
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::{Code, PlanRequest, Problem};
use quorate_spec::{INSTALLER, addons, items};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// A file cannot be larger than the request that carries it.
pub const MAX_FILE_BYTES: u64 = MAX_MESSAGE_BYTES as u64;

const CERTIFICATE: &str = "https.certificate";
/// The fields whose file holds a password, of which a byte order mark is no part.
const SECRETS: [&str; 2] = [".passwordFile", ".secretAccessKeyFile"];

/// A field that holds a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathField {
    pub field: String,
    pub path: String,
}

/// The paths in a cluster file. Invalid YAML has none, and the coordinator reports the syntax error.
pub fn path_fields(text: &str) -> Vec<PathField> {
    let text = quorate_spec::file::without_empty_documents(text);
    let value: Value = quorate_proto::yaml::from_str(text).unwrap_or_default();
    let mut found = Vec::new();
    let mut add = |field: String, path: &Value| {
        let path = path.as_str().map(str::to_owned);
        found.extend(path.map(|path| PathField { field, path }));
    };
    let kubernetes = &value["kubernetes"];
    for list in ["addons", "configFiles"] {
        for (at, entry) in items(&kubernetes[list]).enumerate() {
            let field = format!("kubernetes.{list}[{at}]");
            let values = &entry["valuesFiles"];
            add(field.clone(), entry.get("path").unwrap_or(entry));
            for path in items(values).chain([values]) {
                add(format!("{field}.valuesFiles"), path);
            }
        }
    }
    let drop_ins = kubernetes["containerd"]["dropIns"].as_object();
    for (name, path) in drop_ins.into_iter().flatten() {
        add(format!("kubernetes.containerd.dropIns.{name}"), path);
    }
    for (at, file) in items(&value["files"]).enumerate() {
        add(format!("files[{at}].source"), &file["source"]);
    }
    for (host, registry) in value["registries"].as_object().into_iter().flatten() {
        for field in ["ca", "passwordFile"] {
            add(format!("registries.{host}.{field}"), &registry[field]);
        }
    }
    let certificate = &value["https"]["certificate"];
    for path in items(certificate).chain([certificate]) {
        add(CERTIFICATE.to_owned(), path);
    }
    for field in [
        "install.apt.key",
        "backups.s3.ca",
        "backups.s3.secretAccessKeyFile",
    ] {
        let path = field.split('.').fold(&value, |value, name| &value[name]);
        add(field.to_owned(), path);
    }
    found
}

/// Reads the files that `text` references, relative to `folder`. Reports every missing file, not only the first.
pub fn collect(text: String, folder: &Path, label: &str) -> Result<PlanRequest, Vec<Problem>> {
    collect_over(BTreeMap::new(), text, folder, label)
}

/// Like [`collect`]. `attachments` stand in for the files that do not exist.
pub fn collect_over(
    mut attachments: BTreeMap<String, String>,
    text: String,
    folder: &Path,
    label: &str,
) -> Result<PlanRequest, Vec<Problem>> {
    attachments.retain(|path, _| !folder.join(path).exists());
    let mut problems = Vec::new();
    for PathField { field, path } in path_fields(&text) {
        if attachments.contains_key(&path) || path.starts_with(INSTALLER) {
            continue;
        }
        let full = folder.join(&path);
        if field == CERTIFICATE && full.exists() {
            let password = password_file(&text).map(|path| folder.join(path));
            match certificate_files::pem(&full, password.as_deref()) {
                Ok(content) => drop(attachments.insert(path, content)),
                Err(problem) => problems.push(problem),
            }
            continue;
        }
        let next = match path.contains("://") {
            true if field.starts_with("kubernetes.addons") => {
                "write an add-on's URL as `url: URL`, with `sha256: DIGEST`".to_owned()
            }
            true => "URLs are not supported; download the file and use its path".to_owned(),
            false => format!("paths are relative to {}", folder.display()),
        };
        let read = match SECRETS.iter().any(|it| field.ends_with(it)) {
            true => files::read_text,
            false => files::read_verbatim,
        };
        match read(&full, MAX_FILE_BYTES) {
            Ok(content) => {
                attachments.insert(path, content);
            }
            Err(problem) => problems.push(Problem {
                what: format!("cannot read {}: {}", full.display(), problem.what),
                next,
                ..problem.at(format!("{label}, {field}"))
            }),
        }
    }
    for source in addons::sources(&text).iter().filter(|it| it.is_chart) {
        if let Some(path) = source.path()
            && !attachments.contains_key(path)
            && !path.starts_with(INSTALLER)
        {
            match chart::read(&folder.join(path)) {
                Ok(archive) => {
                    attachments.extend(source.attachment(archive).map(|it| (path.to_owned(), it)))
                }
                Err(problem) => problems.push(problem.at(format!("{label}, kubernetes.addons"))),
            }
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let request = PlanRequest {
        file: text,
        attachments,
        ..PlanRequest::default()
    };
    check_size(&request, label).map_err(|problem| vec![problem])?;
    Ok(request)
}

/// It is no attachment, because the files are decrypted here.
fn password_file(text: &str) -> Option<String> {
    quorate_spec::file::parse(text).ok()?.https?.password_file
}

pub fn check_size(request: &PlanRequest, label: &str) -> Result<(), Problem> {
    // An `ApplyRequest` adds a few bytes around the request.
    const OVERHEAD: usize = 64;
    let size = prost::Message::encoded_len(request);
    if size + OVERHEAD <= MAX_MESSAGE_BYTES {
        return Ok(());
    }
    let largest = request
        .attachments
        .iter()
        .max_by_key(|(_, content)| content.len());
    let units = quorate_text::units::bytes;
    let what = format!(
        "the cluster file and its referenced files total {}; the limit is {}",
        units(size as u64),
        units(MAX_MESSAGE_BYTES as u64)
    );
    let cause = largest.map(|(path, content)| {
        format!(
            "the largest file is {path} ({})",
            units(content.len() as u64)
        )
    });
    Err(Problem::new(Code::FileTooLarge, what)
        .at(label)
        .because(cause.unwrap_or_default())
        .next("apply large add-ons with kubectl after the cluster is running"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::assert_contains;

    const FILE: &str = "
name: prod
kubernetes:
  addons: [cni.yaml, sub/metrics.yaml]
  configFiles:
    - kubelet.yaml
  containerd:
    dropIns:
      mirror: mirror.toml
install:
  apt: {uri: 'https://pkgs.example.org', suite: /, key: k8s.asc}
nodes:
  - {name: cp1, roles: [control-plane]}
";

    /// Collects the files that `text` references from a directory that has `files`.
    fn collected(text: &str, files: &[(&str, &str)]) -> Result<PlanRequest, Vec<Problem>> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("sub")).unwrap();
        for (name, content) in files {
            std::fs::write(folder.path().join(name), content).unwrap();
        }
        collect(text.into(), folder.path(), "prod.yaml")
    }

    #[test]
    fn malformed_files_have_no_paths() {
        for text in [
            "",
            "a: [",
            "kubernetes: 1",
            "kubernetes: {addons: x}",
            "kubernetes: {addons: [1, {}]}",
            "[]",
        ] {
            assert_eq!(path_fields(text), [], "{text}");
        }
    }

    #[test]
    fn paths_are_relative_to_the_cluster_file() {
        let names = [
            "cni.yaml",
            "sub/metrics.yaml",
            "kubelet.yaml",
            "mirror.toml",
            "k8s.asc",
        ];
        let request = collected(FILE, &names.map(|name| (name, name))).unwrap();
        assert_eq!(request.file, FILE);
        assert_eq!(request.attachments["sub/metrics.yaml"], "sub/metrics.yaml");
        assert_eq!(request.attachments.len(), 5);
    }

    #[test]
    fn reports_every_missing_file_with_its_field() {
        let problems = collected(FILE, &[("cni.yaml", "x")]).unwrap_err();
        let fields: Vec<&str> = problems.iter().map(|p| p.r#where.as_str()).collect();
        assert_eq!(
            fields,
            [
                "prod.yaml, kubernetes.addons[1]",
                "prod.yaml, kubernetes.configFiles[0]",
                "prod.yaml, kubernetes.containerd.dropIns.mirror",
                "prod.yaml, install.apt.key"
            ]
        );
        assert_contains(&problems[0].what, "sub/metrics.yaml");
    }

    #[test]
    fn a_url_in_place_of_a_path_names_the_field_for_it() {
        let text = "kubernetes: {addons: ['https://example.org/cni.yaml']}";
        let problems = collected(text, &[]).unwrap_err();
        assert!(problems[0].next.contains("`url: URL`"), "{}", problems[0]);
    }

    #[test]
    fn oversized_request_names_the_largest_file() {
        let [a, b] = [1, 3].map(|mebibytes| "x".repeat(mebibytes << 20));
        let text = "kubernetes: {addons: [a, b]}";
        let problems = collected(text, &[("a", &a), ("b", &b)]).unwrap_err();
        assert_eq!(problems[0].code, "file-too-large");
        assert!(problems[0].cause.contains("b (3 MiB)"), "{}", problems[0]);
    }
}

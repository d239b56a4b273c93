//! Writes a new kubeconfig, or merges credentials into an existing one.

use super::files::{self, PRIVATE_FOLDER};
use data_encoding::BASE64;
use quorate_proto::v1::{Code, Problem};
use quorate_system::files::{make_folder, problem};
use quorate_text::kubeconfig::{Credentials, text};
use quorate_text::yaml::to_yaml;
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Leaves room for hundreds of clusters with their certificates.
const MAX_KUBECONFIG_BYTES: u64 = 4 * 1024 * 1024;

/// Merges into the file, or creates it. Returns the path of the backup of the previous version.
pub fn merge_file(
    path: &Path,
    credentials: &Credentials,
    force: bool,
) -> Result<Option<PathBuf>, Problem> {
    if !path.exists() {
        if let Some(folder) = path.parent() {
            make_folder(folder, PRIVATE_FOLDER)?;
        }
        files::write_private(path, Zeroizing::new(text(credentials)).as_bytes(), false)?;
        return Ok(None);
    }
    // Write through a symlink instead of replacing it.
    let path = path
        .canonicalize()
        .map_err(|error| problem("read", path, &error))?;
    let location = path.display().to_string();
    let before = Zeroizing::new(files::read_text(&path, MAX_KUBECONFIG_BYTES)?);
    let old = parse(&before).map_err(|problem| problem.at(location.clone()))?;
    let merged = merge(old, credentials, force).map_err(|problem| problem.at(location))?;
    let backup = backup_of(&path);
    files::write_private(&backup, before.as_bytes(), true)?;
    files::write_private(&path, Zeroizing::new(to_yaml(&merged)).as_bytes(), true)?;
    Ok(Some(backup))
}

fn backup_of(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".before-quorate");
    path.with_file_name(name)
}

fn parse(text: &str) -> Result<Value, Problem> {
    if text.trim().is_empty() {
        return Ok(Value::Object(Map::new()));
    }
    // The parser's message could quote private keys.
    quorate_proto::yaml::from_str(text).map_err(|_| unreadable("the file is not valid YAML"))
}

fn unreadable(what: &str) -> Problem {
    Problem::new(Code::KubeconfigUnreadable, what).next("write a separate file with -f OUT")
}

/// Adds the cluster, user and context, and makes that context current. An existing entry for the same cluster is
/// updated. One with the same name for another cluster is an error, unless `force` is set.
fn merge(old: Value, credentials: &Credentials, force: bool) -> Result<Value, Problem> {
    let Value::Object(mut config) = old else {
        return Err(unreadable("the file is not a kubeconfig"));
    };
    if config.get("kind").is_some_and(|kind| kind != "Config") {
        return Err(unreadable("the file is not a kubeconfig"));
    }
    for (key, value) in [("apiVersion", "v1"), ("kind", "Config")] {
        config.entry(key).or_insert_with(|| value.into());
    }
    let entries = credentials.entries();
    if !force {
        for (list, entry) in &entries {
            check_same(&config, list, entry)?;
        }
    }
    for (list, entry) in entries {
        put(&mut config, list, entry)?;
    }
    config.insert(
        "current-context".to_owned(),
        credentials.cluster.as_str().into(),
    );
    Ok(Value::Object(config))
}

fn check_same(config: &Map<String, Value>, list: &str, entry: &Value) -> Result<(), Problem> {
    let existing = config
        .get(list)
        .and_then(Value::as_array)
        .and_then(|list| list.iter().find(|one| one["name"] == entry["name"]));
    // A user entry holds only credentials, which are meant to be replaced.
    let same = match (existing, list) {
        (None, _) | (Some(_), "users") => true,
        (Some(existing), "contexts") => {
            existing["context"]["cluster"] == entry["context"]["cluster"]
        }
        (Some(existing), _) => is_same_cluster(&existing["cluster"], &entry["cluster"]),
    };
    if same {
        return Ok(());
    }
    let name = entry["name"].as_str().unwrap_or_default();
    Err(Problem::new(
        Code::KubeconfigTaken,
        format!("the kubeconfig already has a different entry {name:?} under {list}"),
    )
    .because("the entry belongs to another cluster with this name, or the cluster was recreated")
    .next("overwrite it with --force, or write a separate file with -f OUT"))
}

/// During a rotation, a cluster has the old CA and the new.
fn is_same_cluster(existing: &Value, new: &Value) -> bool {
    const CAS: &str = "certificate-authority-data";
    let cas = |cluster: &Value| {
        let pem = BASE64
            .decode(cluster[CAS].as_str().unwrap_or_default().as_bytes())
            .unwrap_or_default();
        quorate_pki::inspect_pem(&String::from_utf8_lossy(&pem)).unwrap_or_default()
    };
    let mut updated = existing.clone();
    if cas(existing).iter().any(|it| cas(new).contains(it)) {
        updated[CAS] = new[CAS].clone();
    }
    updated == *new
}

fn put(config: &mut Map<String, Value>, list: &str, entry: Value) -> Result<(), Problem> {
    let list = config.entry(list).or_insert(Value::Null);
    if list.is_null() {
        *list = json!([]);
    }
    let Value::Array(entries) = list else {
        return Err(unreadable("the file is not a kubeconfig"));
    };
    match entries.iter_mut().find(|one| one["name"] == entry["name"]) {
        Some(existing) => *existing = entry,
        None => entries.push(entry),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    fn credentials(server: &str, key: &str) -> Credentials {
        Credentials {
            cluster: "prod".into(),
            user: "root".into(),
            server: server.into(),
            ca_pem: "CA".into(),
            certificate_pem: "CERT".into(),
            key_pem: key.to_owned().into(),
        }
    }

    #[test]
    fn standalone_kubeconfig() {
        assert_eq!(
            text(&credentials("https://10.0.0.1:6443", "KEY")),
            "apiVersion: v1\n\
             clusters:\n\
             - cluster:\n\
             \x20   certificate-authority-data: Q0E=\n\
             \x20   server: https://10.0.0.1:6443\n\
             \x20 name: prod\n\
             contexts:\n\
             - context:\n\
             \x20   cluster: prod\n\
             \x20   user: root@prod\n\
             \x20 name: prod\n\
             current-context: prod\n\
             kind: Config\n\
             preferences: {}\n\
             users:\n\
             - name: root@prod\n\
             \x20 user:\n\
             \x20   client-certificate-data: Q0VSVA==\n\
             \x20   client-key-data: S0VZ\n"
        );
    }

    const OTHERS: &str = "
apiVersion: v1
kind: Config
current-context: lab
clusters:
- {name: lab, cluster: {server: 'https://lab:6443', insecure-skip-tls-verify: false}}
users:
- name: lab
  user: {exec: {apiVersion: client.authentication.k8s.io/v1, command: login, args: ['no', '0123'], env: null}}
contexts:
- {name: lab, context: {cluster: lab, user: lab}}
";

    #[test]
    fn merge_keeps_other_entries() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config");
        fs::write(&path, OTHERS).unwrap();
        let backup = merge_file(&path, &credentials("https://a:6443", "ONE"), false)
            .unwrap()
            .unwrap();
        assert_eq!(fs::read_to_string(&backup).unwrap(), OTHERS);
        let merged = parse(&fs::read_to_string(&path).unwrap()).unwrap();
        let before = parse(OTHERS).unwrap();
        for list in ["clusters", "users", "contexts"] {
            assert_eq!(merged[list][0], before[list][0], "{list}");
            assert_eq!(merged[list].as_array().unwrap().len(), 2);
        }
        assert_eq!(merged["current-context"], "prod");
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn merge_updates_only_the_same_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep/config");
        assert_eq!(
            merge_file(&path, &credentials("https://a:6443", "ONE"), false).unwrap(),
            None
        );
        merge_file(&path, &credentials("https://a:6443", "TWO"), false).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(&BASE64.encode(b"TWO")) && !text.contains(&BASE64.encode(b"ONE")));
        let other = credentials("https://b:6443", "THREE");
        let problem = merge_file(&path, &other, false).unwrap_err();
        assert_eq!(problem.code, "kubeconfig-taken");
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        merge_file(&path, &other, true).unwrap();
        let merged = parse(&fs::read_to_string(&path).unwrap()).unwrap();
        assert_eq!(merged["clusters"].as_array().unwrap().len(), 1);
        assert_eq!(merged["clusters"][0]["cluster"]["server"], "https://b:6443");
    }

    #[test]
    fn invalid_files_are_not_modified() {
        for text in ["[]", "kind: Pod", "clusters: {}", "a: [", "x"] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("config");
            fs::write(&path, text).unwrap();
            let problem = merge_file(&path, &credentials("https://a:1", "K"), false).unwrap_err();
            assert_eq!(problem.code, "kubeconfig-unreadable", "{text}");
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
    }

    #[test]
    fn an_empty_file_is_filled() {
        for text in ["", "apiVersion: v1\nkind: Config\nclusters: null\n"] {
            let merged = merge(
                parse(text).unwrap(),
                &credentials("https://a:1", "K"),
                false,
            )
            .unwrap();
            assert_eq!(merged["users"][0]["name"], "root@prod");
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::fuzz::config())]

        /// Neither the existing file nor the names from the coordinator are trusted.
        #[test]
        fn fuzz_files(
            old in crate::fuzz::damaged_text(&[&text(&credentials("https://a:6443", "old"))]),
            name in crate::fuzz::text(),
        ) {
            let mut new = credentials("https://b:6443", "new");
            new.cluster = name.clone();
            new.user = name.clone();
            new.server = name;
            let own: Value = quorate_proto::yaml::from_str(&text(&new)).expect("YAML");
            proptest::prop_assert_eq!(&own["clusters"][0]["cluster"]["server"], &json!(new.server));
            proptest::prop_assert_eq!(own["clusters"].as_array().map(Vec::len), Some(1));
            if let Ok(merged) = parse(&old).and_then(|old| merge(old, &new, true)) {
                let read: Value = quorate_proto::yaml::from_str(&to_yaml(&merged)).expect("YAML");
                proptest::prop_assert_eq!(read, merged);
            }
        }
    }
}

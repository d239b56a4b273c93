//! Turns the cluster file's proxy and registries into containerd's files and settings.

use super::config::{Generation, HostConfig};
use super::toml_tables::{merge_at, set};
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{NetworkAccess, Problem, Proxy, Registry};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml_edit::{Array, DocumentMut, Item, Table, Value};

/// quorate's directory of registry settings, with a subdirectory for each registry. It takes precedence over the host's own.
const REGISTRIES: &str = "/etc/containerd/quorate-certs.d";
const HOSTS_REGISTRIES: &str = "/etc/containerd/certs.d";
const DROP_IN: &str = "/etc/systemd/system/containerd.service.d/quorate-proxy.conf";
/// Every user can read a unit's own variables, so a password needs a file.
const ENVIRONMENT: &str = "/etc/containerd/quorate-proxy.env";

/// Marks the files in [`REGISTRIES`] that may be replaced or deleted. PEM allows text before a certificate.
const HEADER: &str = "# Written by quorate.\n";
const HOSTS: &str = "hosts.toml";
const CA: &str = "ca.crt";
/// Has the cluster file's CA if [`CA`] is the administrator's. Without a hosts.toml, containerd trusts every `.crt` file of the directory.
const SECOND_CA: &str = "quorate-ca.crt";

/// apt reads the names in lower case, and containerd prefers them in upper case.
pub fn proxy_variables(proxy: &Proxy) -> Vec<(String, String)> {
    let all = [
        ("http_proxy", proxy.http.clone()),
        ("https_proxy", proxy.https.clone()),
        ("no_proxy", proxy.no_proxy.join(",")),
    ];
    let set = all.into_iter().filter(|it| !it.1.is_empty());
    set.flat_map(|(name, value)| {
        [
            (name.to_owned(), value.clone()),
            (name.to_uppercase(), value),
        ]
    })
    .collect()
}

/// The content of each file that these settings need.
pub fn files(paths: &Paths, access: &NetworkAccess) -> BTreeMap<PathBuf, String> {
    let mut files = BTreeMap::new();
    if let Some(proxy) = &access.proxy {
        let lines = proxy_variables(proxy)
            .into_iter()
            .map(|(name, value)| format!("{name}='{value}'\n"));
        files.insert(paths.at(ENVIRONMENT), lines.collect());
        files.insert(
            paths.at(DROP_IN),
            format!("{HEADER}[Service]\nEnvironmentFile=-{ENVIRONMENT}\n"),
        );
    }
    // A name that could leave the directory is never sent.
    for (host, registry) in access
        .registries
        .iter()
        .filter(|(host, _)| !host.contains('/') && !host.starts_with('.'))
    {
        let folder = paths.at(REGISTRIES).join(host);
        if !registry.ca_pem.is_empty() {
            let name = if is_foreign(&folder.join(CA)) {
                SECOND_CA
            } else {
                CA
            };
            files.insert(folder.join(name), format!("{HEADER}{}", registry.ca_pem));
        }
        if !registry.mirrors.is_empty() {
            files.insert(
                folder.join(HOSTS),
                hosts_toml(paths, access, host, registry),
            );
        }
    }
    files.retain(|file, _| !file.starts_with(paths.at(REGISTRIES)) || !is_foreign(file));
    files
}

/// The administrator's files that take the place of the cluster file's mirrors.
pub fn overriding_files(paths: &Paths, access: &NetworkAccess) -> Vec<PathBuf> {
    let mirrored = access
        .registries
        .iter()
        .filter(|it| !it.1.mirrors.is_empty());
    let files = mirrored.map(|(host, _)| paths.at(REGISTRIES).join(host).join(HOSTS));
    files.filter(|it| is_foreign(it)).collect()
}

fn is_ours(file: &Path) -> bool {
    !file.is_symlink() && std::fs::read(file).is_ok_and(|it| it.starts_with(HEADER.as_bytes()))
}

fn is_foreign(file: &Path) -> bool {
    file.symlink_metadata().is_ok() && !is_ours(file)
}

/// The files that earlier settings have left.
pub fn existing_files(paths: &Paths) -> Vec<PathBuf> {
    let folders = files::readable_entries(&paths.at(REGISTRIES));
    let files = folders.flat_map(|it| [CA, SECOND_CA, HOSTS].map(|name| it.path().join(name)));
    files
        .filter(|it| is_ours(it))
        .chain([DROP_IN, ENVIRONMENT].map(|it| paths.at(it)))
        .filter(|it| it.exists())
        .collect()
}

/// Whether quorate writes files at this path on the host.
pub fn manages(path: &str) -> bool {
    Path::new(path).starts_with(REGISTRIES) || [DROP_IN, ENVIRONMENT].contains(&path)
}

pub fn has_proxy(paths: &Paths) -> bool {
    paths.at(DROP_IN).exists()
}

/// Removes one of the [`existing_files`].
pub fn remove(file: &Path) -> Result<(), Problem> {
    files::remove(file)?;
    // An empty directory would hide the host's own for that registry.
    file.parent().into_iter().for_each(files::remove_if_empty);
    Ok(())
}

/// The name under which containerd looks for a registry's login.
pub fn server(registry: &str) -> &str {
    match registry {
        "docker.io" => "registry-1.docker.io",
        other => other,
    }
}

/// Only the proxy's URL can hold a password.
pub fn mode(file: &Path) -> u32 {
    if file.ends_with("quorate-proxy.env") {
        0o600
    } else {
        0o644
    }
}

fn hosts_toml(paths: &Paths, access: &NetworkAccess, host: &str, registry: &Registry) -> String {
    let ca = |host: &str| {
        let is_given = access
            .registries
            .get(host)
            .is_some_and(|it| !it.ca_pem.is_empty());
        let path = |name: &str| format!("{REGISTRIES}/{host}/{name}");
        let value = match (is_foreign(&paths.at(&path(CA))), is_given) {
            (true, true) => Value::from(Array::from_iter([CA, SECOND_CA].map(path))),
            (true, false) | (false, true) => Value::from(path(CA)),
            (false, false) => return String::new(),
        };
        format!("ca = {value}\n")
    };
    // containerd 1.6 fails on a file that has no line before its first table.
    let mut text = format!("{HEADER}{}", ca(host));
    for mirror in &registry.mirrors {
        let (scheme, rest) = mirror.split_once("://").unwrap_or(("https", mirror));
        let (server, path) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = format!("/{path}/");
        let prefix = prefix
            .strip_prefix("/v2/")
            .unwrap_or(&prefix)
            .trim_matches('/');
        let url = format!("{scheme}://{server}/v2/{prefix}");
        text += &format!(
            "\n[host.{}]\ncapabilities = [\"pull\", \"resolve\"]\noverride_path = true\n{}",
            Value::from(url.trim_end_matches('/')),
            ca(server)
        );
    }
    text
}

/// The registries' settings as a drop-in. `None` if there are no registries.
pub fn drop_in(
    access: &NetworkAccess,
    generation: Generation,
    host: &HostConfig,
) -> Option<String> {
    let plugin = generation.images_plugin();
    let mut settings = Table::new();
    if access
        .registries
        .values()
        .any(|it| !it.mirrors.is_empty() || !it.ca_pem.is_empty())
    {
        let own = host.config_path().unwrap_or(HOSTS_REGISTRIES.to_owned());
        let folders = format!("{REGISTRIES}:{own}");
        set(&mut settings, &["registry", "config_path"], folders);
    }
    for (name, registry) in access
        .registries
        .iter()
        .filter(|(_, it)| !it.username.is_empty())
    {
        let auth = |key| ["registry", "configs", server(name), "auth", key];
        set(&mut settings, &auth("username"), registry.username.as_str());
        set(&mut settings, &auth("password"), registry.password.as_str());
    }
    if settings.is_empty() {
        return None;
    }
    // From 2.1 on, the default way to pull knows neither credentials nor a second directory.
    if generation.is_2_1_or_later() {
        set(&mut settings, &["use_local_image_pull"], true);
    }
    let mut table = Table::new();
    merge_at(&mut table, &["plugins", plugin], Item::Table(settings));
    Some(DocumentMut::from(table).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::strings;

    #[test]
    fn a_mirror_gets_its_own_ca_and_keeps_its_path() {
        let registry = |mirrors: &[&str], ca: &str| Registry {
            mirrors: strings(mirrors),
            ca_pem: ca.to_owned(),
            ..Registry::default()
        };
        let registries = [
            (
                "docker.io",
                registry(&["https://m:5000/hub", "http://plain"], ""),
            ),
            ("m:5000", registry(&[], "PEM")),
        ];
        let access = NetworkAccess {
            proxy: None,
            registries: registries.map(|(host, it)| (host.to_owned(), it)).into(),
        };
        let files = Vec::from_iter(files(&Paths::default(), &access).into_values());
        let hosts: DocumentMut = files[0].parse().unwrap();
        assert_eq!(
            hosts["host"]["https://m:5000/v2/hub"]["ca"].as_str(),
            Some("/etc/containerd/quorate-certs.d/m:5000/ca.crt")
        );
        assert!(hosts["host"]["http://plain/v2"].get("ca").is_none());
        assert_eq!(files[1], format!("{HEADER}PEM"));
    }

    #[test]
    fn the_administrators_files_are_neither_replaced_nor_removed() {
        let (_folder, paths) = crate::testing::temp_root::temp_paths();
        let [one, other] = ["one", "other"].map(|it| paths.at(REGISTRIES).join(it));
        files::write_atomic(&one.join(CA), b"\x30\x82 not text", 0o644).unwrap();
        files::write_atomic(&other.join(CA), HEADER.as_bytes(), 0o644).unwrap();
        std::os::unix::fs::symlink("/nowhere", other.join(HOSTS)).unwrap();
        let registry = Registry {
            mirrors: vec!["https://m".into()],
            ca_pem: "PEM".into(),
            ..Registry::default()
        };
        let access = NetworkAccess {
            proxy: None,
            registries: ["one", "other"]
                .map(|it| (it.to_owned(), registry.clone()))
                .into(),
        };
        let wanted = files(&paths, &access);
        assert_eq!(
            Vec::from_iter(wanted.keys().cloned()),
            [one.join(HOSTS), one.join(SECOND_CA), other.join(CA)]
        );
        let hosts: DocumentMut = wanted[&one.join(HOSTS)].parse().unwrap();
        assert_eq!(hosts["ca"].as_array().map(Array::len), Some(2));
        assert_eq!(existing_files(&paths), [other.join(CA)]);
        assert_eq!(overriding_files(&paths, &access), [other.join(HOSTS)]);
    }
}

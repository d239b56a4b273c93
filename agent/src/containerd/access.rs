//! Turns the cluster file's proxy and registries into containerd's files and settings.

use super::config::{Generation, HostConfig, without_passwords};
use super::config_versions::{CRI_V1, IMAGES_V2};
use super::toml_tables::set;
use super::{CONFIG, host_config};
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{NetworkAccess, Problem, Proxy, Registry};
use std::collections::BTreeMap;
use std::path::PathBuf;
use toml_edit::{DocumentMut, Table, Value};

/// It has a directory for each registry, and comes before the host's own.
const REGISTRIES: &str = "/etc/containerd/quorate-certs.d";
const HOSTS_REGISTRIES: &str = "/etc/containerd/certs.d";
const DROP_IN: &str = "/etc/systemd/system/containerd.service.d/quorate-proxy.conf";
/// Every user can read a unit's own variables, so a password needs a file.
const ENVIRONMENT: &str = "/etc/containerd/quorate-proxy.env";

/// Marks the files in [`REGISTRIES`] that may be replaced or deleted. PEM allows text before a certificate.
const HEADER: &str = "# Written by quorate.\n";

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
        files.extend((!registry.ca_pem.is_empty()).then(|| {
            (
                folder.join("ca.crt"),
                format!("{HEADER}{}", registry.ca_pem),
            )
        }));
        files.extend((!registry.mirrors.is_empty()).then(|| {
            (
                folder.join("hosts.toml"),
                hosts_toml(access, host, registry),
            )
        }));
    }
    files
}

/// The files that earlier settings have left.
pub fn existing_files(paths: &Paths) -> Vec<PathBuf> {
    let folders = std::fs::read_dir(paths.at(REGISTRIES))
        .into_iter()
        .flatten()
        .flatten();
    let files = folders.flat_map(|it| ["ca.crt", "hosts.toml"].map(|name| it.path().join(name)));
    files
        .filter(|it| std::fs::read_to_string(it).is_ok_and(|it| it.starts_with(HEADER)))
        .chain([DROP_IN, ENVIRONMENT].map(|it| paths.at(it)))
        .filter(|it| it.exists())
        .collect()
}

pub fn has_proxy(paths: &Paths) -> bool {
    paths.at(DROP_IN).exists()
}

/// Removes the cluster's passwords from a node that leaves it. containerd forgets them when it next starts. If there are any, `before` runs
/// first.
pub fn remove_passwords(
    paths: &Paths,
    before: impl FnOnce() -> Result<(), Problem>,
) -> Result<(), Problem> {
    let config = paths.at(CONFIG);
    let current = files::read_optional(&config)?.unwrap_or_default();
    let stripped = without_passwords(&current, &host_config::load(paths).unwrap_or_default());
    if stripped.is_some() || paths.at(ENVIRONMENT).exists() {
        before()?;
    }
    for file in [DROP_IN, ENVIRONMENT] {
        files::remove(&paths.at(file))?;
    }
    stripped.map_or(Ok(()), |it| {
        files::write_like(&config, &config, it.as_bytes())
    })
}

/// Only the proxy's URL can hold a password.
pub fn mode(file: &std::path::Path) -> u32 {
    if file.ends_with("quorate-proxy.env") {
        0o600
    } else {
        0o644
    }
}

fn hosts_toml(access: &NetworkAccess, host: &str, registry: &Registry) -> String {
    let ca = |host: &str| match access
        .registries
        .get(host)
        .is_some_and(|it| !it.ca_pem.is_empty())
    {
        true => format!(
            "ca = {}\n",
            Value::from(format!("{REGISTRIES}/{host}/ca.crt"))
        ),
        false => String::new(),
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
    let plugin = if generation == Generation::One {
        CRI_V1
    } else {
        IMAGES_V2
    };
    let mut table = Table::new();
    if access
        .registries
        .values()
        .any(|it| !it.mirrors.is_empty() || !it.ca_pem.is_empty())
    {
        let own = host
            .config_path()
            .filter(|it| !it.is_empty())
            .unwrap_or(HOSTS_REGISTRIES.to_owned());
        set(
            &mut table,
            &["plugins", plugin, "registry", "config_path"],
            format!("{REGISTRIES}:{own}"),
        );
    }
    for (name, registry) in access
        .registries
        .iter()
        .filter(|(_, it)| !it.username.is_empty())
    {
        let server = if name == "docker.io" {
            "registry-1.docker.io"
        } else {
            name
        };
        for (key, value) in [
            ("username", &registry.username),
            ("password", &registry.password),
        ] {
            set(
                &mut table,
                &[
                    "plugins", plugin, "registry", "configs", server, "auth", key,
                ],
                value.as_str(),
            );
        }
    }
    if table.is_empty() {
        return None;
    }
    // From 2.1 on, the default way to pull knows neither credentials nor a second directory.
    if generation
        == (Generation::Two {
            many_cni_folders: true,
        })
    {
        set(
            &mut table,
            &["plugins", plugin, "use_local_image_pull"],
            true,
        );
    }
    Some(DocumentMut::from(table).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_gets_its_own_ca_and_keeps_its_path() {
        let registry = |mirrors: &[&str], ca: &str| Registry {
            mirrors: mirrors.iter().map(|it| (*it).to_owned()).collect(),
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
    fn a_users_file_is_not_among_the_existing_ones() {
        let (_folder, paths) = crate::testing::temp_root::temp_paths();
        let folder = paths.at(REGISTRIES).join("m:5000");
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("ca.crt"), "PEM").unwrap();
        std::fs::write(folder.join("hosts.toml"), HEADER).unwrap();
        assert_eq!(existing_files(&paths), [folder.join("hosts.toml")]);
    }
}

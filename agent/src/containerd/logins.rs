//! Takes the cluster's registry logins out of containerd's configuration again, also after an administrator has edited it.
//!
//! An edited file counts as the host's own and is kept as a backup, so its logins would outlive the cluster. The agent therefore records
//! the digest of each password that it adds. The administrator's own logins stay.

use super::config::{HEADER_PREFIX, HostConfig, is_generated, without_passwords};
use super::toml_tables::leaves;
use super::{CONFIG, DRAFT, access, host_config};
use crate::host::backups::BackupKind;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use toml_edit::{DocumentMut, Item, Table};

/// The keys of an `auth` table that hold a secret.
const SECRETS: [&str; 3] = ["password", "auth", "identitytoken"];

type Digests = BTreeSet<String>;

/// Records the logins that `text` has and the host's own configuration lacks, and returns whether it has any. Call it before `text` is
/// written.
pub fn record(paths: &Paths, text: &str, host: &HostConfig) -> Result<bool, Problem> {
    let hosts = host
        .imports
        .iter()
        .flat_map(|it| &it.files)
        .chain([&host.main]);
    let own = Digests::from_iter(hosts.flat_map(logins).map(|it| it.1));
    let present = Digests::from_iter(logins(&parse(text)).into_iter().map(|it| it.1));
    let mut all = recorded(paths)?.unwrap_or_default();
    all.extend(&present - &own);
    files::write_json(&record_file(paths), &all)?;
    Ok(!present.is_empty())
}

/// Takes the cluster's logins out of the files that count as the host's own. `registries` have a login in the cluster file.
pub fn remove_from_edited(paths: &Paths, registries: &[String]) -> Result<(), Problem> {
    let edited = edited(paths, registries)?;
    edited
        .iter()
        .try_for_each(|(file, text)| files::write_like(file, file, text.as_bytes()))
}

/// Removes the cluster's logins, proxy, mirrors and CAs from a node that leaves it. If there are any, `before` runs first and the result
/// is true.
pub fn remove_all(
    paths: &Paths,
    registries: &[String],
    before: impl FnOnce() -> Result<(), Problem>,
) -> Result<bool, Problem> {
    let config = paths.at(CONFIG);
    let generated = || {
        let current = files::read_optional(&config)?.unwrap_or_default();
        let host = host_config::load(paths).unwrap_or_default();
        Ok::<_, Problem>(without_passwords(&current, &host))
    };
    let mut others = access::existing_files(paths);
    others.extend(Some(paths.at(DRAFT)).filter(|it| it.exists()));
    let has_any =
        !others.is_empty() || !edited(paths, registries)?.is_empty() || generated()?.is_some();
    if has_any {
        before()?;
        others.iter().try_for_each(|it| access::remove(it))?;
        // The backups go first, because a generated file keeps the logins that the newest of them has.
        remove_from_edited(paths, registries)?;
        if let Some(text) = generated()? {
            files::write_like(&config, &config, text.as_bytes())?;
        }
    }
    files::remove(&record_file(paths))?;
    Ok(has_any)
}

/// Finds the configuration and the backups that count as the host's own and have a login of the cluster. Returns each path with
/// the file's text without that login.
fn edited(paths: &Paths, registries: &[String]) -> Result<Vec<(PathBuf, String)>, Problem> {
    let config = paths.at(CONFIG);
    let recorded = recorded(paths)?;
    let backups = BackupKind::Permanent
        .list(&config)?
        .into_iter()
        .map(|it| it.1);
    let mut found = Vec::new();
    for file in backups.chain([config.clone()]) {
        let content = files::read_optional(&file)?.filter(|it| !is_generated(it));
        let Some(text) = content.and_then(|it| String::from_utf8(it).ok()) else {
            continue;
        };
        let ours = recorded
            .clone()
            .unwrap_or_else(|| unrecorded(&text, registries));
        found.extend(without(&text, &ours).map(|it| (resolved(&file), it)));
    }
    Ok(found)
}

/// An earlier release kept no record. In a file that it wrote, it has set the logins of the cluster file's registries.
fn unrecorded(text: &str, registries: &[String]) -> Digests {
    let is_listed = |server: &str| registries.iter().any(|it| access::server(it) == server);
    let all = logins(&parse(text)).into_iter();
    let ours = all.filter(|it| text.contains(HEADER_PREFIX) && is_listed(&it.0));
    ours.map(|it| it.1).collect()
}

/// The text without these logins, with its comments and layout. `None` if it has none of them.
fn without(text: &str, ours: &Digests) -> Option<String> {
    let is_ours = |table: &dyn toml_edit::TableLike| {
        let mut all = leaves(table).into_iter();
        all.any(|(path, value)| is_secret(&path) && ours.contains(&digest(&value)))
    };
    let mut rest = text.to_owned();
    if let Some(mut document) = text
        .parse::<DocumentMut>()
        .ok()
        .filter(|it| is_ours(it.as_table()))
    {
        let plugins = document.get_mut("plugins").into_iter().flat_map(children);
        let configs = plugins.filter_map(|it| child(child(it, "registry")?, "configs"));
        for server in configs
            .flat_map(children)
            .filter_map(Item::as_table_like_mut)
        {
            if server
                .get("auth")
                .and_then(Item::as_table_like)
                .is_some_and(is_ours)
            {
                server.remove("auth");
            }
        }
        rest = document.to_string();
    }
    // A password may also have been commented out, or be in a file that no longer parses.
    let lines = rest.split_inclusive('\n');
    let kept = String::from_iter(
        lines.filter(|it| !is_ours(&parse(it.trim_start_matches(['#', ' ', '\t'])))),
    );
    (kept != text).then_some(kept)
}

/// Unlike `Item::get_mut`, this does not create the entry.
fn child<'a>(item: &'a mut Item, key: &str) -> Option<&'a mut Item> {
    item.as_table_like_mut()?.get_mut(key)
}

fn children(item: &mut Item) -> impl Iterator<Item = &mut Item> {
    let tables = item.as_table_like_mut().into_iter();
    tables.flat_map(|it| it.iter_mut()).map(|it| it.1)
}

/// The server and the digest of each secret.
fn logins(table: &Table) -> Vec<(String, String)> {
    let all = leaves(table)
        .into_iter()
        .filter(|it| is_secret(&it.0) && !it.1.is_empty());
    let logins = all.filter_map(|(path, value)| match path.as_slice() {
        [.., configs, server, auth, _] if configs == "configs" && auth == "auth" => {
            Some((server.clone(), digest(&value)))
        }
        _ => None,
    });
    logins.collect()
}

fn is_secret(path: &[String]) -> bool {
    path.last().is_some_and(|it| SECRETS.contains(&it.as_str()))
}

fn digest(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

fn parse(text: &str) -> Table {
    text.parse()
        .map(DocumentMut::into_table)
        .unwrap_or_default()
}

/// A symbolic link stays one.
fn resolved(file: &Path) -> PathBuf {
    file.canonicalize().unwrap_or_else(|_| file.to_owned())
}

fn recorded(paths: &Paths) -> Result<Option<Digests>, Problem> {
    files::read_valid_json(&record_file(paths))
}

fn record_file(paths: &Paths) -> PathBuf {
    paths.state().join("registry-logins.json")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containerd::config::{Generation, render};
    use crate::testing::fixtures::containerd_settings;
    use crate::testing::temp_root::{temp_paths, write_private};
    use std::collections::BTreeMap;

    const BACKUP: &str = "/etc/containerd/config.toml.quorate-backup";

    fn login(server: &str, password: &str) -> String {
        format!(
            "[plugins.'io.containerd.grpc.v1.cri'.registry.configs.{server:?}.auth]\nusername = 'me-{password}'\npassword = {password:?}\n"
        )
    }

    /// Installs as the agent does on a host with a login of its own, and returns the generated file.
    fn install(paths: &Paths, has_record: bool) -> String {
        write_private(
            paths,
            BACKUP,
            &format!("version = 2\n{}", login("own", "kept")),
        );
        let settings = containerd_settings(Generation::One);
        let host = host_config::load(paths).unwrap();
        let drop_ins = BTreeMap::from([(String::new(), login("registry-1.docker.io", "hunter2"))]);
        let text = render(&settings, &host, &drop_ins).unwrap();
        if has_record {
            record(paths, &text, &host).unwrap();
        }
        text
    }

    fn reset(paths: &Paths, registries: &[String]) -> String {
        assert!(remove_all(paths, registries, || Ok(())).unwrap());
        assert!(!remove_all(paths, registries, || panic!("nothing is left")).unwrap());
        let folder = paths.at("/etc/containerd");
        for name in files::entries(&folder).unwrap() {
            let text = files::read_text(&folder.join(&name)).unwrap();
            assert!(
                !text.contains("\"hunter2") && text.contains("\"kept"),
                "{name}: {text}"
            );
        }
        files::read_text(&paths.at(CONFIG)).unwrap()
    }

    #[test]
    fn a_reset_takes_only_the_clusters_login_out_of_an_edited_file() {
        let added = login("added", "by-hand");
        for (before, after, has_record) in [
            ("", "# a note\n", true),
            ("", "# a note\n", false),
            ("# a note\n", &added, true),
            ("# a note\n", &added, false),
            ("", "# password = \"hunter2\"\n[broken\n", true),
        ] {
            let (_root, paths) = temp_paths();
            let text = install(&paths, has_record);
            write_private(&paths, CONFIG, &format!("{before}{text}{after}"));
            let registries = Vec::from_iter((!has_record).then(|| "docker.io".to_owned()));
            let left = reset(&paths, &registries);
            let last = after.lines().last().unwrap();
            assert!(left.starts_with(before) && left.contains(last), "{left}");
            assert!(!left.contains("me-hunter2") || last == "[broken", "{left}");
        }
    }

    #[test]
    fn a_reset_finds_the_login_in_backups_and_in_the_draft() {
        let (_root, paths) = temp_paths();
        let text = install(&paths, true);
        write_private(
            &paths,
            &format!("{BACKUP}.2"),
            text.split_once('\n').unwrap().1,
        );
        for file in [CONFIG, DRAFT] {
            write_private(&paths, file, &text);
        }
        assert!(is_generated(reset(&paths, &[]).as_bytes()));
    }

    #[test]
    fn a_login_that_the_host_had_before_is_not_the_clusters() {
        let (_root, paths) = temp_paths();
        let own = format!("version = 2\n{}", login("registry-1.docker.io", "hunter2"));
        write_private(&paths, CONFIG, &own);
        let registries = ["docker.io".to_owned()];
        remove_from_edited(&paths, &registries).unwrap();
        record(&paths, &own, &host_config::load(&paths).unwrap()).unwrap();
        assert!(!remove_all(&paths, &registries, || Ok(())).unwrap());
        assert_eq!(files::read_text(&paths.at(CONFIG)).unwrap(), own);
    }
}

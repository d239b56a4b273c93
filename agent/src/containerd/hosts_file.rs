//! Reads a registry's settings as containerd does, and writes them as a `hosts.toml` with the agent as a further host.

use super::access;
use crate::host::files;
use crate::net::proxy::{address_of, is_loopback};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use toml_edit::{Array, DocumentMut, InlineTable, Value};

pub const NAME: &str = "hosts.toml";

/// Where the agent stands among a registry's hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Position {
    /// containerd asks the agent only when the pull would have failed.
    #[default]
    Last,
    /// The others are silent, and containerd would wait 30 seconds for each.
    First,
}

pub struct Hosts {
    /// The top level of the file, which describes the server.
    top: InlineTable,
    /// The URL and the settings of each.
    mirrors: Vec<(String, InlineTable)>,
    server: (String, InlineTable),
}

impl Hosts {
    /// `folders` are those of `config_path`. `None` if the settings cannot be read; containerd is then left to read them itself.
    pub fn read(folders: &[PathBuf], registry: &str) -> Option<Self> {
        let escaped = registry
            .rsplit_once(':')
            .map(|(host, port)| format!("{host}_{port}_"));
        let names = [escaped.as_deref().unwrap_or(registry), registry, "_default"];
        let mut candidates = folders
            .iter()
            .flat_map(|folder| names.map(|name| folder.join(name)));
        let mut top = match candidates.find(|folder| folder.exists()) {
            Some(folder) => settings(&folder)?,
            None => InlineTable::new(),
        };
        let mut mirrors = Vec::new();
        if let Some(hosts) = top.remove("host") {
            for (url, own) in hosts.as_inline_table()?.iter() {
                mirrors.push((url.to_owned(), own.as_inline_table()?.clone()));
            }
        }
        let mut own = top.clone();
        let url = match own.remove("server").as_ref().and_then(Value::as_str) {
            Some(url) if !url.is_empty() => url.to_owned(),
            Some(_) | None => default_server(registry, &mut own)?,
        };
        Some(Hosts {
            top,
            mirrors,
            server: (url, own),
        })
    }

    /// The URL of each mirror and of the server.
    pub fn urls(&self) -> Vec<String> {
        let hosts = self.mirrors.iter().chain([&self.server]);
        hosts.map(|(url, _)| url.clone()).collect()
    }

    /// The server always stays the last host too, because containerd 2.1 repeats a failed request only there.
    pub fn with_agent(&self, url: &str, ca: &Path, position: Position) -> String {
        let lines = |table: &InlineTable| {
            String::from_iter(table.iter().map(|(key, value)| {
                format!(
                    "{} = {}\n",
                    toml_edit::Key::new(key),
                    value.clone().decorated("", "")
                )
            }))
        };
        let host =
            |url: &str, own: &InlineTable| format!("\n[host.{}]\n{}", Value::from(url), lines(own));
        let mirrors = String::from_iter(self.mirrors.iter().map(|(url, own)| host(url, own)));
        let agent = host(
            url,
            &InlineTable::from_iter([("ca", ca.display().to_string())]),
        );
        // A mirror may have the same URL. containerd ignores the fragment.
        let server = host(&format!("{}#server", self.server.0), &self.server.1);
        let hosts = match position {
            Position::First => [agent, mirrors].concat(),
            Position::Last => [mirrors, server, agent].concat(),
        };
        format!(
            "# Written by quorate from the other folders of config_path. Edit those.\n{}{hosts}",
            lines(&self.top)
        )
    }
}

fn default_server(registry: &str, own: &mut InlineTable) -> Option<String> {
    // containerd applies these only to a server that the file names.
    own.remove("capabilities");
    own.remove("override_path");
    let (host, port) = address_of(registry, "https")?;
    let is_local = is_loopback(&host);
    if is_local {
        own.insert("skip_verify", true.into());
    }
    let scheme = if is_local && port != 443 {
        "http"
    } else {
        "https"
    };
    Some(format!("{scheme}://{}", access::server(registry)))
}

fn settings(folder: &Path) -> Option<InlineTable> {
    let mut table = match std::fs::read_to_string(folder.join(NAME)) {
        Ok(text) if !text.is_empty() => text
            .parse::<DocumentMut>()
            .ok()?
            .into_table()
            .into_inline_table(),
        Err(error) if error.kind() != ErrorKind::NotFound => return None,
        Ok(_) | Err(_) => certificate_files(folder),
    };
    anchor(&mut table, folder);
    if let Some(hosts) = table.get_mut("host") {
        for (_, own) in hosts.as_inline_table_mut()?.iter_mut() {
            anchor(own.as_inline_table_mut()?, folder);
        }
    }
    Some(table)
}

/// A folder without a `hosts.toml` has Docker's layout.
fn certificate_files(folder: &Path) -> InlineTable {
    let mut names = Vec::from_iter(
        files::readable_entries(folder).filter_map(|entry| entry.file_name().into_string().ok()),
    );
    names.sort();
    let pair = |name: &String| {
        let key = format!("{}.key", name.strip_suffix(".cert")?);
        Some(Array::from_iter([
            name,
            if names.contains(&key) { &key } else { name },
        ]))
    };
    let cas = Array::from_iter(names.iter().filter(|name| name.ends_with(".crt")));
    let all = [
        ("ca", cas),
        ("client", names.iter().filter_map(pair).collect()),
    ];
    all.into_iter()
        .filter(|(_, list)| !list.is_empty())
        .collect()
}

/// Makes the paths absolute, because the copy is in another folder.
fn anchor(host: &mut InlineTable, folder: &Path) {
    fn absolute(value: &mut Value, folder: &Path) {
        if let Some(path) = value.as_str() {
            *value = folder.join(path).display().to_string().into();
        } else if let Some(list) = value.as_array_mut() {
            list.iter_mut().for_each(|entry| absolute(entry, folder));
        }
    }
    for key in ["ca", "client"] {
        if let Some(value) = host.get_mut(key) {
            absolute(value, folder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hosts_settings_stay_and_come_before_the_agent() {
        let root = tempfile::tempdir().unwrap();
        let mirrors = "server = 'https://z'\n[host.'https://z']\nca = 'z.pem' # mine\n[host.'http://a:81/v2/x'.header]\nkey = 'v'\n";
        for (file, text) in [
            ("one/r_5000_/my.crt", ""),
            ("one/r_5000_/my.cert", ""),
            ("one/broken/hosts.toml", "["),
            ("two/_default/hosts.toml", mirrors),
        ] {
            files::write_atomic(&root.path().join(file), text.as_bytes(), 0o644).unwrap();
        }
        let folders = ["one", "two"].map(|name| root.path().join(name));
        let file = |folders: &[PathBuf], registry: &str, position| {
            let text = Hosts::read(folders, registry).unwrap().with_agent(
                "agent",
                Path::new("/ca"),
                position,
            );
            text.replace(root.path().to_str().unwrap(), "")
                .parse::<DocumentMut>()
                .unwrap()
        };
        let order = |file: &DocumentMut| {
            Vec::from_iter(file["host"].as_table().unwrap().iter().map(|host| host.0)).join(" ")
        };

        let mirrored = file(&folders, "docker.io", Position::Last);
        assert_eq!(
            order(&mirrored),
            "https://z http://a:81/v2/x https://z#server agent"
        );
        assert_eq!(mirrored["server"].as_str(), Some("https://z"));
        assert_eq!(
            mirrored["host"]["https://z"]["ca"].as_str(),
            Some("/two/_default/z.pem")
        );
        assert_eq!(
            mirrored["host"]["http://a:81/v2/x"]["header"]["key"].as_str(),
            Some("v")
        );
        assert_eq!(
            order(&file(&folders, "docker.io", Position::First)),
            "agent https://z http://a:81/v2/x"
        );
        assert_eq!(
            order(&file(&[], "docker.io", Position::Last)),
            "https://registry-1.docker.io#server agent"
        );
        assert_eq!(
            order(&file(&[], "localhost:5000", Position::Last)),
            "http://localhost:5000#server agent"
        );

        let docker = file(&folders, "r:5000", Position::Last);
        assert_eq!(docker["ca"][0].as_str(), Some("/one/r_5000_/my.crt"));
        assert_eq!(
            docker["host"]["https://r:5000#server"]["client"][0][1].as_str(),
            Some("/one/r_5000_/my.cert")
        );
        assert!(Hosts::read(&folders, "broken").is_none());
    }
}

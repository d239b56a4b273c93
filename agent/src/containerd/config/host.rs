//! Looks up settings in a host's configuration, whatever its version.

use super::fallback::without_fallback;
use super::settings::{SOCKET_SETTINGS, SOCKETS};
use crate::containerd::config_versions::{CRI_V1, PLUGIN_LISTS, convert, names_below};
use crate::containerd::toml_tables::{get, merge, set, strings};
use toml_edit::{Array, Item, Table};

pub(super) const MIRRORS: [&str; 4] = ["plugins", CRI_V1, "registry", "mirrors"];
pub(super) const CONFIG_PATH: [&str; 4] = ["plugins", CRI_V1, "registry", "config_path"];

/// A configuration file of the host, with the files that it imports.
#[derive(Debug, Default)]
pub struct HostConfig {
    pub main: Table,
    pub imports: Vec<Import>,
    /// One of the files is not readable by everyone. It may hold registry credentials.
    pub private: bool,
}

#[derive(Debug)]
pub struct Import {
    pub pattern: String,
    pub files: Vec<Table>,
}

impl HostConfig {
    /// The main file with these imports merged in, in the given configuration version.
    pub(super) fn flatten<'a>(
        &'a self,
        imports: impl IntoIterator<Item = &'a Import>,
        to: i64,
    ) -> Table {
        let mut merged = Table::new();
        let imported = imports.into_iter().flat_map(|import| &import.files);
        for file in std::iter::once(&self.main).chain(imported) {
            let mut file = convert(file, to);
            // containerd concatenates these lists.
            for list in PLUGIN_LISTS {
                let all = [strings(&merged, &[list]), strings(&file, &[list])].concat();
                if !all.is_empty() {
                    set(&mut file, &[list], Array::from_iter(all));
                }
            }
            merge(&mut merged, &file);
        }
        merged.remove("imports");
        merged
    }

    /// A setting by its path in version 2, whatever version the files have.
    pub fn setting(&self, path: &[&str]) -> Option<String> {
        strings(&self.flatten(&self.imports, 2), path).pop()
    }

    /// Where containerd stores images.
    pub fn root(&self) -> String {
        let root = self.setting(&["root"]);
        root.unwrap_or_else(|| "/var/lib/containerd".to_owned())
    }

    pub fn sandbox_image(&self) -> Option<String> {
        self.setting(&["plugins", CRI_V1, "sandbox_image"])
    }

    pub fn snapshotter(&self) -> Option<String> {
        self.setting(&["plugins", CRI_V1, "containerd", "snapshotter"])
    }

    /// The folders that describe mirrors, separated by colons, without the agent's.
    pub fn config_path(&self) -> Option<String> {
        without_fallback(&self.setting(&CONFIG_PATH)?)
    }

    /// The folder of the programs that approve each pull of the transfer service.
    pub fn verifiers(&self) -> String {
        let folder = self.setting(&[
            "plugins",
            "io.containerd.image-verifier.v1.bindir",
            "bin_dir",
        ]);
        folder.unwrap_or_else(|| "/opt/containerd/image-verifier/bin".to_owned())
    }

    /// The registries that have mirrors in the file itself.
    pub fn mirrored_registries(&self) -> Vec<String> {
        names_below(&self.flatten(&self.imports, 2), &MIRRORS)
    }

    /// The socket, if it is not the one that the kubelet connects to.
    pub fn other_socket(&self) -> Option<String> {
        let mut sockets = SOCKET_SETTINGS.iter().filter_map(|path| self.setting(path));
        sockets.find(|socket| !SOCKETS.contains(&socket.as_str()))
    }

    pub fn restricts_oom_score_adj(&self) -> bool {
        let file = self.flatten(&self.imports, 2);
        get(&file, &["plugins", CRI_V1, "restrict_oom_score_adj"]).and_then(Item::as_bool)
            == Some(true)
    }
}

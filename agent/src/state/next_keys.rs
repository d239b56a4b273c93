//! The new keys of a rotation. They are stored beside the keys in use, and a server that joins copies them with those.

use crate::host::files;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use zeroize::Zeroize;

pub const FILE: &str = "quorate-next-keys.json";

#[derive(Serialize, Deserialize)]
pub struct NextKeys {
    /// The ID of the rotation.
    pub id: String,
    /// By the path that each gets below kubeadm's pki directory. Empty once the old keys are retired.
    pub files: BTreeMap<String, String>,
}

impl Drop for NextKeys {
    fn drop(&mut self) {
        self.files.values_mut().for_each(Zeroize::zeroize);
    }
}

impl NextKeys {
    pub fn load(folder: &Path) -> Result<Option<Self>, Problem> {
        // The parser's error could quote a key.
        files::read_json(&folder.join(FILE), |_| {
            Problem::new(Code::File, "cannot parse the new keys of the rotation")
                .next("copy the file from another server of the cluster")
        })
    }

    /// `None` unless the stored keys belong to this rotation.
    pub fn of(folder: &Path, id: &str) -> Result<Option<Self>, Problem> {
        Ok(Self::load(folder)?.filter(|it| it.id == id))
    }

    pub fn store(&self, folder: &Path) -> Result<(), Problem> {
        files::write_json(&folder.join(FILE), self)
    }
}

//! Backs up the coordinator's state to one file ([`file`]) and restores it ([`restore`]). An [`archive`] holds that file together with a
//! cluster's snapshot and keys, encrypted. Archives are kept in a [`storage`] away from the site, in the [`layout`] of restore points.
//! A [`site`] takes those points, a [`catalog`] lists them, and a [`source`] reads one. The data of claims is in [`packs`]: a backup
//! adds to a [`shelf`], [`scrub`] looks for damage, and [`source::volume`] reads them.
//!
//! The file contains the CA's private key. It omits artifacts, which are large and can be added again, and the serving certificate, which
//! is reissued for the new addresses.

pub mod archive;
pub mod catalog;
mod earlier;
mod file;
pub mod files;
pub mod heartbeat;
pub mod import;
pub mod inventory;
pub mod key;
pub mod layout;
pub mod off_site;
pub mod packs;
mod restore;
pub mod restore_volumes;
pub mod scrub;
pub mod secrets;
pub mod shelf;
pub mod site;
pub mod source;
pub mod storage;
pub mod survivor;
#[cfg(test)]
mod tests;
pub mod upload;

pub use file::{Backup, read, write};
pub use restore::{
    Discarded, Invalidated, RestoreOptions, RestoreReport, discard_work_in_progress, restore,
};

use crate::config::Config;
use crate::coordinators::local::{self, Local};
use quorate_access::auth::{Auth, Files};
use quorate_proto::v1::Problem;
use quorate_store::{Copy, Store};
use quorate_system::files::read_text;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::BufReader;
use std::path::Path;
use zeroize::Zeroizing;

/// The coordinator's state outside the store: its configuration and CA.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Installation {
    pub config: Config,
    pub ca_cert_pem: String,
    ca_key_pem: String,
}

impl Installation {
    pub fn of(config: &Config) -> Result<Self, Problem> {
        let files = Files::new(&config.state_dir);
        Ok(Installation {
            config: config.clone(),
            ca_cert_pem: read_text(&files.ca_cert())?,
            ca_key_pem: read_text(&files.ca_key())?,
        })
    }

    /// Takes the CA from memory, because a rotation may be replacing the files.
    pub fn of_running(config: &Config, auth: &Auth) -> Self {
        let (ca_cert_pem, key) = auth.ca_pair();
        Installation {
            config: config.clone(),
            ca_cert_pem,
            ca_key_pem: key.to_string(),
        }
    }

    pub fn ca_key_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(self.ca_key_pem.clone())
    }
}

impl fmt::Debug for Installation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Place({}, redacted)", self.config.advertise)
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.ca_key_pem);
    }
}

/// Reads the state of a stopped coordinator. Opening the store also runs crash recovery. One of several coordinators reads their etcd.
pub async fn of_files(config: &Config) -> Result<(Installation, Copy), Problem> {
    if let Some(local) = Local::load(&config.state_dir)? {
        let copy = Copy::of_etcd(&local.client(), &local::wrapping(&config.state_dir)?).await?;
        return Ok((Installation::of(config)?, copy));
    }
    let store = Store::open(&config.state_dir.join("store"))?;
    let copy = store.copy();
    store.close().await;
    Ok((Installation::of(config)?, copy))
}

/// Reads and verifies a backup file.
pub fn check(path: &Path) -> Result<Backup, Problem> {
    let opened = std::fs::File::open(path)
        .map_err(|error| quorate_system::files::problem("read", path, &error))?;
    read(BufReader::new(opened)).map_err(|problem| problem.at(path.display().to_string()))
}

/// Runs the calls of a [`storage`] away from the threads of the async runtime.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let ended = tokio::task::spawn_blocking(work).await;
    ended.map_err(Problem::internal)?
}

//! The CAs that the coordinator trusts: the one in its state directory, and during a rotation the next one, which is in the store.

use super::course::{Course, Direction};
use super::{Files, problem};
use quorate_pki::Ca;
use quorate_proto::v1::Problem;
use quorate_store::{Key, Store};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

/// The CA of the last rotation that was not rolled back.
#[derive(Serialize, Deserialize)]
pub(super) struct NextCa {
    cert_pem: String,
    key_pem: String,
    /// `None` once it is completed. The record stays, so the state directory can be put right after a crash at any point.
    direction: Option<Direction>,
}

impl NextCa {
    pub fn key() -> Key {
        Key::meta("next-ca")
    }

    pub fn new(ca: &Ca, direction: Option<Direction>) -> Self {
        NextCa {
            cert_pem: ca.cert_pem().to_owned(),
            key_pem: ca.key_pem().to_string(),
            direction,
        }
    }
}

impl Drop for NextCa {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.key_pem);
    }
}

pub(super) struct Authority {
    /// Signs the serving certificate and the seals.
    pub ca: Ca,
    pub next: Option<(Ca, Direction)>,
    /// Cancelled when this is no longer the current state.
    pub replaced: CancellationToken,
}

/// Writes the CA of a completed rotation to a standby's state directory, unless it is there.
pub fn install_rotated_ca(files: &Files, store: &quorate_store::Copy) -> Result<(), Problem> {
    Authority::of(files, store.read(&NextCa::key())?).map(drop)
}

impl Authority {
    /// Also writes the CA of a completed rotation to the state directory, unless it is there.
    pub fn load(files: &Files, store: &Store) -> Result<Self, Problem> {
        Authority::of(files, store.read(&NextCa::key())?)
    }

    fn of(files: &Files, record: Option<NextCa>) -> Result<Self, Problem> {
        let mut ca = files.load_ca();
        let mut next = None;
        let is_installed = |it: &NextCa| ca.as_ref().is_ok_and(|ca| **ca.key_pem() == it.key_pem);
        if let Some(record) = record.filter(|it| !is_installed(it)) {
            let stored = Ca::load(&record.cert_pem, &record.key_pem).map_err(problem)?;
            match record.direction {
                Some(direction) => next = Some((stored, direction)),
                None => ca = (files.write_ca(&record.cert_pem, &record.key_pem)).map(|()| stored),
            }
        }
        Ok(Authority {
            ca: ca?,
            next,
            replaced: CancellationToken::new(),
        })
    }

    pub fn course(&self) -> Option<Course<'_>> {
        self.next.as_ref().map(|(ca, direction)| Course {
            next: &ca.info().subject,
            direction: *direction,
        })
    }

    /// The next CA, while it signs the clients' certificates.
    pub fn next_signer(&self) -> Option<&Ca> {
        let forward = self.next.as_ref().filter(|it| it.1 == Direction::Forward);
        forward.map(|it| &it.0)
    }

    /// The CAs whose certificates are accepted.
    pub fn accepted(&self) -> impl Iterator<Item = &Ca> {
        std::iter::once(&self.ca).chain(self.next.as_ref().map(|it| &it.0))
    }

    /// The CAs that a client gets with a certificate.
    pub fn bundle(&self) -> String {
        let all = std::iter::once(&self.ca).chain(self.next_signer());
        all.map(Ca::cert_pem).collect()
    }
}

//! Opens the store in the coordinators' etcd, and moves a running store there and back.
//!
//! A move holds up commits but no reads. Its `switch` is the one durable act that decides where the next start finds the records, so a
//! crash leaves one complete store. `wrapping` encrypts the key of the values in etcd.

use super::durable::Durable;
use super::record::Records;
use super::recovery::{self, Paths};
use super::replicated::Replicated;
use super::writer::Backend;
use super::{Store, StoreError};
use crate::etcd::Leadership;
use quorate_pki::Cipher;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use std::path::Path;
use std::sync::Arc;
use tokio::runtime::Handle;

impl Store {
    /// It takes writes for as long as this coordinator leads.
    pub async fn replicated(
        leadership: Arc<Leadership>,
        wrapping: &Cipher,
    ) -> Result<Self, StoreError> {
        let (backend, records) = Replicated::open(leadership, wrapping).await?;
        Ok(Store::start(backend, records, Vec::new()))
    }

    /// Blocks. The store in `folder` is deleted afterward.
    pub fn move_to_etcd(
        &self,
        folder: &Path,
        leadership: Arc<Leadership>,
        wrapping: &Cipher,
        switch: impl FnOnce() -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        self.exchange(|records| {
            let backend =
                Handle::current().block_on(Replicated::create(leadership, wrapping, &records))?;
            switch().map(|()| backend)
        })?;
        recovery::remove_folder(folder)
            .unwrap_or_else(|error| tracing::warn!(%error, "cannot delete the earlier store"));
        Ok(())
    }

    /// Blocks.
    pub fn move_to_disk(
        &self,
        folder: &Path,
        switch: impl FnOnce() -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        self.exchange(|records| {
            let paths = Paths::new(folder);
            recovery::remove_folder(folder)?;
            recovery::create(&paths, records)?;
            let (backend, created, _) = Durable::new(paths.clone(), recovery::open(&paths)?);
            self.shared
                .change(|records| records.revision = created.revision);
            switch().map(|()| backend)
        })
    }

    /// Blocks. Afterwards exactly `wrapping`, which opens the store now, and `next` do. Without `next`, the values get a new key.
    pub fn rewrap(
        &self,
        leadership: Arc<Leadership>,
        wrapping: &Cipher,
        next: Option<&Cipher>,
    ) -> Result<(), Problem> {
        let ended = leadership.ended.clone();
        let rewrap = async {
            let (mut backend, _) = Replicated::open(leadership, wrapping).await?;
            match next {
                Some(next) => backend.share_key(wrapping, next).await?,
                None => backend.replace_key(wrapping).await?,
            }
            Ok::<_, Problem>(backend)
        };
        // Only a new leader can find out what a failed write has left.
        self.exchange(|_| {
            Handle::current()
                .block_on(rewrap)
                .inspect_err(|_| ended.cancel())
        })
    }

    fn exchange<B: Backend>(
        &self,
        make: impl FnOnce(Records) -> Result<B, Problem>,
    ) -> Result<(), Problem> {
        let mut slot = lock(&self.backend);
        if self.queue.is_closed() {
            return Err(StoreError::Closed.into());
        }
        let next = make(self.shared.records(Records::clone))?;
        std::mem::replace(&mut *slot, Box::new(next)).close();
        Ok(())
    }
}

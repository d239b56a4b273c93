//! The version of the stored state, and the migrations that bring the records of earlier releases to it.
//!
//! ```text
//! a leader starts ──> migrate: one transaction ──> it leads ──> every standby knows the version ──> record_version
//! ```
//!
//! During an upgrade, a coordinator of the previous release may still lead again. The version is therefore raised only at the end, and
//! until then each new leader repeats the migration. "Write a migration" in docs/contributing.md has the rules that follow from this.

#[cfg(test)]
mod tests;
mod to_1;

use quorate_proto::v1::{Code, Problem};
use quorate_store::{Copy, Key, Revision, Store, StoreError};
use serde::{Deserialize, Serialize};

type Migration = fn(&mut Copy) -> Result<(), StoreError>;

/// The first one leads from version 0 to version 1.
const MIGRATIONS: &[Migration] = &[to_1::migrate];

/// The version of the records that this release reads and writes.
pub const VERSION: u32 = MIGRATIONS.len() as u32;

/// Every release has to read this record, so its form never changes. Up to 0.5.0 there was none, which is version 0.
#[derive(Default, Serialize, Deserialize)]
struct Version {
    number: u32,
    /// The release of quorate that has raised the number.
    release: String,
}

fn key() -> Key {
    Key::meta("version")
}

/// Fails if a later release has migrated the records.
pub fn ensure_known(records: &Copy) -> Result<(), Problem> {
    let Version { number, release } = records.read(&key())?.unwrap_or_default();
    if number <= VERSION {
        return Ok(());
    }
    let what =
        format!("the coordinator's state is from quorate {release}, which is newer than this one");
    Err(Problem::new(Code::StoreTooNew, what)
        .because(format!("the state has version {number}, and this release knows none above {VERSION}"))
        .next(format!(
            "install quorate-coordinator {release} or later on this machine\n\
             to go back instead, restore a backup from before the upgrade: quorate coordinator restore --force FILE"
        )))
}

/// The records in today's form.
pub fn migrated(records: &Copy) -> Result<Copy, Problem> {
    ensure_known(records)?;
    let stored: Version = records.read(&key())?.unwrap_or_default();
    let done = match is_void(|key| records.revision_of(key)) {
        true => 0,
        false => stored.number,
    };
    let mut records = records.clone();
    for migration in MIGRATIONS.iter().skip(done as usize) {
        migration(&mut records)?;
    }
    Ok(records)
}

/// Migrates the store in one transaction, so that a crash leaves all of it or nothing. Call this before anything else reads a record.
pub async fn migrate(store: &Store) -> Result<(), Problem> {
    let before = store.copy();
    if let Some(changes) = migrated(&before)?.changes_since(&before) {
        store.commit(changes).await?;
        tracing::info!(version = VERSION, "migrated the stored state");
    }
    Ok(())
}

/// Stores the highest version that every coordinator knows. A leader calls this once it has migrated the store and begun its epoch.
pub async fn record_version(
    store: &Store,
    of_standbys: impl IntoIterator<Item = u32>,
) -> Result<(), StoreError> {
    let stored: Version = store.read(&key())?.unwrap_or_default();
    let number = of_standbys.into_iter().fold(VERSION, u32::min);
    if number > stored.number {
        let release = env!("CARGO_PKG_VERSION").to_owned();
        store.put(key(), &Version { number, release }).await
    } else if stored.number > 0 && is_void(|key| store.revision_of(key)) {
        store.put(key(), &stored).await
    } else {
        Ok(())
    }
}

/// Whether a leader has started, or a backup was restored, since the version was written. That may have been the work of a release up to
/// 0.5.0, which ignores the version and drops the fields that it does not know.
fn is_void(revision_of: impl Fn(&Key) -> Option<Revision>) -> bool {
    let written = revision_of(&key());
    [Key::epoch(), Key::restored()]
        .iter()
        .any(|other| revision_of(other) > written)
}

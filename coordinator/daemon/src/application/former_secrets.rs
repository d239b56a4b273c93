//! Remembers the secrets that changes have brought or replaced, because logs and events quote them long after the settings have lost them.

use super::Application;
use super::record::State;
use quorate_installer::deployment::Deployment;
use quorate_proto::mask::{DISTINCT_BYTES, Found, find_in_values};
use quorate_proto::v1::Problem;
use quorate_store::{Key, Transaction};
use std::collections::BTreeSet;

/// These limits bound the record, and the time that masking takes. The oldest secrets go first.
const MAX_SECRETS: usize = 500;
const MAX_BYTES: usize = 128 * 1024;

/// Like the draft, the record is deleted with the cluster. No request returns it.
fn key() -> Key {
    Key::meta("application-former-secrets")
}

impl Application {
    /// The newest come first.
    pub(super) fn former_secrets(&self) -> Result<Vec<Found>, Problem> {
        Ok(self.store.read(&key())?.unwrap_or_default())
    }

    /// Adds the secrets in which the change that is about to begin differs from what runs. Its outcome decides which of them go.
    pub(super) fn record_secrets(
        &self,
        state: &State,
        with: Transaction,
    ) -> Result<Transaction, Problem> {
        let new = secrets_in(&state.target()?);
        let mut changed = BTreeSet::new();
        for deployment in [&state.applied, &state.installed] {
            let old = deployment.as_ref().map(secrets_in).unwrap_or_default();
            changed.extend(new.symmetric_difference(&old).cloned());
        }
        Ok(with.put(key(), &bounded(changed, self.former_secrets()?)))
    }
}

/// A short secret is left out, because it would garble every later text.
fn secrets_in(deployment: &Deployment) -> BTreeSet<Found> {
    let declared = deployment.secrets().into_iter().map(Found::Secret);
    let settings = deployment.settings.values();
    let all = declared.chain(settings.flat_map(|it| find_in_values(&it.values)));
    all.filter(|it| it.text().len() >= DISTINCT_BYTES).collect()
}

fn bounded(new: BTreeSet<Found>, mut earlier: Vec<Found>) -> Vec<Found> {
    earlier.retain(|it| !new.contains(it));
    let mut all = Vec::from_iter(new);
    // A password is short, so the lines of a long file must not displace it.
    all.sort_by_key(|it| it.text().len());
    all.extend(earlier);
    let mut room = MAX_BYTES;
    all.retain(|it| {
        let left = room.checked_sub(it.text().len());
        room = left.unwrap_or(room);
        left.is_some()
    });
    all.truncate(MAX_SECRETS);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_secrets_and_those_that_do_not_fit_are_forgotten() {
        let earlier = (0..MAX_SECRETS).map(|at| Found::Suspect(format!("old{at}")));
        let new = ["a".repeat(MAX_BYTES), "sesame".into(), "old7".into()];
        let kept = bounded(new.map(Found::Suspect).into(), earlier.collect());
        let texts = Vec::from_iter(kept.iter().map(Found::text));
        assert_eq!(texts[..3], ["old7", "sesame", "old0"]);
        assert_eq!((texts.len(), texts.last()), (MAX_SECRETS, Some(&"old498")));
    }
}

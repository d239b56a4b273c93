//! The local copy of the data before an update, and the offer to return to it after a failed one.

use super::record::State;
use super::{Application, refused, remedy};
use quorate_engine::api::volumes::CopyRequest;
use quorate_planner::application::ChangeStep;
use quorate_proto::v1::{
    Code, DeployApplicationResponse, KeptData, LocalCopy, Problem, VolumeLine,
};
use quorate_proto::volumes::DirectoryPath;
use quorate_state::store_error;
use quorate_store::{Key, Transaction};
use quorate_text::names::named;
use quorate_text::units::rfc3339;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The attempts to update one version. They outlast the change, which the next file or attempt replaces.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Attempts {
    /// The version whose data was copied.
    version: String,
    /// The ID of the copy before each attempt that has changed the charts, from the first. That copy may never have been made.
    copies: Vec<String>,
}

pub(super) fn attempts_key() -> Key {
    Key::meta("application-attempts")
}

impl Attempts {
    /// A return to one of the copies undoes all attempts.
    fn are_undone(&self, volumes: &[VolumeLine]) -> bool {
        let mut in_use = volumes
            .iter()
            .filter_map(|line| DirectoryPath::parse(&line.path)?.id);
        in_use.any(|id| self.copies.iter().any(|copy| copy == id))
    }

    /// The oldest copy that exists, because each later one may have the damage of a failed migration.
    fn offer(&self, volumes: &[VolumeLine]) -> Option<KeptData> {
        if self.are_undone(volumes) {
            return None;
        }
        let find = |id: &String| volumes.iter().find_map(|line| copy_of(line, id));
        let mut existing = self.copies.iter().filter_map(find);
        let copy = existing.next()?;
        let is_first = self.copies.first() == Some(&copy.id);
        let late = "there is no copy from before the first attempt, so this one may have the damage of that attempt";
        let newer = existing.map(|newer| {
            let id = &newer.id;
            let time = rfc3339(newer.taken_unix_ms);
            format!("a newer copy of {time} may have the damage of an earlier attempt; to return to it instead: quorate application revert-data --copy {id}")
        });
        let late = (!is_first).then(|| late.to_owned());
        let copied = volumes
            .iter()
            .filter(|line| copy_of(line, &copy.id).is_some());
        Some(KeptData {
            claims: copied.map(|line| line.claim.clone()).collect(),
            notes: late.into_iter().chain(newer).collect(),
            copy: Some(LocalCopy {
                used_bytes: None,
                ..copy.clone()
            }),
        })
    }
}

/// What a person can do instead of correcting the cause, if an update lacks the way back that this step provides.
pub(super) fn how_to_accept(step: ChangeStep) -> Option<String> {
    let advice = match step {
        ChangeStep::BackUp => remedy::ACCEPT_NO_BACKUP,
        ChangeStep::KeepData => remedy::ACCEPT_NO_COPY,
        ChangeStep::Install
        | ChangeStep::AddArtifacts
        | ChangeStep::UpgradeQuorate
        | ChangeStep::UpdateCluster
        | ChangeStep::ImportImages
        | ChangeStep::UpdateApplication
        | ChangeStep::JoinControlPlanes
        | ChangeStep::AddStandbys
        | ChangeStep::AddVirtualIp
        | ChangeStep::MoveEndpoint
        | ChangeStep::RestoreImages
        | ChangeStep::RollBack => return None,
    };
    Some(advice.to_owned())
}

fn copy_of<'a>(line: &'a VolumeLine, id: &str) -> Option<&'a LocalCopy> {
    line.copies.iter().find(|copy| copy.id == id)
}

impl Application {
    /// One sentence for each claim that would get no copy now, by the claim's name.
    fn uncopied(&self, state: &State) -> BTreeMap<String, String> {
        let plan = |cluster| {
            self.engine
                .plan_volume_copy(cluster, &state.namespaces())
                .ok()
        };
        let plan = state.cluster.as_deref().and_then(plan);
        plan.map(|plan| plan.warnings).unwrap_or_default()
    }

    /// Tells the review of the copy, and refuses an update that would leave a claim without one unless that is accepted.
    pub(super) fn review_copy(&self, state: &State, plan: &mut DeployApplicationResponse) {
        let line = "A local copy of the data is kept just before the application changes.";
        plan.changes.push(line.to_owned());
        plan.copies_data = true;
        let sentences: Vec<String>;
        (plan.uncopied_claims, sentences) = self.uncopied(state).into_iter().unzip();
        if state.change.progress.accepted.no_copy {
            plan.warnings.extend(sentences);
        } else if !sentences.is_empty() {
            let what = "a failed migration could not be undone";
            let next = how_to_accept(ChangeStep::KeepData).unwrap_or_default();
            let refusal = refused(what, next).because(sentences.join("; "));
            plan.refusals.push(refusal);
        }
    }

    /// Returns the ID of the operation, which is empty if no claim gets a copy.
    pub(super) async fn start_copy(&self, state: &State) -> Result<String, Problem> {
        let change = &state.change;
        let request = CopyRequest {
            cluster: change.cluster.clone(),
            namespaces: state.namespaces(),
            id: change.copy_id.clone(),
        };
        let begun = self.engine.copy_volumes(&change.ordered_by, request).await;
        Ok(begun?.operation)
    }

    /// Fails unless every claim has the change's copy. An operation that is done may have left some out. `failure` is the operation's.
    pub(super) async fn check_copy(
        &self,
        state: &State,
        failure: Option<Problem>,
    ) -> Result<(), Problem> {
        let change = &state.change;
        let namespaces = state.namespaces();
        let lacking = self
            .engine
            .claims_without_copy(&change.cluster, &namespaces, &change.copy_id)
            .await?;
        let claims = Vec::from_iter(lacking.keys());
        let verb = match claims.len() {
            0 => return Ok(()),
            1 => "has",
            _ => "have",
        };
        let what = format!("{} {verb} no local copy", named(&claims));
        let foreseen = lacking.into_values().flatten();
        let causes = Vec::from_iter(foreseen.chain(failure.map(|problem| problem.reason())));
        Err(refused(what, "correct the cause, and try again").because(causes.join("; ")))
    }

    /// Records that the new charts may touch the data from now on.
    pub(super) fn record_attempt(&self, state: &State) -> Result<Transaction, Problem> {
        let Some(installed) = &state.installed else {
            return Ok(Transaction::new());
        };
        let mut attempts: Attempts = self.store.read(&attempts_key())?.unwrap_or_default();
        let version = &installed.release.version;
        if attempts.version != *version || attempts.are_undone(&self.volumes(state)) {
            attempts.version.clone_from(version);
            attempts.copies.clear();
        }
        attempts.copies.push(state.change.copy_id.clone());
        attempts.copies.dedup();
        Ok(Transaction::new().put(attempts_key(), &attempts))
    }

    /// Only a volume's path shows the return to a copy, and a later move or restore replaces that path.
    pub(super) async fn forget_undone_attempts(&self) -> Result<(), Problem> {
        let attempts: Option<Attempts> = self.store.read(&attempts_key())?;
        if attempts.is_some_and(|attempts| attempts.are_undone(&self.engine.volume_lines())) {
            let deletion = Transaction::new().delete(attempts_key());
            self.store.commit(deletion).await.map_err(store_error)?;
        }
        Ok(())
    }

    /// The charts that are applied decide, because the old version may be unable to get ready on migrated data.
    pub(super) fn kept_data(&self, state: &State) -> Result<Option<KeptData>, Problem> {
        let attempts: Attempts = self.store.read(&attempts_key())?.unwrap_or_default();
        let mut applied = state.applied.iter();
        let fits = applied.any(|applied| applied.release.version == attempts.version);
        let mut failure = state.change.failure.iter();
        let may_migrate = failure.any(|failure| failure.code == Code::JobRunning);
        if !fits || may_migrate || state.change.progress.step().is_some() {
            return Ok(None);
        }
        Ok(attempts.offer(&self.volumes(state)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "01JB0000000000000000000001";
    const SECOND: &str = "01JB0000000000000000000002";
    const PATH: &str = "/data/01JB0000000000000000000000/0b1f6a52-3c1d-4c56-9d0e-5a7a1f7e9c11";

    fn offer(path: &str, existing: &[&str]) -> Option<(String, String)> {
        let copy = |id: &&str| LocalCopy {
            id: (*id).to_owned(),
            ..LocalCopy::default()
        };
        let line = VolumeLine {
            path: path.to_owned(),
            copies: existing.iter().map(copy).collect(),
            ..VolumeLine::default()
        };
        let attempts = Attempts {
            version: "1.0.0".to_owned(),
            copies: vec![FIRST.to_owned(), SECOND.to_owned()],
        };
        let kept = attempts.offer(&[line])?;
        Some((kept.copy?.id, kept.notes.concat()))
    }

    #[test]
    fn the_copy_before_the_first_attempt_is_offered_and_the_newer_is_named() {
        let (id, notes) = offer(PATH, &[SECOND, FIRST]).unwrap();
        assert_eq!(id, FIRST);
        assert!(notes.ends_with(SECOND), "{notes}");
    }

    #[test]
    fn a_later_copy_comes_with_a_warning_and_not_after_a_return() {
        let (id, notes) = offer(PATH, &[SECOND]).unwrap();
        assert_eq!(id, SECOND);
        assert!(notes.contains("may have the damage"), "{notes}");
        assert_eq!(offer(&format!("{PATH}.{FIRST}"), &[SECOND]), None);
        assert_eq!(offer(PATH, &[]), None);
    }
}

//! The application's last changes. They outlast the draft, and only forgetting the cluster deletes them.

use super::change::Goal;
use super::failures::{self, is_admin};
use super::record::{State, ready_key};
use super::{Application, describe};
use quorate_installer::deployment::{Deployment, is_within};
use quorate_planner::application::{ChangeStep, Outcome};
use quorate_proto::mask::{GAP, Secrets};
use quorate_proto::v1::{
    ApplicationChange, ApplicationChangeKind as Kind, ApplicationChangeOutcome as Ending,
    ApplicationForm, Problem,
};
use quorate_spec::address::host_port;
use quorate_store::{Key, Transaction};
use serde_json::json;

/// A few years of monthly updates.
const MAX_CHANGES: usize = 50;
/// The history is one record, and a part of each status.
const MAX_BYTES: usize = 192 * 1024;
/// These limits keep one change from displacing all others.
const MAX_SETTINGS: usize = 30;
const MAX_TEXT_CHARS: usize = 200;
const MAX_CAUSE_CHARS: usize = 4000;

fn key() -> Key {
    Key::meta("application-history")
}

impl Application {
    /// The newest change comes first.
    fn changes(&self) -> Result<Vec<ApplicationChange>, Problem> {
        Ok(self.store.read(&key())?.unwrap_or_default())
    }

    /// Adds the change that is about to begin.
    pub(super) fn record_start(
        &self,
        state: &State,
        with: Transaction,
    ) -> Result<Transaction, Problem> {
        let mut all = self.changes()?;
        all.insert(0, self.entry(state, state.installed.as_ref())?);
        Ok(with.put(key(), &bounded(all)))
    }

    /// Notes how the change has ended.
    pub(super) fn record_end(
        &self,
        state: &State,
        with: Transaction,
    ) -> Result<Transaction, Problem> {
        let mut all = self.changes()?;
        let is_running = |entry: &ApplicationChange| entry.outcome.parse() == Ok(Ending::Running);
        // An update that upgrades quorate may have been begun by a release without a history.
        if !all.first().is_some_and(is_running) {
            let before: Option<Deployment> = self.store.read(&ready_key())?;
            all.insert(0, self.entry(state, before.as_ref())?);
        }
        let mut steps = state.change.progress.ended.iter();
        let is_put_back = steps
            .any(|ended| ended.step == ChangeStep::RollBack && ended.outcome == Outcome::Succeeded);
        let outcome = match (&state.change.failure, is_put_back) {
            (None, _) => Ending::Succeeded,
            (Some(_), true) => Ending::RolledBack,
            (Some(_), false) => Ending::Failed,
        };
        // The draft's secrets are not known once it is discarded, so the cause is masked now.
        let mut secrets = failures::secrets_of(state);
        failures::add_undeclared(state, None, &mut secrets);
        let stored = |problem: Problem| {
            let mut problem = failures::masked(problem, &secrets);
            problem.cause = shortened(&problem.cause, MAX_CAUSE_CHARS);
            problem
        };
        if let Some(entry) = all.first_mut() {
            entry.finished_unix_ms = self.now_unix_ms();
            entry.outcome = outcome.to_string();
            entry.failure = state.change.failure.clone().map(stored);
        }
        Ok(with.put(key(), &bounded(all)))
    }

    fn entry(&self, state: &State, old: Option<&Deployment>) -> Result<ApplicationChange, Problem> {
        let (change, new) = (&state.change, state.target()?);
        let from_version = old.map(|old| old.release.version.clone());
        let kind = match (&change.goal, &from_version) {
            (Goal::HighAvailability(_), _) => Kind::HighAvailability,
            (Goal::DeployDraft, None) => Kind::Install,
            (Goal::DeployDraft, Some(from)) if *from == new.release.version => Kind::Settings,
            (Goal::DeployDraft, Some(_)) => Kind::Update,
        };
        let blank = new.unanswered();
        let old = old.unwrap_or(&blank);
        let mut settings = describe::settings(old, &new);
        let omitted = settings.len().saturating_sub(MAX_SETTINGS);
        settings.truncate(MAX_SETTINGS);
        let mut secrets = failures::secrets_of(state);
        failures::add_undeclared(state, Some(old), &mut secrets);
        for setting in &mut settings {
            setting.path = shortened(&setting.path, MAX_TEXT_CHARS);
            for value in [&mut setting.old_value, &mut setting.new_value] {
                *value = shortened(&secrets.mask(value), MAX_TEXT_CHARS);
            }
        }
        let mut notes = describe::besides_settings(old, &new);
        let applied = state.applied.iter().map(|it| &it.release.version);
        let abandoned = applied.filter(|it| kind == Kind::Settings && **it != new.release.version);
        notes.extend(abandoned.map(|version| format!("It goes back from version {version}.")));
        let endpoint = change.balancer().map(|it| host_port(it.endpoint()));
        notes.extend(endpoint.map(|address| format!("The endpoint moves to {address}.")));
        let first = change.progress.ended.iter();
        let first = first.filter_map(|step| step.operation.as_deref()).next();
        let started = self.operation(first)?.map(|it| it.info().started_unix_ms);
        Ok(ApplicationChange {
            started_unix_ms: started.unwrap_or_else(|| self.now_unix_ms()),
            ordered_by: change.ordered_by.clone(),
            kind: kind.to_string(),
            from_version: from_version.unwrap_or_default(),
            to_version: new.release.version.clone(),
            settings,
            omitted_settings: u32::try_from(omitted).unwrap_or(u32::MAX),
            notes,
            outcome: Ending::Running.to_string(),
            ..ApplicationChange::default()
        })
    }

    fn now_unix_ms(&self) -> i64 {
        quorate_text::units::ms(self.engine.shared.now().unix())
    }

    /// The history as `who` may see it. A later version may have declared a setting secret, so today's `forms` count too.
    pub(super) fn history(
        &self,
        who: &str,
        drafted: &Deployment,
        forms: &[ApplicationForm],
    ) -> Result<Vec<ApplicationChange>, Problem> {
        let mut secrets = Secrets::default();
        for form in forms {
            secrets.declare_all(drafted.texts_at(&form.chart, &form.secrets));
        }
        let mut all = self.changes()?;
        for change in &mut all {
            let failure = change.failure.take();
            change.failure = failure.map(|problem| failures::shown_to(who, problem, &secrets));
            if !is_admin(who) {
                (change.settings, change.omitted_settings) = (Vec::new(), 0);
            }
            for setting in &mut change.settings {
                let own = forms.iter().filter(|form| form.chart == setting.chart);
                let mut paths = own.flat_map(|form| &form.secrets);
                setting.secret |= paths.any(|secret| is_within(&setting.path, secret));
                for value in [&mut setting.old_value, &mut setting.new_value] {
                    *value = match setting.secret {
                        true => String::new(),
                        false => secrets.mask(value),
                    };
                }
            }
        }
        Ok(all)
    }
}

/// Drops the oldest changes. The newest always stays.
fn bounded(mut all: Vec<ApplicationChange>) -> Vec<ApplicationChange> {
    let mut bytes = 0;
    let fitting = all.iter().take(MAX_CHANGES).take_while(|change| {
        bytes += json!(change).to_string().len();
        bytes <= MAX_BYTES
    });
    let count = fitting.count().max(1);
    all.truncate(count);
    all
}

/// Keeps the start and the end, because a log ends with its error.
fn shortened(text: &str, max_chars: usize) -> String {
    let count = text.chars().count();
    if count <= max_chars {
        return text.to_owned();
    }
    let start = String::from_iter(text.chars().take(max_chars / 2));
    let end = String::from_iter(text.chars().skip(count - max_chars / 2));
    format!("{start}{GAP}{end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_changes_go_when_there_are_too_many_or_they_are_too_large() {
        let kept = |count: i64, note_bytes: usize| {
            let change = |started_unix_ms| ApplicationChange {
                started_unix_ms,
                notes: vec!["a".repeat(note_bytes)],
                ..ApplicationChange::default()
            };
            let all = bounded((0..count).rev().map(change).collect());
            (all.len(), all[0].started_unix_ms)
        };
        assert_eq!(kept(60, 1), (MAX_CHANGES, 59));
        assert_eq!(kept(9, MAX_BYTES / 3), (2, 8));
        assert_eq!(kept(2, MAX_BYTES), (1, 1));
        assert_eq!(shortened("äbcdeö", 4), format!("äb{GAP}eö"));
    }
}

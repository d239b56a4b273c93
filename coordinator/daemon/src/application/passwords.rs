//! Generates the passwords that the vendor asks for, once, and shows them to an admin.

use super::Application;
use super::record::{State, draft_key};
use quorate_installer::deployment::{Deployment, Password, Passwords, new_password};
use quorate_proto::v1::{
    Problem, ShowApplicationPasswordsRequest, ShowApplicationPasswordsResponse,
};
use quorate_state::store_error;
use quorate_store::{Key, Transaction};

/// Every password that a change has begun with. A chart's data may have it, even if the change has failed and its draft is discarded.
fn key() -> Key {
    Key::meta("application-passwords")
}

impl Application {
    /// Gives the draft the passwords that it lacks, and names the generated ones. A chart that is installed keeps what it runs with, because
    /// its data may depend on that.
    pub(super) fn generate_passwords(&self, state: &mut State) -> Result<Vec<String>, Problem> {
        let earlier: Passwords = self.store.read(&key())?.unwrap_or_default();
        let before = state.drafted()?;
        let mut drafted = before.clone();
        let mut names = Vec::new();
        for (chart, path, field) in before.lacking_passwords() {
            let uses_it = |it: &Deployment| it.has_user_of(chart, &field);
            let earlier = earlier.get(&chart.name);
            let password = match earlier.and_then(|all| all.get(&path.dotted())) {
                _ if state.installed.iter().any(uses_it) => continue,
                Some(earlier) => earlier.clone(),
                None if state.applied.iter().any(uses_it) => continue,
                None => Password::Generated(new_password()?),
            };
            drafted.set_password(chart, &path, &password)?;
            let settings = drafted.settings.get(&chart.name).cloned();
            let settings = settings.map(|it| (chart.name.clone(), it));
            state.draft.settings.extend(settings);
            names.extend(
                drafted
                    .setting(&chart.name, &path)
                    .filter(|_| matches!(password, Password::Generated(_)))
                    .map(|_| path.to_string()),
            );
        }
        Ok(names)
    }

    /// Stores the draft, and apart from it its passwords.
    pub(super) fn record_draft(
        &self,
        state: &State,
        with: Transaction,
    ) -> Result<Transaction, Problem> {
        let mut all: Passwords = self.store.read(&key())?.unwrap_or_default();
        state.drafted()?.remember_passwords(&mut all);
        Ok(with.put(key(), &all).put(draft_key(), &state.draft))
    }

    pub async fn passwords(
        &self,
        who: &str,
        _: ShowApplicationPasswordsRequest,
    ) -> Result<ShowApplicationPasswordsResponse, Problem> {
        let applied = self.load()?.applied.unwrap_or_default();
        let passwords = applied.generated_passwords();
        let paths = Vec::from_iter(passwords.iter().map(|it| it.path.as_str()));
        let audited = Transaction::new().audit(who, "show-application-passwords", paths.join(" "));
        self.store.commit(audited).await.map_err(store_error)?;
        Ok(ShowApplicationPasswordsResponse { passwords })
    }
}

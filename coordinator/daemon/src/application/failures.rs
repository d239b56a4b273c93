//! What each role sees of the application's failures. Their causes quote its log, so only an admin gets them, and without the secrets.

use super::Application;
use super::record::State;
use quorate_installer::deployment::Deployment;
use quorate_proto::action::APPLY_MANIFESTS;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{Problem, ShowOperationResponse};
use quorate_state::disclosure::{advise_customer, has_application, withheld};

impl Application {
    /// The secret settings of the draft, of what is applied, and of what a failed change goes back to.
    pub fn secrets(&self) -> Result<Secrets, Problem> {
        Ok(secrets_of(&self.load()?))
    }

    /// Adds what may be secret in the other settings of those deployments, and the secrets of earlier ones.
    pub fn add_undeclared(&self, secrets: &mut Secrets) -> Result<(), Problem> {
        add_undeclared(&self.load()?, None, secrets);
        for former in self.former_secrets()? {
            secrets.add(&former);
        }
        Ok(())
    }

    /// An operation of any cluster, with its steps.
    pub fn show_operation(&self, who: &str, id: &str) -> Result<ShowOperationResponse, Problem> {
        let mut shown = self.engine.show_operation(id)?;
        let operation = shown.operation.as_ref();
        if !operation.is_some_and(|operation| has_application(&self.store, &operation.cluster)) {
            return Ok(shown);
        }
        let secrets = self.secrets()?;
        for step in &mut shown.steps {
            if step.action == APPLY_MANIFESTS {
                let problem = step.problem.take();
                step.problem = problem.map(|problem| shown_to(who, problem, &secrets));
                step.problem.iter_mut().for_each(advise_customer);
            }
        }
        Ok(shown)
    }
}

pub fn secrets_of(state: &State) -> Secrets {
    let drafted = state.drafted().ok();
    let all = drafted.iter().chain(&state.applied).chain(&state.installed);
    let mut secrets = Secrets::default();
    secrets.declare_all(all.flat_map(Deployment::secrets));
    secrets
}

/// Adds what may be secret in the settings of the state's deployments and of `other`. They are searched whole, because a value may
/// give itself away only by its neighbor.
pub fn add_undeclared(state: &State, other: Option<&Deployment>, secrets: &mut Secrets) {
    let drafted = state.drafted().ok();
    let all = drafted.iter().chain(&state.applied).chain(&state.installed);
    for settings in all.chain(other).flat_map(|it| it.settings.values()) {
        secrets.add_values(&settings.values, |_| false);
    }
}

/// Why the last change has failed.
pub fn of_last_change(state: &State, who: &str) -> Option<Problem> {
    let problem = state.change.failure.clone()?;
    Some(shown_to(who, problem, &secrets_of(state)))
}

/// The problem as `who` may see it. It is masked again, because an earlier release may have stored it, and because a rollback's
/// order lacks the failed change's secrets.
pub fn shown_to(who: &str, problem: Problem, secrets: &Secrets) -> Problem {
    let problem = masked(problem, secrets);
    match is_admin(who) {
        true => problem,
        false => withheld(problem),
    }
}

pub fn masked(mut problem: Problem, secrets: &Secrets) -> Problem {
    secrets.mask_problem(&mut problem);
    problem.cause = secrets.mask_output(&problem.cause);
    problem
}

pub fn is_admin(who: &str) -> bool {
    who.starts_with("admin/")
}

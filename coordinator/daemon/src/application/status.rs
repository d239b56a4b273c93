//! Describes the application.

use super::change::Change;
use super::failures::{self, is_admin};
use super::fresh_start;
use super::record::State;
use super::{Application, activity, describe, https};
use quorate_engine::api::entrances;
use quorate_installer::deployment::Deployment;
use quorate_planner::application::{ChangeStep, Outcome, State as ChangeState};
use quorate_proto::coordinators::NODE_SUFFIX;
use quorate_proto::sync::lock;
use quorate_proto::v1::*;
use quorate_setup::coordinators::local::PACKAGE_VERSION;
use quorate_state::disclosure::advise_customer;
use quorate_state::records::OperationRecord;
use quorate_state::{ClusterRecord, desired, services};

impl Application {
    pub fn show(&self, who: &str) -> Result<ApplicationStatus, Problem> {
        let mut state = self.load()?;
        let Ok(whole_draft) = state.drafted() else {
            return Ok(ApplicationStatus::default());
        };
        let has_draft = state.installed.as_ref() != Some(&whole_draft);
        let draft_failed = has_draft && state.draft.has_failed;
        let failure = failures::of_last_change(&state, who);
        // The forms show what further answers start from.
        fresh_start::leave_out_failed_draft(&mut state)?;
        let drafted = state.drafted()?;
        let forms = match is_admin(who) {
            true => self.forms(&drafted)?,
            false => Vec::new(),
        };
        let release = &drafted.release;
        let change = &state.change;
        let installed = state.installed.as_ref();
        let cluster = state
            .cluster
            .as_ref()
            .map(|record| record.spec.cluster.clone())
            .unwrap_or_default();
        let version = installed
            .map(|old| old.release.version.clone())
            .unwrap_or_default();
        let if_staged = |text: &str| {
            if release.version == version {
                String::new()
            } else {
                text.to_owned()
            }
        };
        let own = self.own_status(&state);
        let health = health(&state, &own.addons);
        let (control_planes, free) = self.machines(&state);
        let mut link_problem = self.link_problem().filter(|_| installed.is_some());
        link_problem.iter_mut().for_each(advise_customer);
        let has_problem = link_problem.is_some() || !own.volume_problems.is_empty();
        let health = match health == ApplicationState::Ready && has_problem {
            true => ApplicationState::Degraded,
            false => health,
        };
        let record = state.cluster.as_deref();
        let mut comeback = self.comeback(&state)?;
        // An application that was late may have become ready since.
        comeback.take_if(|it| {
            health == ApplicationState::Ready
                && it
                    .failure
                    .as_ref()
                    .is_some_and(|it| it.code != Code::OperationFailed)
        });
        let summary = match (change.progress.state(), installed) {
            _ if comeback.as_ref().is_some_and(|it| it.busy) => ApplicationState::Restoring,
            (ChangeState::Advancing(ChangeStep::Install), _) => ApplicationState::Installing,
            (ChangeState::RollingBack(_), _) => ApplicationState::RollingBack,
            (ChangeState::Advancing(_) | ChangeState::Stopping(_), None) => {
                ApplicationState::Installing
            }
            (ChangeState::Advancing(_) | ChangeState::Stopping(_), Some(_)) => {
                ApplicationState::Updating
            }
            (ChangeState::Failed, None) => ApplicationState::Failed,
            (ChangeState::Idle | ChangeState::Succeeded | ChangeState::Failed, _) => health,
        };
        let held = self.held_artifacts().unwrap_or_default();
        let is_held = |artifact: &ArtifactRef| held.contains(&artifact.digest);
        let mut chart_names = drafted.chart_titles();
        chart_names.retain(|release, title| release != title);
        let highly_available =
            installed.is_some_and(|old| old.is_highly_available) && control_planes.len() > 2;
        let ingress = state.ingress(&drafted);
        let redirects_new_name = ingress.as_ref().is_none_or(|it| it.redirects_new_name);
        Ok(ApplicationStatus {
            kept_data: self.kept_data(&state)?,
            fragile: match highly_available {
                true => own.fragile_workloads,
                false => Vec::new(),
            },
            backups: self.backups(&state, who),
            rehearsal: record.is_some_and(ClusterRecord::is_rehearsal),
            data_directory: state.data_directory(release).unwrap_or_default(),
            chart_names,
            held_release: match release.artifacts.iter().all(is_held) {
                true => quorate_installer::release_digest(release),
                false => String::new(),
            },
            name: release.name.clone(),
            title: describe::title(release).to_owned(),
            icon: release.icon.clone(),
            link: (record.zip(installed))
                .map(|(record, old)| services::link(record, &old.release.link))
                .unwrap_or_default(),
            link_problem,
            volume_problems: own.volume_problems,
            shared_claims: own.shared_claims,
            comeback,
            https: record.and_then(entrances::https),
            drafted_https: (state.draft.https.as_ref()).map(|site| {
                https::describe(
                    site,
                    record.and_then(entrances::https).as_ref(),
                    redirects_new_name,
                )
            }),
            has_traefik: https::has_traefik(release),
            ingress,
            outbound: (installed.filter(|_| is_admin(who))).map(|old| old.outbound.describe()),
            drafted_outbound: (state.draft.outbound.as_ref())
                .filter(|_| is_admin(who))
                .map(|outbound| outbound.describe()),
            takes_cas: drafted.takes_cas(),
            takes_proxy: drafted.takes_proxy(),
            takes_hostname: https::takes_hostname(release),
            published_ports: record
                .map(|it| entrances::published_ports(it, &desired::desired_state(it)))
                .unwrap_or_default(),
            external_balancer: record.is_some_and(ClusterRecord::has_external_balancer),
            state: summary.to_string(),
            staged_version: if_staged(&release.version),
            notes: if_staged(&release.notes),
            version,
            kubernetes_version: cluster.version,
            quorate_version: PACKAGE_VERSION.clone(),
            vendor_key: release.vendor_key.clone(),
            needs_licence: release.needs_licence,
            licence: self.licence(&drafted).unwrap_or_default(),
            has_draft,
            history: self.history(who, &drafted, &forms)?,
            draft_failed,
            forms,
            steps: self.steps(change)?,
            busy: change.progress.step().is_some(),
            stopping: matches!(change.progress.state(), ChangeState::Stopping(_)),
            failure,
            workloads: own.addons,
            crashes: Vec::new(),
            commands: super::commands::offered(&state, who),
            highly_available,
            machines: [control_planes, free].concat(),
        })
    }

    /// The forms of the deployment that is applied. Those of the status have the draft's settings.
    pub fn applied_forms(&self) -> Result<Vec<ApplicationForm>, Problem> {
        let applied = self.load()?.applied.unwrap_or_default();
        let charts = applied.release.charts.iter();
        charts.map(|chart| Ok(applied.form(chart)?.1)).collect()
    }

    fn steps(&self, change: &Change) -> Result<Vec<ApplicationStep>, Problem> {
        let progress = &change.progress;
        let ended = progress.ended.iter().map(|ended| {
            let waived = change.waived.iter().filter(|(step, _)| *step == ended.step);
            let warnings = Vec::from_iter(waived.map(|(_, warning)| warning.clone()));
            let state = match ended.outcome {
                Outcome::Succeeded if warnings.is_empty() => StepState::Done,
                Outcome::Succeeded | Outcome::Failed => StepState::Failed,
            };
            let mut shown = self.step(ended.step, state, ended.operation.as_deref())?;
            shown.warnings.extend(warnings);
            Ok(shown)
        });
        let remaining = progress
            .remaining
            .iter()
            .enumerate()
            .map(|(at, step)| match at {
                0 => self.step(*step, StepState::Running, progress.operation.as_deref()),
                _ => self.step(*step, StepState::Waiting, None),
            });
        ended.chain(remaining).collect()
    }

    fn step(
        &self,
        step: ChangeStep,
        state: StepState,
        operation: Option<&str>,
    ) -> Result<ApplicationStep, Problem> {
        self.step_of(step.description(), state, operation)
    }

    pub(super) fn step_of(
        &self,
        description: &str,
        state: StepState,
        operation: Option<&str>,
    ) -> Result<ApplicationStep, Problem> {
        let record = self.operation(operation)?;
        let info = record.map(|record| record.info()).unwrap_or_default();
        let events = &self.engine.shared.operation_events;
        let operation = operation.unwrap_or_default();
        Ok(ApplicationStep {
            activities: activity::lines(&events.nodes(operation)),
            warnings: events.warnings(operation),
            description: description.to_owned(),
            state: state.to_string(),
            operation: operation.to_owned(),
            started_unix_ms: info.started_unix_ms,
            finished_unix_ms: info.finished_unix_ms,
        })
    }

    pub(super) fn operation(&self, id: Option<&str>) -> Result<Option<OperationRecord>, Problem> {
        id.map_or(Ok(None), |id| self.engine.shared.operation(id))
    }

    fn forms(&self, drafted: &Deployment) -> Result<Vec<ApplicationForm>, Problem> {
        let mut last = lock(&self.forms);
        if last.0 != *drafted {
            let charts = drafted.release.charts.iter();
            let forms = charts.map(|chart| Ok(drafted.form(chart)?.1));
            *last = (drafted.clone(), forms.collect::<Result<_, Problem>>()?);
        }
        Ok(last.1.clone())
    }

    pub(super) fn licence(&self, deployment: &Deployment) -> Result<Option<LicenceInfo>, Problem> {
        Ok(deployment.licence()?.map(|licence| LicenceInfo {
            expired: licence.expires_unix != 0
                && licence.expires_unix <= self.engine.shared.now().unix(),
            expires_unix: licence.expires_unix,
            customer: licence.customer,
        }))
    }

    /// The nodes whose agents are not connected.
    pub(super) fn down(&self, cluster: Option<&ClusterRecord>) -> Vec<String> {
        let agents = &self.engine.shared.agents;
        let nodes = cluster
            .into_iter()
            .flat_map(|record| record.spec.nodes.iter());
        nodes
            .map(|node| node.config.name.clone())
            .filter(|name| agents.get(name).is_none_or(|agent| !agent.connected))
            .collect()
    }

    /// The control planes, and the connected machines that are in no cluster and have no token for one.
    pub(super) fn machines(&self, state: &State) -> (Vec<String>, Vec<String>) {
        let shared = &self.engine.shared;
        let members = state
            .cluster
            .iter()
            .flat_map(|cluster| cluster.spec.members());
        let reporting = shared
            .agents
            .all()
            .into_iter()
            .filter(|agent| agent.connected && agent.host().is_some());
        let mut free = Vec::from_iter(reporting.map(|agent| agent.name));
        free.retain(|name| {
            !name.ends_with(NODE_SUFFIX)
                && shared.cluster_of(name).is_none()
                && matches!(shared.token_placement(name), Ok(None))
        });
        free.sort();
        (members.map(|node| node.config.name.clone()).collect(), free)
    }
}

/// The state of the application according to the finding of each chart.
pub(super) fn health(state: &State, charts: &[Finding]) -> ApplicationState {
    let has = |severity: Severity| charts.iter().any(|it| it.severity() == severity);
    if state.cluster.is_none() || state.applied.is_none() {
        ApplicationState::NotInstalled
    } else if state.is_half_done || has(Severity::Fatal) || has(Severity::Warning) {
        ApplicationState::Degraded
    } else if charts.is_empty() || has(Severity::Unspecified) {
        ApplicationState::Unknown
    } else {
        ApplicationState::Ready
    }
}

//! Checks a change of the application, and stores its steps.

use super::change::{Balancer, Change};
use super::describe::changes;
use super::fresh_start;
use super::record::State;
use super::{Application, draft, licences, refused, remedy};
use quorate_installer::deployment::Deployment;
use quorate_planner::application::{self as planner, Accepted, ChangeStep, Progress, Update};
use quorate_proto::coordinators::{PACKAGE, is_older};
use quorate_proto::v1::*;
use quorate_setup::coordinators::local::PACKAGE_VERSION;
use quorate_state::ClusterRecord;
use std::collections::BTreeSet;

type Plan = DeployApplicationResponse;

pub fn quorate_version(release: &ApplicationRelease) -> Option<String> {
    let package = release
        .artifacts
        .iter()
        .find(|artifact| artifact.package == PACKAGE);
    package.map(|package| package.version.clone())
}

impl Application {
    pub async fn deploy(
        &self,
        who: &str,
        request: DeployApplicationRequest,
    ) -> Result<Plan, Problem> {
        let mut state = self.load()?;
        let mut plan = Plan {
            revision: state.revision.unwrap_or_default().0,
            ..Plan::default()
        };
        if let Err(refusal) = self.prepare(who, &request, &mut state, &mut plan).await {
            plan.refusals.push(refusal);
        }
        plan.nothing_to_do &= plan.refusals.is_empty();
        if !request.dry_run && !plan.nothing_to_do && plan.refusals.is_empty() {
            let written = self.record_draft(&state, state.remember_installed())?;
            let written = self.record_start(&state, written)?;
            let written = self.record_secrets(&state, written)?;
            self.save(
                &state,
                written.audit(who, "deploy-application", plan.changes.join(" ")),
            )
            .await?;
        }
        Ok(plan)
    }

    async fn prepare(
        &self,
        who: &str,
        request: &DeployApplicationRequest,
        state: &mut State,
        plan: &mut Plan,
    ) -> Result<(), Problem> {
        state.ensure_idle()?;
        if ![0, plan.revision].contains(&request.expected_revision) {
            return Err(refused(
                "the draft has changed since you saw it",
                "review the changes again",
            ));
        }
        let problems = draft::answer(state, request.answers.clone().unwrap_or_default())?;
        if !problems.is_empty() {
            plan.refusals.extend(invalid(&state.drafted()?, problems));
            return Ok(());
        }
        let cluster = state.drafted()?.release.name;
        let has_failed = state.change.failure.is_some();
        state.change = Change {
            ordered_by: who.to_owned(),
            cluster,
            ..Change::default()
        };
        // This step applies the whole draft, so it also shows all that an update changes.
        let mut first = ChangeStep::Install;
        if request.virtual_ip.is_empty() && request.load_balancer.is_empty() {
            self.prepare_draft(request, state, plan)?;
            plan.nothing_to_do &= !has_failed;
        } else {
            self.prepare_high_availability(request, state, plan)?;
            first = ChangeStep::JoinControlPlanes;
        }
        if plan.nothing_to_do {
            return Ok(());
        }
        let mut nodes = BTreeSet::from_iter(state.change.machines.iter().cloned());
        if let (Some(cluster), Some(_)) = (&state.cluster, &state.draft.release) {
            let workers = cluster.spec.nodes.iter().filter(|node| node.config.worker);
            nodes.extend(workers.map(|node| node.config.name.clone()));
        }
        let release = state.target()?.release;
        for node in &nodes {
            plan.checks
                .extend(self.requirements(node, &release, request.ignore_requirements));
        }
        match state.request(first) {
            Err(problem)
                if problem.code == Code::FileSyntax
                    && state.change.progress.includes(ChangeStep::UpgradeQuorate) =>
            {
                plan.warnings.push("only the new quorate can read the changes of the cluster, so they are checked after its upgrade".to_owned());
            }
            file => {
                let is_staged = state.change.progress.includes(ChangeStep::AddArtifacts);
                let staged: &[ArtifactRef] = if is_staged { &release.artifacts } else { &[] };
                let is_reviewed = request.expected_revision != 0;
                let planned = self
                    .engine
                    .plan_with(who, file?, staged, is_reviewed)
                    .await?;
                plan.changes.extend(planned.changes);
                plan.warnings.extend(planned.warnings);
                plan.refusals.extend(planned.refusals);
            }
        }
        // A request that follows a dry run need not wait for them again: its apply repeats them before it changes a machine.
        if plan.refusals.is_empty()
            && !state.change.machines.is_empty()
            && request.expected_revision == 0
        {
            let last = if let Some(Balancer::VirtualIp(_)) = state.change.balancer() {
                ChangeStep::AddVirtualIp
            } else {
                first
            };
            plan.checks
                .extend(self.engine.preflight(who, state.request(last)?).await?);
        }
        for line in plan
            .checks
            .iter()
            .filter(|line| line.severity() == Severity::Fatal)
        {
            plan.refusals.extend(line.problem().map(|problem| {
                problem
                    .clone()
                    .at(format!("{} {}", line.node, problem.r#where).trim())
            }));
        }
        Ok(())
    }

    fn prepare_draft(
        &self,
        request: &DeployApplicationRequest,
        state: &mut State,
        plan: &mut Plan,
    ) -> Result<(), Problem> {
        let generated = self.generate_passwords(state)?;
        let target = state.drafted()?;
        let release = &target.release;
        let old = state.installed.as_ref();
        // A restore may have brought another version since the file was staged.
        self.check_release(state, release)?;
        let is_new = old.is_none_or(|old| old.release.version != release.version);
        let lacks = match self.licence(&target)? {
            None if release.needs_licence => Some("the application needs a licence"),
            Some(licence) if licence.expired && is_new => {
                Some("the licence has expired, so no new version can be installed")
            }
            Some(_) | None => None,
        };
        plan.refusals
            .extend(lacks.map(|what| refused(what, remedy::LICENCE)));
        for chart in &release.charts {
            plan.refusals
                .extend(invalid(&target, target.problems(chart)?));
        }
        plan.nothing_to_do = old == Some(&target) && !state.is_half_done;
        plan.changes = changes(old, &target);
        self.review_answers(request, state, &target, &generated, plan)?;
        (state.draft.has_failed, state.draft.left_out) = (false, Vec::new());
        if state.cluster_ahead_of_draft().is_some() {
            plan.changes.push("Kubernetes and its add-ons stay as they are, because they are newer than those of this version.".to_owned());
        }
        let Some(applied) = &state.applied else {
            state.change.progress = Progress::new(vec![ChangeStep::Install]);
            state.change.machines.clone_from(&request.machines);
            if request.machines.is_empty() {
                let own = self.leader.machine().ok_or_else(|| {
                    refused(
                        "the coordinator's machine is not enrolled",
                        "run the installer file on it",
                    )
                })?;
                state.change.machines.push(own);
            }
            return Ok(());
        };
        let agents = self.engine.shared.agents.all();
        let running = agents
            .iter()
            .filter(|agent| agent.connected)
            .filter_map(|agent| Some(agent.installed()?.version));
        let running = Vec::from_iter(running.chain([PACKAGE_VERSION.as_str()]));
        let quorate = quorate_version(release)
            .filter(|new| is_new && running.iter().any(|own| is_older(own, new)));
        plan.changes.extend(
            quorate
                .iter()
                .map(|new| format!("quorate is upgraded from {} to {new}.", *PACKAGE_VERSION)),
        );
        let (down, (control_planes, _)) =
            (self.down(state.cluster.as_deref()), self.machines(state));
        if quorate.is_some()
            && let Some(name) = down.iter().find(|name| control_planes.contains(*name))
        {
            plan.refusals.push(
                refused(
                    format!("the update upgrades quorate, which would wait for {name}"),
                    remedy::RETURN_MACHINE,
                )
                .at(name),
            );
        }
        let charts = self.own_status(state).addons;
        let is_ready = super::status::health(state, &charts) == ApplicationState::Ready;
        if is_ready {
            state.change.ready_without = down;
        }
        let writes_backups = |it: &ClusterRecord| it.spec.backups.is_some() && !it.is_rehearsal();
        let steps = planner::update(Update {
            is_installed: old.is_some(),
            has_file: is_new && state.draft.release.is_some(),
            changes_version: is_new,
            abandons_version: !is_new && applied.release.version != release.version,
            upgrades_quorate: quorate.is_some(),
            changes_cluster: applied.clone().on(release) != *applied,
            is_ready,
            has_backups: state.cluster.as_deref().is_some_and(writes_backups),
        });
        state.change.progress = Progress {
            accepted: Accepted {
                no_copy: request.accept_no_copy,
                no_backup: request.accept_no_backup,
            },
            ..Progress::new(steps)
        };
        plan.backs_up = state.change.progress.includes(ChangeStep::BackUp);
        if plan.backs_up {
            let line = "A backup goes off the site before the update, and another after it.";
            plan.changes.push(line.to_owned());
        }
        if state.change.progress.includes(ChangeStep::KeepData) {
            self.review_copy(state, plan);
        }
        Ok(())
    }

    /// Adds what a person may not expect of the passwords, the licence and a failed draft.
    fn review_answers(
        &self,
        request: &DeployApplicationRequest,
        state: &State,
        target: &Deployment,
        generated: &[String],
        plan: &mut Plan,
    ) -> Result<(), Problem> {
        let remedy = match request.answers {
            Some(_) => "give it again, or add --continue-draft",
            None => "give it again",
        };
        plan.warnings
            .extend(fresh_start::left_out(state, &plan.changes, remedy));
        if !generated.is_empty() {
            plan.changes.push(format!(
                "quorate generates {}, which an admin can look up afterward.",
                generated.join(" and ")
            ));
        }
        if let Some(installed) = &state.installed {
            let lost = target.passwords_lost_since(installed);
            plan.refusals.extend(invalid(target, lost));
        }
        if fresh_start::has_update(state) {
            plan.warnings.extend(target.lacking_passwords().iter().map(|(_, path, _)| {
                format!("{path} is not generated, because the installed version may depend on the chart's default; ask the vendor how to change it")
            }));
        }
        let old = state.installed.as_ref();
        let in_use = old.and_then(|old| old.licence().ok().flatten());
        if let Some(new) = target.licence()?.filter(|new| Some(new) != in_use.as_ref()) {
            let now = self.engine.shared.now().unix();
            let warnings = licences::warnings(in_use.as_ref(), &new, now);
            plan.warnings.extend(warnings);
        }
        Ok(())
    }
}

fn invalid(deployment: &Deployment, settings: Vec<SettingProblem>) -> Vec<Problem> {
    let next = remedy::CORRECT_SETTING;
    let titles = deployment.chart_titles();
    let problem = |setting: SettingProblem| {
        refused(format!("the setting {} is invalid", setting.path), next)
            .because(setting.message)
            .at(titles.get(&setting.chart).unwrap_or(&setting.chart))
    };
    settings.into_iter().map(problem).collect()
}

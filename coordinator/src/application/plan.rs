//! Checks a change of the application, describes it, and stores its steps.

use super::deployment::{Deployment, leaves};
use super::record::{Change, State, draft_key};
use super::{Application, draft, refused};
use crate::coordinators::local::PACKAGE_VERSION;
use crate::spec::address::{host_port, parse_endpoint};
use crate::text::units;
use quorate_planner::application::{self as planner, Step, Update};
use quorate_proto::coordinators::{PACKAGE, is_older};
use quorate_proto::kubeadm::documents;
use quorate_proto::v1::*;
use std::collections::BTreeSet;

const CONTROL_PLANES: usize = 3;
const API_PORT: u16 = 6443;
/// The control planes hold the virtual IP, and their API servers have the usual port.
const VIRTUAL_IP_PORT: u16 = 8443;

/// An image is with the coordinator, in the agent's cache, in containerd's content store, and unpacked at about twice its size.
const COPIES: u64 = 5;
/// Of the disk, for what the pods write meanwhile.
const MARGIN_PERCENT: u64 = 5;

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
            let written = state.remember_installed().put(draft_key(), &state.draft);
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
            plan.refusals.extend(problems.into_iter().map(invalid));
            return Ok(());
        }
        let (cluster, has_failed) = (
            state.drafted()?.release.name,
            state.change.failure.is_some(),
        );
        state.change = Change {
            ordered_by: who.to_owned(),
            cluster,
            ..Change::default()
        };
        // This step applies the whole draft, so it also shows all that an update changes.
        let mut first = Step::Install;
        if request.virtual_ip.is_empty() && request.load_balancer.is_empty() {
            self.prepare_draft(request, state, plan)?;
            plan.nothing_to_do &= !has_failed;
        } else {
            self.prepare_high_availability(request, state, plan)?;
            first = Step::JoinControlPlanes;
        }
        if plan.nothing_to_do {
            return Ok(());
        }
        let mut nodes = BTreeSet::from_iter(state.change.machines.iter().cloned());
        for cluster in state
            .cluster
            .iter()
            .filter(|_| state.draft.release.is_some())
        {
            nodes.extend(
                cluster
                    .spec
                    .nodes
                    .iter()
                    .filter(|node| node.config.worker)
                    .map(|node| node.config.name.clone()),
            );
        }
        let release = state.target()?.release;
        for node in &nodes {
            plan.checks
                .extend(self.requirements(node, &release, request.ignore_requirements));
        }
        match state.request(first) {
            Err(problem)
                if problem.code == Code::FileSyntax
                    && state.change.steps.contains(&Step::UpgradeQuorate) =>
            {
                plan.warnings.push("only the new quorate can read the changes of the cluster, so they are checked after its upgrade".to_owned());
            }
            file => {
                let planned = self.engine.plan(who, file?).await?;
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
            let last = if state.change.has_virtual_ip {
                Step::AddVirtualIp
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
        let target = state.drafted()?;
        let (release, old) = (&target.release, state.installed.as_ref());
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
        plan.refusals.extend(lacks.map(|what| {
            refused(
                what,
                "get a licence from the vendor, and give it in the console or with --licence FILE",
            )
        }));
        for chart in &release.charts {
            plan.refusals
                .extend(target.problems(chart)?.into_iter().map(invalid));
        }
        plan.nothing_to_do = old == Some(&target) && state.applied.as_ref() == old;
        plan.changes = changes(old, &target);
        let Some(applied) = &state.applied else {
            state.change.steps = vec![Step::Install];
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
            .filter_map(|agent| agent.package_version());
        let running = Vec::from_iter(running.chain([PACKAGE_VERSION.as_str()]));
        let quorate = quorate_version(release)
            .filter(|new| is_new && running.iter().any(|own| is_older(own, new)));
        plan.changes.extend(
            quorate
                .iter()
                .map(|new| format!("quorate is upgraded from {} to {new}.", *PACKAGE_VERSION)),
        );
        state.change.steps = planner::update(Update {
            is_installed: old.is_some(),
            has_file: is_new && state.draft.release.is_some(),
            upgrades_quorate: quorate.is_some(),
            changes_cluster: applied.clone().on(release) != *applied,
            is_ready: self.health(state).0 == ApplicationState::Ready,
        });
        Ok(())
    }

    fn prepare_high_availability(
        &self,
        request: &DeployApplicationRequest,
        state: &mut State,
        plan: &mut Plan,
    ) -> Result<(), Problem> {
        let endpoint = match (request.virtual_ip.trim(), request.load_balancer.trim()) {
            (address, "") => parse_endpoint(address, VIRTUAL_IP_PORT),
            ("", address) => parse_endpoint(address, API_PORT),
            _ => Err("there is both a virtual IP and a load balancer".to_owned()),
        };
        let endpoint = endpoint.map_err(|what| refused(what, "give an unused address in the machines' subnet, or HOST:PORT of your load balancer"))?;
        let (mut machines, mut free) = self.machines(state);
        if let Some(name) = request
            .machines
            .iter()
            .find(|name| !free.contains(*name) && !machines.contains(*name))
        {
            return Err(refused(
                "the machine is not connected, or is a node already",
                "choose another one: quorate nodes",
            )
            .at(name));
        }
        match request.machines.is_empty() {
            true => free.truncate(CONTROL_PLANES.saturating_sub(machines.len())),
            false => free.retain(|name| request.machines.contains(name)),
        }
        plan.changes.extend(free.iter().map(|name| {
            format!("{name} joins as a control plane that also runs the application.")
        }));
        machines.extend(free);
        if machines.len() < CONTROL_PLANES {
            return Err(refused(
                format!(
                    "high availability needs three machines, and has {}",
                    machines.len()
                ),
                "add machines in the console, or with: quorate token create --count 2\na worker must first leave the cluster: quorate node remove NAME",
            ));
        }
        let (address, all) = (host_port(&endpoint), machines.join(", "));
        plan.changes.extend([
            format!("{all} each run a coordinator, with the console, the images and the key of its CA."),
            format!("The endpoint moves to {address}."),
            "The pods of a lost machine move to the others. Their data follows only on replicated or shared storage.".to_owned(),
        ]);
        let change = &mut state.change;
        change.has_virtual_ip = request.load_balancer.trim().is_empty();
        if !change.has_virtual_ip {
            plan.warnings.push(format!("your load balancer must forward {address} to port {API_PORT} of {all}, and the application's port too"));
        }
        change.steps = planner::high_availability(change.has_virtual_ip);
        (change.machines, change.endpoint) = (machines, Some(endpoint));
        Ok(())
    }

    fn requirements(
        &self,
        node: &str,
        release: &ApplicationRelease,
        is_ignored: bool,
    ) -> Vec<CheckLine> {
        let agent = self.engine.agent(node).unwrap_or_default();
        let (host, needs) = (
            agent.host().cloned().unwrap_or_default(),
            release.requirements.unwrap_or_default(),
        );
        let is_new = |artifact: &&ArtifactRef| {
            agent.platform().supports(artifact)
                && matches!(self.artifacts.get(&artifact.digest), Ok(None))
        };
        let added: u64 = release
            .artifacts
            .iter()
            .filter(is_new)
            .map(|artifact| artifact.size)
            .sum();
        // On a node, the application has its share of the disk already.
        let disk = if let Ok(Some(cluster)) = self.engine.shared.record_of(node) {
            let reserve = host.disk_bytes / 100
                * (eviction_percent(&cluster.spec.cluster.kubeadm_documents) + MARGIN_PERCENT);
            if added > 0 && agent.host().is_some() {
                added * COPIES + reserve
            } else {
                0
            }
        } else {
            needs.disk_free_bytes
        };
        let all = [
            (
                CheckName::NumCPU,
                "CPUs",
                u64::from(host.cpus),
                u64::from(needs.cpus),
                0,
            ),
            // The firmware and the kernel keep a part of the memory that a machine was given.
            (
                CheckName::Mem,
                "of memory",
                host.memory_bytes,
                needs.memory_bytes,
                needs.memory_bytes / 10,
            ),
            (
                CheckName::DiskSpace,
                "of free disk space",
                host.disk_free_bytes,
                disk,
                0,
            ),
        ];
        let line = |(check, unit, has, needs, margin): (CheckName, &str, u64, u64, u64)| {
            let amount = |count: u64| {
                if check == CheckName::NumCPU {
                    count.to_string()
                } else {
                    units::bytes(count)
                }
            };
            let (severity, next) = match (has >= needs - margin, is_ignored) {
                (true, _) => (Severity::Ok, ""),
                (false, true) => (Severity::Ignored, ""),
                (false, false) => (
                    Severity::Fatal,
                    "give the machine more, or add --ignore-requirements",
                ),
            };
            let found = agent
                .host()
                .map_or("not reported".to_owned(), |_| amount(has));
            let problem = refused(
                format!(
                    "{} needs {} {unit}, and the machine has {found}",
                    release.name,
                    amount(needs)
                ),
                next,
            );
            let finding = Some(Finding::new(
                check.of(&release.name),
                severity,
                Some(problem),
            ));
            (needs > 0).then(|| CheckLine {
                category: Category::Node.to_string(),
                node: node.to_owned(),
                finding,
                ..CheckLine::default()
            })
        };
        all.into_iter().filter_map(line).collect()
    }
}

/// It names settings without their values.
fn changes(old: Option<&Deployment>, new: &Deployment) -> Vec<String> {
    let (name, version) = (&new.release.name, &new.release.version);
    let Some(old) = old else {
        return vec![format!(
            "Kubernetes and {name} {version} will be installed."
        )];
    };
    let mut lines = Vec::from_iter((old.release.version != *version).then(|| {
        format!(
            "{name} is updated from {} to {version}.",
            old.release.version
        )
    }));
    for chart in &old.release.charts {
        if new
            .release
            .charts
            .iter()
            .all(|kept| kept.name != chart.name)
        {
            lines.push(format!("The new version lacks the chart {}. It keeps running, and no other chart gets its data or settings.", chart.name));
        }
    }
    for chart in &new.release.charts {
        let [before, after] =
            [old, new].map(|deployment| leaves(&deployment.settings_of(&chart.name), ""));
        let paths = BTreeSet::from_iter(
            before
                .keys()
                .chain(after.keys())
                .filter(|path| before.get(*path) != after.get(*path)),
        );
        lines.extend(
            paths
                .iter()
                .map(|path| format!("The setting {path} of {} changes.", chart.name)),
        );
    }
    lines.extend((old.licence != new.licence).then(|| "The licence is replaced.".to_owned()));
    lines.extend(
        (old.release.attachments != new.release.attachments)
            .then(|| "The cluster's add-ons or files change.".to_owned()),
    );
    lines
}

fn invalid(setting: SettingProblem) -> Problem {
    let next = "correct it in the console, or with --values FILE, in which null removes a setting for good";
    refused(format!("the setting {} is invalid", setting.path), next)
        .because(setting.message)
        .at(setting.chart)
}

/// The share of the disk that has to stay free, or the kubelet evicts pods. A threshold in bytes counts as the default.
pub fn eviction_percent(config: &[String]) -> u64 {
    let all = documents::parse(config).unwrap_or_default();
    let percent = |signal: &str| {
        let text = all
            .iter()
            .rev()
            .find_map(|(_, document)| document["evictionHard"][signal].as_str())?;
        text.strip_suffix('%')?.parse::<f64>().ok()
    };
    percent("nodefs.available")
        .unwrap_or(10.0)
        .max(percent("imagefs.available").unwrap_or(15.0))
        .min(100.0) as u64
}

//! Brings a release to the wanted chart and values.
//!
//! `decide` chooses from the `revisions` what to do. Before Helm runs, the `migrations` of the last attempt must end, and its `leftovers`
//! go, as do the objects that hinder a `reinstall`. `crds` are applied first, `one_way` adjusts the objects that cannot go back, and
//! `supervise` follows the hooks while the `program` runs.

mod archive;
mod crds;
pub mod decide;
mod leftovers;
pub mod migrations;
mod one_way;
mod program;
mod reinstall;
mod revisions;
mod supervise;

pub use decide::Decision;
pub use program::POST_RENDER;
pub use revisions::Revisions;

use crate::context::{Context, malformed};
use crate::deployed::held::VOLUME_KIND;
use crate::deployed::{claims, data, hooks, objects, rollouts};
use crate::host::files;
use crate::host::tool::Output;
use crate::kubeadm::address_pins::AddressPins;
use crate::kubernetes::api::Api;
use crate::kubernetes::health::addons::{Addon, Attempt, ensure_not_taken_over};
use crate::kubernetes::health::workload::Workload;
use jiff::Timestamp;
use one_way::Override;
use program::Program;
use quorate_proto::helm::lacks_remote_schema;
use quorate_proto::v1::{ApplyManifests, Chart, Code, Problem};
use revisions::{Content, Revision, Status};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// A label value has at most 63 characters.
const DIGEST_LENGTH: usize = 32;
const REVISIONS_KEPT: &str = "--history-max=5";
/// A dry run creates none.
const NO_REVISION: u64 = 0;

pub struct Release<'a> {
    context: &'a Context,
    action: &'a ApplyManifests,
    chart: &'a Chart,
    pub revisions: Revisions<'a>,
    /// What people call the chart.
    title: String,
    digest: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Command {
    Install,
    Upgrade,
    /// It finishes a rollback, and so must not run the old version's migrations.
    UpgradeWithoutHooks,
}

impl<'a> Release<'a> {
    pub fn new(
        context: &'a Context,
        action: &'a ApplyManifests,
        name: &'a str,
        chart: &'a Chart,
    ) -> Self {
        let mut digest = files::sha256(json!(chart).to_string().as_bytes()).unwrap_or_default();
        digest.truncate(DIGEST_LENGTH);
        Release {
            context,
            action,
            chart,
            revisions: Revisions {
                release: name,
                namespace: &chart.namespace,
            },
            title: archive::title(action, name, chart),
            digest,
        }
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.action.wait_seconds.into())
    }

    /// 0 if the release does not exist.
    pub async fn newest(&self, api: &mut Api) -> Result<u64, Problem> {
        let history = self.revisions.list(api).await?;
        Ok(history.last().map_or(0, |newest| newest.number))
    }

    /// Returns what [`Self::change`] has to do, once nothing of the last attempt runs any more.
    pub async fn prepare(&self, api: &mut Api, record: &Addon) -> Result<Decision, Problem> {
        let Revisions { release, namespace } = self.revisions;
        let mut decision = self.decide(api, record).await?;
        if ![Decision::Keep, Decision::Refuse].contains(&decision) {
            let attempt = record.attempt_at(self.newest(api).await?);
            self.settle(api, attempt.is_some()).await?;
            decision = self.decide(api, record).await?;
        }
        if let Decision::Abandon(number) = decision {
            self.context.say(format!(
                "revision {number} of the release {release} was interrupted"
            ));
            self.revisions.mark_newest_failed(api).await?;
            decision = self.decide(api, record).await?;
        }
        if !matches!(decision, Decision::Refuse | Decision::Abandon(_)) {
            return Ok(decision);
        }
        let what = format!(
            "the release {release} has a pending revision, and quorate has not started that"
        );
        Err(Problem::new(Code::ManifestsRefused, what).next(format!(
            "wait for the other helm command, or: helm --namespace {namespace} rollback {release}; then apply again"
        )))
    }

    pub async fn decide(&self, api: &mut Api, record: &Addon) -> Result<Decision, Problem> {
        let history = self.revisions.list(api).await?;
        let newest = self.revisions.newest_content(api).await?;
        let attempt = history
            .last()
            .and_then(|newest| record.attempt_at(newest.number));
        let must_repeat_job =
            attempt.is_some() && !leftovers::failed_jobs(api, &newest).await?.is_empty();
        // It may have become ready after quorate had stopped waiting, and have been in use since.
        let was_never_ready = attempt == Some(Attempt::Installation)
            && (must_repeat_job || !is_ready(api, &newest).await?);
        Ok(decide::decide(decide::Facts {
            history: &history,
            digest: &self.digest,
            last_good: record.last_good_revision(),
            was_never_ready,
            must_repeat_job,
        }))
    }

    async fn settle(&self, api: &mut Api, is_unproven: bool) -> Result<(), Problem> {
        let content = self.revisions.newest_content(api).await?;
        migrations::await_end(self.context, api, &content, self.timeout(), is_unproven).await?;
        // Two orders that have waited for the same hook would start Helm at the same time.
        ensure_not_taken_over(&api.kube(), &self.context.node()?.name).await?;
        leftovers::delete_hooks(api, &content).await
    }

    /// Carries out a decision to install, upgrade or roll back.
    pub async fn change(&self, api: &mut Api, decision: Decision) -> Result<(), Problem> {
        let program = Program::fetch(self.context, self.action, self.chart).await?;
        let history = self.revisions.list(api).await?;
        if self.chart.keep_data {
            let installed = self.installed_objects(api).await?;
            let holders = data::holders(&api.kube(), &installed).await?;
            data::keep(&api.kube(), holders).await?;
        }
        if let Decision::RollBack { to, failed } = decision {
            return self.roll_back(api, &program, to, failed).await;
        }
        let definitions = self.definitions(api, Some(&program)).await?;
        let last = self.revisions.newest_content(api).await?;
        let owner = crds::Owner {
            release: self.revisions.release,
            installed: last.first_deployed,
        };
        crds::apply(self.context, api, owner, &definitions).await?;
        let failed_jobs = leftovers::failed_jobs(api, &last).await?;
        let is_pending = history
            .last()
            .is_some_and(|newest| newest.status.is_pending());
        let is_current = history
            .last()
            .is_some_and(|newest| newest.digest == self.digest);
        if is_pending || (is_current && !failed_jobs.is_empty()) {
            self.revisions.mark_newest_failed(api).await?;
        }
        leftovers::delete_all(api, failed_jobs).await?;
        let command = if decision == Decision::Reinstall {
            self.forget_installation(api, &program, &history, &last)
                .await?
        } else if decision == Decision::Upgrade {
            Command::Upgrade
        } else {
            Command::Install
        };
        self.deploy(api, &program, command).await
    }

    /// Prepares another installation, unless that would endanger data. Returns the command that follows.
    async fn forget_installation(
        &self,
        api: &mut Api,
        program: &Program,
        history: &[Revision],
        failed: &Content,
    ) -> Result<Command, Problem> {
        let next = self.dry_run(program, Command::Install).await?;
        let render_again = self.dry_run(program, Command::Install);
        if let Some(object) = reinstall::endangered(api, &next, render_again).await? {
            self.context.say(format!(
                "the release is upgraded, because another installation would replace {object}"
            ));
            return Ok(Command::Upgrade);
        }
        reinstall::clear(api, failed, &next).await?;
        for revision in history.iter().rev() {
            self.revisions.delete(api, revision.number).await?;
        }
        Ok(Command::Install)
    }

    /// When the first revision after the last good one was created. `None` stands for any time.
    pub async fn changed_at(
        &self,
        api: &mut Api,
        record: &Addon,
    ) -> Result<Option<Timestamp>, Problem> {
        let history = self.revisions.list(api).await?;
        let is_later = |revision: &&Revision| Some(revision.number) > record.last_good_revision();
        Ok(history
            .iter()
            .find(is_later)
            .and_then(|revision| revision.created))
    }

    /// An upgrade deletes what the last deployed revision has and the new one lacks, and a rollback what a later one has.
    pub async fn installed_objects(&self, api: &mut Api) -> Result<Vec<Value>, Problem> {
        let history = self.revisions.list(api).await?;
        let is_deployed = |revision: &Revision| revision.status == Status::Deployed;
        let from = history.iter().rposition(is_deployed).unwrap_or(0);
        let mut all = Vec::new();
        for revision in &history[from..] {
            let content = self.revisions.content(api, revision.number).await?;
            all.extend(content.unwrap_or_default().objects);
        }
        Ok(all)
    }

    /// The objects that an upgrade would leave the release with. `None` if Helm cannot render the chart.
    pub async fn next_objects(
        &self,
        api: &mut Api,
        installed: &[Value],
    ) -> Result<Option<Vec<Value>>, Problem> {
        let program = Program::fetch_for_preview(self.context, self.action, self.chart).await?;
        if let Ok(next) = self.dry_run(&program, Command::Upgrade).await {
            return Ok(Some(next.objects));
        }
        // A dry run refuses a kind whose CRD the upgrade has yet to apply, and a release with a pending revision.
        // As an upgrade, a chart fails if it looks its passwords up in the cluster.
        for as_upgrade in [Some("--is-upgrade"), None] {
            let template = program
                .template(api, &[self.revisions.release, &program.archive])
                .await?
                .arg("--no-hooks")
                .args(as_upgrade)
                .args(installed.iter().flat_map(program::api_version_flags));
            let output = template.run().await?;
            if output.success() {
                return Ok(Some(objects::read_in(
                    &output.stdout,
                    self.revisions.namespace,
                )));
            }
        }
        Ok(None)
    }

    async fn roll_back(
        &self,
        api: &mut Api,
        program: &Program,
        to: u64,
        failed: u64,
    ) -> Result<(), Problem> {
        let Revisions { release, namespace } = self.revisions;
        self.context.say(format!(
            "rolling the release {release} back to revision {to}"
        ));
        let undone = self
            .revisions
            .content(api, failed)
            .await?
            .unwrap_or_default();
        let is_definition = |object: &&Value| object["kind"] == crds::KIND;
        data::keep(
            &api.kube(),
            undone.objects.iter().filter(is_definition).collect(),
        )
        .await?;
        let target = self.revisions.content(api, to).await?.unwrap_or_default();
        let mut overrides = one_way::grown_claims(api, &target.objects).await?;
        overrides.extend(one_way::changed_crds(api, &target.objects).await?);
        overrides.extend(one_way::restored_volumes(api, &target.objects).await?);
        if !overrides.is_empty() {
            let manifest = one_way::apply(&target.manifest, namespace, &overrides);
            self.revisions.replace_manifest(api, to, &manifest).await?;
        }
        let has_hooks = target.hooks.iter().any(hooks::runs_at_rollback);
        let without_hooks = has_hooks.then_some("--no-hooks");
        for flag in [None].into_iter().chain(without_hooks.map(Some)) {
            // Helm undoes only its newest revision, which must not be an earlier attempt at this.
            for attempt in (failed + 1..=self.newest(api).await?).rev() {
                self.revisions.delete(api, attempt).await?;
            }
            let helm = program
                .tool(&["rollback", release, &to.to_string()])
                .arg(supervise::timeout_flag(self.context))
                .args(flag);
            let ended = supervise::run(self, helm, failed + 1).await?;
            if ended.output.success() {
                return Ok(());
            }
            if let Some(problem) = ended.failed_hook {
                self.context.warn(format!(
                    "{}, so the release is rolled back without hooks",
                    problem.what
                ));
            }
            self.settle(api, false).await?;
        }
        // A rollback stops at an object that the failed revision lacks and has not deleted. An upgrade adopts that.
        self.revisions.mark_deployed(api, failed).await?;
        self.deploy(api, program, Command::UpgradeWithoutHooks)
            .await
    }

    /// Creates the next revision.
    async fn deploy(
        &self,
        api: &mut Api,
        program: &Program,
        command: Command,
    ) -> Result<(), Problem> {
        let number = self.newest(api).await? + 1;
        let mut flags = vec![revisions::labels_flag(&self.digest, number)];
        let overrides = self.clear_the_way(api, program, command).await?;
        if !overrides.is_empty() {
            let input = json!([self.revisions.namespace, overrides]).to_string();
            let file = program.write("overrides.json", input.as_bytes())?;
            flags.extend(program.post_renderer(&file)?);
        }
        self.helm(program, command, flags, number).await?;
        self.context
            .say(format!("installed the chart {}", self.title));
        Ok(())
    }

    /// Deals with the existing objects that Helm could not change as the chart says. Returns what it must leave as it is.
    async fn clear_the_way(
        &self,
        api: &mut Api,
        program: &Program,
        command: Command,
    ) -> Result<Vec<Override>, Problem> {
        let finishes_rollback = command == Command::UpgradeWithoutHooks;
        let is_near = |claim: &k8s_openapi::api::core::v1::PersistentVolumeClaim| {
            claim.metadata.namespace.as_deref() == Some(self.revisions.namespace)
        };
        let last = self.revisions.newest_content(api).await?;
        let has_volume = last.objects.iter().any(|it| it["kind"] == VOLUME_KIND);
        let needs_a_look = finishes_rollback || has_volume || !last.hooks.is_empty();
        if !needs_a_look && !claims::all(&api.kube()).await?.iter().any(is_near) {
            return Ok(Vec::new());
        }
        let next = self.dry_run(program, command).await?;
        leftovers::delete_ended_namesakes(api, &next).await?;
        leftovers::delete_unservable_claims(api, &next).await?;
        let mut overrides = one_way::grown_claims(api, &next.objects).await?;
        for Override { object, .. } in &overrides {
            self.context.warn(format!(
                "{object} keeps its size, because a claim cannot shrink"
            ));
        }
        overrides.extend(one_way::restored_volumes(api, &next.objects).await?);
        if finishes_rollback {
            overrides.extend(one_way::changed_crds(api, &next.objects).await?);
        }
        Ok(overrides)
    }

    async fn dry_run(&self, program: &Program, command: Command) -> Result<Content, Problem> {
        let flags = ["--dry-run=server", "--output=json"].map(str::to_owned);
        let output = self
            .helm(program, command, flags.into(), NO_REVISION)
            .await?;
        let rendered = serde_json::from_str(&output.stdout);
        let unreadable = |_| Problem::new(Code::ManifestsRefused, "helm has printed no release");
        Ok(Content::of(
            rendered.map_err(unreadable)?,
            self.revisions.namespace,
        ))
    }

    /// Runs a command that must succeed, and that creates the revision `number`.
    async fn helm(
        &self,
        program: &Program,
        command: Command,
        mut flags: Vec<String>,
        number: u64,
    ) -> Result<Output, Problem> {
        const SKIP_SCHEMA: &str = "--skip-schema-validation";
        let release = self.revisions.release;
        let words: &[&str] = match command {
            Command::Install => &["install"],
            Command::Upgrade => &["upgrade", "--install", "--reset-values", REVISIONS_KEPT],
            Command::UpgradeWithoutHooks => {
                &["upgrade", "--no-hooks", "--reset-values", REVISIONS_KEPT]
            }
        };
        loop {
            let helm = program
                .tool(words)
                .arg("--create-namespace")
                .arg(supervise::timeout_flag(self.context))
                .args(program.version.upgrade_flags().iter().copied())
                .args(program.values.iter().chain(&flags).cloned())
                .args(["--", release, &program.archive]);
            let ended = supervise::run(self, helm, number).await?;
            if ended.output.success() {
                return Ok(ended.output);
            }
            if !lacks_remote_schema(&ended.output.stderr)
                || flags.iter().any(|flag| flag == SKIP_SCHEMA)
            {
                let what = format!("helm cannot install the chart {}", self.title);
                let own = || program::failure(self.context, what, &ended.output);
                return Err(ended.failed_hook.unwrap_or_else(own));
            }
            self.context.say(format!("the schema of the chart {} refers to a URL that cannot be loaded, so Helm 3.16 or later skips it", self.title));
            flags.push(SKIP_SCHEMA.to_owned());
        }
    }

    /// The objects in the chart's `crds` directories. Helm is fetched only if there are some, and `program` is `None`.
    async fn definitions(
        &self,
        api: &mut Api,
        program: Option<&Program>,
    ) -> Result<Vec<Value>, Problem> {
        let Some(chart) = crds::chart_of_definitions(&archive::decode(self.chart)?)? else {
            return Ok(Vec::new());
        };
        match program {
            Some(program) => crds::render(api, program, &chart).await,
            None => {
                let program = Program::fetch(self.context, self.action, self.chart).await?;
                crds::render(api, &program, &chart).await
            }
        }
    }

    /// The objects of the installed release, with the marks by which Helm knows them as its own.
    pub async fn objects(&self, api: &mut Api, pins: AddressPins) -> Result<Vec<Value>, Problem> {
        let Revisions { release, namespace } = self.revisions;
        let manifest = pins.in_manifest(self.revisions.newest_content(api).await?.manifest);
        let marks = json!({"metadata": {
            "labels": {"app.kubernetes.io/managed-by": "Helm"},
            "annotations": {objects::RELEASE_NAME: release, "meta.helm.sh/release-namespace": namespace},
        }});
        let mut all = self.definitions(api, None).await?;
        for definition in all.iter_mut().filter(|object| object["kind"] == crds::KIND) {
            crds::mark(definition, release);
        }
        for mut object in objects::read_in(&manifest, namespace) {
            crate::kubeadm::documents::merge(&mut object, &marks);
            all.push(object);
        }
        Ok(all)
    }
}

async fn is_ready(api: &mut Api, content: &Content) -> Result<bool, Problem> {
    let workloads = Workload::all_of(&content.objects);
    let seen = rollouts::read_workloads(&api.kube(), &workloads).await?;
    Ok(seen.len() == workloads.len() && seen.iter().all(|(_, rollout)| rollout.is_complete()))
}

/// The command [`POST_RENDER`]: copies a manifest from stdin to stdout, with the overrides in this file.
pub fn post_render(file: &Path) -> Result<(), Problem> {
    let input: Option<(String, Vec<Override>)> = files::read_valid_json(file)?;
    let (namespace, overrides) = input.ok_or_else(|| malformed("the overrides cannot be read"))?;
    let manifest = std::io::read_to_string(std::io::stdin());
    let manifest = manifest.map_err(files::cannot("read the manifest for", file))?;
    println!("{}", one_way::apply(&manifest, &namespace, &overrides));
    Ok(())
}

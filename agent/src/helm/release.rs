//! The steps that install, upgrade or roll back one release, also after an attempt that has failed or was interrupted.

use super::cluster::{Cluster, Command, Helm, Hooks, Rollback, Wanted};
use super::decide::{self, Decision};
use super::overrides::{self, Override};
use super::revisions::{self, Content, Edit, Revision, Revisions, Status};
use super::{crds, leftovers, migrations, one_way, reinstall};
use crate::context::Context;
use crate::deployed::held::VOLUME_KIND;
use crate::deployed::{hooks, objects, sizes};
use crate::kubeadm::address_pins::AddressPins;
use crate::kubernetes::health::addons::{Addon, Attempt};
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use quorate_proto::v1::{ApplyManifests, Chart, Code, Problem};
use serde_json::{Value, json};

pub struct Release<'a> {
    cluster: &'a dyn Cluster,
    pub wanted: Wanted<'a>,
}

impl<'a> Release<'a> {
    pub fn new(
        context: &'a Context,
        cluster: &'a dyn Cluster,
        action: &'a ApplyManifests,
        name: &'a str,
        chart: &'a Chart,
    ) -> Self {
        Release {
            cluster,
            wanted: Wanted::new(context, action, name, chart),
        }
    }

    async fn history(&self) -> Result<Vec<Revision>, Problem> {
        self.cluster.history(self.wanted.revisions).await
    }

    async fn content(&self, number: u64) -> Result<Content, Problem> {
        self.cluster.content(self.wanted.revisions, number).await
    }

    async fn newest_content(&self) -> Result<Content, Problem> {
        self.cluster.newest_content(self.wanted.revisions).await
    }

    async fn edit(&self, number: u64, edit: Edit<'_>) -> Result<(), Problem> {
        self.cluster.edit(self.wanted.revisions, number, edit).await
    }

    /// 0 if the release does not exist.
    pub async fn newest(&self) -> Result<u64, Problem> {
        let history = self.history().await?;
        Ok(history.last().map_or(0, |newest| newest.number))
    }

    /// Returns what [`Self::change`] has to do, once nothing of the last attempt runs any more.
    pub async fn prepare(&self, record: &Addon) -> Result<Decision, Problem> {
        let Revisions { release, namespace } = self.wanted.revisions;
        let mut decision = self.decide(record).await?;
        if ![Decision::Keep, Decision::Refuse].contains(&decision) {
            let attempt = record.attempt_at(self.newest().await?);
            self.settle(attempt.is_some()).await?;
            decision = self.decide(record).await?;
        }
        if let Decision::Abandon(number) = decision {
            self.wanted.context.say(format!(
                "revision {number} of the release {release} was interrupted"
            ));
            self.edit(number, Edit::MarkFailed).await?;
            decision = self.decide(record).await?;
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

    pub async fn decide(&self, record: &Addon) -> Result<Decision, Problem> {
        let history = self.history().await?;
        let newest = self.newest_content().await?;
        let attempt = history
            .last()
            .and_then(|newest| record.attempt_at(newest.number));
        let must_repeat_job = attempt.is_some()
            && !leftovers::failed_jobs(self.cluster, &newest)
                .await?
                .is_empty();
        // It may have become ready after quorate had stopped waiting, and have been in use since.
        let was_never_ready = attempt == Some(Attempt::Installation)
            && (must_repeat_job || !self.is_ready(&newest).await?);
        Ok(decide::decide(decide::Facts {
            history: &history,
            digest: &self.wanted.digest,
            last_good: record.last_good_revision(),
            was_never_ready,
            must_repeat_job,
        }))
    }

    async fn is_ready(&self, content: &Content) -> Result<bool, Problem> {
        let workloads = Workload::all_of(&content.objects);
        let seen = self.cluster.rollouts(&workloads).await?;
        Ok(seen.len() == workloads.len() && seen.iter().all(|(_, rollout)| rollout.is_complete()))
    }

    async fn settle(&self, is_unproven: bool) -> Result<(), Problem> {
        let context = self.wanted.context;
        let content = self.newest_content().await?;
        let timeout = self.wanted.timeout();
        migrations::await_end(context, self.cluster, &content, timeout, is_unproven).await?;
        // Two orders that have waited for the same hook would start Helm at the same time.
        self.cluster
            .ensure_not_taken_over(&context.node()?.name)
            .await?;
        leftovers::delete_hooks(self.cluster, &content).await
    }

    /// Carries out a decision to install, upgrade or roll back.
    pub async fn change(&self, decision: Decision) -> Result<(), Problem> {
        let helm = self.cluster.helm(&self.wanted).await?;
        let helm = &*helm;
        let history = self.history().await?;
        if self.wanted.chart.keep_data {
            let installed = self.installed_objects().await?;
            let holders = self.cluster.holders(&installed).await?;
            self.cluster.keep(holders).await?;
        }
        if let Decision::RollBack { to, failed } = decision {
            return self.roll_back(helm, to, failed).await;
        }
        let last = self.newest_content().await?;
        helm.apply_definitions(last.first_deployed).await?;
        let failed_jobs = leftovers::failed_jobs(self.cluster, &last).await?;
        if let Some(newest) = history.last() {
            let is_current = newest.digest == self.wanted.digest;
            if newest.status.is_pending() || (is_current && !failed_jobs.is_empty()) {
                self.edit(newest.number, Edit::MarkFailed).await?;
            }
        }
        leftovers::delete_all(self.cluster, failed_jobs).await?;
        let command = if decision == Decision::Reinstall {
            self.forget_installation(helm, &history, &last).await?
        } else if decision == Decision::Upgrade {
            Command::Upgrade
        } else {
            Command::Install
        };
        self.deploy(helm, command).await
    }

    /// Prepares another installation, unless that would endanger data. Returns the command that follows.
    async fn forget_installation(
        &self,
        helm: &dyn Helm,
        history: &[Revision],
        failed: &Content,
    ) -> Result<Command, Problem> {
        let next = helm.dry_run(Command::Install).await?;
        if let Some(object) = reinstall::endangered(self.cluster, helm, &next).await? {
            self.wanted.context.say(format!(
                "the release is upgraded, because another installation would replace {object}"
            ));
            return Ok(Command::Upgrade);
        }
        reinstall::clear(self.cluster, failed, &next).await?;
        for revision in history.iter().rev() {
            self.edit(revision.number, Edit::Delete).await?;
        }
        Ok(Command::Install)
    }

    /// When the first revision after the last good one was created. `None` stands for any time.
    pub async fn changed_at(&self, record: &Addon) -> Result<Option<Timestamp>, Problem> {
        let history = self.history().await?;
        let is_later = |revision: &&Revision| Some(revision.number) > record.last_good_revision();
        let first = history.iter().find(is_later);
        Ok(first.and_then(|revision| revision.created))
    }

    /// An upgrade deletes what the last deployed revision has and the new one lacks, and a rollback what a later one has.
    pub async fn installed_objects(&self) -> Result<Vec<Value>, Problem> {
        let history = self.history().await?;
        let is_deployed = |revision: &Revision| revision.status == Status::Deployed;
        let from = history.iter().rposition(is_deployed).unwrap_or(0);
        let mut all = Vec::new();
        for revision in &history[from..] {
            all.extend(self.content(revision.number).await?.objects);
        }
        Ok(all)
    }

    async fn roll_back(&self, helm: &dyn Helm, to: u64, failed: u64) -> Result<(), Problem> {
        let context = self.wanted.context;
        let Revisions { release, namespace } = self.wanted.revisions;
        context.say(format!(
            "rolling the release {release} back to revision {to}"
        ));
        let undone = self.content(failed).await?;
        let definitions = undone.objects.iter().filter(|it| it["kind"] == crds::KIND);
        let definitions = Vec::from_iter(definitions);
        self.cluster.keep(definitions).await?;
        let target = self.content(to).await?;
        let mut overrides = one_way::grown_claims(self.cluster, &target.objects).await?;
        overrides.extend(one_way::changed_crds(self.cluster, &target.objects).await?);
        overrides.extend(one_way::restored_volumes(self.cluster, &target.objects).await?);
        if !overrides.is_empty() {
            let manifest = overrides::apply(&target.manifest, namespace, &overrides)?;
            self.edit(to, Edit::ReplaceManifest(&manifest)).await?;
        }
        let attempts: &[Hooks] = match target.hooks.iter().any(hooks::runs_at_rollback) {
            true => &[Hooks::Run, Hooks::Skip],
            false => &[Hooks::Run],
        };
        for hooks in attempts {
            // Helm undoes only its newest revision, which must not be an earlier attempt at this.
            for earlier in (failed + 1..=self.newest().await?).rev() {
                self.edit(earlier, Edit::Delete).await?;
            }
            match helm.roll_back(to, failed + 1, *hooks).await? {
                Rollback::Done => return Ok(()),
                Rollback::FailedAtHook(Problem { what, .. }) => {
                    context.warn(format!(
                        "{what}, so the release is rolled back without hooks"
                    ));
                }
                Rollback::Failed => {}
            }
            self.settle(false).await?;
        }
        // A rollback stops at an object that the failed revision lacks and has not deleted. An upgrade adopts that.
        self.edit(failed, Edit::MarkDeployed).await?;
        self.deploy(helm, Command::UpgradeWithoutHooks).await
    }

    /// Creates the next revision.
    async fn deploy(&self, helm: &dyn Helm, command: Command) -> Result<(), Problem> {
        let Wanted {
            context,
            title,
            digest,
            ..
        } = &self.wanted;
        let number = self.newest().await? + 1;
        let overrides = self.clear_the_way(helm, command).await?;
        let labels = revisions::own_labels(digest, number);
        helm.deploy(command, number, labels, &overrides).await?;
        context.say(format!("installed the chart {title}"));
        Ok(())
    }

    /// Deals with the existing objects that Helm could not change as the chart says. Returns what it must leave as it is.
    async fn clear_the_way(
        &self,
        helm: &dyn Helm,
        command: Command,
    ) -> Result<Vec<Override>, Problem> {
        let cluster = self.cluster;
        let namespace = self.wanted.revisions.namespace;
        let finishes_rollback = command == Command::UpgradeWithoutHooks;
        let last = self.newest_content().await?;
        let has_volume = last.objects.iter().any(|it| it["kind"] == VOLUME_KIND);
        let has_sizes = last.objects.iter().any(sizes::has_sizes);
        let needs_a_look = finishes_rollback || has_volume || has_sizes || !last.hooks.is_empty();
        if !needs_a_look {
            let claims = cluster.claims().await?;
            if claims.iter().all(|it| it.namespace_name() != namespace) {
                return Ok(Vec::new());
            }
        }
        let next = helm.dry_run(command).await?;
        leftovers::delete_ended_namesakes(cluster, &next).await?;
        cluster.delete_unservable_claims(&next.objects).await?;
        let mut overrides = one_way::grown_claims(cluster, &next.objects).await?;
        for Override { object, .. } in &overrides {
            self.wanted.context.warn(format!(
                "{object} keeps its size, because a claim cannot shrink"
            ));
        }
        overrides.extend(one_way::restored_volumes(cluster, &next.objects).await?);
        if finishes_rollback {
            overrides.extend(one_way::changed_crds(cluster, &next.objects).await?);
        }
        cluster
            .grow_sets(self.wanted.revisions.release, &next.objects)
            .await?;
        Ok(overrides)
    }

    /// The objects of the installed release, with the marks by which Helm knows them as its own.
    pub async fn objects(&self, pins: AddressPins) -> Result<Vec<Value>, Problem> {
        let Revisions { release, namespace } = self.wanted.revisions;
        let manifest = pins.in_manifest(self.newest_content().await?.manifest);
        let marks = json!({"metadata": {
            "labels": {"app.kubernetes.io/managed-by": "Helm"},
            "annotations": {objects::RELEASE_NAME: release, "meta.helm.sh/release-namespace": namespace},
        }});
        let mut all = self.cluster.definitions(&self.wanted).await?;
        for definition in all.iter_mut().filter(|object| object["kind"] == crds::KIND) {
            crds::mark(definition, release);
        }
        for mut object in objects::read_in(&manifest, namespace)? {
            crate::kubeadm::documents::merge(&mut object, &marks);
            all.push(object);
        }
        Ok(all)
    }
}

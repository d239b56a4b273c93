//! Takes and deletes the restore points of one site, as the planner decides. Every call blocks.
//!
//! ```text
//!   read the location ─> check some packs ─> delete what has expired ─> back up the volumes that are due ─> snapshot ─> write the point
//! ```

mod prune;

use super::catalog::Catalog;
use super::files::Files;
use super::layout::SiteFolder;
use super::scrub::{Extent, Scrub};
use super::shelf::Verdicts;
use super::upload::Upload;
use prune::Loose;
use quorate_planner::backups::{Group, Instant, instants};
use quorate_planner::history::schedule::{Due, Facts, HeldSnapshot, Schedule};
use quorate_planner::history::{Consistency, Data, Identity, Point};
use quorate_planner::model::{Claim, ClaimUid, Reading};
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem};
use quorate_state::backups::{Failures, Progress, SiteReport};
use quorate_text::names::named;
use std::sync::Arc;

/// What a site backs up.
pub trait Cluster {
    fn now(&self) -> Reading;
    fn facts(&self) -> Result<Facts, Problem>;
    /// Backs up the groups at one instant, as far as it can. The data of each claim has its ID, its content, its time and what the node has
    /// said of it.
    fn copy(&self, groups: &[&Group], upload: &Upload<'_>) -> Vec<Result<Vec<Data>, Problem>>;
    fn take_snapshot(&self) -> Result<HeldSnapshot, Problem>;
    /// Uploads the artifacts and the archive with the snapshot from `node`, and records them and the application in the point.
    fn pack(&self, node: &str, point: &mut Point, upload: &Upload<'_>) -> Result<(), Problem>;
    fn report(&self, change: &mut dyn FnMut(&mut SiteReport));
    fn store(&self, failures: &Failures);
}

/// A point that a person has asked for.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// They get new data, with the rest of their applications. If there are none, all do.
    pub claims: Vec<ClaimUid>,
    pub check: Extent,
}

/// What one attempt has done.
#[derive(Default)]
pub struct Outcome {
    pub point: Option<Point>,
    /// The claims that have new data.
    pub copied: Vec<ClaimUid>,
    pub problems: Vec<Problem>,
}

pub struct Site {
    identity: Identity,
    schedule: Schedule,
    failures: Failures,
    /// `None` until the location has been read.
    catalog: Option<Catalog>,
    scrub: Scrub,
    verdicts: Verdicts,
}

impl Site {
    /// What had failed before is tried again.
    pub fn new(identity: Identity, failures: Failures) -> Self {
        let mut schedule = Schedule::default();
        schedule.resume(failures.point.is_some(), failures.claims.keys());
        Site {
            identity,
            schedule,
            failures,
            catalog: None,
            scrub: Scrub::default(),
            verdicts: Verdicts::default(),
        }
    }

    /// Whether to call [`Self::attempt`] now.
    pub fn has_work(&mut self, facts: &Facts, now: Reading) -> bool {
        self.schedule.observe(facts, now);
        let may_start = facts.is_ready && self.is_due(facts, now);
        (self.catalog.is_none() || may_start) && self.schedule.may_try(now)
    }

    pub fn is_due(&self, facts: &Facts, now: Reading) -> bool {
        self.catalog.is_some() && self.due(facts, now).is_some()
    }

    fn newest(&self) -> Option<&Point> {
        let history = &self.catalog.as_ref()?.history;
        history.of_site(&self.identity.site).last()
    }

    fn due(&self, facts: &Facts, now: Reading) -> Option<Due> {
        let due = self.schedule.due(self.newest(), facts, now);
        due.filter(|_| !self.identity.is_rehearsal)
    }

    /// Takes the point that is due, or the `requested` one. `open` connects to the location.
    pub fn attempt<F: Files>(
        &mut self,
        open: impl FnOnce() -> Result<F, Problem>,
        cluster: &dyn Cluster,
        requested: Option<&Request>,
    ) -> Outcome {
        let before = self.failures.clone();
        let mut outcome = Outcome::default();
        announce(cluster, "reading the location");
        let done = open().and_then(|files| self.work(&files, cluster, requested, &mut outcome));
        if let Err(problem) = done {
            self.schedule.attempt_failed(cluster.now());
            self.failures.point = Some(problem.clone());
            outcome.problems.push(problem);
        }
        if self.failures != before {
            cluster.store(&self.failures);
        }
        self.publish(cluster);
        cluster.report(&mut |report| report.progress = None);
        outcome
    }

    fn publish(&self, cluster: &dyn Cluster) {
        cluster.report(&mut |report| {
            report.history = self.catalog.as_ref().map(|it| Arc::clone(&it.history));
            report.stored_bytes = self.catalog.as_ref().map_or(0, Catalog::stored_bytes);
            report.failures.clone_from(&self.failures);
        });
    }

    fn work(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        requested: Option<&Request>,
        outcome: &mut Outcome,
    ) -> Result<(), Problem> {
        self.catalog = Some(Catalog::read(files, Some(&self.identity.cluster))?);
        self.publish(cluster);
        if self.identity.is_rehearsal {
            self.failures = Failures::default();
            return Ok(());
        }
        self.check(
            files,
            cluster,
            requested.map(|it| it.check).unwrap_or_default(),
        )?;
        let facts = self.look(cluster)?;
        let due = match requested {
            Some(Request { claims, .. }) => {
                let due = self.schedule.request(&facts, claims, cluster.now());
                Some(due.ok_or_else(unknown_claims)?)
            }
            None => self.due(&facts, cluster.now()).filter(|_| facts.is_ready),
        };
        let Some(due) = due else {
            return Ok(());
        };
        // A full location has room again afterwards.
        self.prune(files, cluster, Loose::KeepArtifacts)?;
        for instant in instants(&due.groups, facts.is_one_application) {
            self.copy(files, cluster, &instant, outcome)?;
        }
        // A failed backup may have filled it again.
        if !outcome.problems.is_empty() {
            self.refresh(files)?;
            self.prune(files, cluster, Loose::KeepArtifacts)?;
        }
        if due.needs_point || !outcome.copied.is_empty() {
            outcome.point = Some(self.write_point(files, cluster, &due)?);
            self.refresh(files)?;
            self.prune(files, cluster, Loose::Delete)?;
        }
        Ok(())
    }

    fn refresh(&mut self, files: &dyn Files) -> Result<(), Problem> {
        let Identity { cluster, site, .. } = &self.identity;
        self.catalog
            .get_or_insert_default()
            .refresh(files, cluster, site)
    }

    /// Damage makes the newest point incomplete, so its claims are due.
    fn check(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        extent: Extent,
    ) -> Result<(), Problem> {
        let Some(packs) = self
            .catalog
            .as_ref()
            .and_then(|it| it.packs.get(&self.identity.site))
        else {
            return Ok(());
        };
        announce(cluster, "checking the packs");
        if self.scrub.run(files, packs, extent, cluster.now())? {
            self.refresh(files)?;
            self.publish(cluster);
        }
        Ok(())
    }

    fn look(&mut self, cluster: &dyn Cluster) -> Result<Facts, Problem> {
        let facts = cluster.facts()?;
        self.schedule.observe(&facts, cluster.now());
        Ok(facts)
    }

    fn uploading<T>(
        &self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        facts: &Facts,
        work: impl FnOnce(&Upload<'_>) -> T,
    ) -> T {
        let count = |bytes| {
            cluster.report(&mut |report| {
                report.progress.get_or_insert_default().sent_bytes += bytes;
            });
        };
        let catalog = self.catalog.as_ref();
        work(&Upload {
            files,
            folder: SiteFolder::of(&self.identity),
            recipients: &facts.recipients,
            present: catalog.and_then(|it| it.contents.get(&self.identity.site)),
            packs: catalog.and_then(|it| it.packs.get(&self.identity.site)),
            points: catalog.map_or(&[], |it| it.history.of_site(&self.identity.site)),
            verdicts: &self.verdicts,
            count: &count,
        })
    }

    /// A group that fails does not stop the others, unless the location is the cause.
    fn copy(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        instant: &Instant<'_>,
        outcome: &mut Outcome,
    ) -> Result<(), Problem> {
        let facts = self.look(cluster)?;
        let (groups, held): (Vec<_>, Vec<_>) = as_they_are_now(&instant.groups, &facts)
            .partition(|it| it.claims.iter().all(|claim| claim.hold.is_none()));
        for group in held {
            let cause = Problem::new(Code::VolumeInUse, "its volume is being replaced");
            self.fail(cluster, group, &cause, outcome);
        }
        if groups.is_empty() {
            return Ok(());
        }
        let claims = Vec::from_iter(groups.iter().flat_map(|group| &group.claims));
        announce(
            cluster,
            &format!(
                "backing up {}",
                named(&Vec::from_iter(claims.iter().map(|it| &it.name)))
            ),
        );
        // An earlier verdict does not cover the packs that this backup sends.
        let folder = SiteFolder::of(&self.identity);
        for claim in claims {
            lock(&self.verdicts).remove(&folder.prefix(&claim.uid.0, &facts.recipients));
        }
        let results = self.uploading(files, cluster, &facts, |it| cluster.copy(&groups, it));
        let has_company = results.iter().flatten().count() > 1;
        let mut of_location = Ok(());
        for (group, result) in groups.into_iter().zip(results) {
            let copies = result.unwrap_or_else(|cause| {
                self.fail(cluster, group, &cause, outcome);
                if cause.code == Code::BackupLocation {
                    of_location = Err(cause);
                }
                Vec::new()
            });
            for (claim, copy) in group.claims.iter().zip(copies) {
                let is_other_instant = instant.is_overflow || (has_company && copy.is_apart);
                let fits_any_instant =
                    instant.was_unused(claim) && copy.consistency == Consistency::Idle;
                let data = Data {
                    site: self.identity.site.clone(),
                    is_apart: is_other_instant && !fits_any_instant,
                    node: group.node.0.clone(),
                    path: claim.path.clone(),
                    addons: facts.addons.clone(),
                    recipients: facts.recipients.clone(),
                    ..copy
                };
                self.schedule.copied(claim.uid.clone(), data, cluster.now());
                outcome.copied.push(claim.uid.clone());
            }
        }
        of_location
    }

    fn fail(
        &mut self,
        cluster: &dyn Cluster,
        group: &Group,
        cause: &Problem,
        outcome: &mut Outcome,
    ) {
        let names = Vec::from_iter(group.claims.iter().map(|it| it.name.as_str())).join(", ");
        let failure = failure_of(&names, cause);
        for Claim { uid, .. } in &group.claims {
            self.schedule.copy_failed(uid, cluster.now());
            self.failures.claims.insert(uid.clone(), failure.clone());
        }
        outcome.problems.push(failure);
        self.publish(cluster);
    }

    fn write_point(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        due: &Due,
    ) -> Result<Point, Problem> {
        announce(cluster, "saving the cluster");
        let facts = self.look(cluster)?;
        let fitting = self.schedule.fitting_snapshot(self.newest(), &facts);
        let held = match fitting.cloned() {
            Some(held) => held,
            None => cluster.take_snapshot()?,
        };
        let history = self.catalog.as_ref().map(|it| Arc::clone(&it.history));
        let failure = |uid: &ClaimUid| Some(self.failures.claims.get(uid)?.reason());
        let mut point = self.schedule.next_point(
            &history.unwrap_or_default(),
            &self.identity,
            &facts,
            &held,
            failure,
            cluster.now(),
        );
        self.uploading(files, cluster, &facts, |upload| {
            cluster.pack(&held.node, &mut point, upload)
        })?;
        (self.catalog.get_or_insert_default()).add(files, point.clone())?;
        self.schedule.written(&point, due);
        self.failures.point = None;
        let has_failed = |uid: &ClaimUid| point.claim(uid).is_some_and(|it| it.failure.is_some());
        self.failures.claims.retain(|uid, _| has_failed(uid));
        Ok(point)
    }

    /// A bucket may forbid deletions on purpose, so that is no failure. The facts are read again, which fails for a site that has been replaced.
    fn prune(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        loose: Loose,
    ) -> Result<(), Problem> {
        let (facts, now) = (&self.look(cluster)?, cluster.now());
        // A restore may be reading any point.
        let Some(catalog) = self.catalog.as_mut().filter(|_| !facts.is_importing) else {
            return Ok(());
        };
        let doubt = catalog
            .doubt(&self.identity.site, facts.keep_ms, now)
            .cloned();
        cluster.report(&mut |report| report.unreadable.clone_from(&doubt));
        let pruning = prune::Pruning {
            site: &self.schedule.site(&catalog.history, &self.identity, now),
            folder: SiteFolder::of(&self.identity),
            unlisted: self.schedule.unlisted().collect(),
            verdicts: &lock(&self.verdicts),
            facts,
            now,
            loose,
        };
        if let Err(problem) = pruning.run(files, catalog) {
            tracing::warn!(cluster = self.identity.cluster, %problem, "cannot delete old backups");
        }
        Ok(())
    }
}

fn unknown_claims() -> Problem {
    Problem::new(Code::VolumeUnknown, "the volume claims are unknown")
        .because("no API server is ready")
        .next("quorate status")
}

fn announce(cluster: &dyn Cluster, activity: &str) {
    cluster.report(&mut |report| {
        report.progress = Some(Progress {
            activity: activity.to_owned(),
            ..Progress::default()
        });
    });
}

/// While earlier applications were backed up, a volume may have got another directory, and a claim may have been deleted.
fn as_they_are_now<'a>(planned: &[&'a Group], facts: &'a Facts) -> impl Iterator<Item = &'a Group> {
    let Some(coverage) = &facts.coverage else {
        return Vec::from(planned).into_iter();
    };
    let is_planned = |claim: &Claim| {
        planned
            .iter()
            .flat_map(|it| &it.claims)
            .any(|it| it.uid == claim.uid)
    };
    Vec::from_iter(
        coverage
            .groups
            .iter()
            .filter(|group| group.claims.iter().any(is_planned)),
    )
    .into_iter()
}

fn failure_of(claims: &str, cause: &Problem) -> Problem {
    let what = format!("the backup of {claims} has failed: {}", cause.what);
    let next = match cause.next.as_str() {
        "" => "quorate volume backup",
        next => next,
    };
    Problem::new(Code::VolumeBackupFailed, what)
        .at(&cause.r#where)
        .because(&cause.cause)
        .next(next)
}

//! Takes and deletes the restore points of one site, as the planner decides. Every call blocks.
//!
//! ```text
//!   read the location ─> delete what has expired ─> copy the volumes that are due ─> snapshot ─> upload it ─> write the point
//! ```

use super::catalog::Catalog;
use super::files::Files;
use super::layout::{ARTIFACTS, SiteFolder};
use super::upload::Upload;
use quorate_planner::backups::Group;
use quorate_planner::history::schedule::{Due, Facts, HeldSnapshot, Schedule};
use quorate_planner::history::{Data, Identity, Point, retention};
use quorate_planner::model::{Claim, ClaimUid, Reading};
use quorate_proto::v1::{Code, Problem};
use quorate_state::backups::{Failures, Progress, SiteReport};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a site backs up.
pub trait Cluster {
    fn now(&self) -> Reading;
    fn facts(&self) -> Result<Facts, Problem>;
    /// Copies the volumes at one instant, and uploads them. Each result has its ID, its archive and what the node has said of it.
    fn copy(&self, group: &Group, upload: &Upload<'_>) -> Result<Vec<Data>, Problem>;
    fn take_snapshot(&self) -> Result<HeldSnapshot, Problem>;
    /// Uploads the artifacts and the archive with the snapshot from `node`, and records them and the application in the point.
    fn pack(&self, node: &str, point: &mut Point, upload: &Upload<'_>) -> Result<(), Problem>;
    fn report(&self, change: &mut dyn FnMut(&mut SiteReport));
    fn store(&self, failures: &Failures);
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

    /// Takes the point that is due, or one with new data of the `requested` claims, or of all if it names none. `open` connects to the location.
    pub fn attempt<F: Files>(
        &mut self,
        open: impl FnOnce() -> Result<F, Problem>,
        cluster: &dyn Cluster,
        requested: Option<&[ClaimUid]>,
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
            report.failures.clone_from(&self.failures);
        });
    }

    fn work(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        requested: Option<&[ClaimUid]>,
        outcome: &mut Outcome,
    ) -> Result<(), Problem> {
        self.catalog = Some(Catalog::read(files, Some(&self.identity.cluster))?);
        self.publish(cluster);
        if self.identity.is_rehearsal {
            self.failures = Failures::default();
            return Ok(());
        }
        let facts = self.look(cluster)?;
        let due = match requested {
            Some(claims) => {
                let due = self.schedule.request(&facts, claims, cluster.now());
                Some(due.ok_or_else(unknown_claims)?)
            }
            None => self.due(&facts, cluster.now()).filter(|_| facts.is_ready),
        };
        let Some(due) = due else {
            return Ok(());
        };
        // A full location has room again afterwards.
        self.prune(files, &facts, cluster.now(), Loose::KeepArtifacts);
        for group in &due.groups {
            self.copy(files, cluster, group, outcome)?;
        }
        if due.needs_point || !outcome.copied.is_empty() {
            outcome.point = Some(self.write_point(files, cluster, &due)?);
            self.prune(files, &facts, cluster.now(), Loose::Delete);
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
            count: &count,
        })
    }

    /// A group that fails does not stop the others, unless the location is the cause.
    fn copy(
        &mut self,
        files: &dyn Files,
        cluster: &dyn Cluster,
        planned: &Group,
        outcome: &mut Outcome,
    ) -> Result<(), Problem> {
        let facts = self.look(cluster)?;
        let Some(group) = as_it_is_now(planned, &facts) else {
            return Ok(());
        };
        let names = Vec::from_iter(group.claims.iter().map(|it| it.name.as_str())).join(", ");
        announce(cluster, &format!("copying {names}"));
        let taken = cluster.now();
        let copied = match group.claims.iter().all(|claim| claim.hold.is_none()) {
            true => self.uploading(files, cluster, &facts, |it| cluster.copy(group, it)),
            false => Err(Problem::new(
                Code::VolumeInUse,
                "its volume is being replaced",
            )),
        };
        let copies = match copied {
            Ok(copies) => copies,
            Err(cause) => {
                let failure = failure_of(&names, &cause);
                for Claim { uid, .. } in &group.claims {
                    self.schedule.copy_failed(uid, cluster.now());
                    self.failures.claims.insert(uid.clone(), failure.clone());
                }
                outcome.problems.push(failure);
                self.publish(cluster);
                return match cause.code == Code::BackupLocation {
                    true => Err(cause),
                    false => Ok(()),
                };
            }
        };
        for (claim, copy) in group.claims.iter().zip(copies) {
            let data = Data {
                site: self.identity.site.clone(),
                taken,
                node: group.node.0.clone(),
                path: claim.path.clone(),
                addons: facts.addons.clone(),
                recipients: facts.recipients.clone(),
                ..copy
            };
            self.schedule.copied(claim.uid.clone(), data, cluster.now());
            outcome.copied.push(claim.uid.clone());
        }
        Ok(())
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

    /// A bucket may forbid deletions on purpose, so that is no failure.
    fn prune(&mut self, files: &dyn Files, facts: &Facts, now: Reading, loose: Loose) {
        let Some(catalog) = &mut self.catalog else {
            return;
        };
        let history = Arc::clone(&catalog.history);
        let site = &self.schedule.site(&history, &self.identity, now);
        let listed = history.points().iter().flat_map(Point::files);
        let mut used = BTreeSet::from_iter(listed.map(|(file, _)| file));
        used.extend(self.schedule.unlisted().map(|data| &data.archive));
        let tidied = (catalog.contents.iter())
            .filter(|(writer, _)| !catalog.unsure.contains(*writer))
            .filter(|(writer, _)| retention::tidies(&history, site, writer, facts.keep_ms, now));
        let unused = tidied.flat_map(|(_, contents)| contents).filter(|file| {
            !used.contains(file) && (loose == Loose::Delete || !file.contains(ARTIFACTS))
        });
        let expired = retention::expired(&history, site, facts, now);
        let mut doomed = Vec::from_iter(expired.into_iter().chain(unused).cloned());
        // A point that is listed has all of its files.
        doomed.sort_by_key(|file| !file.ends_with(".json"));
        if let Err(problem) = doomed.iter().try_for_each(|it| catalog.delete(files, it)) {
            tracing::warn!(cluster = self.identity.cluster, %problem, "cannot delete old backups");
        }
    }
}

/// What becomes of the files that no point has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loose {
    /// The next point would have to upload them again.
    KeepArtifacts,
    Delete,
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

/// While earlier groups were uploaded, a volume may have got another directory. `None` if its claims have been deleted.
fn as_it_is_now<'a>(planned: &'a Group, facts: &'a Facts) -> Option<&'a Group> {
    let Some(coverage) = &facts.coverage else {
        return Some(planned);
    };
    let is_planned = |claim: &Claim| planned.claims.iter().any(|it| it.uid == claim.uid);
    let mut groups = coverage.groups.iter();
    groups.find(|group| group.claims.iter().any(is_planned))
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

//! One site: the real code that takes its restore points, and a model of its cluster, its clock and its store.

use super::location::{Access, Location};
use super::{CLAIMS, DATA_EVERY_MS, HOUR, KEEP_MS};
use crate::random::Random;
use quorate_planner::backups::{Coverage, Group};
use quorate_planner::history::schedule::{Facts, HeldSnapshot};
use quorate_planner::history::{Consistency, Data, Identity, Point, Snapshot};
use quorate_planner::model::{
    Claim, ClaimPhase, ClaimUid, Reading, SteadyClock, Time, VolumeSource,
};
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::heartbeat::Pulse;
use quorate_setup::backup::layout::SiteFolder;
use quorate_setup::backup::site::{Cluster, Outcome, Site};
use quorate_setup::backup::upload::Upload;
use quorate_state::backups::{Failures, SiteReport};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, Write};
use ulid::Ulid;

const SNAPSHOT_EVERY_MS: u64 = 6 * HOUR;
const SNAPSHOTS_KEPT: usize = 3;
/// Archives are padded, so that they matter to a location that fills.
const ARCHIVE_BYTES: usize = 1_000;

pub struct Model {
    pub identity: Identity,
    pub claims: Vec<Claim>,
    /// The true time at which each claim was deleted.
    pub deleted: BTreeMap<ClaimUid, u64>,
    pub revision: u64,
    /// The name of the claim whose copies fail.
    pub failing: Option<&'static str>,
    pub hides_claims: bool,
    pub clock: SteadyClock,
    /// By how much the machine's clock is ahead.
    offset_ms: i64,
    pub has_jumped: bool,
    true_ms: u64,
    /// The members' snapshots with their true times, oldest first.
    snapshots: RefCell<Vec<(HeldSnapshot, u64)>>,
    /// The number of changes at the location after which the coordinator is dead.
    life: Cell<Option<u64>>,
    pub report: RefCell<SiteReport>,
    stored: RefCell<Failures>,
    random: RefCell<Random>,
}

impl Model {
    pub fn new(identity: Identity, location: &Location, seed: u64, origin: Option<&Point>) -> Self {
        let mut model = Model {
            identity,
            claims: Vec::new(),
            deleted: BTreeMap::new(),
            revision: 0,
            failing: None,
            hides_claims: false,
            clock: SteadyClock::starting_at(Time(location.now())),
            offset_ms: 0,
            has_jumped: false,
            true_ms: location.now(),
            snapshots: RefCell::default(),
            life: Cell::default(),
            report: RefCell::default(),
            stored: RefCell::default(),
            random: RefCell::new(Random::new(seed)),
        };
        match origin {
            None => CLAIMS[..2].iter().for_each(|name| model.create(name)),
            Some(point) => {
                model.claims = Vec::from_iter(
                    point
                        .claims
                        .iter()
                        .map(|it| claim(&it.name, it.uid.clone())),
                )
            }
        }
        model
    }

    pub fn create(&mut self, name: &str) {
        if self.claims.iter().all(|claim| claim.name != name) {
            let uid = format!("{:036x}", self.random.get_mut().next());
            self.claims.push(claim(name, ClaimUid(uid)));
        }
    }

    pub fn delete(&mut self, name: &str, now: u64) {
        let deleted = self.claims.extract_if(.., |claim| claim.name == name);
        self.deleted.extend(deleted.map(|claim| (claim.uid, now)));
    }

    fn wall(&self) -> Time {
        Time(self.true_ms.saturating_add_signed(self.offset_ms))
    }

    fn new_id(&self) -> String {
        let random = self.random.borrow_mut().next();
        Ulid::from_parts(self.wall().0, random.into()).to_string()
    }

    fn snapshot(&self) -> HeldSnapshot {
        let held = HeldSnapshot {
            node: "n1".to_owned(),
            snapshot: Snapshot {
                id: self.new_id(),
                etcd_version: "3.6".to_owned(),
                ..Snapshot::default()
            },
            requested: self.wall(),
            precedes_update: false,
        };
        let mut snapshots = self.snapshots.borrow_mut();
        snapshots.push((held.clone(), self.true_ms));
        let surplus = snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
        snapshots.drain(..surplus);
        held
    }

    fn known_facts(&self) -> Facts {
        let group = |claim: &Claim| Group {
            node: Default::default(),
            claims: vec![claim.clone()],
        };
        let coverage = Coverage {
            groups: self.claims.iter().map(group).collect(),
            left_out: Vec::new(),
        };
        let snapshots = self.snapshots.borrow();
        Facts {
            keep_ms: KEEP_MS,
            recipients: "0".to_owned(),
            data_every_ms: Some(DATA_EVERY_MS),
            snapshot_every_ms: Some(SNAPSHOT_EVERY_MS),
            is_ready: true,
            revision: self.revision,
            snapshots: snapshots.iter().map(|(held, _)| held.clone()).collect(),
            coverage: (!self.hides_claims).then_some(coverage),
            coordinator: self.identity.cluster_id.clone(),
            ..Facts::default()
        }
    }
}

fn claim(name: &str, uid: ClaimUid) -> Claim {
    Claim {
        name: name.to_owned(),
        phase: ClaimPhase::Bound,
        source: VolumeSource::Own,
        uid,
        ..Claim::default()
    }
}

fn content(true_ms: u64) -> impl FnMut(&mut dyn Write) -> io::Result<()> {
    move |to| write!(to, "{true_ms:ARCHIVE_BYTES$}")
}

impl Cluster for Model {
    fn now(&self) -> Reading {
        self.clock.now()
    }

    fn facts(&self) -> Result<Facts, Problem> {
        Ok(self.known_facts())
    }

    fn copy(&self, group: &Group, upload: &Upload<'_>) -> Result<Vec<Data>, Problem> {
        let id = self.new_id();
        let copy = |claim: &Claim| {
            if self.failing == Some(&claim.name) {
                return Err(Problem::new(
                    Code::VolumeInconsistent,
                    "the pause is too short",
                ));
            }
            Ok(Data {
                id: id.clone(),
                archive: upload.volume(&id, &claim.uid, &mut content(self.true_ms))?,
                consistency: Consistency::Paused,
                ..Data::default()
            })
        };
        group.claims.iter().map(copy).collect()
    }

    fn take_snapshot(&self) -> Result<HeldSnapshot, Problem> {
        Ok(self.snapshot())
    }

    fn pack(&self, _node: &str, point: &mut Point, upload: &Upload<'_>) -> Result<(), Problem> {
        let sha256 = format!("{:x}", self.revision);
        let artifact = upload.artifact(&sha256, &mut content(0))?;
        point.artifacts.insert(sha256, artifact);
        let snapshots = self.snapshots.borrow();
        let found = snapshots
            .iter()
            .find(|(held, _)| held.snapshot == point.snapshot);
        let (_, true_ms) = found.ok_or_else(|| Problem::internal("no member has the snapshot"))?;
        point.archive = Some(upload.archive(&point.id, &mut content(*true_ms))?);
        Ok(())
    }

    fn report(&self, change: &mut dyn FnMut(&mut SiteReport)) {
        change(&mut self.report.borrow_mut());
    }

    fn store(&self, failures: &Failures) {
        if self.life.get() != Some(0) {
            self.stored.replace(failures.clone());
        }
    }
}

pub struct SimulatedSite {
    pub model: Model,
    /// `None` while it is off.
    process: Option<(Site, Pulse)>,
    /// The newest complete point that has each claim.
    pub last_complete: BTreeMap<ClaimUid, Point>,
}

impl SimulatedSite {
    pub fn new(model: Model) -> Self {
        let mut site = SimulatedSite {
            model,
            process: None,
            last_complete: BTreeMap::new(),
        };
        site.start();
        site
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub fn start(&mut self) {
        let model = &mut self.model;
        model.life.set(None);
        model.report.take();
        model.clock.advance(0, model.wall());
        let site = Site::new(model.identity.clone(), model.stored.borrow().clone());
        self.process = Some((site, Pulse::default()));
    }

    /// A successor prunes the history of a site that has been off for all of `keepFor`.
    pub fn forget_pruned_points(&mut self, location: &Location) {
        let folder = SiteFolder::of(&self.model.identity);
        (self.last_complete).retain(|_, point| location.has(&folder.entry(&point.id)));
    }

    pub fn stop(&mut self) {
        self.process = None;
    }

    pub fn crash_after(&mut self, changes: u64) {
        self.model.life.set(Some(changes));
    }

    /// No coordinator can notice a jump that happens while it is off, so the clocks jump only while it runs.
    pub fn jump(&mut self, ms: i64) {
        let model = &mut self.model;
        model.offset_ms += ms;
        model.has_jumped = true;
        model.clock.advance(0, model.wall());
    }

    pub fn heal(&mut self) {
        (self.model.failing, self.model.hides_claims) = (None, false);
        self.model.life.set(None);
    }

    pub fn request(&mut self, location: &Location) {
        self.attempt(location, Some(&[]));
    }

    pub fn run(&mut self, location: &Location, ms: u64) {
        let model = &mut self.model;
        model.true_ms = location.now();
        let Some((site, pulse)) = &mut self.process else {
            return;
        };
        model.clock.advance(ms, model.wall());
        let newest = model
            .snapshots
            .get_mut()
            .last()
            .map(|(held, _)| held.requested);
        if newest.is_none_or(|at| at.0.abs_diff(model.wall().0) >= SNAPSHOT_EVERY_MS) {
            model.snapshot();
        }
        let files = Access::of_site(location, &model.identity, &model.life);
        let _notice = pulse.beat(&files, &model.identity, "", model.now());
        if site.has_work(&model.known_facts(), model.now()) {
            self.attempt(location, None);
        }
        if self.model.life.get() == Some(0) {
            self.start();
        }
    }

    fn attempt(&mut self, location: &Location, requested: Option<&[ClaimUid]>) {
        let model = &self.model;
        let Some((site, _)) = &mut self.process else {
            return;
        };
        let open = || Ok(Access::of_site(location, &model.identity, &model.life));
        let Outcome { point, .. } = site.attempt(open, model, requested);
        for point in point.iter().filter(|point| point.is_complete()) {
            let claims = point.claims.iter();
            (self.last_complete).extend(claims.map(|claim| (claim.uid.clone(), point.clone())));
        }
    }
}

//! One site: the real code that takes its restore points, and a model of its cluster, its clock and its store.

use super::location::{Access, Life, Location};
use super::{CLAIMS, HOUR, Policy};
use crate::random::Random;
use quorate_planner::backups::{Coverage, Group};
use quorate_planner::history::schedule::{Facts, HeldSnapshot};
use quorate_planner::history::{Consistency, Content, Data, Identity, Point, Snapshot};
use quorate_planner::model::{
    Claim, ClaimPhase, ClaimUid, Reading, SteadyClock, Time, VolumeSource,
};
use quorate_proto::packs::{PackId, PackIds};
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::heartbeat::Pulse;
use quorate_setup::backup::layout::SiteFolder;
use quorate_setup::backup::shelf::Shelf;
use quorate_setup::backup::site::{Cluster, Outcome, Request, Site};
use quorate_setup::backup::upload::Upload;
use quorate_state::backups::{Failures, SiteReport};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Write};
use ulid::Ulid;

const SNAPSHOT_EVERY_MS: u64 = 6 * HOUR;
const SNAPSHOTS_KEPT: usize = 3;
/// Archives and packs are padded, so that they matter to a location that fills.
const ARCHIVE_BYTES: usize = 1_000;

pub struct Model {
    pub identity: Identity,
    policy: Policy,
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
    life: Life,
    pub report: RefCell<SiteReport>,
    stored: RefCell<Failures>,
    random: RefCell<Random>,
}

impl Model {
    pub fn new(identity: Identity, location: &Location, seed: u64, origin: Option<&Point>) -> Self {
        let mut model = Model {
            identity,
            policy: location.policy,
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
            life: Life::default(),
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

    /// Some of the offered packs, which include those of older copies and of interrupted backups, and some new ones.
    fn send_packs(&self, shelf: &Shelf<'_>) -> Result<PackIds, Problem> {
        let mut random = self.random.borrow_mut();
        let mut packs = shelf.offer();
        packs.retain(|_| random.chance(300));
        for _ in 0..random.between(u64::from(packs.is_empty()), 2) {
            let id = PackId(random.next());
            let stored = shelf.store(id, &mut content(self.true_ms), b"index");
            if stored
                .as_ref()
                .is_err_and(|it| it.code == Code::BackupLocationFull)
            {
                shelf.keep_only(PackIds::default());
            }
            stored?;
            packs.push(id);
        }
        Ok(PackIds::from_iter(packs))
    }

    /// A copy that fails leaves its packs behind.
    fn back_up(&self, claim: &Claim, id: &str, upload: &Upload<'_>) -> Result<Data, Problem> {
        let shelf = upload.shelf(&claim.uid);
        let packs = self.send_packs(&shelf)?;
        if self.failing == Some(&claim.name) {
            return Err(Problem::new(
                Code::VolumeInconsistent,
                "the pause is too short",
            ));
        }
        Ok(Data {
            id: id.to_owned(),
            content: Content::Tree(shelf.finish(&self.true_ms.to_be_bytes(), packs)?),
            taken: self.clock.now(),
            consistency: Consistency::Paused,
            ..Data::default()
        })
    }

    fn known_facts(&self) -> Facts {
        let group = |claim: &Claim| Group {
            node: Default::default(),
            claims: vec![claim.clone()],
            is_in_use: true,
        };
        let coverage = Coverage {
            groups: self.claims.iter().map(group).collect(),
            left_out: Vec::new(),
        };
        let snapshots = self.snapshots.borrow();
        Facts {
            keep_ms: self.policy.keep_ms,
            is_thinned: self.policy.is_thinned,
            recipients: "0".to_owned(),
            data_every_ms: Some(self.policy.data_every_ms),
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

/// The root of a copy here is the true time of its content.
pub fn time_of(data: &Data) -> Option<u64> {
    u64::from_str_radix(&data.tree()?.root, 16).ok()
}

impl Cluster for Model {
    fn now(&self) -> Reading {
        self.clock.now()
    }

    fn facts(&self) -> Result<Facts, Problem> {
        Ok(self.known_facts())
    }

    fn copy(&self, groups: &[&Group], upload: &Upload<'_>) -> Vec<Result<Vec<Data>, Problem>> {
        let id = self.new_id();
        let back_up = |claim: &Claim| self.back_up(claim, &id, upload);
        let of_group = |group: &&Group| Result::from_iter(group.claims.iter().map(back_up));
        groups.iter().map(of_group).collect()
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
        if !self.life.is_over() {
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
    /// Every point that it has written, with the true time of that.
    pub written: Vec<(Point, u64)>,
}

impl SimulatedSite {
    pub fn new(model: Model) -> Self {
        let mut site = SimulatedSite {
            model,
            process: None,
            last_complete: BTreeMap::new(),
            written: Vec::new(),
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
        self.attempt(location, Some(&Request::default()));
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
        if self.model.life.is_over() {
            self.start();
        }
    }

    fn attempt(&mut self, location: &Location, requested: Option<&Request>) {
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
        (self.written).extend(point.map(|point| (point, location.now())));
    }
}

//! When a site takes its next restore point, and what the point has. Each point has a snapshot. It has new data of the claims that are due,
//! and shares that of the others with the point before it.

use super::{Data, History, Identity, Point, PointClaim, Site, Snapshot};
use crate::backups::{Coverage, Group, LeftOut, with_their_applications};
use crate::model::{Claim, ClaimUid, Reading, Time, VolumeSource};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

const MINUTE_MS: u64 = 60_000;
/// A changed cluster is backed up once its newest point is this old, which limits what a series of changes costs.
const AFTER_CHANGE_MS: u64 = 60 * MINUTE_MS;
/// So many points within [`AFTER_CHANGE_MS`] are taken for new claims. Each needs a snapshot and its upload.
const MAX_EARLY_POINTS: usize = 3;
/// The members' own schedule has this long to bring a snapshot that is due.
const SNAPSHOT_GRACE_MS: u64 = 10 * MINUTE_MS;
/// A cluster whose restore is left unfinished for longer is probably in use, and needs its backups.
const MAX_RESTORE_MS: u64 = 24 * 60 * MINUTE_MS;
/// The pause after a failure doubles between these.
const POINT_RETRY_MS: RangeInclusive<u64> = MINUTE_MS / 2..=15 * MINUTE_MS;
/// Each attempt to copy a volume may pause pods.
const DATA_RETRY_MS: RangeInclusive<u64> = 2 * MINUTE_MS..=360 * MINUTE_MS;

/// What the schedule needs to know of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub keep_ms: u64,
    /// Older points are thinned out before `keep_ms` is over.
    pub is_thinned: bool,
    /// A digest of the public keys.
    pub recipients: String,
    /// `None` if the cluster file leaves the data out.
    pub data_every_ms: Option<u64>,
    pub snapshot_every_ms: Option<u64>,
    /// No operation holds the backup back, and etcd has a quorum.
    pub is_ready: bool,
    pub is_restoring: bool,
    /// Data from a backup is on its way to a node.
    pub is_importing: bool,
    pub revision: u64,
    /// A digest of the add-ons.
    pub addons: String,
    /// The add-ons are a vendor's application, and no change of it is running.
    pub has_settled_application: bool,
    /// All claims belong to a vendor's application.
    pub is_one_application: bool,
    /// The snapshots that connected members hold.
    pub snapshots: Vec<HeldSnapshot>,
    /// `None` if the claims are unknown.
    pub coverage: Option<Coverage>,
    pub endpoint: String,
    /// A digest of the coordinator's CA.
    pub coordinator: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct HeldSnapshot {
    pub node: String,
    pub snapshot: Snapshot,
    /// By the coordinator's clock.
    pub requested: Time,
    /// It is from before an update, and so does not fit the cluster file.
    pub precedes_update: bool,
}

/// The work for one restore point.
#[derive(Debug, Default, PartialEq)]
pub struct Due {
    pub groups: Vec<Group>,
    /// The point is taken even if none of the groups can be copied.
    pub needs_point: bool,
    /// Only new claims ask for it.
    pub is_early: bool,
}

#[derive(Clone, Copy, Debug)]
struct Retry {
    failures: u32,
    last: Reading,
}

impl Retry {
    const AT_ONCE: Retry = Retry {
        failures: 0,
        last: Reading::ZERO,
    };

    fn after(earlier: Option<Retry>, now: Reading) -> Retry {
        Retry {
            failures: earlier.map_or(1, |it| it.failures.saturating_add(1)),
            last: now,
        }
    }

    fn is_due(self, pauses: &RangeInclusive<u64>, now: Reading) -> bool {
        let doublings = self.failures.checked_sub(1);
        let pause_ms = doublings.map_or(0, |it| pauses.start() << it.min(16));
        now.at_least_since(self.last) >= pause_ms.min(*pauses.end())
    }
}

/// Why a claim gets new data, with the least urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// It is copied if a point is taken anyway.
    AddonsChanged,
    /// The claim is new, or has got other data.
    New,
    Scheduled,
}

/// What a site remembers between two looks. A restart forgets it, which at worst repeats some work.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The cluster's revision, and how far the clock had been set back.
    seen: Option<(u64, u64)>,
    /// An older snapshot does not fit the cluster file or the data.
    changed: Time,
    /// The IDs of snapshots from before the clock was set back, which would one day look new.
    from_the_future: BTreeSet<String>,
    restore_began: Option<Reading>,
    new_site: Option<Site>,
    early_points: Vec<Reading>,
    retry: Option<Retry>,
    data_retries: BTreeMap<ClaimUid, Retry>,
    /// The data that has been uploaded, and that no point has yet.
    unlisted: BTreeMap<ClaimUid, Data>,
}

impl Schedule {
    /// Makes what had failed before a restart due at once.
    pub fn resume<'a>(&mut self, point: bool, claims: impl Iterator<Item = &'a ClaimUid>) {
        self.retry = point.then_some(Retry::AT_ONCE);
        self.data_retries = claims.map(|uid| (uid.clone(), Retry::AT_ONCE)).collect();
    }

    /// Call it with each new set of facts.
    pub fn observe(&mut self, facts: &Facts, now: Reading) {
        let seen = Some((facts.revision, now.set_back_ms));
        if self.seen != seen || facts.is_restoring {
            self.changed = now.wall;
        }
        self.seen = seen;
        let began = self.restore_began.unwrap_or(now);
        self.restore_began = facts.is_restoring.then_some(began);
        let held = facts.snapshots.iter();
        let future = held.filter(|it| it.requested > now.wall);
        (self.from_the_future).extend(future.map(|it| it.snapshot.id.clone()));
        (self.early_points).retain(|it| now.at_least_since(*it) < AFTER_CHANGE_MS);
    }

    /// Whether the pause after a failed attempt is over.
    pub fn may_try(&self, now: Reading) -> bool {
        self.retry.is_none_or(|it| it.is_due(&POINT_RETRY_MS, now))
    }

    /// `newest` is the site's own newest point. What is due waits until the cluster is ready.
    pub fn due(&self, newest: Option<&Point>, facts: &Facts, now: Reading) -> Option<Due> {
        let mut restore = self.restore_began.iter();
        let is_restoring = restore.any(|began| now.at_least_since(*began) < MAX_RESTORE_MS);
        if is_restoring {
            return None;
        }
        let groups = facts.coverage.as_ref().map_or(&[][..], |it| &it.groups);
        let need = |group: &Group| self.need_of_group(newest, facts, group, now);
        let most_urgent = groups.iter().filter_map(need).max();

        let is_scheduled = self.retry.is_some()
            || !self.unlisted.is_empty()
            || newest.is_none_or(|newest| self.is_outdated(newest, facts, now));
        let has_new_claim = newest.is_some_and(|newest| has_new_claim(newest, facts));
        let has_news = has_new_claim || most_urgent == Some(Need::New);
        let is_early = !is_scheduled && most_urgent != Some(Need::Scheduled);
        let may_be_early = has_news && self.early_points.len() < MAX_EARLY_POINTS;
        (!is_early || may_be_early).then(|| Due {
            groups: with_their_applications(groups, facts.is_one_application, |it| {
                need(it).is_some()
            }),
            needs_point: is_scheduled || has_new_claim,
            is_early,
        })
    }

    /// Whether the cluster itself, apart from its data, needs a new point.
    fn is_outdated(&self, newest: &Point, facts: &Facts, now: Reading) -> bool {
        let age_ms = now.at_most_since(newest.taken);
        let is_newer = |held: &HeldSnapshot| held.requested > now.time_of(newest.taken);
        let has_new_version = facts.has_settled_application && newest.addons != facts.addons;
        let has_changed = newest.revision != facts.revision
            || (newest.claims_unknown && facts.coverage.is_some());
        let mut every = facts.snapshot_every_ms.iter();
        newest.recipients != facts.recipients
            || newest.archive.is_none()
            || has_new_version
            || (has_changed && age_ms > AFTER_CHANGE_MS)
            || self.unsent(Some(newest), facts).any(is_newer)
            || every.any(|every_ms| age_ms > every_ms + SNAPSHOT_GRACE_MS)
    }

    fn need_of_group(
        &self,
        newest: Option<&Point>,
        facts: &Facts,
        group: &Group,
        now: Reading,
    ) -> Option<Need> {
        let needs = (group.claims.iter()).filter_map(|claim| self.need(newest, facts, claim, now));
        needs.max()
    }

    fn need(
        &self,
        newest: Option<&Point>,
        facts: &Facts,
        claim: &Claim,
        now: Reading,
    ) -> Option<Need> {
        let every_ms = facts.data_every_ms?;
        if let Some(retry) = self.data_retries.get(&claim.uid) {
            let is_due =
                retry.is_due(&DATA_RETRY_MS, now) || now.at_least_since(retry.last) >= every_ms;
            return is_due.then_some(Need::Scheduled);
        }
        let listed = newest.and_then(|point| point.claim(&claim.uid));
        let data = match (self.unlisted.get(&claim.uid), listed) {
            (Some(data), _) => data,
            (None, Some(listed)) if listed.is_incomplete() => return Some(Need::Scheduled),
            (None, listed) => match listed.and_then(|it| it.data.as_ref()) {
                Some(data) => data,
                None => return Some(Need::New),
            },
        };
        let is_inherited = newest.is_some_and(|point| point.site.id != data.site);
        if is_inherited
            || data.recipients != facts.recipients
            || now.at_most_since(data.taken) >= every_ms
        {
            Some(Need::Scheduled)
        } else if data.path != claim.path {
            Some(Need::New)
        } else {
            (data.addons != facts.addons).then_some(Need::AddonsChanged)
        }
    }

    /// The snapshots that may be newer than the point. An imported one has no version.
    fn unsent<'a>(
        &self,
        newest: Option<&Point>,
        facts: &'a Facts,
    ) -> impl Iterator<Item = &'a HeldSnapshot> {
        facts.snapshots.iter().filter(move |held| {
            let id = &held.snapshot.id;
            !held.snapshot.etcd_version.is_empty()
                && !self.from_the_future.contains(id)
                && newest.is_none_or(|point| point.snapshot.id != *id)
        })
    }

    /// A snapshot that the members have, and that fits the next point. Each failure moves on to another member.
    pub fn fitting_snapshot<'a>(
        &self,
        newest: Option<&Point>,
        facts: &'a Facts,
    ) -> Option<&'a HeldSnapshot> {
        let fits = |held: &&HeldSnapshot| held.requested >= self.changed && !held.precedes_update;
        let mut holders = Vec::from_iter(self.unsent(newest, facts).filter(fits));
        let latest = holders.iter().map(|held| held.requested).max()?;
        holders.retain(|held| held.requested == latest);
        let failures = self.retry.map_or(0, |retry| retry.failures as usize);
        Some(holders[failures % holders.len()])
    }

    /// The point that a person has asked for, with new data of these claims, or of all that get any. `None` if the claims are unknown.
    pub fn request(&mut self, facts: &Facts, claims: &[ClaimUid], now: Reading) -> Option<Due> {
        let is_wanted = |claim: &Claim| match claims.is_empty() {
            true => facts.data_every_ms.is_some(),
            false => claims.contains(&claim.uid),
        };
        let all = &facts.coverage.as_ref()?.groups;
        let has_wanted = |group: &Group| group.claims.iter().any(is_wanted);
        let groups = match facts.data_every_ms {
            Some(_) => with_their_applications(all, facts.is_one_application, has_wanted),
            // The others would be left out of the point.
            None => all.iter().filter(|it| has_wanted(it)).cloned().collect(),
        };
        self.changed = now.wall;
        Some(Due {
            needs_point: groups.is_empty(),
            groups,
            is_early: false,
        })
    }

    pub fn copied(&mut self, uid: ClaimUid, data: Data, now: Reading) {
        self.data_retries.remove(&uid);
        self.unlisted.insert(uid, data);
        self.changed = now.wall;
    }

    pub fn copy_failed(&mut self, uid: &ClaimUid, now: Reading) {
        let retry = Retry::after(self.data_retries.get(uid).copied(), now);
        self.data_retries.insert(uid.clone(), retry);
    }

    pub fn unlisted(&self) -> impl Iterator<Item = &Data> {
        self.unlisted.values()
    }

    pub fn written(&mut self, point: &Point, due: &Due) {
        self.retry = None;
        self.unlisted.clear();
        (self.data_retries).retain(|uid, _| point.claim(uid).is_some());
        (self.early_points).extend(due.is_early.then_some(point.written));
        self.changed = point.taken.wall;
    }

    pub fn attempt_failed(&mut self, now: Reading) {
        self.retry = Some(Retry::after(self.retry, now));
    }

    /// The site as its points describe it. Until it has one, it begins anew whenever an earlier site shows a sign of life.
    pub fn site(&mut self, history: &History, identity: &Identity, now: Reading) -> Site {
        if let Some(newest) = history.of_site(&identity.site).last() {
            return newest.site.clone();
        }
        let predecessors = history.predecessors(identity);
        self.new_site
            .take_if(|site| site.predecessors != predecessors);
        let site = self.new_site.get_or_insert_with(|| Site {
            id: identity.site.clone(),
            origin: identity.origin.clone(),
            began: now,
            predecessors,
            ..Site::default()
        });
        site.clone()
    }

    /// The site's next point, without its files. `failure` says why the last copy of a claim has failed.
    pub fn next_point(
        &mut self,
        history: &History,
        identity: &Identity,
        facts: &Facts,
        held: &HeldSnapshot,
        failure: impl Fn(&ClaimUid) -> Option<String>,
        now: Reading,
    ) -> Point {
        let newest = history.of_site(&identity.site).last();
        let site = self.site(history, identity, now);
        let current = history.current(identity);
        let mut claims = claims(facts, current);
        for claim in &mut claims {
            let new = self.unlisted.get(&claim.uid).cloned();
            let has_failed = new.is_none() || self.data_retries.contains_key(&claim.uid);
            let failed = failure(&claim.uid).filter(|_| has_failed && claim.left_out.is_none());
            claim.failure = failed.or(claim.failure.take());
            claim.data = new.or(claim.data.take());
        }
        Point {
            id: held.snapshot.id.clone(),
            cluster: identity.cluster.clone(),
            cluster_id: identity.cluster_id.clone(),
            site: Site {
                endpoint: facts.endpoint.clone(),
                coordinator: facts.coordinator.clone(),
                ..site
            },
            number: newest.map_or(1, |point| point.number.saturating_add(1)),
            taken: Reading {
                wall: held.requested,
                ..now
            },
            written: now,
            revision: facts.revision,
            addons: facts.addons.clone(),
            recipients: facts.recipients.clone(),
            snapshot: held.snapshot.clone(),
            claims,
            claims_unknown: facts.coverage.is_none(),
            ..Point::default()
        }
    }
}

fn has_new_claim(newest: &Point, facts: &Facts) -> bool {
    let mut claims = facts.coverage.iter().flat_map(Coverage::claims);
    claims.any(|(claim, _)| {
        claim.source != VolumeSource::Elsewhere && newest.claim(&claim.uid).is_none()
    })
}

/// The cluster's claims, each with the data that `current` has of it. While they are unknown, none counts as deleted.
fn claims(facts: &Facts, current: Option<&Point>) -> Vec<PointClaim> {
    let Some(coverage) = &facts.coverage else {
        return current.map(|it| it.claims.clone()).unwrap_or_default();
    };
    let describe = |(claim, why): (&Claim, Option<&LeftOut>)| {
        let earlier = current.and_then(|point| point.claim(&claim.uid));
        let was_on_disk = earlier.is_some_and(|it| it.is_on_disk);
        // A claim whose volume has been deleted no longer says where it was.
        let why = match why {
            Some(LeftOut::Elsewhere) if was_on_disk => Some(&LeftOut::Missing),
            Some(_) | None => why,
        };
        let mut described = PointClaim {
            name: claim.name.clone(),
            uid: claim.uid.clone(),
            node: claim.node.clone().unwrap_or_default().0,
            is_on_disk: was_on_disk || claim.source != VolumeSource::Elsewhere,
            storage_class: claim.storage_class.clone(),
            requested_bytes: claim.requested_bytes,
            definition: claim.definition.clone(),
            ..PointClaim::default()
        };
        let data = earlier.and_then(|it| it.data.clone());
        match why {
            Some(why) if !why.may_pass() => described.left_out = Some(why.to_string()),
            _ if facts.data_every_ms.is_none() => {
                described.left_out = Some("the cluster file has `volumes: false`".to_owned());
            }
            _ => (described.data, described.failure) = (data, why.map(ToString::to_string)),
        }
        described
    };
    coverage.claims().map(describe).collect()
}

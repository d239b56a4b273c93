//! Which point a restore means. Where that is not certain, the person chooses.

use super::{Data, History, Identity, Point, PointClaim};
use crate::model::{ClaimUid, Time};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, PartialEq)]
pub enum Choice<T> {
    None,
    /// The location has candidates, and the key opens none of them. This is one of those.
    Locked(T),
    One(T),
    /// It is not empty.
    Ask(Vec<T>),
}

/// One copy of a claim, in the newest point that has it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Stored<'a> {
    pub point: &'a Point,
    pub claim: &'a PointClaim,
    pub data: &'a Data,
}

fn among<T: Copy>(
    candidates: Vec<T>,
    opens: impl Fn(T) -> bool,
    settle: impl FnOnce(Vec<T>) -> Choice<T>,
) -> Choice<T> {
    let open = Vec::from_iter(candidates.iter().copied().filter(|it| opens(*it)));
    match (candidates.first(), open.is_empty()) {
        (None, _) => Choice::None,
        (Some(first), true) => Choice::Locked(*first),
        (Some(_), false) => settle(open),
    }
}

/// The point that rebuilds a lost site. `opens` says whether the person's key decrypts a point.
pub fn of_site(history: &History, opens: impl Fn(&Point) -> bool) -> Choice<&Point> {
    let with_snapshot = |head: &Point| {
        let mut points = history.of_site(&head.site.id).iter();
        points.rfind(|point| point.archive.is_some())
    };
    let heads = Vec::from_iter(history.heads().filter_map(with_snapshot));
    among(heads, opens, |heads| {
        // The points of all of a coordinator's clusters have its state.
        let clusters = BTreeSet::from_iter(heads.iter().map(|it| &it.cluster));
        let coordinators = BTreeSet::from_iter(heads.iter().map(|it| &it.site.coordinator));
        let newest = heads.iter().copied().max_by_key(|it| it.written.wall);
        // Version 0.5.0 does not name its coordinator.
        let is_named = coordinators.iter().all(|it| !it.is_empty());
        let is_one = is_named && coordinators.len() == 1 && clusters.len() == heads.len();
        match newest.filter(|_| is_one || heads.len() == 1) {
            Some(newest) => Choice::One(newest),
            None => Choice::Ask(heads),
        }
    })
}

fn copies<'a>(points: &'a [Point], name: &str) -> impl Iterator<Item = Stored<'a>> {
    let of_point = |point: &'a Point| {
        let data = point.data();
        data.map(move |(claim, data)| Stored { point, claim, data })
    };
    let all = points.iter().flat_map(of_point);
    all.filter(move |stored| stored.claim.name == name)
}

/// The copy of the claim that has this ID, or that the point with this ID has.
pub fn of_claim_by_id<'a>(history: &'a History, name: &str, id: &str) -> Option<Stored<'a>> {
    let all = Vec::from_iter(copies(history.points(), name));
    let by_copy = all.iter().rfind(|it| it.data.id.eq_ignore_ascii_case(id));
    let by_point = || all.iter().rfind(|it| it.point.id.eq_ignore_ascii_case(id));
    by_copy.or_else(by_point).copied()
}

/// The data that a running site restores to the claim `name`. A claim that was deleted and created again is another claim, and so is that
/// of another cluster with the same name.
pub fn of_claim<'a>(
    history: &'a History,
    site: &Identity,
    name: &str,
    now: Time,
    opens: impl Fn(Stored<'_>) -> bool,
) -> Choice<Stored<'a>> {
    let is_neighbor = |it: &Stored<'_>| {
        let mut beats = history.heartbeats.values();
        it.point.cluster_id != site.cluster_id
            && beats.any(|beat| beat.cluster_id == it.point.cluster_id && beat.is_recent(now))
    };
    let mut candidates = newest_of_each_claim(history, site, name);
    candidates.retain(|it| !is_neighbor(it));
    among(candidates, opens, |open| match open[..] {
        [only] if only.point.cluster_id == site.cluster_id => Choice::One(only),
        _ => Choice::Ask(open),
    })
}

/// A claim has more than one if several sites have continued it, and the running one is none of them.
fn newest_of_each_claim<'a>(history: &'a History, site: &Identity, name: &str) -> Vec<Stored<'a>> {
    let mut by_claim = BTreeMap::<&ClaimUid, BTreeMap<&String, Stored<'_>>>::new();
    for stored in copies(history.points(), name) {
        let by_site = by_claim.entry(&stored.claim.uid).or_default();
        by_site.insert(&stored.point.site.id, stored);
    }
    let current = history.current(site).map(std::slice::from_ref);
    let current = Vec::from_iter(copies(current.unwrap_or_default(), name));
    let mut newest = Vec::new();
    for (uid, by_site) in by_claim {
        let own = by_site.get(&site.site);
        if let Some(own) = own.or(current.iter().find(|it| it.claim.uid == *uid)) {
            newest.push(*own);
            continue;
        }
        let is_continued = |it: &&Stored<'_>| {
            let mut others = by_site.values();
            others.any(|other| history.succeeds(&other.point.site, &it.point.site.id))
        };
        newest.extend(by_site.values().filter(|it| !is_continued(it)));
    }
    newest.sort_by_key(|it| {
        (
            it.point.site.began.wall,
            it.point.number,
            it.data.taken.wall,
        )
    });
    newest
}

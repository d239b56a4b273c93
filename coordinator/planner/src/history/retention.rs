//! Which files a site deletes. Ages are lower bounds, so a clock that jumps deletes nothing.

use super::schedule::Facts;
use super::{Consistency, History, Point, Site, thinning};
use crate::model::{ClaimUid, Reading};
use std::collections::{BTreeMap, BTreeSet};

/// So many points, and so many copies of each claim, stay whatever their age.
const ALWAYS_KEPT: usize = 3;

/// The files of the points whose time is up or that are thinned out, as far as no other point needs them. They are the site's own, or those
/// of a predecessor that has been silent for all of `keep_ms`. A predecessor's points are never thinned out.
pub fn expired<'a>(
    history: &'a History,
    site: &Site,
    facts: &Facts,
    now: Reading,
) -> BTreeSet<&'a String> {
    let line = line(history, site);
    let is_old = |at: usize| replaced_for_ms(history, site, &line[at..], now) > facts.keep_ms;
    let protected = protected(&line, is_old);
    let surplus = match facts.is_thinned {
        true => thinning::surplus(history.of_site(&site.id), now),
        false => BTreeSet::new(),
    };
    let is_surplus = |point: &Point| point.site.id == site.id && surplus.contains(&point.id);
    let is_expired = |at: &usize| !protected.contains(at) && (is_old(*at) || is_surplus(line[*at]));
    let expired = Vec::from_iter((0..line.len()).filter(is_expired).map(|at| line[at]));

    let ids = BTreeSet::from_iter(expired.iter().map(|point| (&point.site.id, &point.id)));
    let kept = history.points().iter();
    let kept = kept.filter(|point| !ids.contains(&(&point.site.id, &point.id)));
    let needed = BTreeSet::from_iter(kept.flat_map(Point::files).map(|(file, _)| file));
    let may_delete = |writer: &str| writer == site.id || history.is_inherited(site, writer);
    let files = expired.into_iter().flat_map(Point::files);
    files
        .filter(|(file, writer)| !needed.contains(file) && may_delete(writer))
        .map(|(file, _)| file)
        .collect()
}

/// The points that the site looks after, oldest first: those that it has inherited, and then its own.
fn line<'a>(history: &'a History, site: &Site) -> Vec<&'a Point> {
    let mut inherited = Vec::from_iter(history.sites());
    inherited.retain(|points| history.is_inherited(site, &points[0].site.id));
    inherited.sort_by_key(|points| points[0].site.began.wall);
    let own = history.of_site(&site.id);
    inherited.into_iter().flatten().chain(own).collect()
}

/// For how long the first of the points has not been the newest. Until then it was the state that a person may want back, however long ago
/// it was taken.
fn replaced_for_ms(history: &History, site: &Site, points: &[&Point], now: Reading) -> u64 {
    let Some(next) = points.get(1) else {
        return 0;
    };
    if next.site.id == site.id {
        return now.at_least_since(next.written);
    }
    // A cluster that was upgraded in place continues the retention of version 0.5.0. Both clocks have to agree that this time has passed.
    let is_own_past = site.origin.is_none() && next.site.id == next.cluster_id;
    let last = history
        .of_site(&next.site.id)
        .last()
        .filter(|_| is_own_past);
    let end = last.map(|last| last.written.wall.min(site.began.wall));
    now.at_least_since(site.began) + end.map_or(0, |end| end.since(next.written.wall))
}

/// The positions of the points that stay whatever their age.
fn protected(line: &[&Point], is_old: impl Fn(usize) -> bool) -> BTreeSet<usize> {
    let mut kept = BTreeSet::from_iter((0..line.len()).rev().take(ALWAYS_KEPT));
    kept.extend(line.iter().rposition(|point| point.is_complete()));
    let mut claims = BTreeMap::<&ClaimUid, Copies<'_>>::new();
    for (at, point) in line.iter().enumerate().rev() {
        for (claim, data) in point.data() {
            let copies = claims.entry(&claim.uid).or_insert_with(|| Copies {
                is_given_up: is_old(at),
                ..Copies::default()
            });
            let is_recent = copies.ids.len() < ALWAYS_KEPT && copies.ids.insert(&data.id);
            let is_consistent = data.consistency != Consistency::Command;
            let is_last_consistent = is_consistent && !copies.has_consistent;
            let is_last_complete = point.is_complete() && !copies.has_complete;
            copies.has_consistent |= is_consistent;
            copies.has_complete |= point.is_complete();
            if !copies.is_given_up && (is_recent || is_last_consistent || is_last_complete) {
                kept.insert(at);
            }
        }
    }
    kept
}

/// What the later points have of one claim.
#[derive(Default)]
struct Copies<'a> {
    /// The claim was deleted longer ago than points are kept.
    is_given_up: bool,
    ids: BTreeSet<&'a String>,
    has_consistent: bool,
    has_complete: bool,
}

/// Whether the site deletes the files of `writer` that no point has. Those are left from interrupted work.
pub fn tidies(history: &History, site: &Site, writer: &str, keep_ms: u64, now: Reading) -> bool {
    writer == site.id
        || (history.is_inherited(site, writer) && now.at_least_since(site.began) > keep_ms)
}

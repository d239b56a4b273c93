//! The invariants of the restore points. They compare with the true time, and with what the archives really hold. The location itself
//! checks that no site changes another's history.

use super::location::{Access, Location};
use super::site::{Model, SimulatedSite, time_of};
use super::{CALM_STEP_MS, CLAIMS, DAY, HOUR, NAME};
use quorate_planner::history::age::{Observer, lacks_a_claim};
use quorate_planner::history::choice::{self, Choice};
use quorate_planner::history::{History, Point};
use quorate_setup::backup::catalog::Catalog;
use quorate_setup::backup::layout::{PACKS, SiteFolder};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What has been checked, for the coverage.
type Reached = Vec<&'static str>;

fn history(location: &Location) -> Arc<History> {
    let catalog = Catalog::read(&Access::of_checks(location), Some(NAME));
    catalog.unwrap_or_default().history
}

pub fn check(location: &Location, sites: &[SimulatedSite]) -> Reached {
    let history = history(location);
    let mut reached = Reached::new();
    for point in history.points().iter().filter(|it| it.archive.is_none()) {
        location.violated(format!("{} is listed without its snapshot", point.id));
    }
    check_packs(location, &history, &mut reached);
    let has_wrong_clock = sites.iter().any(|site| site.model.has_jumped);
    for site in sites {
        check_last_points(location, site, &mut reached);
        check_thinning(location, &history, site, &mut reached);
        if site.is_running() && !site.model.identity.is_rehearsal {
            check_age(
                location,
                &history,
                &site.model,
                has_wrong_clock,
                &mut reached,
            );
            check_choice(location, &history, &site.model, &mut reached);
        }
    }
    reached
}

/// The IDs of the copies that use each pack, by the path with which the pack's files begin.
fn used_packs(history: &History) -> BTreeMap<String, BTreeSet<&String>> {
    let mut used = BTreeMap::<_, BTreeSet<_>>::new();
    for (_, data) in history.points().iter().flat_map(Point::data) {
        let Some(tree) = data.tree() else {
            continue;
        };
        for id in tree.packs.iter() {
            let copies = used.entry(format!("{}{id}", tree.prefix)).or_default();
            copies.insert(&data.id);
        }
    }
    used
}

/// No point that is listed has lost a pack.
fn check_packs(location: &Location, history: &History, reached: &mut Reached) {
    let used = used_packs(history);
    for (pack, copies) in &used {
        if !location.has(&format!("{pack}.age")) {
            location.violated(format!("{pack} is deleted, although {copies:?} need it"));
        }
    }
    if used.values().any(|copies| copies.len() > 1) {
        reached.push("two copies share a pack");
    }
}

/// A point goes before `keepFor` only if it is thinned out: after two days, and if one of nearly the same time stays.
fn check_thinning(
    location: &Location,
    history: &History,
    site: &SimulatedSite,
    reached: &mut Reached,
) {
    let policy = location.policy;
    let left = history.of_site(&site.model.identity.site);
    for (point, written_ms) in &site.written {
        let age_ms = location.now() - written_ms;
        if age_ms >= policy.keep_ms || left.iter().any(|it| it.id == point.id) {
            continue;
        }
        let near_ms = if age_ms < 7 * DAY { 6 * HOUR } else { DAY };
        let is_near = |other: &Point| {
            let apart_ms = other.written.running_ms.abs_diff(point.written.running_ms);
            apart_ms < near_ms && (other.is_complete() || !point.is_complete())
        };
        // The point that stands for it may have expired, if it was the earlier one.
        let may_have_expired = age_ms + near_ms >= policy.keep_ms;
        let has_stand_in = may_have_expired || left.iter().any(is_near);
        match policy.is_thinned && age_ms >= 2 * DAY && has_stand_in {
            true => reached.push("a point is thinned out"),
            false => location.violated(format!("{} is deleted too early", point.id)),
        }
    }
}

/// The last complete point of a claim stays while the claim exists at a running site, and for `keepFor` after its deletion.
fn check_last_points(location: &Location, site: &SimulatedSite, reached: &mut Reached) {
    let keep_ms = location.policy.keep_ms;
    for (uid, point) in &site.last_complete {
        let is_needed = match site.model.deleted.get(uid) {
            Some(deleted_ms) => location.now() <= deleted_ms + keep_ms,
            // A site that returns may find that its successor has pruned its history.
            None => site.is_running() && location.now() <= true_time(location, point) + keep_ms,
        };
        if !is_needed {
            continue;
        }
        if site.model.deleted.contains_key(uid) {
            reached.push("a deleted claim's last point is checked");
        }
        let entry = SiteFolder::of(&site.model.identity).entry(&point.id);
        let own = point
            .files()
            .filter(|(_, writer)| **writer == point.site.id);
        for file in own.map(|(file, _)| file).chain([&entry]) {
            if !location.has(file) {
                location.violated(format!("{file} of the last point of {} is deleted", uid.0));
            }
        }
    }
}

fn true_time(location: &Location, point: &Point) -> u64 {
    let archive = point.archive.as_ref();
    archive.and_then(|it| location.time_in(it)).unwrap_or(0)
}

/// The age that the site shows is never less than that of what a restore of its cluster brings.
fn check_age(
    location: &Location,
    history: &History,
    model: &Model,
    has_wrong_clock: bool,
    reached: &mut Reached,
) {
    let identity = &model.identity;
    let now = model.clock.now();
    let observer = Observer {
        site: &identity.site,
        now,
    };
    let report = model.report.borrow();
    let newest = report.history.as_ref().and_then(|it| it.newest(identity));
    let newest = newest.filter(|point| !lacks_a_claim(point, &model.claims));
    let Some((shown, time)) = newest.and_then(|it| Some((it, observer.oldest(it)?))) else {
        return;
    };
    // A site cannot know how another's clock was set.
    let is_inherited =
        shown.site.id != identity.site || shown.data().any(|(_, it)| it.site != identity.site);
    let restored = choice::of_site(history, |point| point.cluster_id == identity.cluster_id);
    let Choice::One(restored) = restored else {
        return;
    };
    let is_succeeded = restored.site.id != shown.site.id;
    if is_succeeded || (is_inherited && has_wrong_clock) {
        return;
    }
    let of_data = restored.data().filter_map(|(_, it)| time_of(it));
    let oldest_ms = of_data.fold(true_time(location, restored), u64::min);
    let (shown_ms, true_ms) = (now.wall.since(time), location.now() - oldest_ms);
    if shown_ms < true_ms {
        let site = &identity.site;
        location.violated(format!(
            "site {site} shows {shown_ms} ms for data of {true_ms} ms"
        ));
    }
    reached.push(match model.has_jumped {
        true => "an age is checked after a jump",
        false => "an age is checked",
    });
}

/// Without a question, a claim gets the truly newest data that its own site has written, and only if no other claim could be meant.
fn check_choice(location: &Location, history: &History, model: &Model, reached: &mut Reached) {
    let identity = &model.identity;
    for name in CLAIMS {
        let points = history.of_site(&identity.site).iter();
        let own = Vec::from_iter(
            points
                .flat_map(Point::data)
                .filter(|(it, _)| it.name == name),
        );
        let uids = BTreeSet::from_iter(own.iter().map(|(claim, _)| &claim.uid));
        let written = own.iter().filter(|(_, data)| data.site == identity.site);
        let newest_ms = written.filter_map(|(_, it)| time_of(it)).max();
        match choice::of_claim(history, identity, name, model.clock.now().wall, |_| true) {
            Choice::Ask(_) => reached.push("a restore of a claim asks"),
            Choice::One(stored) => {
                let is_newest = newest_ms.is_none_or(|newest_ms| {
                    stored.data.site == identity.site && time_of(stored.data) == Some(newest_ms)
                });
                if uids.len() > 1 || !is_newest || stored.point.cluster_id != identity.cluster_id {
                    let (site, copy) = (&identity.site, &stored.data.id);
                    location.violated(format!("site {site} restores {copy} to {name}"));
                }
            }
            Choice::None | Choice::Locked(_) if own.is_empty() => {}
            Choice::None | Choice::Locked(_) => {
                location.violated(format!("site {} finds no data of {name}", identity.site));
            }
        }
    }
}

/// Once the faults are over, each running site has a recent and complete point, no failure, and no file that it does not need.
pub fn check_convergence(location: &Location, sites: &[SimulatedSite]) {
    let history = history(location);
    let files = history.points().iter().flat_map(Point::files);
    let used = BTreeSet::from_iter(files.map(|(file, _)| file.clone()));
    let packs = used_packs(&history);
    let policy = location.policy;
    // A point's time runs from the next one that is left.
    let gap_ms = if policy.is_thinned { DAY } else { CALM_STEP_MS };
    let writes = |site: &&SimulatedSite| site.is_running() && !site.model.identity.is_rehearsal;
    for model in sites.iter().filter(writes).map(|site| &site.model) {
        let site = &model.identity.site;
        let points = history.of_site(site);
        let age_ms = |point: &Point| location.now() - true_time(location, point);
        let is_good = |point: &Point| point.is_complete() && age_ms(point) <= CALM_STEP_MS;
        if !points.last().is_some_and(is_good)
            || model.report.borrow().failures != Default::default()
        {
            location.violated(format!("the backups of site {site} have not recovered"));
        }
        if points
            .iter()
            .any(|it| age_ms(it) > policy.keep_ms + gap_ms + CALM_STEP_MS)
        {
            location.violated(format!("site {site} keeps a point for too long"));
        }
        let old = points.iter().filter(|it| age_ms(it) > 8 * DAY);
        let days = Vec::from_iter(old.map(|it| it.written.running_ms / DAY));
        if days.array_windows().any(|[day, next]| day == next) {
            location.violated(format!("site {site} has not thinned out its oldest points"));
        }
        let folder = SiteFolder::of(&model.identity);
        for file in location.below(&folder.0) {
            let path = folder.path(&file.name);
            let is_left = match file.name.starts_with(PACKS) {
                true => !packs.keys().any(|pack| path.starts_with(pack)),
                false => path.ends_with(".age") && !used.contains(&path),
            };
            if is_left {
                location.violated(format!("{path} is left behind"));
            }
        }
    }
}

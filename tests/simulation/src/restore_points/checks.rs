//! The invariants of the restore points. They compare with the true time, and with what the archives really hold. The location itself
//! checks that no site changes another's history.

use super::location::{Access, Location};
use super::site::{Model, SimulatedSite};
use super::{CLAIMS, DATA_EVERY_MS, KEEP_MS, NAME};
use quorate_planner::history::age::{Observer, lacks_a_claim};
use quorate_planner::history::choice::{self, Choice};
use quorate_planner::history::{History, Point};
use quorate_setup::backup::catalog::Catalog;
use quorate_setup::backup::layout::SiteFolder;
use std::collections::BTreeSet;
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
    let has_wrong_clock = sites.iter().any(|site| site.model.has_jumped);
    for site in sites {
        check_last_points(location, site, &mut reached);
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

/// The last complete point of a claim stays while the claim exists at a running site, and for `keepFor` after its deletion.
fn check_last_points(location: &Location, site: &SimulatedSite, reached: &mut Reached) {
    for (uid, point) in &site.last_complete {
        let is_needed = match site.model.deleted.get(uid) {
            Some(deleted_ms) => location.now() <= deleted_ms + KEEP_MS,
            // A site that returns may find that its successor has pruned its history.
            None => site.is_running() && location.now() <= true_time(location, point) + KEEP_MS,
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
    let is_inherited = shown.files().any(|(_, writer)| *writer != identity.site);
    let restored = choice::of_site(history, |point| point.cluster_id == identity.cluster_id);
    let Choice::One(restored) = restored else {
        return;
    };
    let is_succeeded = restored.site.id != shown.site.id;
    if is_succeeded || (is_inherited && has_wrong_clock) {
        return;
    }
    let of_data = restored
        .data()
        .filter_map(|(_, it)| location.time_in(&it.archive));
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
        let newest_ms = written
            .filter_map(|(_, it)| location.time_in(&it.archive))
            .max();
        match choice::of_claim(history, identity, name, model.clock.now().wall, |_| true) {
            Choice::Ask(_) => reached.push("a restore of a claim asks"),
            Choice::One(stored) => {
                let is_newest = newest_ms.is_none_or(|newest_ms| {
                    stored.data.site == identity.site
                        && location.time_in(&stored.data.archive) == Some(newest_ms)
                });
                if uids.len() > 1 || !is_newest || stored.point.cluster_id != identity.cluster_id {
                    let (site, archive) = (&identity.site, &stored.data.archive);
                    location.violated(format!("site {site} restores {archive} to {name}"));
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
    let writes = |site: &&SimulatedSite| site.is_running() && !site.model.identity.is_rehearsal;
    for model in sites.iter().filter(writes).map(|site| &site.model) {
        let site = &model.identity.site;
        let points = history.of_site(site);
        let age_ms = |point: &Point| location.now() - true_time(location, point);
        let is_good = |point: &Point| point.is_complete() && age_ms(point) <= DATA_EVERY_MS;
        if !points.last().is_some_and(is_good)
            || model.report.borrow().failures != Default::default()
        {
            location.violated(format!("the backups of site {site} have not recovered"));
        }
        if points
            .iter()
            .any(|it| age_ms(it) > KEEP_MS + 2 * DATA_EVERY_MS)
        {
            location.violated(format!("site {site} keeps a point for too long"));
        }
        let folder = SiteFolder::of(&model.identity).0;
        let is_left = |name: &&String| {
            name.starts_with(&folder) && name.ends_with(".age") && !used.contains(*name)
        };
        if let Some(name) = location.names().iter().find(is_left) {
            location.violated(format!("{name} is left behind"));
        }
    }
}

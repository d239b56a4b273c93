use super::age::Observer;
use super::choice::{self, Choice};
use super::schedule::{Facts, HeldSnapshot, Schedule};
use super::*;
use crate::backups::{Coverage, Group, LeftOut};
use crate::model::{Claim, ClaimUid, NodeName, Reading, Time, VolumeSource};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const CLAIM: &str = "default/data";

fn at(ms: u64) -> Reading {
    Reading {
        wall: Time(ms),
        running_ms: ms,
        set_back_ms: 0,
    }
}

fn identity(site: &str) -> Identity {
    Identity {
        cluster: "prod".into(),
        cluster_id: "c".into(),
        site: site.into(),
        ..Identity::default()
    }
}

/// The point of this day, with new data of the claims whose UIDs are the letters of `claims`.
fn point(site: &str, day: u64, claims: &str) -> Point {
    let id = format!("{site}{day}");
    let claim = |uid: char| PointClaim {
        name: CLAIM.into(),
        uid: ClaimUid(uid.into()),
        data: Some(Data {
            id: format!("{id}{uid}"),
            site: site.into(),
            content: Content::Archive(format!("{id}{uid}")),
            taken: at(day * DAY),
            consistency: Consistency::Paused,
            ..Data::default()
        }),
        ..PointClaim::default()
    };
    Point {
        cluster: "prod".into(),
        cluster_id: "c".into(),
        site: Site {
            id: site.into(),
            ..Site::default()
        },
        number: day,
        taken: at(day * DAY),
        written: at(day * DAY),
        archive: Some(id.clone()),
        claims: claims.chars().map(claim).collect(),
        id,
        ..Point::default()
    }
}

fn history(points: impl IntoIterator<Item = Point>) -> History {
    History::new(points.into_iter().collect(), Heartbeats::new())
}

/// Makes the points those of a site that has found `earlier` at the location on this day.
fn succeeding(earlier: &History, day: u64, mut points: Vec<Point>) -> Vec<Point> {
    for point in &mut points {
        point.site.began = at(day * DAY);
        point.site.predecessors = earlier.predecessors(&identity(&point.site.id));
    }
    [earlier.points().to_vec(), points].concat()
}

fn expired(history: &History, site: &str, now: Reading) -> String {
    let site = Schedule::default().site(history, &identity(site), at(0));
    let facts = Facts {
        keep_ms: 14 * DAY,
        ..Facts::default()
    };
    let files = retention::expired(history, &site, &facts, now);
    Vec::from_iter(files.into_iter().cloned()).join(" ")
}

fn days(site: &str, days: impl IntoIterator<Item = u64>, claims: &str) -> Vec<Point> {
    Vec::from_iter(days.into_iter().map(|day| point(site, day, claims)))
}

#[test]
fn a_point_stays_until_it_has_been_replaced_for_keep_for() {
    let history = history(days("a", 1..=6, ""));
    assert_eq!(expired(&history, "a", at(16 * DAY)), "");
    assert_eq!(expired(&history, "a", at(16 * DAY + 1)), "a1");
    assert_eq!(expired(&history, "a", at(900 * DAY)), "a1 a2 a3");
    let jumped = Reading {
        wall: Time(900 * DAY),
        ..at(7 * DAY)
    };
    assert_eq!(expired(&history, "a", jumped), "");
}

#[test]
fn a_deleted_claim_keeps_its_last_three_copies_for_keep_for() {
    let history = history([days("a", 1..=4, "x"), days("a", 20..=23, "")].concat());
    assert_eq!(expired(&history, "a", at(34 * DAY)), "a1 a1x");
    assert!(expired(&history, "a", at(34 * DAY + 1)).ends_with("a4 a4x"));
}

#[test]
fn the_last_consistent_copy_stays() {
    let mut points = days("a", 1..=6, "x");
    for point in &mut points[2..] {
        point.claims[0].data.as_mut().unwrap().consistency = Consistency::Command;
    }
    let expired = expired(&history(points), "a", at(900 * DAY));
    assert_eq!(expired, "a1 a1x a3 a3x");
}

#[test]
fn a_predecessor_is_pruned_only_while_it_stays_silent() {
    let lost = history(days("a", 1..=2, ""));
    let points = succeeding(&lost, 3, days("b", 3..=5, ""));
    let mut both = history(points.clone());
    assert_eq!(expired(&both, "b", at(17 * DAY)), "");
    assert_eq!(expired(&both, "b", at(17 * DAY + 1)), "a1 a2");
    both.heartbeats.insert("a".into(), Heartbeat::default());
    assert_eq!(expired(&both, "b", at(900 * DAY)), "");
    let returned = history([points, days("a", [4], "")].concat());
    assert_eq!(expired(&returned, "b", at(900 * DAY)), "");
}

#[test]
fn a_site_without_a_point_prunes_what_it_has_inherited() {
    let lost = history(days("a", 1..=4, ""));
    assert_eq!(expired(&lost, "b", at(14 * DAY)), "");
    assert_eq!(expired(&lost, "b", at(14 * DAY + 1)), "a1");
}

#[test]
fn an_upgraded_cluster_continues_the_retention_of_its_earlier_backups() {
    let earlier = history(days("c", [1, 2, 9, 10, 11, 12], ""));
    let both = history(succeeding(&earlier, 12, days("b", [12], "")));
    assert_eq!(expired(&both, "b", at(16 * DAY)), "");
    assert_eq!(expired(&both, "b", at(17 * DAY)), "c1");
}

/// The point of this hour at the site `a`, with new data of the claim `x`.
fn hourly(hour: u64) -> Point {
    Point {
        taken: at(hour * HOUR),
        written: at(hour * HOUR),
        ..point("a", hour, "x")
    }
}

/// Deletes the points that the site `a` gives up.
fn thin(history: &mut History, now: Reading) {
    let site = Schedule::default().site(history, &identity("a"), now);
    let facts = Facts {
        keep_ms: 14 * DAY,
        is_thinned: true,
        ..Facts::default()
    };
    let files = retention::expired(history, &site, &facts, now);
    let gone = Vec::from_iter(files.into_iter().cloned());
    history.edit(|points| points.retain(|point| !gone.contains(&point.id)));
}

fn numbers(history: &History) -> Vec<u64> {
    history.points().iter().map(|point| point.number).collect()
}

/// The hours before `end` whose points are left after ten days.
fn left_before(end: u64, change: impl Fn(&mut Point)) -> Vec<u64> {
    let mut points = Vec::from_iter((0..240).map(hourly));
    points.iter_mut().for_each(change);
    let mut history = history(points);
    thin(&mut history, at(10 * DAY));
    let mut left = numbers(&history);
    left.retain(|hour| *hour < end);
    left
}

#[test]
fn hourly_points_thin_out_to_one_in_six_hours_and_then_one_a_day() {
    let expected = [23, 47, 71].into_iter().chain((77..192).step_by(6));
    let expected = Vec::from_iter(expected.chain(192..240));
    assert_eq!(left_before(240, |_| {}), expected);
}

#[test]
fn nothing_is_thinned_with_an_interval_in_the_file_or_after_a_jump_of_the_clock() {
    let mut history = history((0..40).map(hourly));
    assert_eq!(expired(&history, "a", at(10 * DAY)), "");
    let jumped = Reading {
        wall: Time(900 * DAY),
        ..at(40 * HOUR)
    };
    thin(&mut history, jumped);
    assert_eq!(history.points().len(), 40);
}

#[test]
fn thinning_keeps_the_same_points_however_often_it_runs() {
    let irregular = |hour: u64| {
        let mut point = hourly(hour);
        point.claims_unknown = hour % 7 > 3 || (30..60).contains(&hour);
        point.addons = (hour / 50).to_string();
        point
    };
    let mut often = History::default();
    for hour in 0..300 {
        often.edit(|points| points.push(irregular(hour)));
        thin(&mut often, at(hour * HOUR));
    }
    let mut once = history((0..300).map(irregular));
    thin(&mut once, at(299 * HOUR));
    assert_eq!(numbers(&often), numbers(&once));
}

#[test]
fn thinning_prefers_a_complete_point() {
    let fail = |point: &mut Point| point.claims_unknown = (10..48).contains(&point.number);
    assert_eq!(left_before(48, fail), [9, 47]);
}

#[test]
fn thinning_spares_the_last_points_before_an_update_or_a_deletion() {
    let update_and_return = |point: &mut Point| {
        point.addons = (5..9).contains(&point.number).to_string();
        point.claims_unknown = point.number == 4;
    };
    assert_eq!(left_before(24, update_and_return), [3, 4, 8, 23]);
    let upgrade = |point: &mut Point| {
        point.application.get_or_insert_default().version = (point.number > 6).to_string();
    };
    assert_eq!(left_before(24, upgrade), [6, 23]);
    let delete = |deleted: &mut Point| {
        if deleted.number <= 12 {
            deleted
                .claims
                .extend(point("a", deleted.number, "y").claims);
        }
    };
    assert_eq!(left_before(24, delete), [10, 11, 12, 23]);
}

#[test]
fn the_points_of_a_predecessor_are_not_thinned() {
    let of_0_5_0 = |hour: u64| Point {
        written: at(hour * HOUR),
        ..point("c", hour, "")
    };
    let earlier = history((0..24).map(of_0_5_0));
    let mut both = history(succeeding(&earlier, 1, (24..240).map(hourly).collect()));
    thin(&mut both, at(10 * DAY));
    assert_eq!(both.of_site("c").len(), 24);
    assert_eq!(both.of_site("a")[0].number, 47);
}

fn chosen(history: &History, key_opens: &str) -> Choice<String> {
    match choice::of_site(history, |point| key_opens.contains(&point.site.id)) {
        Choice::None => Choice::None,
        Choice::Locked(point) => Choice::Locked(point.id.clone()),
        Choice::One(point) => Choice::One(point.id.clone()),
        Choice::Ask(points) => Choice::Ask(points.iter().map(|it| it.id.clone()).collect()),
    }
}

#[test]
fn the_newest_point_has_the_highest_number_whatever_its_time() {
    let mut points = days("a", 1..=3, "");
    points[1].written = at(900 * DAY);
    assert_eq!(chosen(&history(points), "a"), Choice::One("a3".into()));
}

#[test]
fn of_two_sites_the_key_chooses_or_else_the_person() {
    let mut other = point("b", 9, "");
    other.cluster_id = "reinstalled".into();
    let history = history([point("a", 1, ""), other]);
    assert_eq!(chosen(&history, "a"), Choice::One("a1".into()));
    assert_eq!(chosen(&history, ""), Choice::Locked("a1".into()));
    let both = Choice::Ask(vec!["a1".into(), "b9".into()]);
    assert_eq!(chosen(&history, "ab"), both);
}

#[test]
fn a_restored_site_takes_the_place_of_the_lost_one_until_that_writes_again() {
    let points = succeeding(&history(days("a", 1..=2, "")), 3, days("b", [3], ""));
    let both = history(points.clone());
    assert_eq!(chosen(&both, "ab"), Choice::One("b3".into()));
    let returned = history([points, days("a", [4], "")].concat());
    assert!(matches!(chosen(&returned, "ab"), Choice::Ask(_)));
}

fn copies(history: &History, site: &Identity) -> (bool, Vec<String>) {
    let id = |stored: &choice::Stored<'_>| stored.data.id.clone();
    match choice::of_claim(history, site, CLAIM, Time(100 * DAY), |_| true) {
        Choice::One(stored) => (false, vec![id(&stored)]),
        Choice::Ask(all) => (true, all.iter().map(id).collect()),
        Choice::None | Choice::Locked(_) => (false, Vec::new()),
    }
}

#[test]
fn a_claim_that_was_created_again_is_another_claim() {
    let mut points = [days("a", 1..=2, "x"), days("a", [3], "")].concat();
    let gone = copies(&history(points.clone()), &identity("a"));
    assert_eq!(gone, (false, vec!["a2x".into()]));
    points.push(point("a", 4, "y"));
    let mut of_0_5_0 = point("a", 9, "xy");
    of_0_5_0.claims[1].data.as_mut().unwrap().id = of_0_5_0.id.clone();
    let both = history([of_0_5_0]);
    let uid = |id| {
        &choice::of_claim_by_id(&both, CLAIM, id)
            .unwrap()
            .claim
            .uid
            .0
    };
    assert_eq!([uid("a9x"), uid("a9")], ["x", "y"]);
    let recreated = copies(&history(points), &identity("a"));
    assert_eq!(recreated, (true, vec!["a2x".into(), "a4y".into()]));
}

#[test]
fn a_site_restores_its_own_data_and_a_restored_one_that_of_its_origin() {
    let points = succeeding(&history(days("a", 1..=2, "x")), 3, days("b", [3], "x"));
    let history = history(points);
    assert_eq!(copies(&history, &identity("a")).1, ["a2x"]);
    let restored = Identity {
        origin: Some("a1".into()),
        ..identity("c")
    };
    assert_eq!(copies(&history, &restored).1, ["a1x"]);
}

#[test]
fn a_reinstalled_cluster_is_asked_unless_the_other_one_runs() {
    let mut other = point("b", 1, "y");
    other.cluster_id = "other".into();
    let mut history = history([point("a", 2, "x"), other]);
    assert!(copies(&history, &identity("a")).0);
    let beat = Heartbeat {
        cluster_id: "other".into(),
        at: at(100 * DAY),
        ..Heartbeat::default()
    };
    history.heartbeats.insert("b".into(), beat);
    assert_eq!(
        copies(&history, &identity("a")),
        (false, vec!["a2x".into()])
    );
}

#[test]
fn the_age_is_that_of_the_oldest_data() {
    let observer = Observer {
        site: "a",
        now: at(9 * DAY),
    };
    let mut newest = point("a", 8, "");
    newest.claims = point("a", 2, "x").claims;
    assert_eq!(observer.oldest(&newest), Some(Time(2 * DAY)));
    newest.claims[0].data = None;
    assert_eq!(observer.oldest(&newest), None);
    assert_eq!(observer.oldest(&point("b", 10, "")), None);
}

fn facts(claims: &str) -> Facts {
    let group = |uid: char| Group {
        node: NodeName("n1".into()),
        claims: vec![Claim {
            name: format!("{uid}/data"),
            uid: ClaimUid(uid.into()),
            source: VolumeSource::Own,
            ..Claim::default()
        }],
        is_in_use: true,
    };
    Facts {
        data_every_ms: Some(DAY),
        is_ready: true,
        coverage: Some(Coverage {
            groups: claims.chars().map(group).collect(),
            ..Coverage::default()
        }),
        ..Facts::default()
    }
}

fn held(node: &str, ms: u64) -> HeldSnapshot {
    HeldSnapshot {
        node: node.into(),
        snapshot: Snapshot {
            id: ms.to_string(),
            etcd_version: "3.6".into(),
            ..Snapshot::default()
        },
        requested: Time(ms),
        precedes_update: false,
    }
}

/// How many groups are due after the point of the first day, or `None` if no point is.
fn due(schedule: &mut Schedule, facts: &Facts, after_ms: u64) -> Option<usize> {
    let now = at(DAY + after_ms);
    schedule.observe(facts, now);
    let due = schedule.due(Some(&point("a", 1, "x")), facts, now)?;
    Some(due.groups.len())
}

#[test]
fn a_new_snapshot_gets_a_point_and_data_follows_its_own_interval() {
    let (mut schedule, mut facts) = (Schedule::default(), facts("x"));
    assert_eq!(due(&mut schedule, &facts, HOUR), None);
    facts.snapshots = vec![held("n1", DAY + 2 * HOUR)];
    assert_eq!(due(&mut schedule, &facts, 2 * HOUR), Some(0));
    assert_eq!(due(&mut schedule, &facts, DAY), Some(1));
}

#[test]
fn an_application_is_backed_up_at_once_after_a_change_and_a_cluster_within_an_hour() {
    let (mut schedule, mut facts) = (Schedule::default(), facts("x"));
    (facts.revision, facts.addons) = (1, "other".into());
    assert_eq!(due(&mut schedule, &facts, 59 * MINUTE), None);
    assert_eq!(due(&mut schedule, &facts, 61 * MINUTE), Some(1));
    facts.has_settled_application = true;
    assert_eq!(due(&mut Schedule::default(), &facts, MINUTE), Some(1));
}

#[test]
fn claims_that_keep_appearing_get_three_points_an_hour() {
    let (mut schedule, facts) = (Schedule::default(), facts("xy"));
    let newest = point("a", 1, "x");
    for _ in 0..3 {
        let due = schedule.due(Some(&newest), &facts, at(DAY)).unwrap();
        schedule.written(&newest, &due);
    }
    assert_eq!(due(&mut schedule, &facts, 59 * MINUTE), None);
    assert_eq!(due(&mut schedule, &facts, 60 * MINUTE), Some(1));
}

#[test]
fn a_claim_that_cannot_be_copied_now_keeps_its_data_and_makes_the_point_incomplete() {
    let mut earlier = point("a", 1, "x");
    earlier.claims[0].is_on_disk = true;
    let history = history([earlier]);
    for (uid, why, has_data, is_complete) in [
        ("x", LeftOut::Unmounted, true, false),
        ("y", LeftOut::Unmounted, false, false),
        ("x", LeftOut::Elsewhere, true, false),
        ("y", LeftOut::Elsewhere, false, true),
        ("x", LeftOut::Excluded, false, true),
    ] {
        let mut facts = facts(uid);
        let coverage = facts.coverage.as_mut().unwrap();
        let claim = coverage.groups.remove(0).claims.remove(0);
        coverage.left_out.push((claim, why.clone()));
        let (site, held) = (identity("a"), held("n1", 0));
        let next = Schedule::default().next_point(&history, &site, &facts, &held, |_| None, at(0));
        let claim = &next.claims[0];
        let found = (claim.data.is_some(), !claim.is_incomplete());
        assert_eq!(found, (has_data, is_complete), "{uid}: {why}");
    }
}

#[test]
fn a_half_restored_cluster_is_not_backed_up_for_a_day() {
    let (mut schedule, mut facts) = (Schedule::default(), facts("xy"));
    facts.is_restoring = true;
    assert_eq!(due(&mut schedule, &facts, HOUR), None);
    assert_eq!(due(&mut schedule, &facts, HOUR + DAY), Some(2));
}

#[test]
fn a_failing_upload_keeps_its_snapshot_and_tries_each_member() {
    let (mut schedule, mut facts) = (Schedule::default(), facts(""));
    schedule.observe(&facts, at(DAY));
    facts.snapshots = vec![held("n0", DAY - 1), held("n1", DAY), held("n2", DAY)];
    for (hours, node) in [(1, "n1"), (2, "n2"), (3, "n1")] {
        let now = at(DAY + hours * HOUR);
        assert!(schedule.may_try(now));
        assert_eq!(schedule.fitting_snapshot(None, &facts).unwrap().node, node);
        schedule.attempt_failed(now);
        assert!(!schedule.may_try(now));
    }
}

#[test]
fn a_snapshot_from_before_the_clock_was_set_back_never_looks_new() {
    let (mut schedule, mut facts) = (Schedule::default(), facts("x"));
    facts.snapshots = vec![held("n1", DAY + 2 * HOUR)];
    assert_eq!(due(&mut schedule, &facts, HOUR), None);
    assert_eq!(due(&mut schedule, &facts, 3 * HOUR), None);
    assert_eq!(schedule.fitting_snapshot(None, &facts), None);
}

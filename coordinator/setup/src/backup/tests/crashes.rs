//! Whichever change of the location is the last, each point that is listed restores what was captured.
//!
//! `BACKUP_SEEDS=100..200 cargo test -p quorate-setup crashes` tries other histories.

use super::faults::Kind;
use super::*;
use quorate_volume::format::PACK_BYTES;
use quorate_volume::testing::noise;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::ops::Range;

const ROUNDS: usize = 5;
/// So many points stay whatever their age.
const ALWAYS_KEPT: usize = 3;

fn seeds() -> Range<u64> {
    let text = std::env::var("BACKUP_SEEDS").unwrap_or("0..1".into());
    let (first, end) = text.split_once("..").expect("BACKUP_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// What survives a crash.
#[derive(Clone, Default)]
struct Disks {
    location: Saved,
    cache: Saved,
}

impl Disks {
    fn of(world: &World) -> Self {
        Disks {
            location: Saved::of(world.location.path()),
            cache: Saved::of(world.cache.path()),
        }
    }

    fn put_into(&self, world: &World) {
        self.location.put_into(world.location.path());
        self.cache.put_into(world.cache.path());
    }
}

/// Returns the points. One that was written after its backup had failed has the data of the one before, or none.
fn assert_all_restore(world: &World) -> Vec<Point> {
    let points = world.points();
    for point in &points {
        assert!(point.archive.is_some(), "{point:?}");
        if point.claims[0].failure.is_none() {
            assert!(point.is_complete(), "{point:?}");
        }
        if point.claims[0].data.is_some() {
            world.assert_restores(point);
        }
    }
    points
}

/// Lets one backup suffer the fault, and the next one succeed.
fn fail_and_recover(world: &World, kind: Kind, fault: &Fault, random: &mut StdRng) {
    let before = world.points().len();
    world.edit(3);
    world.node_survives.set(random.random());
    let mut site = started();
    world.attempt(&mut site, fault, Some(&Request::default()));
    assert!(assert_all_restore(world).len() >= before.min(ALWAYS_KEPT));

    if kind == Kind::Crash {
        site = started();
    }
    if random.random_bool(0.2) {
        Saved::default().put_into(world.cache.path());
    }
    let newest = world.back_up(&mut site);
    assert_eq!(assert_all_restore(world).last().unwrap().id, newest.id);
    world.assert_is_tidy();
}

/// Tries a crash at each change that the next backup makes. Returns what each has led to.
fn round(world: &World, start: &Disks, random: &mut StdRng) -> Vec<Disks> {
    let mut ends = Vec::new();
    for after in 0.. {
        let others = [None, None, Some(Kind::Refusal), Some(Kind::LostAnswer)];
        let other = *others.choose(random).unwrap();
        let mut has_crashed = false;
        for kind in [Kind::Crash].into_iter().chain(other) {
            println!("{kind:?} after {after} changes");
            start.put_into(world);
            let fault = Fault::new(kind, after);
            fail_and_recover(world, kind, &fault, random);
            has_crashed |= fault.has_happened();
            ends.push(Disks::of(world));
        }
        if !has_crashed {
            break;
        }
    }
    ends
}

#[test]
fn each_point_is_its_capture_after_a_crash_at_any_change() {
    for seed in seeds() {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(seed);
        world.edits = 3;
        world.facts.is_thinned = random.random();
        world.edit(40);
        let mut disks = Disks::default();
        for number in 0..ROUNDS {
            println!("seed {seed}, round {number}");
            let ends = round(&world, &disks, &mut random);
            disks = ends.choose(&mut random).unwrap().clone();
            world.wait(random.random_range(HOUR_MS..3 * HOUR_MS));
        }
        assert!(world.points()[0].number > 1, "nothing was pruned");
    }
}

#[test]
fn a_backup_after_a_crash_sends_only_the_rest() {
    const BYTES: usize = 5 * PACK_BYTES / 2;
    for node_survives in [true, false] {
        let world = World::new(0);
        world.node_survives.set(node_survives);
        world.write("large", noise(1, BYTES));
        let request = Request::default();
        // The third pack is not stored.
        world.attempt(&mut started(), &Fault::new(Kind::Crash, 4), Some(&request));
        assert_eq!(lock(&world.sent).len(), 2);

        let point = world.back_up(&mut started());
        let sent: usize = lock(&world.sent).iter().map(|it| it.bytes).sum();
        assert!(sent < BYTES + BYTES / 100, "{sent}");
        world.assert_restores(&point);
        world.assert_is_tidy();
    }
}

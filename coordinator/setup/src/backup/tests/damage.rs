//! Each pack of a point is harmed in turn.

use super::*;
use crate::backup::scrub::Extent;
use quorate_proto::v1::Code;
use quorate_volume::testing::noise;
use std::os::unix::fs::FileExt;

#[derive(Clone, Copy, Debug)]
enum Harm {
    Delete,
    Truncate,
    /// The file keeps its time, as it does on a disk that decays.
    FlipInMiddle,
    FlipInHeader,
}

const HARMS: [Harm; 4] = [
    Harm::Delete,
    Harm::Truncate,
    Harm::FlipInMiddle,
    Harm::FlipInHeader,
];

impl Harm {
    fn apply(self, path: &Path) {
        let file = fs::File::options().read(true).write(true).open(path);
        let file = file.unwrap();
        let before = file.metadata().unwrap();
        let flip = |offset| {
            let mut byte = [0];
            file.read_exact_at(&mut byte, offset).unwrap();
            file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
            file.set_modified(before.modified().unwrap()).unwrap();
        };
        match self {
            Harm::Delete => fs::remove_file(path).unwrap(),
            Harm::Truncate => file.set_len(before.len() - 1).unwrap(),
            Harm::FlipInMiddle => flip(before.len() * 2 / 3),
            Harm::FlipInHeader => flip(40),
        }
    }
}

/// Two backups, the second of which needs packs of the first. No file has zeros, so each loss shows.
fn backed_up_twice() -> (World, Point) {
    let world = World::new(0);
    let mut site = started();
    for seed in 0..16 {
        world.write(&format!("file-{seed}"), noise(seed, 40_000));
        if seed % 8 == 7 {
            world.write("changing", noise(100 + seed, 300_000));
            world.back_up(&mut site);
        }
    }
    let newest = world.points().pop().unwrap();
    (world, newest)
}

/// The packs of the point's data, and those of its list. The latter are sent twice.
fn packs_of(world: &World, point: &Point) -> (Vec<PackId>, Vec<PackId>) {
    let sent = lock(&world.sent);
    let is_single = |id: &PackId| {
        let own = sent.iter().find(|it| it.id == *id).unwrap();
        sent.iter().filter(|it| it.digest == own.digest).count() == 1
    };
    tree_of(point).packs.iter().partition(is_single)
}

/// Lets the site look at the location, with no request and before the next backup is due.
#[track_caller]
fn assert_is_found_and_healed(world: &World, damaged: PackId) {
    let outcome = world.attempt(&mut started(), &Fault::none(), None);
    assert_eq!(outcome.problems, []);
    let healed = outcome.point.expect("the damage makes a backup due");
    let points = world.points();
    assert_eq!(points.len(), 3);
    for point in &points {
        assert_eq!(point.is_complete(), !tree_of(point).packs.contains(damaged));
    }
    assert!(!tree_of(&healed).packs.contains(damaged));
    world.assert_restores(&healed);
}

#[test]
fn a_damaged_pack_costs_the_files_that_are_named_and_is_sent_again() {
    let (world, point) = backed_up_twice();
    let saved = [&world.location, &world.cache].map(|it| (it.path(), Saved::of(it.path())));
    let model = Model::below(world.source.path());
    let (of_data, _) = packs_of(&world, &point);
    assert_eq!(of_data.len(), 2);
    for (pack, harm) in of_data.iter().flat_map(|it| HARMS.map(|harm| (*it, harm))) {
        println!("{harm:?}");
        saved.iter().for_each(|(top, files)| files.put_into(top));
        harm.apply(&world.pack_file(tree_of(&point), pack));

        let (into, losses) = world.extract(data_of(&point)).unwrap();
        let restored = Model::below(into.path());
        let differing = model.differences(&restored).into_iter();
        let differing = Vec::from_iter(differing.map(|it| it.display().to_string()));
        assert_eq!(losses.files, differing);
        assert_eq!(losses.count, differing.len() as u64);
        match harm {
            Harm::Delete | Harm::FlipInHeader => assert!(losses.count >= 8),
            Harm::Truncate | Harm::FlipInMiddle => assert!(losses.count <= 3),
        }
        let verified = world.vault().verify_volume(data_of(&point), &mut |_| {});
        assert_eq!(verified, Ok(losses));
        assert_is_found_and_healed(&world, pack);
    }
}

#[test]
fn one_damaged_pack_of_a_list_costs_nothing() {
    let (world, point) = backed_up_twice();
    let saved = [&world.location, &world.cache].map(|it| (it.path(), Saved::of(it.path())));
    let (_, of_list) = packs_of(&world, &point);
    assert!(of_list.len() >= 2);
    for (pack, harm) in of_list.iter().flat_map(|it| HARMS.map(|harm| (*it, harm))) {
        println!("{harm:?}");
        saved.iter().for_each(|(top, files)| files.put_into(top));
        harm.apply(&world.pack_file(tree_of(&point), pack));
        world.assert_restores(&point);
        assert_is_found_and_healed(&world, pack);
    }
}

#[test]
fn the_loss_of_a_list_and_its_twin_is_an_error() {
    let (world, point) = backed_up_twice();
    let (_, of_list) = packs_of(&world, &point);
    for pack in &of_list {
        Harm::Delete.apply(&world.pack_file(tree_of(&point), *pack));
    }
    let problem = world.extract(data_of(&point)).unwrap_err();
    assert_eq!(problem.code, Code::BackupDamaged);
    world.assert_restores(&world.back_up(&mut started()));
}

#[test]
fn a_lost_index_costs_no_point() {
    let (world, point) = backed_up_twice();
    let mut location = Saved::of(world.location.path());
    (location.0).retain(|path, _| path.extension().is_none_or(|it| it != "index"));
    location.put_into(world.location.path());
    assert!(world.points().iter().all(Point::is_complete));
    world.assert_restores(&world.back_up(&mut started()));
    world.assert_restores(&point);
}

#[test]
fn a_pack_that_is_put_back_makes_its_points_complete_again() {
    let (world, point) = backed_up_twice();
    let path = world.pack_file(tree_of(&point), packs_of(&world, &point).0[0]);
    let request = Request {
        check: Extent::All,
        ..Request::default()
    };
    for is_sound in [false, true] {
        Harm::FlipInMiddle.apply(&path);
        world.attempt(&mut started(), &Fault::none(), Some(&request));
        let points = world.points();
        let listed = points.iter().find(|it| it.id == point.id).unwrap();
        assert_eq!(listed.is_complete(), is_sound);
    }
}

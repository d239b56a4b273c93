//! Restores that are interrupted, or of a part of a volume.

use super::*;
use crate::failure::Failure;
use crate::testing::{noise, populate};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::Ordering;

fn decompressed(archive: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    let mut input = archive::Decompressed::new(std::io::Cursor::new(archive.to_vec())).unwrap();
    input.read_to_end(&mut plain).unwrap();
    plain
}

#[test]
fn an_interrupted_restore_continues_anywhere() {
    let volume = Volume::new();
    populate(volume.top());
    volume.write("noise", noise(1, 200_000));
    let (stored, model) = (volume.back_up(), Model::of(volume.top()));
    let all = Selection::default();
    let whole = decompressed(&volume.archive(&stored, &all, 0));
    let is_header = |at: &usize| whole[*at..].starts_with(b"./");
    let headers = (0..whole.len()).step_by(512).filter(is_header);
    let cuts = headers.flat_map(|at| [at, at + 513, at + 1_030]);
    for cut in cuts.chain((0..whole.len()).step_by(20_011)) {
        // The node records its progress only now and then.
        for recorded_thirds in [0, 2, 3] {
            let (place, top) = temp_folder();
            let first = Target::new(&top, FREE);
            let mut cut_off = &whole[..cut.min(whole.len() - 1)];
            assert!(archive::unpack(&mut cut_off, &first).is_err());
            let skip_bytes = first.done_bytes.load(Ordering::Relaxed) * recorded_thirds / 3;
            let second = Target {
                skip_bytes: Some(skip_bytes),
                ..Target::new(&top, FREE)
            };
            let rest = volume.archive(&stored, &all, skip_bytes);
            assert_eq!(decompressed(&rest).len(), whole.len() - skip_bytes as usize);
            unpack(&rest, &second).unwrap();
            model.assert_is_in(place.path());
        }
    }
}

#[test]
fn a_restore_does_not_continue_without_the_files_that_it_had() {
    let volume = Volume::new();
    volume.write("file", noise(1, 1_000));
    let rest = volume.archive(&volume.back_up(), &Selection::default(), 500);
    let (_place, top) = temp_folder();
    let target = Target {
        skip_bytes: Some(500),
        ..Target::new(&top, FREE)
    };
    let Err(Failure::Problem(problem)) = unpack(&rest, &target) else {
        panic!("the restore has continued");
    };
    assert!(problem.cause.contains("is gone"), "{problem}");
}

#[test]
fn a_selection_has_the_content_of_its_hard_links() {
    let volume = Volume::new();
    volume.write("a/first", "shared");
    volume.write("b/own", "own");
    volume.write("bb", "not selected");
    for name in ["b/second", "b/third"] {
        fs::hard_link(volume.at("a/first"), volume.at(name)).unwrap();
    }
    let stored = volume.back_up();
    let names = |top: &Path| Vec::from_iter(Model::of(top).0.into_keys());

    let folder = volume.restore(&stored, Selection::new(b"b"));
    let expected = ["", "b", "b/own", "b/second", "b/third"];
    assert_eq!(names(folder.path()), expected.map(PathBuf::from));
    let third = folder.path().join("b/third");
    assert_eq!(third.metadata().unwrap().nlink(), 2);
    assert_eq!(fs::read(third).unwrap(), b"shared");

    let file = volume.restore(&stored, Selection::new(b"b/third"));
    assert_eq!(names(file.path()), ["", "b", "b/third"].map(PathBuf::from));
    assert_eq!(fs::read(file.path().join("b/third")).unwrap(), b"shared");
}

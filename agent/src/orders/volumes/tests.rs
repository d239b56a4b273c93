use super::*;
use crate::host::fault_injection;
use crate::host::files::{self, testing::touch};
use crate::testing::fake_coordinator::{Answers, Coordinator, TRANSFER, agent_identity, soon};
use crate::testing::temp_root::{mode, temp_context, temp_paths};
use crate::volumes::testing::{describe, directory, populate, root};
use crate::volumes::{archive, directories};
use DirectoryState::{Abandoned, InUse, Outgoing, Restored, Retired};
use quorate_proto::v1::{
    Claim, Consistency, CopyVolumes, DirectoryState, ReceiveVolume, SendVolume, VolumeCopy,
    VolumeDirectory, VolumeSource,
};
use std::panic::{AssertUnwindSafe, catch_unwind};

fn listed(paths: &Paths) -> Vec<VolumeDirectory> {
    directories::list(paths, &root()).unwrap()
}

fn names(paths: &Paths) -> Vec<String> {
    files::entries(&paths.at(&root())).unwrap()
}

/// False if the work has fewer effects than that.
fn is_killed<T>(before_effect: usize, work: impl FnOnce() -> T) -> bool {
    fault_injection::begin(|_| true, |_, _| None, Some(before_effect));
    let _ = catch_unwind(AssertUnwindSafe(work));
    fault_injection::end().killed
}

fn making(make: &[VolumeDirectory]) -> ChangeDirectories {
    ChangeDirectories {
        make: make.to_vec(),
        ..Default::default()
    }
}

fn deleting(path: &str) -> ChangeDirectories {
    ChangeDirectories {
        delete: vec![path.to_owned()],
        ..Default::default()
    }
}

#[test]
fn all_directories_of_a_cluster_are_deleted_and_nothing_else() {
    use crate::volumes::testing::CLUSTER;
    let (_root, paths) = temp_paths();
    let in_use = directory(None, InUse);
    change(
        &paths,
        &making(&[in_use.clone(), directory(Some(1), Retired)]),
    )
    .unwrap();
    touch(&paths.at(&in_use.path).join("a/b"));
    touch(&paths.at(&format!("{}.incomplete/a", in_use.path)));
    touch(&paths.at(&root()).join("notes.json"));
    let before = names(&paths);
    directories::delete_all(&paths, &root(), &CLUSTER.replace('B', "C")).unwrap();
    assert_eq!(names(&paths), before);
    for _ in 0..2 {
        directories::delete_all(&paths, &root(), CLUSTER).unwrap();
        assert_eq!(names(&paths), ["notes.json"]);
    }
}

pub fn directories_are_made_marked_and_deleted_across_kills() {
    let new = directory(None, InUse);
    let old = directory(Some(2), Retired);
    let order = ChangeDirectories {
        make: vec![new.clone()],
        mark: vec![directory(Some(1), Retired)],
        delete: vec![old.path.clone()],
    };
    for effect in 0.. {
        let (_root, paths) = temp_paths();
        change(&paths, &making(&[directory(Some(1), InUse), old.clone()])).unwrap();
        touch(&paths.at(&old.path).join("a/b"));
        let was_killed = is_killed(effect, || change(&paths, &order));
        for found in listed(&paths) {
            assert_eq!(found.state() == Abandoned, !paths.at(&found.path).exists());
        }
        change(&paths, &order).unwrap();
        assert_eq!(listed(&paths), [new.clone(), directory(Some(1), Retired)]);
        assert_eq!(names(&paths).len(), 4);
        assert_eq!(
            [&root(), &new.path].map(|it| mode(&paths.at(it))),
            [0o700, 0o777]
        );
        if !was_killed {
            return assert!(effect > 4);
        }
    }
}

#[test]
fn only_an_unused_directory_of_quorate_is_deleted() {
    let (_root, paths) = temp_paths();
    let [used, foreign, filled] = [0, 1, 2].map(|id| directory(Some(id), InUse));
    change(&paths, &making(std::slice::from_ref(&used))).unwrap();
    touch(&paths.at(&foreign.path).join("data"));
    let _draft = Directory::at(&paths, &filled.path)
        .unwrap()
        .begin(&filled)
        .unwrap();
    let before = names(&paths);
    for (order, code) in [
        (deleting(&used.path), "volume-in-use"),
        (deleting(&filled.path), "volume-in-use"),
        (deleting(&foreign.path), "volume-unwritable"),
        (making(std::slice::from_ref(&foreign)), "volume-unwritable"),
        (deleting("/data"), "order-malformed"),
    ] {
        assert_eq!(change(&paths, &order).unwrap_err().code, code);
        assert_eq!(names(&paths), before);
    }
    assert_eq!(listed(&paths), [used]);
}

pub fn an_interrupted_fill_is_abandoned_and_a_whole_one_is_kept() {
    let wanted = [1, 2].map(|id| directory(Some(id), Outgoing));
    let claim = Claim {
        source: VolumeSource::Path.into(),
        path: "/source".to_owned(),
        ..Claim::default()
    };
    let volumes = wanted.clone().map(|to| VolumeCopy {
        claim: Some(claim.clone()),
        to: Some(to),
    });
    let order = CopyVolumes {
        volumes: volumes.to_vec(),
        max_pause_ms: 1,
    };
    let wanted = wanted.map(|directory| VolumeDirectory {
        consistency: Consistency::Idle.into(),
        ..directory
    });
    for effect in 0.. {
        let (_root, context) = temp_context();
        let paths = &context.paths;
        let source = context.paths.at("/source");
        populate(&source);
        let expected = describe(&source);
        let copy = || copy::copy(&context, &order, &|| Ok(Vec::new()), &Limit::default());
        let was_killed = is_killed(effect, copy);
        for found in listed(paths) {
            match found.state() == Abandoned {
                true if effect % 2 == 0 => change(paths, &deleting(&found.path)).unwrap(),
                true => assert!(!paths.at(&found.path).exists()),
                false => assert_eq!(describe(&paths.at(&found.path)), expected),
            }
        }
        for _ in 0..2 {
            assert_eq!(copy().unwrap().consistency(), Consistency::Idle);
            assert_eq!((listed(paths), names(paths).len()), (wanted.to_vec(), 4));
            assert!(
                wanted
                    .iter()
                    .all(|it| describe(&paths.at(&it.path)) == expected)
            );
            touch(&source.join("later"));
        }
        if !was_killed {
            return assert!(effect > 4);
        }
    }
}

#[tokio::test]
async fn a_volume_is_received_only_whole_and_with_room() {
    let (_root, paths) = temp_paths();
    let source = paths.at("/source");
    let mut whole = Vec::new();
    populate(&source);
    let mut compressing = archive::compressing(&mut whole).unwrap();
    archive::pack(&Folder::top(&source).unwrap(), &mut compressing).unwrap();
    compressing.finish().unwrap();
    let receive = async |bytes: &[u8], error: Option<Problem>, used_bytes| {
        let wanted = VolumeDirectory {
            used_bytes,
            ..directory(Some(1), Restored)
        };
        let chunks = bytes
            .chunks(1_000)
            .map(|it| Ok(it.to_vec()))
            .chain(error.map(Err));
        let filled = transfer::fill(&paths, &wanted, None, async {
            Ok(tokio_stream::iter(chunks))
        });
        filled.await.map_err(|problem| problem.code)
    };
    let cut_off = Problem::new(Code::NoAnswer, "cut off");
    for (bytes, error, used_bytes, code) in [
        (&whole[..whole.len() - 20], None, None, "volume-damaged"),
        (&whole[..], Some(cut_off), None, "volume-damaged"),
        (&whole[..], None, Some(u64::MAX), "volume-no-room"),
    ] {
        assert_eq!(receive(bytes, error, used_bytes).await.unwrap_err(), code);
        assert!(names(&paths).is_empty());
    }
    for bytes in [&whole[..], b"is not read"] {
        receive(bytes, None, Some(1)).await.unwrap();
        assert_eq!(listed(&paths), [directory(Some(1), Restored)]);
        assert_eq!(
            describe(&paths.at(&listed(&paths)[0].path)),
            describe(&source)
        );
    }
}

#[tokio::test]
async fn a_volume_travels_through_the_coordinator() {
    let (_root, context) = temp_context();
    let coordinator = Coordinator::start(Answers::default()).await;
    let identity = agent_identity(&coordinator.ca, "n1", &[&coordinator.endpoint]);
    identity.save(&context.paths).unwrap();
    let source = context.paths.at("/source");
    populate(&source);
    std::fs::write(source.join("large"), vec![1; 20 << 20]).unwrap();
    let send = async |path: &str, transfer: &str| {
        let order = SendVolume {
            path: path.to_owned(),
            transfer: transfer.to_owned(),
        };
        soon("the upload", transfer::send(&context, &order))
            .await
            .err()
    };
    assert!(send("/source", "other").await.is_some());
    assert_eq!(
        send("/missing", TRANSFER).await.unwrap().code,
        "volume-missing"
    );
    assert_eq!(send("/source", TRANSFER).await, None);
    let wanted = directory(Some(1), Restored);
    let order = ReceiveVolume {
        directory: Some(wanted.clone()),
        ..Default::default()
    };
    assert_eq!(transfer::receive(&context, &order).await.err(), None);
    assert_eq!(describe(&context.paths.at(&wanted.path)), describe(&source));
}

/// The coordinator accepts a transfer once, so this is what an order meets that runs again.
#[tokio::main(flavor = "current_thread")]
pub async fn a_backup_whose_transfer_has_ended_does_nothing() {
    let (_root, context) = temp_context();
    let coordinator = Coordinator::start(Answers::default()).await;
    let identity = agent_identity(&coordinator.ca, "n1", &[&coordinator.endpoint]);
    identity.save(&context.paths).unwrap();
    populate(&context.paths.at("/source"));
    let claim = Claim {
        uid: crate::volumes::testing::UID.to_owned(),
        source: VolumeSource::Path.into(),
        path: "/source".to_owned(),
        ..Claim::default()
    };
    let order = quorate_proto::v1::SendBackup {
        claims: vec![claim],
        ..Default::default()
    };
    assert!(
        soon("the refusal", backup::run(&context, &order))
            .await
            .is_err()
    );
    assert!(!context.paths.backup_caches().exists());
}

//! Tests the rules about volumes, on one claim whose directory is on the worker n2.

mod backups;

use super::{claim_changes, precede_addons};
use crate::health::volumes::{Data, data};
use crate::model::*;
use crate::safety::volumes::{Kept, kept, may_delete, only_copies, removal_blocker, sharers};
use crate::testing::*;
use DirectoryState::*;

const DAY_MS: u64 = 24 * 3_600_000;
const KEEP_MS: u64 = 60_000;
const OTHER_PATH: &str = "/data/db";

fn claim_on(node: &str, claim: &str) -> Claim {
    Claim {
        name: claim.to_owned(),
        uid: ClaimUid(claim.to_owned()),
        phase: ClaimPhase::Bound,
        source: VolumeSource::Own,
        node: Some(name(node)),
        path: Some(format!("/volumes/{claim}")),
        ..Claim::default()
    }
}

/// n1 is the control plane, and n2 and n3 are workers.
fn cluster() -> (Facts, DesiredState) {
    let mut facts = healthy(1);
    let mut desired = kubeadm(1);
    for n in [2, 3] {
        add_node(
            &mut facts,
            &mut desired,
            worker(n),
            as_worker(prepared_node()),
        );
    }
    desired.volumes = DesiredVolumes {
        has_class: true,
        root: "/volumes".to_owned(),
        keep_ms: KEEP_MS,
        is_restoring: false,
    };
    let disks = ["n1", "n2", "n3"].map(|node| (name(node), Disk::default()));
    facts.volumes.disks = disks.into();
    facts.volumes.listing = Observed::Known(Listing {
        via: name("n1"),
        class: LocalClass::Default,
        ..Listing::default()
    });
    add_claim(&mut facts, "n2", "db");
    (facts, desired)
}

fn add_claim(facts: &mut Facts, node: &str, claim: &str) {
    claims(facts).push(claim_on(node, claim));
    put(facts, node, claim, InUse);
}

fn claims(facts: &mut Facts) -> &mut Vec<Claim> {
    &mut known_mut(&mut facts.volumes.listing).claims
}

fn db(facts: &mut Facts) -> &mut Claim {
    &mut claims(facts)[0]
}

fn disk<'a>(facts: &'a mut Facts, node: &str) -> &'a mut Disk {
    facts.volumes.disks.get_mut(&name(node)).expect("a disk")
}

/// `file` is `CLAIM` or `CLAIM.ID`.
fn put(facts: &mut Facts, node: &str, file: &str, state: DirectoryState) -> Directory {
    let claim = file.split('.').next().unwrap_or_default();
    let directory = Directory {
        path: format!("/volumes/{file}"),
        claim: claim.to_owned(),
        claim_uid: ClaimUid(claim.to_owned()),
        state,
        since: NOW,
        used_bytes: None,
        is_unpaused_copy: false,
    };
    let directories = &mut disk(facts, node).directories;
    directories.retain(|it| it.path != directory.path);
    directories.push(directory.clone());
    directory
}

fn lose_directory(facts: &mut Facts) {
    disk(facts, "n2").directories.clear();
}

fn await_restore(facts: &mut Facts) {
    lose_directory(facts);
    db(facts).hold = Some(Hold {
        after_restore: true,
        ..Hold::default()
    });
}

fn make_host_path(facts: &mut Facts, contents: &[(&str, PathContent)]) {
    lose_directory(facts);
    (db(facts).source, db(facts).path) = (VolumeSource::Path, Some(OTHER_PATH.to_owned()));
    for &(node, content) in contents {
        let used_bytes = None;
        let path = PathFacts {
            content,
            used_bytes,
        };
        disk(facts, node).paths.insert(OTHER_PATH.to_owned(), path);
    }
}

#[test]
fn only_a_bound_volume_of_quorate_grows_and_an_earlier_class_is_told_to_allow_it() {
    let changes = |edit: Edit| {
        let (mut facts, mut desired) = cluster();
        db(&mut facts).awaits_growth = true;
        edit(&mut facts, &mut desired);
        let cx = Inputs {
            facts: &facts,
            desired: &desired,
            now: NOW,
        };
        let listing = facts.volumes.listing.known().expect("a listing");
        (
            claim_changes(cx, listing).unwrap_or_default(),
            precede_addons(cx),
        )
    };
    assert!(matches!(changes(|_, _| {}).0[..], [ClaimChange::Grow(_)]));
    assert_eq!(
        changes(|facts, _| db(facts).hold = Some(Hold::default())).0,
        []
    );
    assert_eq!(
        changes(|facts, _| db(facts).source = VolumeSource::Driver).0,
        []
    );
    let (earlier, is_first) = changes(|facts, _| {
        known_mut(&mut facts.volumes.listing).class_predates_growth = true;
    });
    assert_eq!(earlier[0], ClaimChange::SetClass(LocalClass::Default));
    assert!(is_first, "a chart could not enlarge its claim yet");
}

#[test]
fn a_directory_is_deleted_only_when_it_is_due_and_not_the_last_of_its_claim() {
    let same: Edit = |_, _| {};
    let deleted: Edit = |facts, _| db(facts).phase = ClaimPhase::Deleted;
    let retained: Edit = |facts, _| db(facts).phase = ClaimPhase::Retained;
    let forgotten: Edit = |facts, _| claims(facts).clear();
    let held: Edit = |facts, _| db(facts).hold = Some(Hold::default());
    let missing: Edit = |facts, _| lose_directory(facts);
    let unknown: Edit = |facts, _| facts.volumes.listing = Observed::Unknown;
    let low: Edit = |facts, _| disk(facts, "n2").is_low = true;
    let jumped: Edit = |facts, _| facts.volumes.clock_doubt_ms = 2 * DAY_MS;
    let unseen: Edit = |facts, _| {
        db(facts).node = Some(name("n3"));
        facts.volumes.disks.remove(&name("n3"));
    };
    let cases = [
        (deleted, "db", Retired, KEEP_MS, true),
        (deleted, "db", Retired, KEEP_MS - 1, false),
        (deleted, "db", InUse, DAY_MS, false),
        (retained, "db", Retired, DAY_MS, false),
        (same, "db", Retired, DAY_MS, false),
        (same, "db", Staged, DAY_MS, false),
        (forgotten, "db", InUse, DAY_MS, false),
        (forgotten, "db", Retired, KEEP_MS, true),
        (unknown, "db.ID", Retired, DAY_MS, false),
        (same, "db.ID", Retired, KEEP_MS, true),
        (jumped, "db.ID", Retired, 2 * DAY_MS, false),
        (jumped, "db.ID", Copy, 2 * DAY_MS, false),
        (held, "db.ID", Retired, DAY_MS, false),
        (missing, "db.ID", Retired, DAY_MS, false),
        (unseen, "db.ID", Retired, DAY_MS, false),
        (same, "db.ID", Copy, DAY_MS, true),
        (same, "db.ID", Copy, DAY_MS - 1, false),
        (low, "db.ID", Copy, 0, true),
        (low, "db.ID", Staged, 0, false),
        (missing, "db.ID", Copy, DAY_MS, false),
        (same, "db.ID", Outgoing, 0, true),
        (missing, "db.ID", Outgoing, DAY_MS, false),
        (missing, "db.ID", Abandoned, 0, true),
    ];
    for (case, (edit, file, state, age_ms, expected)) in cases.into_iter().enumerate() {
        let (mut facts, mut desired) = cluster();
        edit(&mut facts, &mut desired);
        let directory = put(&mut facts, "n2", file, state);
        let cx = inputs(&facts, &desired, NOW.plus(age_ms));
        assert_eq!(
            may_delete(cx, &name("n2"), &directory),
            expected,
            "case {case}"
        );
    }
}

#[test]
fn a_person_may_delete_early_only_what_no_claim_needs() {
    let same: Edit = |_, _| {};
    let deleted: Edit = |facts, _| db(facts).phase = ClaimPhase::Deleted;
    let forgotten: Edit = |facts, _| claims(facts).clear();
    let held: Edit = |facts, _| db(facts).hold = Some(Hold::default());
    let missing: Edit = |facts, _| lose_directory(facts);
    let unknown: Edit = |facts, _| facts.volumes.listing = Observed::Unknown;
    let cases = [
        (same, "db.ID", Retired, Some(Kept::Replaced)),
        (same, "db.ID", Copy, Some(Kept::BeforeUpdate)),
        (same, "db.ID", Staged, Some(Kept::Imported)),
        (deleted, "db", Retired, Some(Kept::ClaimDeleted)),
        (deleted, "db.ID", Copy, Some(Kept::ClaimDeleted)),
        (same, "db", Copy, None),
        (same, "db.ID", InUse, None),
        (same, "db.ID", Outgoing, None),
        (forgotten, "db.ID", Restored, None),
        (held, "db.ID", Copy, None),
        (missing, "db.ID", Retired, None),
        (unknown, "db.ID", Retired, None),
    ];
    for (case, (edit, file, state, expected)) in cases.into_iter().enumerate() {
        let (mut facts, mut desired) = cluster();
        edit(&mut facts, &mut desired);
        let directory = put(&mut facts, "n2", file, state);
        let cx = inputs(&facts, &desired, NOW);
        assert_eq!(kept(cx, &name("n2"), &directory), expected, "case {case}");
    }
}

fn replace(removal: &mut Removal) {
    (removal.replacement, removal.carry_id) = (Some(name("n3")), Some("ID".to_owned()));
}

#[test]
fn a_removal_counts_the_data_that_is_neither_carried_nor_given_up() {
    type Change = fn(&mut Facts, &mut Removal);
    let cases: [(&str, Change, bool); 15] = [
        ("bound", |_, _| {}, true),
        (
            "retained",
            |facts, _| db(facts).phase = ClaimPhase::Retained,
            true,
        ),
        (
            "on an unseen disk",
            |facts, _| facts.volumes.disks.clear(),
            true,
        ),
        ("without a claim", |facts, _| claims(facts).clear(), true),
        (
            "scheduled again",
            |facts, _| {
                (db(facts).phase, db(facts).source) =
                    (ClaimPhase::Scheduled, VolumeSource::Elsewhere);
                db(facts).path = None;
            },
            true,
        ),
        (
            "its volume points to a node that has left",
            |facts, _| db(facts).node = Some(name("n9")),
            true,
        ),
        (
            "replaced when dead",
            |_, removal| {
                replace(removal);
                removal.dead = true;
            },
            true,
        ),
        ("to be carried", |_, removal| replace(removal), false),
        (
            "carried",
            |facts, _| {
                db(facts).node = Some(name("n3"));
                put(facts, "n3", "db", InUse);
            },
            false,
        ),
        (
            "given up",
            |_, removal| removal.lost_volumes = ["db".to_owned()].into(),
            false,
        ),
        (
            "deleted",
            |facts, _| db(facts).phase = ClaimPhase::Deleted,
            false,
        ),
        (
            "on a disk that is not mounted",
            |facts, _| lose_directory(facts),
            true,
        ),
        ("not restored", |facts, _| await_restore(facts), false),
        (
            "only a copy is left",
            |facts, _| {
                await_restore(facts);
                put(facts, "n2", "db.ID", Copy);
            },
            true,
        ),
        (
            "the machine rejoins",
            |_, removal| removal.rejoin = Some(Rejoin::Member),
            false,
        ),
    ];
    for (case, change, is_counted) in cases {
        let ((mut facts, desired), mut removal) = (cluster(), removal("n2"));
        change(&mut facts, &mut removal);
        let claims = only_copies(inputs(&facts, &desired, NOW), &removal);
        assert_eq!(claims.contains("db"), is_counted, "{case}");
    }
}

#[test]
fn an_earlier_claim_with_the_same_name_does_not_stop_the_carry() {
    let ((mut facts, desired), mut removal) = (cluster(), removal("n2"));
    replace(&mut removal);
    db(&mut facts).uid = ClaimUid("later".to_owned());
    let counted =
        |facts: &Facts| Vec::from_iter(only_copies(inputs(facts, &desired, NOW), &removal));
    assert!(
        counted(&facts).is_empty(),
        "it has taken over the directory"
    );
    db(&mut facts).path = Some(put(&mut facts, "n2", "later", InUse).path);
    assert_eq!(counted(&facts), ["db@db"]);
    claims(&mut facts).push(Claim {
        phase: ClaimPhase::Retained,
        ..claim_on("n2", "db")
    });
    assert_eq!(counted(&facts), ["db@db"]);
}

#[test]
fn claims_share_files_if_one_path_lies_in_the_other_on_one_node() {
    for (node, path, expected) in [
        ("n2", "/data/db", 1),
        ("n2", "/data", 1),
        ("n2", "/data/db2", 0),
        ("n3", "/data/db", 0),
    ] {
        let (mut facts, desired) = cluster();
        make_host_path(&mut facts, &[]);
        claims(&mut facts).push(Claim {
            path: Some(path.to_owned()),
            ..claim_on(node, "other")
        });
        let found = sharers(inputs(&facts, &desired, NOW), &facts.volumes.claims()[0]);
        assert_eq!(found.len(), expected, "{node} {path}");
    }
}

#[test]
fn skipping_the_storage_check_gives_up_no_unknown_volume() {
    let ((mut facts, desired), mut removal) = (cluster(), removal("n2"));
    (facts.volumes.listing, removal.without_storage) = (Observed::Unknown, true);
    let blocker = removal_blocker(inputs(&facts, &desired, NOW), &removal);
    assert_eq!(blocker, Some(WaitReason::ClaimsUnknown));
}

#[test]
fn a_restored_claim_is_released_only_onto_data() {
    type Change = fn(&mut Facts);
    let restored = Data::Restored(Place {
        node: name("n3"),
        path: "/volumes/db.ID".to_owned(),
    });
    let cases: [(&str, Change, Data); 10] = [
        ("still there", |_| {}, Data::InPlace),
        ("not sent", lose_directory, Data::Missing),
        (
            "sent",
            |facts| drop(put(facts, "n3", "db.ID", Restored)),
            restored,
        ),
        (
            "partly sent",
            |facts| {
                lose_directory(facts);
                put(facts, "n3", "db.ID", Abandoned);
            },
            Data::Missing,
        ),
        (
            "a node has not reported",
            |facts| drop(facts.volumes.disks.remove(&name("n3"))),
            Data::Unknown,
        ),
        (
            "an empty path",
            |facts| make_host_path(facts, &[("n2", PathContent::Empty)]),
            Data::Missing,
        ),
        (
            "a path with data",
            |facts| make_host_path(facts, &[("n2", PathContent::Data)]),
            Data::InPlace,
        ),
        (
            "filled after its volume has come back",
            |facts| {
                make_host_path(facts, &[("n2", PathContent::Data)]);
                db(facts).hold.as_mut().expect("a hold").stopped = false;
            },
            Data::Missing,
        ),
        (
            "data on some nodes of any",
            |facts| {
                make_host_path(
                    facts,
                    &[("n2", PathContent::Data), ("n3", PathContent::Absent)],
                );
                db(facts).node = None;
            },
            Data::Missing,
        ),
        (
            "shared storage",
            |facts| {
                make_host_path(
                    facts,
                    &["n1", "n2", "n3"].map(|node| (node, PathContent::Data)),
                );
                put(facts, "n3", "db.ID", Restored);
                db(facts).node = None;
            },
            Data::InPlace,
        ),
    ];
    for (case, change, expected) in cases {
        let (mut facts, desired) = cluster();
        db(&mut facts).hold = Some(Hold {
            after_restore: true,
            stopped: true,
            ..Hold::default()
        });
        change(&mut facts);
        let cx = inputs(&facts, &desired, NOW);
        assert_eq!(data(cx, &facts.volumes.claims()[0]), expected, "{case}");
        let is_released = kinds(&super::steps(cx)).contains(&StepKind::ReleaseVolumes);
        assert_eq!(
            is_released,
            ![Data::Missing, Data::Unknown].contains(&expected),
            "{case}"
        );
    }
}

#[test]
fn a_failed_copy_ends_the_operation_only_once_the_others_are_kept() {
    let (mut facts, mut desired) = cluster();
    add_claim(&mut facts, "n1", "log");
    desired.operation = Some(ActiveOperation::VolumeCopy(VolumeCopy {
        id: "ID".to_owned(),
        claims: claims(&mut facts).iter().map(|it| it.uid.clone()).collect(),
    }));
    fail(&mut facts, "n1", StepKind::CopyVolumes, MAX_ATTEMPTS);
    put(&mut facts, "n2", "db.ID", Copy);
    assert_eq!(outcome(&facts, &desired), stuck_on("n1"));

    facts.volumes.disks.remove(&name("n1"));
    assert_eq!(outcome(&facts, &desired), stuck_on("n1"));

    facts.volumes.disks.remove(&name("n2"));
    assert_eq!(outcome(&facts, &desired), Outcome::Working);
}

#[test]
fn the_copies_on_a_node_are_made_again_together() {
    let (mut facts, mut desired) = cluster();
    add_claim(&mut facts, "n2", "log");
    desired.operation = Some(ActiveOperation::VolumeCopy(VolumeCopy {
        id: "ID".to_owned(),
        claims: claims(&mut facts).iter().map(|it| it.uid.clone()).collect(),
    }));
    put(&mut facts, "n2", "db.ID", Copy);
    let steps = decide(&facts, &desired, NOW).steps;
    assert!(
        matches!(&steps[..], [Step::CopyVolumes { copies, .. }] if copies.len() == 2),
        "{steps:?}"
    );
    put(&mut facts, "n2", "log.ID", Outgoing);
    let steps = decide(&facts, &desired, NOW).steps;
    assert!(
        matches!(&steps[..], [Step::TendDirectories { changes, .. }] if matches!(&changes[..], [DirectoryChange::Mark(it)] if it.state == Copy)),
        "{steps:?}"
    );
    put(&mut facts, "n2", "log.ID", Copy);
    assert!(decide(&facts, &desired, NOW).is_complete());
}

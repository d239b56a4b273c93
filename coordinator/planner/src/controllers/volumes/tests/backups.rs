//! Tests which claims are backed up together.

use super::{add_claim, cluster, db, lose_directory, make_host_path};
use crate::backups::{LeftOut, Mount, groups, source};
use crate::model::{Facts, VolumeSource};
use crate::testing::{NOW, inputs, name};

fn mount(pod: &str, claim: &str, node: &str) -> Mount {
    Mount {
        claim: claim.to_owned(),
        pod: pod.to_owned(),
        node: Some(name(node)),
        is_excluded: false,
    }
}

#[test]
fn claims_that_share_pods_are_one_group() {
    let cases: [(&[(&str, &str)], &str); 4] = [
        (&[], "db; far; log; wal"),
        (
            &[("a", "db"), ("a", "wal"), ("b", "log")],
            "db wal; far; log",
        ),
        (
            &[("a", "db"), ("b", "log"), ("a", "wal"), ("b", "wal")],
            "db log wal; far",
        ),
        (&[("a", "db"), ("a", "far")], "db; far; log; wal"),
    ];
    for (mounts, expected) in cases {
        let (mut facts, desired) = cluster();
        for (node, claim) in [("n2", "log"), ("n2", "wal"), ("n3", "far")] {
            add_claim(&mut facts, node, claim);
        }
        let mounts = Vec::from_iter(mounts.iter().map(|(pod, claim)| mount(pod, claim, "n2")));
        let found = groups(inputs(&facts, &desired, NOW), &mounts).into_iter();
        let names = found.map(|group| Vec::from_iter(group.claims.into_iter().map(|it| it.name)));
        let mut names = Vec::from_iter(names.map(|names| names.join(" ")));
        names.sort();
        assert_eq!(names.join("; "), expected);
    }
}

#[test]
fn a_group_is_in_use_once_one_of_its_pods_has_a_node() {
    let (facts, desired) = cluster();
    let is_in_use = |mounts: &[Mount]| groups(inputs(&facts, &desired, NOW), mounts)[0].is_in_use;
    let pending = Mount {
        node: None,
        ..mount("a", "db", "n2")
    };
    assert!(!is_in_use(&[]));
    assert!(!is_in_use(&[pending]));
    assert!(is_in_use(&[mount("a", "db", "n2")]));
}

#[test]
fn a_claim_that_cannot_be_read_is_left_out_with_its_reason() {
    type Change = fn(&mut Facts, &mut Vec<Mount>);
    let cases: [(Change, LeftOut); 6] = [
        (
            |facts, _| db(facts).source = VolumeSource::Elsewhere,
            LeftOut::Elsewhere,
        ),
        (
            |facts, _| db(facts).source = VolumeSource::Block,
            LeftOut::Block,
        ),
        (|_, mounts| mounts[0].is_excluded = true, LeftOut::Excluded),
        (|facts, _| lose_directory(facts), LeftOut::Missing),
        (
            |facts, mounts| {
                db(facts).source = VolumeSource::Driver;
                mounts.clear();
            },
            LeftOut::Unmounted,
        ),
        (
            |facts, mounts| {
                make_host_path(facts, &[]);
                db(facts).node = None;
                mounts.push(mount("b", "db", "n3"));
            },
            LeftOut::OnSeveralNodes,
        ),
    ];
    for (change, expected) in cases {
        let ((mut facts, desired), mut mounts) = (cluster(), vec![mount("a", "db", "n2")]);
        change(&mut facts, &mut mounts);
        let cx = inputs(&facts, &desired, NOW);
        assert_eq!(
            source(cx, &facts.volumes.claims()[0], &mounts),
            Err(expected)
        );
        assert_eq!(groups(cx, &mounts), []);
    }
}

//! What a person should know of the data before restoring it, in sentences.

use super::choice::Stored;
use super::{Consistency, PointClaim};
use quorate_proto::volumes::partly_consistent;
use quorate_text::names::named;
use std::collections::BTreeSet;

/// The flaws of one copy.
pub fn of_copy(Stored { claim, data, .. }: Stored<'_>) -> Vec<String> {
    let name = &claim.name;
    let mut caveats = Vec::new();
    if data.is_damaged() {
        caveats.push(format!(
            "the backup of {name} is damaged, so some of its files may be lost"
        ));
    }
    if data.is_apart || claim.failure.is_some() {
        caveats.push(format!(
            "the data of {name} is of another instant than the other volumes of its application"
        ));
    }
    if data.consistency == Consistency::Command {
        caveats.push(partly_consistent(name));
    }
    caveats
}

/// Names the claims that were backed up at the instant of a chosen one, and are not restored with it.
pub fn of_left_behind(chosen: &[Stored<'_>]) -> Option<String> {
    let names = BTreeSet::from_iter(chosen.iter().map(|it| &it.claim.name));
    let instants = BTreeSet::from_iter(chosen.iter().map(|it| &it.data.id));
    let is_left = |claim: &PointClaim| !names.contains(&claim.name);
    let mut points = Vec::from_iter(chosen.iter().map(|it| it.point));
    points.dedup_by(|a, b| a.id == b.id);
    let all = points.into_iter().flat_map(|point| point.data());
    let left = all.filter(|(claim, data)| instants.contains(&data.id) && is_left(claim));
    let left = Vec::from_iter(BTreeSet::from_iter(left.map(|(claim, _)| &claim.name)));
    (!left.is_empty()).then(|| {
        format!(
            "the newer data of {} stays, although it was backed up at the same instant; the application's volumes may no longer fit together",
            named(&left)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Content, Data, Point, Tree};

    fn claim(name: &str, instant: &str) -> PointClaim {
        let data = Data {
            id: instant.into(),
            ..Data::default()
        };
        PointClaim {
            name: name.into(),
            data: Some(data),
            ..PointClaim::default()
        }
    }

    fn point(claims: Vec<PointClaim>) -> Point {
        Point {
            claims,
            ..Point::default()
        }
    }

    fn all(point: &Point) -> Vec<Stored<'_>> {
        let stored = |(claim, data)| Stored { point, claim, data };
        point.data().map(stored).collect()
    }

    #[test]
    fn only_the_claims_of_the_same_instant_are_left_behind() {
        let point = point(vec![
            claim("a/db", "1"),
            claim("a/files", "1"),
            claim("b/db", "2"),
        ]);
        let all = all(&point);
        let caveat = of_left_behind(&all[..1]).unwrap();
        assert!(caveat.starts_with("the newer data of a/files stays"));
        assert_eq!(of_left_behind(&all[..2]), None);
    }

    #[test]
    fn a_copy_that_is_damaged_and_apart_has_both_caveats() {
        let tree = Tree {
            is_damaged: true,
            ..Tree::default()
        };
        let mut flawed = claim("a/db", "1");
        flawed.data = Some(Data {
            content: Content::Tree(tree),
            is_apart: true,
            ..Data::default()
        });
        let point = point(vec![flawed, claim("a/files", "1")]);
        let counts = all(&point).into_iter().map(|it| of_copy(it).len());
        assert_eq!(Vec::from_iter(counts), [2, 0]);
    }
}

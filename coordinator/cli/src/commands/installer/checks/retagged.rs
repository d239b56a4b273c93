//! Finds the tags under which the previous installer has another image.

use super::finding::Finding;
use std::collections::{BTreeMap, BTreeSet};

/// The digests of the image configurations under each tag, which has one for each architecture.
pub type ImageIds = BTreeMap<String, BTreeSet<String>>;

pub fn check(previous: &ImageIds, next: &ImageIds) -> Vec<Finding> {
    // An installer may gain or lose an architecture.
    let differs = |(tag, new): &(&String, &BTreeSet<String>)| {
        previous
            .get(*tag)
            .is_some_and(|old| !old.is_subset(new) && !new.is_subset(old))
    };
    let finding = |(tag, _)| {
        Finding::of_whole(
            format!("image {tag}"),
            "an image differs from the one with the same tag in the previous installer, so its name does not say which of them runs",
            "give it a new tag, or pack the previous image again",
        )
    };
    next.iter().filter(differs).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_architecture_is_no_other_image() {
        let ids = |tag: &str, ids: &str| {
            ImageIds::from([(tag.to_owned(), ids.split(' ').map(str::to_owned).collect())])
        };
        let is_named = |old, new| !check(&ids("a:1", old), &ids("a:1", new)).is_empty();
        assert!(is_named("x", "y") && is_named("x y", "x z"));
        assert!(!is_named("x", "x") && !is_named("x", "x y") && !is_named("x y", "x"));
        assert_eq!(check(&ids("a:1", "x"), &ids("a:2", "y")), []);
    }
}

//! The single points of failure, as people read them.

use quorate_proto::v1::{Availability, Problem};

/// The single points of failure. If the cluster has one machine and the same next step removes them all, they are merged into one.
pub fn single_points(of: &Availability) -> Vec<Problem> {
    let all = &of.single_points_of_failure;
    let has_one_machine = of.losses.len() == 1 && of.other_machines == 0;
    match &all[..] {
        [first, _, ..] if has_one_machine && all.iter().all(|other| other.next == first.next) => {
            vec![Problem {
                what: format!("the loss of {} takes down everything", first.r#where),
                ..first.clone()
            }]
        }
        _ => all.clone(),
    }
}

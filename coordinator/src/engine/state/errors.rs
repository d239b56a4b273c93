//! The errors for a failed store access and for a record that does not exist.

use crate::store::StoreError;
use quorate_proto::v1::Problem;

pub fn store_error(error: StoreError) -> Problem {
    if error.is_conflict() {
        return Problem::new(
            "refused-conflict",
            "the cluster was changed by another request at the same time",
        )
        .because(error.to_string())
        .next("check the new state with quorate status, then try again");
    }
    Problem::new("store", error.to_string()).at("the coordinator's state")
}

pub fn unknown_cluster(name: &str) -> Problem {
    Problem::new("not-found-cluster", format!("there is no cluster {name:?}"))
        .next("list the clusters with quorate status, or create one with quorate apply -f FILE")
}

pub fn unknown_operation(id: &str) -> Problem {
    Problem::new(
        "not-found-operation",
        format!("there is no operation {id:?}"),
    )
    .next("quorate operation list")
}

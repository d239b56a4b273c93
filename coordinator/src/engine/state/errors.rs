//! The errors for a failed store access and for a record that does not exist.

use crate::store::StoreError;
use quorate_proto::v1::{Code, Problem};

pub fn store_error(error: StoreError) -> Problem {
    if error.is_conflict() {
        return Problem::new(
            Code::RefusedConflict,
            "the cluster was changed by another request at the same time",
        )
        .because(error.to_string())
        .next("check the new state with quorate status, then try again");
    }
    Problem::new(Code::Store, error.to_string()).at("the coordinator's state")
}

pub fn unknown_cluster(name: &str) -> Problem {
    Problem::new(
        Code::NotFoundCluster,
        format!("there is no cluster {name:?}"),
    )
    .next("list the clusters with quorate status, or create one with quorate apply -f FILE")
}

pub fn unknown_operation(id: &str) -> Problem {
    Problem::new(
        Code::NotFoundOperation,
        format!("there is no operation {id:?}"),
    )
    .next("quorate operation list")
}

//! The errors for a failed store access and for a record that does not exist.

use crate::store::StoreError;
use quorate_proto::v1::Problem;

pub fn stored(error: StoreError) -> Problem {
    if error.is_conflict() {
        return Problem::new(
            "refused-conflict",
            "somebody else changed the cluster at the same time",
        )
        .because(error.to_string())
        .next("look at the new state (quorate status), then apply again");
    }
    Problem::new("store", error.to_string()).at("the coordinator's state")
}

pub fn unknown_cluster(name: &str) -> Problem {
    Problem::new("not-found-cluster", format!("there is no cluster {name:?}"))
        .next("quorate status lists them; quorate apply -f FILE forms one")
}

pub fn unknown_operation(id: &str) -> Problem {
    Problem::new(
        "not-found-operation",
        format!("there is no operation {id:?}"),
    )
    .next("quorate operation list")
}

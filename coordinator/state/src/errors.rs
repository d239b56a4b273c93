//! The errors for a failed store access and for a record that does not exist.

use quorate_proto::v1::{Code, Problem};
use quorate_store::StoreError;

const MAX_ATTEMPTS: u32 = 5;

/// Repeats a request, with all of its checks, if its write has lost against another. A cluster's loop updates the same records up to a few
/// times a second. An outdated plan has the same code, so it is tried again too.
pub async fn retry_on_conflict<T, F>(mut request: impl FnMut() -> F) -> Result<T, Problem>
where
    F: Future<Output = Result<T, Problem>>,
{
    let mut attempts = 1;
    loop {
        match request().await {
            Err(problem) if problem.code == Code::RefusedConflict && attempts < MAX_ATTEMPTS => {
                attempts += 1
            }
            result => return result,
        }
    }
}

pub fn store_error(error: StoreError) -> Problem {
    if error.is_conflict() {
        let what = "the cluster was changed by another request at the same time";
        return Problem::new(Code::RefusedConflict, what)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_conflict_is_repeated_and_not_forever() {
        let lost = store_error(StoreError::Conflict("cluster/c".into()));
        let closed = store_error(StoreError::Closed);
        for (problem, failures, succeeds) in
            [(&lost, 4, true), (&lost, 5, false), (&closed, 1, false)]
        {
            let mut problems = vec![problem.clone(); failures];
            let request = || std::future::ready(problems.pop().map_or(Ok(()), Err));
            assert_eq!(
                retry_on_conflict(request).await.is_ok(),
                succeeds,
                "{problem}"
            );
        }
    }
}

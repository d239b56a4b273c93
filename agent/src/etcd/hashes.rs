//! Compares the members' data. etcd 3.5 raises its CORRUPT alarm without naming the member that differs. It takes no writes while the alarm
//! is active, so the hashes of all members can be compared.

use super::{EtcdAccess, EtcdClient};
use quorate_proto::etcd::Member;
use std::time::Duration;

/// A hash reads the whole database.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, PartialEq, Eq)]
pub enum Comparison {
    Same,
    /// These members differ from the majority.
    Differ(Vec<u64>),
    Unknown,
}

pub async fn compare(access: &EtcdAccess) -> Comparison {
    let members = EtcdClient::new(access, TIMEOUT)
        .member_list(false)
        .await
        .unwrap_or_default();
    let hash = async |member: &Member| {
        let client = EtcdClient::new(&access.for_url(member.client_ur_ls.first()?)?, TIMEOUT);
        // A member that lags would look different.
        client.linearizable_read().await.ok()?;
        let it = client.hash().await.ok()?;
        Some((it.header?.revision, it.compact_revision, it.hash))
    };
    let mut hashes = Vec::new();
    for member in members.iter().filter(|it| !it.is_learner) {
        hashes.push((member.id, hash(member).await));
    }
    judge(&hashes)
}

fn judge<H: PartialEq>(hashes: &[(u64, Option<H>)]) -> Comparison {
    let count = |hash: &H| {
        hashes
            .iter()
            .filter(|it| it.1.as_ref() == Some(hash))
            .count()
    };
    let mut known = hashes.iter().filter_map(|it| it.1.as_ref());
    let Some(majority) = known.find(|it| count(it) > hashes.len() / 2) else {
        return Comparison::Unknown;
    };
    let differing = hashes
        .iter()
        .filter(|it| it.1.as_ref().is_some_and(|it| it != majority));
    match Vec::from_iter(differing.map(|it| it.0)) {
        members if !members.is_empty() => Comparison::Differ(members),
        _ if count(majority) == hashes.len() => Comparison::Same,
        _ => Comparison::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_decides_and_a_silent_member_may_differ() {
        for (hashes, expected) in [
            (vec![Some(1), Some(1), Some(1)], Comparison::Same),
            (vec![Some(1), Some(2), Some(1)], Comparison::Differ(vec![1])),
            (vec![Some(1), Some(1), None], Comparison::Unknown),
            (vec![Some(1), Some(2), None], Comparison::Unknown),
            (vec![Some(1), Some(2)], Comparison::Unknown),
            (vec![], Comparison::Unknown),
        ] {
            assert_eq!(
                judge(&Vec::from_iter((0..).zip(hashes.clone()))),
                expected,
                "{hashes:?}"
            );
        }
    }
}

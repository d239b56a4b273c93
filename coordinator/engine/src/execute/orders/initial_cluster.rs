//! Builds the `--initial-cluster` list of a joining etcd member. etcd starts only if the list contains exactly the
//! current members, each with a unique name.

use quorate_planner::model::{Member, NodeName};
use quorate_proto::v1::MemberAddress;

/// Lists etcd's members by their own names, and the joining member by its node name. A member that was added by hand and has not started
/// has no name yet, so its ID is used.
pub fn initial_cluster(node: &NodeName, joiner: u64, members: &[Member]) -> Vec<MemberAddress> {
    let name = |member: &Member| match &member.name {
        _ if member.id == joiner => node.0.clone(),
        Some(name) => name.clone(),
        None => format!("{:x}", member.id),
    };
    members
        .iter()
        .map(|member| MemberAddress {
            name: name(member),
            peer_url: member.peer_url.clone(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::model::{Observed, Time};

    #[test]
    fn each_member_has_a_unique_name() {
        let member = |id: u64, name: Option<&str>| Member {
            id,
            name: name.map(str::to_owned),
            peer_url: format!("https://10.0.0.{id}:2380"),
            learner: id == 3,
            seen_since: Time(0),
            health: Observed::Unknown,
        };
        let first = member(1, Some("n1"));
        let by_hand = member(0xb, None);
        // The joining member has no name when it is added, and has one if its start is retried.
        for joiner in [member(3, None), member(3, Some("n3"))] {
            let members = [first.clone(), joiner, by_hand.clone()];
            let list = initial_cluster(&NodeName("n3".into()), 3, &members);
            let list: Vec<_> = list.iter().map(|it| (&*it.name, &*it.peer_url)).collect();
            let expected = [
                ("n1", "https://10.0.0.1:2380"),
                ("n3", "https://10.0.0.3:2380"),
                ("b", "https://10.0.0.11:2380"),
            ];
            assert_eq!(list, expected);
        }
    }
}

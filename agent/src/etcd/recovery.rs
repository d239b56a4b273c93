//! Steps of a recovery to a single member that both distributions share.

use super::EtcdClient;
use crate::context::malformed;
use quorate_proto::v1::Problem;

/// It names a folder.
pub fn checked(recovery: &str) -> Result<&str, Problem> {
    let plain = recovery.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if plain && !recovery.is_empty() {
        return Ok(recovery);
    }
    Err(malformed("the order carries no recovery's id"))
}

/// Some versions of etcd leave learners in the list when they make a cluster of one: of a join that went down with the quorum.
pub async fn alone(client: &EtcdClient, own_url: &str) -> Result<(), Problem> {
    let list = || client.member_list(true);
    let is_other = |urls: &[String]| !urls.iter().any(|url| url == own_url);
    for member in list().await?.iter().filter(|it| is_other(&it.peer_ur_ls)) {
        if member.is_learner {
            client.remove(member.id).await?;
        }
    }
    let members = list().await?;
    if members.len() == 1 && !is_other(&members[0].peer_ur_ls) {
        return Ok(());
    }
    Err(Problem::new(
        "not-alone",
        format!("etcd lists {} members after the recovery", members.len()),
    )
    .at(own_url)
    .because("another member has joined, or the old quorum is back")
    .next("quorate status; etcdctl member list on this node"))
}

//! Steps of a recovery to a single member that both distributions share.

use super::EtcdClient;
use crate::context::malformed;
use quorate_proto::v1::{Code, Problem};

/// Validates a recovery ID, which is used as a directory name.
pub fn validate_id(recovery: &str) -> Result<&str, Problem> {
    let plain = recovery.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if plain && !recovery.is_empty() {
        return Ok(recovery);
    }
    Err(malformed("the order has no valid recovery ID"))
}

/// Verifies that this is the only member. It first removes learners, which some etcd versions keep when they force a new cluster.
pub async fn ensure_sole_member(client: &EtcdClient, own_url: &str) -> Result<(), Problem> {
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
        Code::NotAlone,
        format!("etcd lists {} members after the recovery", members.len()),
    )
    .at(own_url)
    .because("another member has joined, or the old quorum is back")
    .next("list the members: quorate status -o wide"))
}

//! Tests the membership orders against real etcd processes.

use super::promote::through as promote;
use super::remove::through as remove;
use super::*;
use crate::etcd::testing::TestCluster;
use crate::orders::testing::eventually;
use quorate_proto::v1::{AddMember, MemberAddress, PromoteMember, RemoveMember};

/// Well above etcd's health interval of 5 s, to allow for a busy machine.
const AMPLE: Duration = Duration::from_secs(60);

pub(super) fn voter(id: u64) -> Member {
    Member {
        id,
        name: format!("n{id}"),
        peer_ur_ls: vec![format!("https://10.0.0.{id}:2380")],
        client_ur_ls: vec![format!("https://10.0.0.{id}:2379")],
        is_learner: false,
    }
}

pub(super) fn learner(id: u64, name: &str) -> Member {
    Member {
        name: name.into(),
        is_learner: true,
        ..voter(id)
    }
}

fn via(cluster: &TestCluster, number: u8, within: Duration) -> LocalMember {
    LocalMember::new(cluster.access(number), Instant::now() + within)
}

async fn voters(cluster: &TestCluster) -> Vec<u64> {
    let members = via(cluster, 1, AMPLE).members().await.unwrap();
    Vec::from_iter(super::voters(&members))
}

fn order_to_add(cluster: &TestCluster, number: u8, expected_voters: Vec<u64>) -> AddMember {
    let MemberAddress { name, peer_url } = cluster.address(number);
    AddMember {
        name,
        peer_url,
        expected_voters,
    }
}

async fn add(cluster: &TestCluster, order: &AddMember) -> Outcome {
    add::through(&via(cluster, 1, AMPLE), order).await
}

#[track_caller]
fn succeeded(outcome: Outcome) -> OrderResult {
    let result = outcome.result;
    assert_eq!(result.status(), OrderStatus::Succeeded, "{result:?}");
    result
}

fn code(outcome: &Outcome) -> &str {
    let problem = outcome.result.problem.as_ref();
    problem.map_or("", |problem| &problem.code)
}

/// Joins member `number` as a voter. Returns the result of its addition.
async fn join(cluster: &mut TestCluster, number: u8) -> OrderResult {
    let order = order_to_add(cluster, number, voters(cluster).await);
    let added = succeeded(add(cluster, &order).await);
    assert_eq!(added.initial_cluster.len(), usize::from(number));
    cluster.launch(number, &added.initial_cluster);
    let target = PromoteMember {
        member_id: added.member_id,
        peer_url: order.peer_url,
    };
    let promoted = succeeded(promote(&via(cluster, 1, AMPLE), &target).await);
    assert_eq!(promoted.rejected_calls, 0);
    added
}

/// The table of idempotence tests runs this.
#[tokio::main(flavor = "current_thread")]
pub async fn a_second_member_joins_and_leaves() {
    let mut cluster = TestCluster::start().await;
    let first = voters(&cluster).await;
    let order = order_to_add(&cluster, 2, first.clone());

    let added = succeeded(add(&cluster, &order).await);
    let again = add(&cluster, &order).await.result;
    assert_eq!(again.member_id, added.member_id);
    assert_eq!(again.initial_cluster, added.initial_cluster);
    assert_eq!(voters(&cluster).await, first);

    // Only one learner is allowed at a time, and the error names the existing one.
    let third = add(&cluster, &order_to_add(&cluster, 3, first.clone())).await;
    assert_eq!(code(&third), "learner-in-the-way");
    assert_eq!(third.result.rejected_calls, 0);
    let text = third.result.problem.unwrap().what;
    assert!(text.contains(&format!("{:x}", added.member_id)), "{text}");

    let target = PromoteMember {
        member_id: added.member_id,
        peer_url: order.peer_url.clone(),
    };
    let early = promote(&via(&cluster, 1, Duration::from_secs(1)), &target).await;
    assert_eq!(code(&early), "learner-not-started");

    cluster.launch(2, &added.initial_cluster);
    let through_first = via(&cluster, 1, AMPLE);
    succeeded(promote(&through_first, &target).await);
    // After a lost reply, the member list shows that the promotion is done.
    succeeded(promote(&through_first, &target).await);
    // A repeated add also succeeds, because the order did not expect this voter.
    assert_eq!(
        add(&cluster, &order).await.result.member_id,
        added.member_id
    );
    // An add is refused if its peer URL belongs to an expected voter.
    let both = voters(&cluster).await;
    let taken = add(&cluster, &order_to_add(&cluster, 2, both)).await;
    assert_eq!(code(&taken), "peer-url-taken");
    assert_eq!(taken.result.status(), OrderStatus::Refused);

    let mut removal = RemoveMember {
        member_id: target.member_id,
        peer_url: target.peer_url.clone(),
        learner_only: true,
        ..RemoveMember::default()
    };
    assert_eq!(
        code(&remove(&through_first, &removal).await),
        "member-is-voter"
    );
    removal.learner_only = false;
    removal.expected_voters = first.clone();
    let changed = remove(&through_first, &removal).await;
    assert_eq!(code(&changed), "voters-changed");
    removal.expected_voters = voters(&cluster).await;
    let itself = remove(&via(&cluster, 2, AMPLE), &removal).await;
    assert_eq!(code(&itself), "member-removes-itself");
    // The member is declared dead but is still running.
    removal.dead = true;
    let alive = remove(&through_first, &removal).await;
    assert_eq!(code(&alive), "member-alive");
    assert_eq!(alive.result.status(), OrderStatus::Refused);
    removal.dead = false;
    for _ in 0..2 {
        succeeded(remove(&through_first, &removal).await);
    }
    assert_eq!(voters(&cluster).await, first);
    let gone = promote(&through_first, &target).await;
    assert_eq!(code(&gone), "member-missing");

    // The node rejoins as a new member with the same name and address, without its data.
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.home(2)).unwrap();
    let again = join(&mut cluster, 2).await;
    let listed = |member: &MemberAddress| member.peer_url == target.peer_url;
    assert!(again.initial_cluster.iter().any(listed));
    assert_ne!(again.member_id, target.member_id);
    succeeded(remove(&through_first, &removal).await);
    assert_eq!(voters(&cluster).await.len(), 2, "the order was stale");
}

#[tokio::test]
async fn leadership_is_transferred_before_a_member_stops() {
    let mut cluster = TestCluster::start().await;
    join(&mut cluster, 2).await;
    let both = [via(&cluster, 1, AMPLE), via(&cluster, 2, AMPLE)];
    let leader = async || both[0].client.status().await.unwrap().leader;
    let status = both[0].client.status().await.unwrap();
    let first = status.header.unwrap().member_id;
    for _ in 0..2 {
        let before = leader().await;
        // Only the leader can transfer leadership.
        let leads = usize::from(first != before);
        before_stop::give_up_leadership(&both[leads]).await.unwrap();
        eventually(async || ![0, before].contains(&leader().await)).await;
    }
    let now = leader().await;
    let follows = usize::from(first == now);
    before_stop::give_up_leadership(&both[follows])
        .await
        .unwrap();
    assert_eq!(leader().await, now, "a follower moved it");
}

#[tokio::test]
async fn the_last_voter_stays() {
    let cluster = TestCluster::start().await;
    let removal = RemoveMember {
        member_id: voters(&cluster).await[0],
        peer_url: cluster.address(1).peer_url,
        expected_voters: voters(&cluster).await,
        ..RemoveMember::default()
    };
    let refused = remove(&via(&cluster, 1, AMPLE), &removal).await;
    assert_eq!(refused.result.status(), OrderStatus::Refused);
    assert_eq!(code(&refused), "member-removes-itself");
}

#[tokio::test]
async fn a_stale_learner_is_removed() {
    let cluster = TestCluster::start().await;
    let first = voters(&cluster).await;
    let order = order_to_add(&cluster, 2, first.clone());
    let stale = add(&cluster, &order).await.result.member_id;

    let through_first = via(&cluster, 1, AMPLE);
    let mut removal = RemoveMember {
        member_id: stale,
        peer_url: cluster.address(3).peer_url,
        learner_only: true,
        ..RemoveMember::default()
    };
    let mismatch = remove(&through_first, &removal).await;
    assert_eq!(code(&mismatch), "member-mismatch");
    removal.peer_url = order.peer_url.clone();
    succeeded(remove(&through_first, &removal).await);

    let again = succeeded(add(&cluster, &order).await);
    assert_ne!(again.member_id, stale);
}

#[tokio::test]
async fn an_order_planned_for_other_voters_is_refused() {
    let cluster = TestCluster::start().await;
    let first = voters(&cluster).await[0];
    let refused = add(&cluster, &order_to_add(&cluster, 2, vec![first, 7])).await;
    assert_eq!(refused.result.status(), OrderStatus::Refused);
    assert_eq!(code(&refused), "voters-changed");
    let text = refused.result.problem.unwrap().what;
    assert!(text.contains(&format!("[{first:x}]")), "{text}");
    assert!(
        text.contains(&format!("{first:x} 7")) || text.contains(&format!("7 {first:x}")),
        "{text}"
    );
}

/// Grows to three members, which runs into etcd's health interval, then removes the leader, then loses the quorum.
#[tokio::test]
async fn quorum_is_kept() {
    let mut cluster = TestCluster::start().await;
    let second = join(&mut cluster, 2).await;
    // This add comes before etcd's 5 s have passed. The rejected calls are counted, and the order still succeeds.
    let third = join(&mut cluster, 3).await;
    assert!(third.rejected_calls > 0, "{third:?}");

    // The first member is the leader, so leadership is transferred before the removal.
    let client = EtcdClient::new(&cluster.access(1), CALL_TIMEOUT);
    let first = RemoveMember {
        member_id: client.status().await.unwrap().leader,
        peer_url: cluster.address(1).peer_url,
        expected_voters: voters(&cluster).await,
        ..RemoveMember::default()
    };
    succeeded(remove(&via(&cluster, 2, AMPLE), &first).await);
    cluster.kill(1);
    let through_second = via(&cluster, 2, AMPLE);
    assert_eq!(through_second.members().await.unwrap().len(), 2);

    // One of the two remaining members dies. Without a linearizable read, no decision is made.
    cluster.kill(3);
    let removal = RemoveMember {
        member_id: third.member_id,
        peer_url: cluster.address(3).peer_url,
        ..RemoveMember::default()
    };
    let stuck = remove(&via(&cluster, 2, Duration::from_secs(3)), &removal).await;
    assert_eq!(stuck.result.status(), OrderStatus::Failed);
    assert!(
        ["etcd-no-answer", "etcd-refused"].contains(&code(&stuck)),
        "{:?}",
        stuck.result
    );
    assert_ne!(second.member_id, third.member_id);
}

#[tokio::test]
async fn a_member_refuses_to_stop_after_another_has_died() {
    let mut cluster = TestCluster::start().await;
    join(&mut cluster, 2).await;
    join(&mut cluster, 3).await;
    let third = via(&cluster, 3, AMPLE);
    let knows_that_it_votes = async || third.client.status().await.is_ok_and(|it| !it.is_learner);
    eventually(knows_that_it_votes).await;
    before_stop::require_quorum_of_others(&third).await.unwrap();
    let leader = third.client.status().await.unwrap().leader;
    let first = via(&cluster, 1, AMPLE).client.status().await.unwrap();
    let first_leads = first.header.unwrap().member_id == leader;
    cluster.kill(if first_leads { 2 } else { 1 });
    let refused = before_stop::require_quorum_of_others(&third)
        .await
        .unwrap_err();
    assert_eq!(refused.code, "quorum-would-be-lost");
}

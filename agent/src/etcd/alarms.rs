//! Disarms etcd's alarms. While one is active, every member refuses writes. They are stored in etcd's database, so they outlast their
//! cause, their member, a forced new cluster and a restore.

use super::hashes::{self, Comparison};
use super::quota::local_quota;
use super::{EtcdAccess, EtcdClient};
use crate::context::Context;
use quorate_proto::etcd::alarm_request::AlarmAction;
use quorate_proto::etcd::{AlarmMember, AlarmType};
use quorate_proto::repair::NO_MEMBER;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// With less than this share of the quota free, the alarm would be back within minutes.
const MIN_FREE_PERCENT: u64 = 5;
/// An alarm is changed through Raft, like any write.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Disarms the local member's NOSPACE alarm, if it has one. Fails if its database is still full.
pub async fn disarm_if_room(context: &Context) -> Result<(), Problem> {
    let client = EtcdClient::new(&EtcdAccess::required(&context.paths)?, CALL_TIMEOUT);
    disarm_below(context, &client, local_quota(&context.paths)).await
}

/// A member that joins replays the log, and may fill its database with history that the others have already dropped. It has no clients
/// yet, so it is defragmented at once.
pub async fn shrink_new_member(context: &Context) -> Result<(), Problem> {
    let client = EtcdClient::new(&EtcdAccess::required(&context.paths)?, context.time_left());
    if own_nospace(&client).await?.is_none() {
        return Ok(());
    }
    compact(context, &client).await?;
    client.defragment().await?;
    disarm_if_room(context).await
}

async fn own_nospace(client: &EtcdClient) -> Result<Option<AlarmMember>, Problem> {
    let own = client.status().await?.header.unwrap_or_default().member_id;
    let mut alarms = client.alarms().await?.into_iter();
    Ok(alarms.find(|it| it.member_id == own && it.alarm() == AlarmType::Nospace))
}

pub async fn disarm_below(
    context: &Context,
    client: &EtcdClient,
    quota: u64,
) -> Result<(), Problem> {
    let Some(alarm) = own_nospace(client).await? else {
        return Ok(());
    };
    let size = client.status().await?.db_size.unsigned_abs();
    if size > quota - quota / 100 * MIN_FREE_PERCENT {
        return Err(Problem::etcd_full(size, quota));
    }
    disarm(context, client, &alarm).await
}

/// Disarms the alarms of members that have been removed, and one that names no member if all have the same data.
pub async fn disarm_stale(context: &Context) -> Result<(), Problem> {
    let access = EtcdAccess::required(&context.paths)?;
    let client = EtcdClient::new(&access, CALL_TIMEOUT);
    for alarm in client.alarms().await? {
        let is_stale = match alarm.member_id {
            NO_MEMBER => hashes::compare(&access).await == Comparison::Same,
            id => client.member_list(true).await?.iter().all(|it| it.id != id),
        };
        if is_stale {
            disarm(context, &client, &alarm).await?;
        }
    }
    Ok(())
}

async fn disarm(
    context: &Context,
    client: &EtcdClient,
    alarm: &AlarmMember,
) -> Result<(), Problem> {
    let kind = alarm.alarm().as_str_name();
    let member = alarm.member_id;
    context.say(format!(
        "disarming etcd's {kind} alarm of member {member:x}"
    ));
    Ok(client.set_alarm(alarm, AlarmAction::Deactivate).await?)
}

/// Discards the history of all keys, and returns once the local member has done so.
pub async fn compact(context: &Context, client: &EtcdClient) -> Result<(), Problem> {
    context.say("etcd's database is full; compacting it");
    let revision = client.status().await?.header.unwrap_or_default().revision;
    // etcd refuses a revision that is already compacted.
    if let Err(failure) = client.compact(revision).await {
        context.say(format!("etcd did not compact: {}", failure.problem().what));
    }
    Ok(())
}

/// Clears the alarms that a recovered member inherits. It must have a leader. If there is a second voter, the alarms belong to a running
/// cluster and are left alone.
pub async fn clear(context: &Context, access: &EtcdAccess) -> Result<(), Problem> {
    // Defragmenting a full database takes minutes.
    let client = EtcdClient::new(access, context.time_left());
    let alarms = client.alarms().await?;
    let members = client.member_list(false).await?;
    if alarms.is_empty() || members.iter().filter(|it| !it.is_learner).count() > 1 {
        return Ok(());
    }
    let own = client.status().await?.header.unwrap_or_default();
    let is_full = |it: &&AlarmMember| it.alarm() == AlarmType::Nospace;
    let (full, corrupt): (Vec<&AlarmMember>, Vec<&AlarmMember>) = alarms.iter().partition(is_full);
    if corrupt.iter().any(|it| it.member_id == own.member_id) {
        return Err(Problem::new(
            Code::EtcdCorrupt,
            "etcd has marked this member's data as corrupt",
        )
        .because("the member that the cluster is being recovered from has a CORRUPT alarm")
        .next(
            "recover from another member with --from-member, or from a snapshot with --snapshot",
        ));
    }
    // Disarm CORRUPT alarms first, because etcd does not compact while one is active.
    for alarm in corrupt {
        disarm(context, &client, alarm).await?;
    }
    if !full.is_empty() {
        compact(context, &client).await?;
        client.defragment().await?;
    }
    for alarm in full {
        disarm(context, &client, alarm).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::testing::TestCluster;
    use crate::testing::context::{FakeArtifacts, context};

    #[tokio::test]
    async fn inherited_alarms_are_cleared_but_not_the_members_own_corruption() {
        let cluster = TestCluster::start().await;
        let (access, (context, _)) = (cluster.access(1), context(FakeArtifacts::of(&[])));
        let client = EtcdClient::new(&access, Duration::from_secs(20));
        client.put("key".into(), 0).await.unwrap();
        let own = client.status().await.unwrap().header.unwrap().member_id;
        let raise = async |member_id, kind: AlarmType| {
            let alarm = kind.into();
            let alarm = AlarmMember { member_id, alarm };
            client
                .set_alarm(&alarm, AlarmAction::Activate)
                .await
                .unwrap();
        };
        // The second round finds the revision compacted already.
        for _ in 0..2 {
            raise(own, AlarmType::Nospace).await;
            raise(7, AlarmType::Nospace).await;
            raise(7, AlarmType::Corrupt).await;
            assert!(client.put("key".into(), 0).await.is_err());
            clear(&context, &access).await.unwrap();
            assert!(client.alarms().await.unwrap().is_empty());
        }
        client.put("key".into(), 0).await.unwrap();
        assert_eq!(client.keys("key").await.unwrap(), ["key"]);

        raise(own, AlarmType::Corrupt).await;
        let problem = clear(&context, &access).await.unwrap_err();
        assert_eq!(problem.code, "etcd-corrupt");
        assert_eq!(client.alarms().await.unwrap().len(), 1);
    }
}

//! Clears the alarms that a recovered member inherits. They are stored in etcd's database, so they survive both a forced new cluster and
//! a restore, and while one is active etcd refuses writes and fails its health check.

use super::{EtcdAccess, EtcdClient};
use crate::context::Context;
use quorate_proto::etcd::alarm_request::AlarmAction;
use quorate_proto::etcd::{AlarmMember, AlarmType};
use quorate_proto::v1::{Code, Problem};

/// The member must have a leader. If there is a second voter, the alarms belong to a running cluster and are left alone.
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
        return Err(Problem::new(Code::EtcdCorrupt, "etcd has marked this member's data as corrupt")
            .because("the member that the cluster is being recovered from has a CORRUPT alarm")
            .next("recover from a snapshot; or accept this data with `etcdctl alarm disarm`, and run the command again"));
    }
    let disarm = async |alarm: &AlarmMember| {
        context.say(format!(
            "disarming etcd's {} alarm of member {:x}",
            alarm.alarm().as_str_name(),
            alarm.member_id
        ));
        client.set_alarm(alarm, AlarmAction::Deactivate).await
    };
    // Disarm CORRUPT alarms first, because etcd does not compact while one is active.
    for alarm in corrupt {
        disarm(alarm).await?;
    }
    if !full.is_empty() {
        context.say("etcd's database was full; compacting and defragmenting it");
        // etcd refuses a revision that is already compacted, as it is after a restore.
        if let Err(failure) = client.compact(own.revision).await {
            context.say(format!(
                "etcd compaction failed: {}",
                failure.problem().what
            ));
        }
        client.defragment().await?;
    }
    for alarm in full {
        disarm(alarm).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::testing::TestCluster;
    use crate::testing::context::{FakeArtifacts, context};
    use std::time::Duration;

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

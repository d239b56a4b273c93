//! Shrinks the local member's database. The member serves nothing meanwhile, so the coordinator has sent its clients elsewhere.

use crate::context::{Context, Distro};
use crate::etcd::standalone::data_folder;
use crate::etcd::{EtcdAccess, EtcdClient, alarms, quota};
use crate::host::files;
use crate::kubeadm::etcd_manifest;
use crate::orders::preflight::disk;
use quorate_proto::etcd::AlarmType;
use quorate_proto::v1::{Code, Problem};
use std::path::Path;

/// Room for the log that etcd writes meanwhile, which it allocates in files of 64 MB.
const SPARE_BYTES: u64 = 128 * 1024 * 1024;

pub async fn run(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    let data = match context.distro()? {
        Distro::Kubeadm => paths.at(&etcd_manifest::data_dir(&files::read_text(
            &paths.etcd_manifest(),
        )?)?),
        Distro::Etcd => data_folder(paths),
    };
    let client = EtcdClient::new(&EtcdAccess::required(paths)?, context.time_left());
    defragment(context, &client, &data, quota::local_quota(paths)).await
}

async fn defragment(
    context: &Context,
    client: &EtcdClient,
    data: &Path,
    quota: u64,
) -> Result<(), Problem> {
    // Clients may need the history, so it is discarded early only if they cannot write anyway.
    if client
        .alarms()
        .await?
        .iter()
        .any(|it| it.alarm() == AlarmType::Nospace)
    {
        alarms::compact(context, client).await?;
    }
    let before = client.status().await?;
    // etcd writes a second copy, and releases before 3.5.17 crash if that fills the disk.
    let needed = before.db_size_in_use.unsigned_abs() + SPARE_BYTES;
    let free = disk::space(data)?.0;
    if free < needed {
        let what = format!(
            "defragmenting etcd needs {} MiB, and {} MiB are free",
            needed >> 20,
            free >> 20
        );
        return Err(Problem::new(Code::EtcdDatabase, what)
            .at(data.display().to_string())
            .next("free space on that disk, or enlarge it, then run quorate repair"));
    }
    client.defragment().await?;
    let after = client.status().await?.db_size;
    context.say(format!(
        "defragmented etcd's database from {} to {} MiB",
        before.db_size >> 20,
        after >> 20
    ));
    alarms::disarm_below(context, client, quota).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::testing::TestCluster;
    use crate::orders::testing::context_at;
    use crate::paths::Paths;
    use quorate_proto::etcd::AlarmMember;
    use quorate_proto::etcd::alarm_request::AlarmAction;
    use std::time::Duration;

    #[tokio::test]
    async fn a_full_member_takes_writes_again_only_if_its_history_was_the_cause() {
        let cluster = TestCluster::start().await;
        let client = EtcdClient::new(&cluster.access(1), Duration::from_secs(30));
        for _ in 0..40 {
            client.put("k".repeat(100_000), 0).await.unwrap();
        }
        let member_id = client.status().await.unwrap().header.unwrap().member_id;
        let alarm = AlarmMember {
            member_id,
            alarm: AlarmType::Nospace.into(),
        };
        client
            .set_alarm(&alarm, AlarmAction::Activate)
            .await
            .unwrap();
        let home = cluster.home(1);
        let write = async || client.put("key".into(), 0).await;
        let context = context_at(&Paths::under(&home));

        let problem = defragment(&context, &client, &home, 50_000)
            .await
            .unwrap_err();
        assert_eq!(problem.code, Code::EtcdFull);
        write().await.unwrap_err();

        defragment(&context, &client, &home, 1_000_000)
            .await
            .unwrap();
        write().await.unwrap();
    }
}

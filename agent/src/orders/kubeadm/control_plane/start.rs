//! Starts the etcd member that was just added. The API server starts only after the promotion: a learner cannot serve it, so it would
//! exit after 20 s and go into restart backoff.

use super::{etcd_member, rejoin};
use crate::context::{Context, Done, Outcome};
use crate::etcd::metrics::Metrics;
use crate::host::files;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::{crash_loop, etcd_data_guard, etcd_probe, kubelet, ownership, wait};
use crate::kubernetes::local_api_server::is_rejoining;
use crate::state::markers;
use quorate_proto::v1::{Code, Problem, StartMember};
use std::time::Duration;

/// If its image is present, etcd follows the leader within a second.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// Long enough to detect a crash loop or a failing mount, and shorter than the order's timeout.
const START_TIMEOUT: Duration = Duration::from_secs(40);

pub async fn run(context: &Context, action: &StartMember) -> Done {
    ownership::require(context)?;
    let config = Config::of(context)?;
    let name = &context.node()?.name;
    if !action
        .initial_cluster
        .iter()
        .any(|member| member.name == *name)
    {
        return Err(Problem::new(
            Code::MemberList,
            format!("the etcd member list does not include {name}"),
        )
        .because("the member has been removed, or was never added"));
    }
    markers::clear_finished(&context.paths)?;
    etcd_member::prepare_data(context, &config, action.member_id).await?;
    // The kubelet may have been prepared with settings that have since been corrected in the cluster file.
    if crash_loop::kubelet_failure(context).await.is_some() {
        kubelet::start(context, &config).await?;
    }
    if is_rejoining(&context.paths) {
        rejoin::start_etcd(&context.paths, &action.initial_cluster)?;
    } else {
        let of_etcd =
            etcd_data_guard::prepare(context, &config)?.for_existing_etcd(&action.initial_cluster);
        phase(context, &["etcd", "local"], &of_etcd).await?;
    }
    // Flush to disk, because the quorum depends on this member once it is promoted.
    files::flush(&context.paths.manifests())?;
    // etcd accepts no further member until this one has been connected for five seconds, so the report sent with this result should show it
    // as connected. If it takes longer, the promotion waits for it.
    let _ = wait::until(context, "etcd", LEADER_WAIT, async || {
        let has_leader = Metrics::of(&context.paths).knows_leader().await;
        wait::ready_if(has_leader, "etcd has no leader")
    })
    .await;
    // An etcd that is only slow is left to the promotion, but one that cannot start is reported with its cause.
    let runs = wait::until(context, "etcd", START_TIMEOUT, async || {
        etcd_probe::check_responds(&context.paths).await
    });
    if let Err(problem) = crash_loop::guard(context, &[crash_loop::ETCD], runs).await {
        if problem.is_permanent() {
            return Err(problem);
        }
        context.say(format!("etcd has not started yet: {}", problem.cause));
    }
    // Flush the key that the kubelet has created by now. With an empty key file, neither the kubelet nor this voter would start.
    kubelet::flush(&context.paths)?;
    Ok(Outcome::done())
}

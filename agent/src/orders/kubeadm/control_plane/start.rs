//! Starts the etcd member that was just added. The API server starts only after the promotion: a learner cannot serve it, so it would
//! exit after 20 s and go into restart backoff.

use super::etcd_member;
use crate::context::{Context, Done, Outcome};
use crate::etcd::metrics;
use crate::host::files;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::Layout;
use crate::kubeadm::{crash_loop, etcd_data_guard, etcd_probe, kubelet, ownership, wait};
use crate::state::markers;
use quorate_proto::v1::{Problem, StartMember};
use std::time::Duration;

/// An etcd whose image is there follows its leader within a second.
const FOLLOWS_SOON: Duration = Duration::from_secs(3);
/// Long enough to see a crash loop or a failing mount, and within the order's time.
const STARTS_WITHIN: Duration = Duration::from_secs(40);

pub async fn run(context: &Context, action: &StartMember) -> Done {
    ownership::require(context)?;
    let config = Config::build(context.cluster()?, context.node()?)?;
    let name = &context.node()?.name;
    if !action
        .initial_cluster
        .iter()
        .any(|member| member.name == *name)
    {
        return Err(Problem::new(
            "member-list",
            format!("the member list does not name {name}"),
        )
        .because("the member was removed meanwhile, or was never added"));
    }
    markers::begins_anew(&context.paths)?;
    etcd_member::settle(context, &config, action.member_id).await?;
    // It may have been prepared with settings that the cluster file has corrected since.
    if crash_loop::kubelet_down(context).await.is_some() {
        kubelet::start(context, &config).await?;
    }
    let of_etcd =
        etcd_data_guard::keep(context, &config)?.for_existing_etcd(&action.initial_cluster);
    phase(context, &["etcd", "local"], &of_etcd).await?;
    // Others count on this member from its promotion on.
    files::flush(&Layout::of(&context.paths).manifests())?;
    // Etcd takes nobody else before this one has been connected for five seconds: the report that comes with this result is to show that
    // it is. One that takes longer is waited for by whoever promotes it.
    let _ = wait::until(
        context,
        "etcd",
        FOLLOWS_SOON,
        async || match metrics::follows().await {
            true => Ok(()),
            false => Err(Problem::new("not-ready", "it follows no leader")),
        },
    )
    .await;
    // An etcd that is only slow is left to the promotion, but one that cannot start is reported with its cause.
    let runs = wait::until(context, "etcd", STARTS_WITHIN, async || {
        etcd_probe::answers(&config).await
    });
    if let Err(problem) = crash_loop::guard(context, &[crash_loop::ETCD], runs).await {
        if problem.is_permanent() {
            return Err(problem);
        }
        context.say(format!("etcd has not started yet: {}", problem.cause));
    }
    // Its own key, which it has made by now: with an empty one it would not start, nor would this voter.
    kubelet::flush(&Layout::of(&context.paths))?;
    Ok(Outcome::done())
}

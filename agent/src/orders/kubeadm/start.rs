//! Starts the etcd of the member that was just added. Its API server follows once it votes: a learner serves none, and one that has waited
//! for 20 s ends, to be started again later each time.

use super::config::Config;
use super::layout::Layout;
use super::phase::phase;
use super::ready::crash;
use super::{claim, etcd_data, kubelet, member, ready};
use crate::context::{Context, Done, Outcome};
use crate::etcd::gauges;
use crate::host::files;
use crate::marks;
use quorate_proto::v1::{Problem, StartMember};
use std::time::Duration;

/// An etcd whose image is there follows its leader within a second.
const FOLLOWS_SOON: Duration = Duration::from_secs(3);
/// Long enough to see a crash loop or a failing mount, and within the order's time.
const STARTS_WITHIN: Duration = Duration::from_secs(40);

pub async fn run(context: &Context, action: &StartMember) -> Done {
    claim::require(context)?;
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
    marks::begins_anew(&context.paths)?;
    member::settle(context, &config, action.member_id).await?;
    // It may have been prepared with settings that the cluster file has corrected since.
    if crash::kubelet_down(context).await.is_some() {
        kubelet::start(context, &config).await?;
    }
    let of_etcd = etcd_data::keep(context, &config)?.for_existing_etcd(&action.initial_cluster);
    phase(context, &["etcd", "local"], &of_etcd).await?;
    // Others count on this member from its promotion on.
    files::flush(&Layout::of(&context.paths).manifests())?;
    // Etcd takes nobody else before this one has been connected for five seconds: the report that comes with this result is to show that
    // it is. One that takes longer is waited for by whoever promotes it.
    let _ = ready::until(
        context,
        "etcd",
        FOLLOWS_SOON,
        async || match gauges::follows().await {
            true => Ok(()),
            false => Err(Problem::new("not-ready", "it follows no leader")),
        },
    )
    .await;
    // An etcd that is only slow is left to the promotion, but one that cannot start is reported with its cause.
    let runs = ready::until(context, "etcd", STARTS_WITHIN, async || {
        member::answers(&config).await
    });
    if let Err(problem) = crash::guard(context, &[crash::ETCD], runs).await {
        if problem.is_permanent() {
            return Err(problem);
        }
        context.say(format!("etcd has not started yet: {}", problem.cause));
    }
    // Its own key, which it has made by now: with an empty one it would not start, nor would this voter.
    kubelet::flush(&Layout::of(&context.paths))?;
    Ok(Outcome::done())
}

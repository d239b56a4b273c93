//! Updates containerd, the kubelet and their settings. kubeadm generates the kubelet's files in a dry run, on workers too, so they have
//! the flags of the new version. They keep the edits that were made on the node.

use super::{attempt, node_files};
use crate::containerd;
use crate::containerd::config::Generation;
use crate::containerd::containers::{self, Stage};
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::{files, service};
use crate::kubeadm::config::Config;
use crate::kubeadm::kubelet;
use crate::kubeadm::layout::KUBELET_SETTINGS;
use crate::kubeadm::{baseline, ownership, pending_restarts, security, wait};
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;

use crate::orders::install::packages::required;
use crate::orders::install::runtime;
use crate::orders::install::update::{self as software, Scope};
use crate::orders::kubeadm::control_plane::stop;
use crate::orders::membership::before_stop;
use crate::state::rollback::{Part, Rollback};
use quorate_proto::releases::Minor;
use quorate_proto::v1::{Install, Problem, UpdateNode};
use std::time::Duration;

/// An API server returns a Node within milliseconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn run(context: &Context, order: &UpdateNode) -> Done {
    let install = order.install.as_ref();
    let install = install.ok_or_else(|| malformed("the order has nothing to install"))?;
    ownership::require(context)?;
    let rollback = Rollback::open(&context.paths, Part::Node)?;
    let generated = attempt::run(
        context,
        rollback,
        async |context, rollback| update(context, order, install, rollback).await,
        async |rollback| undo(context, rollback).await,
    )
    .await?;
    baseline::store(&context.paths, generated)?;
    security::harden(context).await?;
    wait::serving_certificate(context).await;
    node_files::record(context, order.files.as_ref())?;
    crate::orders::install::finish(context, install)?;
    Ok(Outcome::done())
}

async fn update(
    context: &Context,
    order: &UpdateNode,
    install: &Install,
    rollback: &mut Rollback,
) -> Result<baseline::Files, Problem> {
    let node = context.node()?;
    let config = Config::of(context)?;
    let installed = required::version("kubelet").await.unwrap_or_default();
    if node.member && minors_differ(&installed, config.version()) {
        rollback.record.recreates_static_pods = true;
        rollback.save()?;
    }
    rollback.keep(&context.paths.at(containerd::CONFIG))?;
    for file in runtime::access_files(context) {
        rollback.keep(&file)?;
    }
    node_files::update(context, order.files.as_ref(), rollback)?;
    if kills_static_pods(context, &context.cluster()?.containerd_version).await? {
        // Keeping the packages takes a while, in which the control plane can still serve.
        software::keep(context, install, Scope::All, rollback).await?;
        wait_until_etcd_may_stop(context).await?;
        Box::pin(stop_static_pods(context)).await?;
    }
    software::install(context, install, Scope::All, rollback).await?;
    // Not every package restarts its service.
    let mut packages = rollback.record.packages.keys();
    if packages.any(|it| it.starts_with("containerd")) {
        service::restart(containerd::UNIT).await?;
    }
    let generated = baseline::kubelet(context, &config, node.member).await?;
    for (name, text) in &generated {
        let file = context.paths.kubelet(name);
        let text = match rollback.original(&file)? {
            Some(own) => baseline::with_edits(context, name, &String::from_utf8_lossy(&own), text)?,
            None => text.clone(),
        };
        if files::read_optional(&file)?.as_deref() != Some(text.as_bytes()) {
            rollback.keep(&file)?;
            files::write_atomic(&file, text.as_bytes(), 0o644)?;
            context.say(format!("wrote {}", context.paths.on_host(&file)));
        }
    }
    if node.member {
        resume_static_pods(context).await?;
    }
    restart_kubelet_if_affected(context, rollback).await?;
    Ok(generated)
}

/// Starts a kubelet that was stopped together with the static pods, also by an attempt that was interrupted.
async fn resume_static_pods(context: &Context) -> Result<(), Problem> {
    if service::property(kubelet::UNIT, "ActiveState").await? != "inactive" {
        return Ok(());
    }
    service::daemon_reload().await?;
    service::start(kubelet::UNIT).await?;
    wait::api_ready(context).await
}

async fn undo(context: &Context, rollback: &Rollback) -> Result<(), Problem> {
    let mut packages = rollback.record.packages.iter();
    let previous = packages.find(|(name, _)| name.starts_with("containerd"));
    let previous = previous.map_or("", |(_, version)| version);
    if kills_static_pods(context, previous).await? {
        // The rollback ends this etcd member, so it must not go on while the quorum needs that.
        if containers::is_running("etcd").await != Ok(false) {
            wait_until_etcd_may_stop(context).await?;
        }
        // A containerd that does not run cannot stop them, and must still be put back.
        if let Err(problem) = Box::pin(stop_static_pods(context)).await {
            context.warn(problem);
        }
    }
    let restored = restore_software(context, rollback).await;
    // Whatever containerd is left, the static pods must run again.
    restored.and(service::start(kubelet::UNIT).await)?;
    restart_kubelet_if_affected(context, rollback).await
}

async fn restore_software(context: &Context, rollback: &Rollback) -> Result<(), Problem> {
    rollback.restore_files()?;
    software::restore(context, rollback).await?;
    service::daemon_reload().await?;
    // An interrupted rollback cannot know which configuration containerd runs with.
    service::restart(containerd::UNIT).await
}

/// Whether this version of containerd would end the node's static pods. containerd 1 cannot load the containers that version 2 has
/// started, and kills them. Containers survive any other restart.
async fn kills_static_pods(context: &Context, next_version: &str) -> Result<bool, Problem> {
    let is_version_1 = Minor::parse(next_version).is_some_and(|Minor(major, _)| major < 2);
    Ok(is_version_1
        && context.node()?.member
        && runtime::generation()
            .await
            .is_ok_and(|now| now != Generation::One))
}

async fn restart_kubelet_if_affected(
    context: &Context,
    rollback: &Rollback,
) -> Result<(), Problem> {
    if affects_kubelet(context, rollback) {
        service::daemon_reload().await?;
        if rollback.record.recreates_static_pods {
            Box::pin(recreate_static_pods(context)).await?;
        }
        // This also ends the backoff of a kubelet that has started without its API server.
        pending_restarts::restart_kubelet(context).await?;
    }
    wait_ready(context).await
}

fn minors_differ(one: &str, other: &str) -> bool {
    let versions = Minor::parse(one).zip(Minor::parse(other));
    versions.is_some_and(|(one, other)| one != other)
}

/// A static pod's UID is a hash of the kubelet's own Pod type, which gains fields with each minor version. The new kubelet therefore
/// replaces all static pods, and would kill the API server and etcd together. They are stopped gracefully and in order instead.
async fn recreate_static_pods(context: &Context) -> Result<(), Problem> {
    wait_until_etcd_may_stop(context).await?;
    let stopped = stop_static_pods(context).await;
    stopped.and(service::start(kubelet::UNIT).await)?;
    wait::api_ready(context).await
}

async fn wait_until_etcd_may_stop(context: &Context) -> Result<(), Problem> {
    if !context.has_external_etcd() {
        Box::pin(before_stop::wait_until_restart_is_safe(context)).await?;
    }
    Ok(())
}

/// Also stops the kubelet, which would start them again.
async fn stop_static_pods(context: &Context) -> Result<(), Problem> {
    context.say("stopping the static pods, which the other version would kill");
    stop::kubelet_and_api_server(context).await?;
    containers::stop(context, Stage::Etcd).await
}

/// Whether the update has replaced the kubelet, its settings, or a file that they name.
fn affects_kubelet(context: &Context, rollback: &Rollback) -> bool {
    let settings = KUBELET_SETTINGS.map(|name| context.paths.kubelet(name));
    let texts = settings
        .iter()
        .filter_map(|file| files::read_text(file).ok());
    let text: String = texts.collect();
    rollback.record.packages.contains_key("kubelet")
        || rollback.files().any(|file| {
            settings.contains(file)
                || file.ends_with("kubelet")
                || text.contains(&context.paths.on_host(file))
        })
}

/// The Node must have the installed kubelet's version, because its status may still be the previous kubelet's.
async fn wait_ready(context: &Context) -> Result<(), Problem> {
    let name = &context.node()?.name;
    let version = required::version("kubelet").await;
    wait::until_started(context, "the Node to become Ready", &[], async || {
        let client = client::connect(client::kubelet_target(&context.paths)?, REQUEST_TIMEOUT)?;
        let node = Api::<Node>::all(client)
            .get(name)
            .await
            .map_err(client::problem)?;
        let reported = nodes::kubelet_version(&node);
        let stale = "the Node does not report the installed kubelet's version";
        wait::ready_if(version.as_ref().is_none_or(|own| own == reported), stale)?;
        let message = node.condition("Ready").and_then(|it| it.message.as_deref());
        wait::ready_if(node.is_ready(), message.unwrap_or("the Node is not Ready"))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tool::Output;
    use crate::orders::testing::{context_on, member, with_programs};
    use crate::testing::temp_root::temp_paths;
    use std::cell::RefCell;
    use std::rc::Rc;

    #[tokio::test]
    async fn a_member_keeps_containerd_2_while_its_quorum_is_unknown() {
        let (_root, paths) = temp_paths();
        let context = context_on(&paths, member());
        let mut rollback = Rollback::open(&paths, Part::Node).unwrap();
        rollback.record.packages = [("containerd".into(), "1.7.24".into())].into();
        let programs = Rc::new(RefCell::new(Vec::new()));
        let started = programs.clone();
        let play = move |words: &[&str], _: &str| {
            started.borrow_mut().push(words[0].to_owned());
            (words == ["containerd", "--version"]).then(|| Output {
                stdout: "containerd containerd.io 2.1.9 x".into(),
                ..Output::default()
            })
        };
        let undone = with_programs(play, undo(&context, &rollback)).await;
        assert!(undone.is_err());
        assert_eq!(*programs.borrow(), ["containerd", "ctr"]);
    }

    #[tokio::test]
    async fn the_kubelet_is_started_although_the_packages_cannot_be_restored() {
        let (_root, paths) = temp_paths();
        let context = context_on(&paths, member());
        let mut rollback = Rollback::open(&paths, Part::Node).unwrap();
        rollback.record.packages = [("kubelet".into(), "1.32.3".into())].into();
        let commands = Rc::new(RefCell::new(Vec::new()));
        let started = commands.clone();
        let play = move |words: &[&str], _: &str| {
            started.borrow_mut().push(words.join(" "));
            (words[0] == "systemctl").then(Output::default)
        };
        let undone = with_programs(play, undo(&context, &rollback)).await;
        assert!(undone.is_err());
        let starts_kubelet = |line: &String| line.contains(" start ") && line.contains("kubelet");
        assert!(commands.borrow().iter().any(starts_kubelet), "{commands:?}");
    }

    #[tokio::test]
    async fn only_a_kubelet_that_was_stopped_is_started() {
        for (state, is_started) in [("inactive", true), ("active", false)] {
            let (_root, paths) = temp_paths();
            let context = context_on(&paths, member());
            // Only the start fails, so the result shows whether it was tried.
            let play = move |words: &[&str], _: &str| {
                (!words.contains(&"start")).then(|| Output {
                    stdout: state.into(),
                    ..Output::default()
                })
            };
            let resumed = with_programs(play, resume_static_pods(&context)).await;
            assert_eq!(resumed.is_err(), is_started, "{state}");
        }
    }

    #[test]
    fn only_another_minor_version_recreates_the_static_pods() {
        assert!(minors_differ("v1.32.3", "v1.33.4"));
        assert!(!minors_differ("v1.32.2", "v1.32.3"));
        assert!(!minors_differ("", "v1.32.3"));
    }
}

//! Finds the pods whose `hostPort` has lost its NAT rules, and has them written again.
//!
//! The CNI plugin `portmap` writes these rules once, when a pod starts, so nothing restores them after a firewall's reload. containerd keeps
//! what it has given the plugin, which is enough to call it again while the pod keeps running. A pod network that does without the plugin,
//! such as Cilium, has no such rules.

mod attachment;
mod rules;

use crate::containerd::config::{CNI_ADDONS_DIR, CNI_DEBIAN_DIR};
use crate::containerd::containers;
use crate::context::Context;
use crate::host::tool::Tool;
use crate::paths::Paths;
use attachment::Attachment;
use quorate_proto::check::ok;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, RepairKind};
use rules::Rules;
use std::time::Duration;

const NAME: CheckName = CheckName::HostPorts;
/// The other checks must still be reported if containerd or iptables hangs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);
/// The plugin waits for the lock of iptables.
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_NAMED_PODS: usize = 5;

/// `None` if no pod has a host port.
pub async fn check(paths: &Paths) -> Option<Finding> {
    let lost = match tokio::time::timeout(CHECK_TIMEOUT, lost(paths)).await {
        Ok(Ok(lost)) => lost?,
        Ok(Err(problem)) => return Some(unknown(&problem.what)),
        Err(_) => return Some(unknown("containerd or iptables did not answer")),
    };
    Some(match lost.is_empty() {
        true => ok(NAME, "the pods' host ports have their NAT rules"),
        false => problem(&lost)
            .warning(NAME)
            .with_repair(RepairKind::RestoreHostPorts),
    })
}

pub async fn restore(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    for pod in lost(paths).await?.unwrap_or_default() {
        call_plugin(paths, "ADD", &pod).await?;
        // The rules of a pod that has ended meanwhile would take the port from its successor.
        match containers::sandboxes().await?.contains(&pod.sandbox) {
            true => context.say(format!("restored {pod}")),
            false => call_plugin(paths, "DEL", &pod).await?,
        }
    }
    match lost(paths).await?.filter(|lost| !lost.is_empty()) {
        Some(lost) => Err(problem(&lost).next("restart these pods, which writes their rules anew")),
        None => Ok(()),
    }
}

/// The running pods that lack a rule. `None` if no running pod has a host port.
async fn lost(paths: &Paths) -> Result<Option<Vec<Attachment>>, Problem> {
    let mut pods = attachment::with_host_ports(paths);
    if !pods.is_empty() {
        // The files of pods from before a reboot may still be there.
        let running = containers::sandboxes().await?;
        pods.retain(|pod| running.contains(&pod.sandbox));
    }
    if pods.is_empty() {
        return Ok(None);
    }
    let rules = Rules::read(&pods).await?;
    pods.retain(|pod| !rules.forward_to(pod));
    Ok(Some(pods))
}

fn unknown(cause: &str) -> Finding {
    Problem::new(
        Code::Untried,
        "unknown: the NAT rules of the pods' host ports could not be read",
    )
    .because(cause)
    .next("remove the cause, and check again")
    .warning(NAME)
}

fn problem(lost: &[Attachment]) -> Problem {
    let mut names = Vec::from_iter(lost.iter().take(MAX_NAMED_PODS).map(ToString::to_string));
    let others = lost.len() - names.len();
    names.extend((others > 0).then(|| format!("{others} more")));
    let what = format!("no connection reaches {}", names.join("; "));
    Problem::new(Code::HostPortLost, what)
        .because("the NAT rules are gone, as after a firewall's reload, and Kubernetes writes them only when a pod starts")
}

async fn call_plugin(paths: &Paths, command: &str, pod: &Attachment) -> Result<(), Problem> {
    let folders = [CNI_ADDONS_DIR, CNI_DEBIAN_DIR];
    let mut programs = folders
        .iter()
        .map(|it| paths.at(it).join(attachment::PLUGIN));
    let program = programs.find(|it| it.exists()).ok_or_else(|| {
        let what = format!("the plugin portmap is not in {}", folders.join(" or "));
        Problem::new(Code::ToolMissing, what).next(format!("restart the pod {}", pod.name))
    })?;
    let call = Tool::new(program.to_string_lossy())
        .env("CNI_COMMAND", command)
        .env("CNI_CONTAINERID", &pod.sandbox)
        .env("CNI_IFNAME", &pod.interface)
        .env("CNI_NETNS", &pod.network_namespace)
        .env("CNI_PATH", folders.join(":"))
        .input(pod.plugin_input.to_string())
        .timeout(PLUGIN_TIMEOUT);
    call.ok().await.map(drop)
}

//! Runs the repairs of this node's findings. Each looks at the node again, and so is safe to repeat.

mod containerd_data;
mod defragment;
pub mod discard_member;
mod resolver;

use super::certificates::kubelet;
use super::install::{prepare_host, runtime};
use super::{owned_files, update};
use crate::context::{Context, Done, Outcome, malformed};
use crate::etcd::alarms;
use crate::etcd::standalone::unit;
use crate::host::service;
use crate::host_ports;
use crate::kubeadm::pending_restarts;
use quorate_proto::v1::{CheckName, Problem, Repair, RepairKind};

/// In the order of their dependencies.
const SERVICES: [&str; 4] = ["containerd", "kubelet", "etcd", "haproxy"];

pub async fn run(context: &Context, order: &Repair) -> Done {
    let is_named = |check: CheckName, subject: &str| {
        let name = check.of(subject);
        order.checks.iter().any(|it| it == name.as_ref())
    };
    match order.kind.parse() {
        Ok(RepairKind::DisarmAlarms) => alarms::disarm_stale(context).await,
        Ok(RepairKind::Defragment) => defragment::run(context).await,
        Ok(RepairKind::RenewKubeletCertificates) => kubelet::renew(context).await,
        Ok(RepairKind::RestoreFiles) => {
            restore_files(context, |path| is_named(CheckName::OwnedFile, path)).await
        }
        Ok(RepairKind::PrepareHost) => {
            prepare_host::prepare(context, &context.cluster()?.ignore_preflight_errors).await
        }
        Ok(RepairKind::StartServices) => {
            start_services(context, |name| is_named(CheckName::Service, name)).await
        }
        Ok(RepairKind::ResetContainerd) => containerd_data::set_aside(context).await,
        Ok(RepairKind::RepairResolver) => resolver::use_the_hosts_file(context).await,
        Ok(RepairKind::RestartDns) => resolver::evict_outdated_dns(context).await,
        Ok(RepairKind::RestoreHostPorts) => host_ports::restore(context).await,
        Ok(RepairKind::RestartKubelet) => pending_restarts::restart_kubelet(context).await,
        Ok(RepairKind::RestoreStaticPods) => Box::pin(update::restore_static_pods(context)).await,
        Ok(RepairKind::GuardEtcd) => Box::pin(update::guard_etcd(context)).await,
        // These are operations or orders of their own.
        Ok(
            RepairKind::RenewCertificates
            | RepairKind::RebuildMember
            | RepairKind::RepairEndpoint
            | RepairKind::RestoreObjects
            | RepairKind::Reboot,
        )
        | Err(_) => Err(malformed(format!(
            "this agent does not know the repair {:?}",
            order.kind
        ))),
    }?;
    Ok(Outcome::done())
}

/// Only containerd is restarted, which its containers survive. The other programs read their files when they next start.
async fn restore_files(context: &Context, wanted: impl Fn(&str) -> bool) -> Result<(), Problem> {
    let restored = owned_files::restore(context, wanted)?;
    service::daemon_reload().await?;
    if restored.iter().any(|it| it.contains("/containerd")) {
        context.say("restarting containerd");
        runtime::restart().await?;
    }
    Ok(())
}

async fn start_services(context: &Context, wanted: impl Fn(&str) -> bool) -> Result<(), Problem> {
    for name in SERVICES.into_iter().filter(|it| wanted(it)) {
        context.say(format!("starting {name}"));
        let service = format!("{name}.service");
        // etcd reports that it has started only once it has a quorum.
        if name == "etcd" {
            unit::start(&context.paths).await?;
            continue;
        }
        service::bring_up(&service).await?;
    }
    Ok(())
}

//! Dispatches each order to the module that executes it. The match is exhaustive over actions and distributions.
//!
//! [`kubeadm`] and [`etcd`] hold the orders that differ between the two distributions. The other modules serve both,
//! or need only the API of Kubernetes.

mod certificates;
pub mod check;
pub mod claims;
mod collect;
mod command;
mod coordinator;
pub mod drill;
mod entrances;
pub mod etcd;
#[cfg(test)]
mod idempotence_tests;
pub mod install;
mod keys;
pub mod kubeadm;
pub mod load_balancer;
pub mod membership;
mod nodes;
mod owned_files;
mod pod_network;
pub mod power;
pub mod preflight;
pub mod probe;
mod problems;
mod reboot;
mod recoverable;
mod repair;
mod reset;
mod services;
pub mod snapshot;
mod spread_dns;
pub mod storage;
#[cfg(test)]
pub(crate) mod testing;
pub mod uninstall;
mod update;
mod volumes;

use crate::context::{Context, Distro, Done, Outcome, malformed};
use crate::host::key_pair;
use crate::instance::Instance;
use crate::{addons, haproxy};
use certificates::{kubelet, renewal, serving, sign_client};
use kubeadm::{adoption, control_plane, endpoint};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Problem};

/// Executes the order. It is safe to repeat an order, however far the first attempt got.
pub async fn execute(context: &Context) -> Done {
    let action = context.order.action.as_ref();
    let action = action.ok_or_else(|| malformed("the order has no known action"))?;
    complete_pairs(context, action)?;
    if action.properties().needs_kubernetes && context.distro()? != Distro::Kubeadm {
        return Err(misdirected(action));
    }
    if Instance::current() == Instance::Coordinator && !coordinator::concerns_only_etcd(action) {
        return Err(misdirected(action).because("this agent runs only the coordinators' etcd"));
    }
    // What the packages of a patch change is drift like any other.
    let it = action.properties();
    if !it.queued || it.read_only || matches!(action, Action::PatchNode(_)) {
        return Box::pin(dispatch(context, action)).await;
    }
    // A full disk must not stop the order that would free it.
    let warn = |problem: Problem| tracing::warn!(%problem, "cannot record the files that the order writes");
    owned_files::begin(&context.paths).unwrap_or_else(warn);
    let done = Box::pin(dispatch(context, action)).await;
    owned_files::end(&context.paths).unwrap_or_else(warn);
    done
}

async fn dispatch(context: &Context, action: &Action) -> Done {
    let runs_only_etcd = Instance::current() == Instance::Coordinator;
    match action {
        Action::Install(order) if runs_only_etcd => {
            install::finish(context, order).map(|()| Outcome::done())
        }
        Action::Reset(order) if runs_only_etcd => etcd::reset::run(context, order).await,
        Action::PrepareCoordinator(order) => Box::pin(coordinator::prepare(context, order)).await,
        Action::StartCoordinator(_) => coordinator::start(context).await,
        Action::RenewContext(order) => coordinator::renew_context(&order.endpoints).await,
        Action::RemoveCoordinator(_) => coordinator::remove(context).await,
        Action::Uninstall(order) => Box::pin(uninstall::run(context, order)).await,
        Action::PurgeAgent(_) => uninstall::purge_agent().await,
        Action::Preflight(order) => {
            owned_files::notice_lost_unit(&context.paths)?;
            preflight::run(context, order).await
        }
        Action::TryPorts(order) => Ok(preflight::probe_ports(order).await),
        Action::Install(order) => install::run(context, order).await,
        Action::Check(order) => check::run(context, order).await,
        Action::Collect(_) => Ok(collect::run(&context.paths).await),
        Action::RunCommand(order) => command::run(context, order).await,
        Action::SurveyNetwork(_) => Ok(Outcome::done()),
        Action::StartTrial(order) => pod_network::start::run(context, order).await,
        Action::EndTrial(order) => pod_network::jobs::end(context, order).await,
        Action::ProbeNetwork(order) => pod_network::probe::run(context, order).await,
        Action::ConfigureLoadBalancer(order) => {
            load_balancer::run(context, haproxy::Instance::Balancer, order).await
        }
        Action::ConfigureLocalProxy(order) => {
            load_balancer::run(context, haproxy::Instance::LocalProxy, order).await
        }
        Action::UpdateServices(order) => Box::pin(services::update(context, order)).await,
        Action::WriteCertificate(order) => {
            Box::pin(services::write_certificate(context, order)).await
        }
        Action::FitTraefik(order) => Box::pin(services::fit_traefik(context, order)).await,
        Action::SurveyEntrances(_) => Box::pin(entrances::survey::run(context)).await,
        Action::TryEntrances(order) => Ok(entrances::visit::run(order).await),
        Action::ProbeVirtualIp(order) => probe::virtual_ip::run(order).await,
        Action::SpreadDns(_) => spread_dns::run(context).await,
        Action::AddMember(order) => membership::add::run(context, order).await,
        Action::PromoteMember(order) => membership::promote::run(context, order).await,
        Action::RemoveMember(order) => membership::remove::run(context, order).await,
        Action::TransferLeadership(order) => {
            membership::transfer_leadership::run(context, order).await
        }
        Action::SignClient(order) => sign_client::run(context, order).await,
        Action::SetServingNames(order) => serving::run(context, order).await,
        Action::ProbeEndpoint(order) => probe::run(context, order).await,
        Action::RenewCertificates(order) => renewal::run(context, order).await,
        Action::Reset(order) => reset::run(context, order).await,
        Action::TakeSnapshot(order) => snapshot::run(context, order).await,
        Action::SendSnapshot(order) => snapshot::send::run(context, order).await,
        Action::ReceiveSnapshot(order) => snapshot::receive::run(context, order).await,
        Action::VerifySnapshot(order) if order.for_recovery => {
            Box::pin(recoverable::run(context, &order.snapshot)).await
        }
        Action::VerifySnapshot(order) => Box::pin(snapshot::verify::run(context, order)).await,
        Action::StopNode(order) => power::stop(context, order).await,
        Action::StartNode(_) => power::start(context).await,
        Action::CheckStorage(order) => storage::run(context, order).await,
        Action::TidyCeph(order) => storage::tidy::run(context, order).await,
        Action::ChangeDirectories(order) => volumes::change_directories(context, order).await,
        Action::ChangeClaims(order) => Box::pin(claims::run(context, order)).await,
        Action::CopyVolumes(order) => volumes::copy::run(context, order).await,
        Action::SendBackup(order) => Box::pin(volumes::backup::run(context, order)).await,
        Action::SendVolume(order) => Box::pin(volumes::transfer::send(context, order)).await,
        Action::ReceiveVolume(order) => Box::pin(volumes::transfer::receive(context, order)).await,
        Action::TakeDown(order) => drill::take_down::run(context, order).await,
        Action::Measure(order) => match &order.volume {
            Some(volume) => Box::pin(drill::volume::run(context, volume)).await,
            None => drill::measure::run(context, order).await,
        },
        Action::Reboot(order) => reboot::run(context, order).await,
        Action::Repair(order) => Box::pin(repair::run(context, order)).await,
        Action::RequestKubeletCertificate(order) => kubelet::request(context, order.always),
        Action::SurveyKeys(order) => keys::survey::run(context, order).await,
        Action::CreateKeys(order) => keys::create::run(context, order).await,
        Action::ExportKeys(order) => keys::create::export(context, order),
        Action::InstallKeys(order) => Box::pin(keys::servers::run(context, order)).await,
        Action::PublishKeys(order) => keys::objects::run(context, order).await,
        Action::InstallKubeletCa(_) => keys::kubelet::run(context).await,
        Action::RestartPods(order) => nodes::restart::run(context, order).await,
        Action::DiscardMember(order) => Box::pin(repair::discard_member::run(context, order)).await,
        Action::PatchNode(order) => install::packages::patch::run(context, order).await,
        Action::WriteFiles(order) => update::node_files::run(context, order),
        Action::PrepareUpdate(order) => Box::pin(update::prepare::run(context, order)).await,
        Action::UpdateControlPlane(order) => update::member(context, order).await,
        Action::UpdateCluster(order) => Box::pin(update::cluster::run(context, order)).await,
        Action::UpdateNode(order) => Box::pin(update::node::run(context, order)).await,
        Action::CreateCa(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::create_ca::run(context, order).await,
            Distro::Etcd => etcd::create_ca::run(context, order).await,
        },
        Action::Init(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::init::run(context, order).await,
            Distro::Etcd => etcd::init::run(context, order).await,
        },
        Action::ExportJoinMaterial(order) => match context.distro()? {
            Distro::Kubeadm => kubeadm::join_material::run(context, order).await,
            Distro::Etcd => etcd::join_material::run(context, order).await,
        },
        Action::PrepareMember(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::prepare::run(context, order).await,
            Distro::Etcd => etcd::prepare::run(context, order).await,
        },
        Action::StartMember(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::start::run(context, order).await,
            Distro::Etcd => etcd::start::run(context, order).await,
        },
        Action::FinishMember(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::finish::run(context, order).await,
            Distro::Etcd => etcd::finish::run(context, order).await,
        },
        Action::StopServing(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::stop::run(context, order).await,
            Distro::Etcd => etcd::stop::run(context, order).await,
        },
        Action::RecoverMember(order) => match context.distro()? {
            Distro::Kubeadm => control_plane::recover::run(context, order).await,
            Distro::Etcd => etcd::recover::run(context, order).await,
        },
        Action::Discover(order) => Box::pin(adoption::discover(context, order)).await,
        Action::Adopt(order) => Box::pin(adoption::adopt(context, order)).await,
        Action::JoinWorker(order) => kubeadm::join_worker::run(context, order).await,
        Action::ApplyManifests(order) => match &order.put_back {
            Some(wanted) => Box::pin(kubeadm::put_back::run(context, order, wanted)).await,
            None => Box::pin(addons::run(context, order)).await,
        },
        Action::InterruptJobs(order) => addons::interrupt_jobs(context, order).await,
        Action::PreviewCharts(order) => addons::preview(context, order).await,
        Action::ListMissing(order) => kubeadm::put_back::list(context, order).await,
        Action::UploadConfig(order) => kubeadm::upload_config::run(context, order).await,
        Action::SetEtcdServers(_) => control_plane::etcd_servers::run(context).await,
        Action::ConfigureNode(order) => nodes::object::configure(context, order).await,
        Action::DeleteNode(order) => nodes::object::delete(context, order).await,
        Action::DrainNode(order) => nodes::drain::run(context, order).await,
        Action::UncordonNode(order) => nodes::cordon::uncordon(context, order).await,
        Action::SetClusterEndpoint(order) => endpoint::cluster::run(context, order).await,
        Action::SetNodeEndpoint(order) => endpoint::node::run(context, order).await,
        Action::RestartKubeProxy(order) => endpoint::restart_proxy::run(context, order).await,
        Action::ApproveServing(order) => kubeadm::approve_csrs::run(context, order).await,
        Action::TaintNode(order) => nodes::out_of_service::taint(context, order).await,
        Action::UntaintNode(order) => nodes::out_of_service::untaint(context, order).await,
        Action::ReplacePod(order) => drill::pod::run(context, order).await,
    }
}

/// Finishes installing certificate and key pairs that a kill interrupted. An order that runs inside the daemon may lack write access. In
/// that case the unit that the daemon started for it, or the next order that runs in a unit, finishes them.
fn complete_pairs(context: &Context, action: &Action) -> Result<(), Problem> {
    // A unit that skips the queue runs beside other orders, one of which may be installing a pair right now.
    if action.runs_in_unit() && !action.properties().queued {
        return Ok(());
    }
    match key_pair::complete_all(&context.paths) {
        Err(problem) if action.runs_in_unit() => Err(problem),
        Err(problem) => {
            tracing::warn!(%problem, "cannot finish installing a certificate and its key");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

fn misdirected(action: &Action) -> Problem {
    Problem::new(
        Code::OrderMisdirected,
        format!(
            "the action {} does not apply to this cluster's distribution",
            action.kind()
        ),
    )
    .because("a standalone etcd cluster has no Kubernetes nodes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_context;
    use quorate_proto::v1::Distribution;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_standalone_etcd_cluster_refuses_kubernetes_orders() {
        let (_root, mut context) = temp_context();
        let order = Arc::make_mut(&mut context.order);
        order.cluster.get_or_insert_default().distribution = Distribution::Etcd as i32;
        order.action = Some(Action::DrainNode(Default::default()));
        let problem = execute(&context).await.err().unwrap();
        assert_eq!(problem.code, "order-misdirected");
    }
}

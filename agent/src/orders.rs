//! Dispatches each order to the module that carries it out. The match is exhaustive over actions and distributions.
//!
//! [`kubeadm`] and [`etcd`] hold the orders that differ between the two distributions. The other modules serve both.

mod certificates;
pub mod check;
pub mod drill;
pub mod etcd;
#[cfg(test)]
mod idempotence_tests;
pub mod install;
pub mod kubeadm;
pub mod load_balancer;
pub mod membership;
pub mod power;
pub mod preflight;
pub mod probe;
pub mod snapshot;
pub mod storage;

use crate::context::{Context, Distro, Done, Outcome, malformed};
use crate::host::key_pair;
use crate::state::markers;
use certificates::{renewal, serving, sign_client};
use kubeadm::{control_plane, endpoint, nodes};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Problem, Reset};

/// Carries out the order. Safe to call twice with the same order, whatever the first call got done.
pub async fn execute(context: &Context) -> Done {
    let action = context.order.action.as_ref();
    let action = action.ok_or_else(|| malformed("the order carries no known action"))?;
    complete_pairs(context, action)?;
    if action.properties().needs_kubernetes && context.distro()? != Distro::Kubeadm {
        return Err(misdirected(action));
    }
    match action {
        Action::Preflight(order) => preflight::run(context, order).await,
        Action::TryPorts(order) => Ok(preflight::try_ports(order).await),
        Action::Install(order) => install::run(context, order).await,
        Action::Check(order) => check::run(context, order).await,
        Action::ConfigureLoadBalancer(order) => load_balancer::run(context, order).await,
        Action::AddMember(order) => membership::add::run(context, order).await,
        Action::PromoteMember(order) => membership::promote::run(context, order).await,
        Action::RemoveMember(order) => membership::remove::run(context, order).await,
        Action::HandOver(order) => membership::transfer_leadership::run(context, order).await,
        Action::SignClient(order) => sign_client::run(context, order).await,
        Action::SetServingNames(order) => serving::run(context, order).await,
        Action::ProbeEndpoint(order) => probe::run(context, order).await,
        Action::RenewCertificates(order) => renewal::run(context, order).await,
        Action::Reset(order) => reset(context, order).await,
        Action::TakeSnapshot(order) => snapshot::run(context, order).await,
        Action::SendSnapshot(order) => snapshot::send::run(context, order).await,
        Action::StopNode(order) => power::stop(context, order).await,
        Action::StartNode(_) => power::start(context).await,
        Action::CheckStorage(order) => storage::run(context, order).await,
        Action::TakeDown(order) => drill::take_down::run(context, order).await,
        Action::Measure(order) => drill::measure::run(context, order).await,
        Action::CreateAuthority(order) => match context.distro()? {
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
        Action::JoinWorker(order) => kubeadm::join_worker::run(context, order).await,
        Action::ApplyManifests(order) => kubeadm::addons::run(context, order).await,
        Action::UploadConfig(order) => kubeadm::upload_config::run(context, order).await,
        Action::ConfigureNode(order) => nodes::object::configure(context, order).await,
        Action::DeleteNode(order) => nodes::object::delete(context, order).await,
        Action::DrainNode(order) => nodes::drain::run(context, order).await,
        Action::SetClusterEndpoint(order) => endpoint::cluster::run(context, order).await,
        Action::SetNodeEndpoint(order) => endpoint::node::run(context, order).await,
        Action::RestartKubeProxy(order) => endpoint::restart_proxy::run(context, order).await,
        Action::ApproveServing(order) => kubeadm::approve_csrs::run(context, order).await,
        Action::TaintNode(order) => nodes::out_of_service::taint(context, order).await,
        Action::UntaintNode(order) => nodes::out_of_service::untaint(context, order).await,
        Action::ReplacePod(order) => drill::pod::run(context, order).await,
    }
}

/// Every role that is to go, the load balancer first: nobody is led here any more.
async fn reset(context: &Context, order: &Reset) -> Done {
    if order.load_balancer {
        load_balancer::remove::run(context).await?;
    }
    let node = context.node()?;
    if node.load_balancer && !(node.member || node.worker) {
        return Ok(Outcome::done());
    }
    // Written before anything is made here, and taken back last. A coordinator may not know what has become of the machine since, or
    // has never seen what is on it.
    let present = markers::load(&context.paths)?.cluster_id;
    if present.is_empty() || present != context.cluster()?.id {
        let whose = match present.as_str() {
            "" => "no cluster that was made here".to_owned(),
            id => format!("cluster {id}"),
        };
        context.say(format!(
            "this node belongs to {whose}: there is nothing to take back"
        ));
        return Ok(Outcome::done());
    }
    match context.distro()? {
        Distro::Kubeadm => kubeadm::reset::run(context, order).await,
        Distro::Etcd => etcd::reset::run(context, order).await,
    }
}

/// What a kill has left of certificates, before anything relies on them. An order inside the daemon may not write there; then the unit
/// that the daemon has started for it, or the next order in a unit, does it.
fn complete_pairs(context: &Context, action: &Action) -> Result<(), Problem> {
    // A unit that skips the queue runs beside other orders, one of which may be installing a pair right now.
    if action.runs_in_unit() && !action.properties().queued {
        return Ok(());
    }
    match key_pair::complete_all(&context.paths) {
        Err(problem) if action.runs_in_unit() => Err(problem),
        Err(problem) => {
            tracing::warn!(%problem, "a pair of certificate and key is half installed");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

fn misdirected(action: &Action) -> Problem {
    Problem::new(
        "order-misdirected",
        format!(
            "the action {} has no meaning for this cluster's distribution",
            action.kind()
        ),
    )
    .because("an etcd cluster of its own has no Kubernetes nodes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::standalone;
    use crate::host::files;
    use crate::paths::Paths;
    use crate::testing::context::{Folder, context_under};
    use quorate_proto::v1::{ClusterConfig, Distribution, NodeConfig, Order};
    use std::sync::Arc;

    #[tokio::test]
    async fn a_reset_leaves_what_is_not_its_clusters_alone() {
        for (owner, told) in [("newer", "cluster newer"), ("", "no cluster")] {
            let root = tempfile::tempdir().unwrap();
            let paths = Paths::under(root.path());
            markers::update(&paths, |marks| marks.cluster_id = owner.into()).unwrap();
            let kept = standalone::environment_file(&paths);
            files::write_atomic(&kept, b"# somebody's\n", 0o644).unwrap();
            let (mut context, said) = context_under(paths.clone(), Folder::of(&[]));
            context.order = Arc::new(Order {
                cluster: Some(ClusterConfig {
                    id: "older".into(),
                    distribution: Distribution::Etcd as i32,
                    ..ClusterConfig::default()
                }),
                node: Some(NodeConfig {
                    member: true,
                    ..NodeConfig::default()
                }),
                action: Some(Action::Reset(Reset::default())),
                ..Order::default()
            });
            assert!(execute(&context).await.is_ok());
            assert!(said.lines()[0].contains(told), "{:?}", said.lines());
            assert!(kept.exists());
            assert_eq!(markers::load(&paths).unwrap().cluster_id, owner);
        }
    }

    #[tokio::test]
    async fn a_standalone_etcd_cluster_refuses_kubernetes_orders() {
        let (mut context, _) = context_under(Paths::under("/nonexistent"), Folder::of(&[]));
        let order = Arc::make_mut(&mut context.order);
        order.cluster.get_or_insert_default().distribution = Distribution::Etcd as i32;
        order.action = Some(Action::DrainNode(Default::default()));
        let problem = execute(&context).await.err().unwrap();
        assert_eq!(problem.code, "order-misdirected");
    }
}

//! Kills a component of this node as a crash would, and restarts it. A systemd timer is set first, so the component also restarts if
//! the agent dies. Nothing is disabled, so a reboot restores it too. A network drill kills nothing; see [`cut_off`].

use super::cut_off;
use crate::containerd::containers::{self, ContainerScope};
use crate::context::{Context, Distro, Done, Outcome};
use crate::etcd::standalone::{health, ownership, unit};
use crate::haproxy::Instance;
use crate::host::tool::Tool;
use crate::host::{files, service};
use crate::kubeadm::{kubelet, wait};
use crate::orders::power::{etcd, kubeadm, load_balancer};
use quorate_proto::v1::{Code, DrillPart, NodeConfig, Problem, TakeDown};
use std::time::Duration;

/// The name of the recovery timer and its service.
const RECOVERY_UNIT: &str = "quorate-drill-return";
/// The timer fires this long after the order would have restarted the component itself.
const TIMER_DELAY: Duration = Duration::from_secs(10);

/// A group of processes that is killed and restarted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Balancer,
    Etcd,
    /// These containers and the kubelet, which would otherwise restart them.
    Kubernetes(ContainerScope),
}

impl Role {
    fn unit(&self) -> &'static str {
        match self {
            Role::Balancer => Instance::Balancer.unit(),
            Role::Etcd => unit::name(),
            Role::Kubernetes(_) => kubelet::UNIT,
        }
    }
}

pub async fn run(context: &Context, order: &TakeDown) -> Done {
    let time = Duration::from_secs(order.seconds.into());
    if order.part() == DrillPart::Network {
        return disconnect(context, time).await;
    }
    let roles = managed_roles(context, order.part())?;
    let down = match record_first_run(context)? {
        true => kill_and_wait(context, &roles, time).await,
        // An earlier run of this order was interrupted.
        false => Ok(()),
    };
    for role in &roles {
        restore(context, *role).await?;
    }
    cancel_timer().await?;
    down.map(|()| Outcome::done())
}

/// Cuts the node off, then waits until its member serves again.
async fn disconnect(context: &Context, time: Duration) -> Done {
    if record_first_run(context)? {
        context.say(format!("cutting the network for {} s", time.as_secs()));
        cut_off::begin(context, time).await?;
        tokio::time::sleep(time).await;
    }
    cut_off::end().await;
    if context.node()?.member {
        match context.distro()? {
            Distro::Kubeadm => wait::api_ready(context).await?,
            Distro::Etcd => health::wait_serving(context, &health::client(context)?).await?,
        }
    }
    Ok(Outcome::done())
}

/// Refuses components that quorate does not manage, because it could not restore them.
fn managed_roles(context: &Context, part: DrillPart) -> Result<Vec<Role>, Problem> {
    let node = context.node()?;
    let roles = roles(part, node, context.distro()?);
    let nothing = |what: &str| Problem::new(Code::DrillNothing, what).at(&node.name);
    if roles.is_empty() {
        return Err(nothing("this node does not run the component to take down"));
    }
    for role in &roles {
        match role {
            Role::Balancer if load_balancer::is_managed(context)? => {}
            Role::Balancer => {
                return Err(nothing(
                    "the load balancer on this node is not managed by quorate",
                ));
            }
            Role::Etcd => ownership::require(context)?,
            Role::Kubernetes(_) => crate::kubeadm::ownership::require(context)?,
        }
    }
    Ok(roles)
}

fn roles(part: DrillPart, node: &NodeConfig, distribution: Distro) -> Vec<Role> {
    let of_cluster = |whose| match distribution {
        Distro::Kubeadm => Some(Role::Kubernetes(whose)),
        Distro::Etcd => Some(Role::Etcd),
    };
    let balancer = node.load_balancer.then_some(Role::Balancer);
    match part {
        DrillPart::ControlPlane if node.member => of_cluster(ContainerScope::ControlPlane)
            .into_iter()
            .collect(),
        DrillPart::LoadBalancer => balancer.into_iter().collect(),
        DrillPart::Node => {
            let rest = of_cluster(ContainerScope::All).filter(|_| node.member || node.worker);
            balancer.into_iter().chain(rest).collect()
        }
        DrillPart::ControlPlane
        | DrillPart::Network
        | DrillPart::Volume
        | DrillPart::Pod
        | DrillPart::Unspecified => Vec::new(),
    }
}

/// Returns true once per order, even across reboots. The order's ID is recorded before anything is killed.
fn record_first_run(context: &Context) -> Result<bool, Problem> {
    let file = context.paths.state().join("drill");
    let id = context.order.id.as_bytes();
    if files::read_optional(&file)?.as_deref() == Some(id) {
        return Ok(false);
    }
    files::write_atomic(&file, id, 0o600)?;
    Ok(true)
}

async fn kill_and_wait(context: &Context, roles: &[Role], time: Duration) -> Result<(), Problem> {
    cancel_timer().await?;
    let set_timer = Tool::new("systemd-run").args(timer(roles, time + TIMER_DELAY));
    set_timer.ok().await?;
    for role in roles {
        service::kill(role.unit()).await?;
        if let Role::Kubernetes(whose) = role {
            containers::kill(context, *whose).await?;
        }
    }
    context.say(format!("down for {} s", time.as_secs()));
    tokio::time::sleep(time).await;
    Ok(())
}

async fn restore(context: &Context, role: Role) -> Result<(), Problem> {
    match role {
        Role::Balancer => load_balancer::start(context).await,
        Role::Etcd => {
            etcd::start(context).await?;
            health::wait_serving(context, &health::client(context)?).await
        }
        Role::Kubernetes(_) => {
            kubeadm::start(context).await?;
            match context.node()?.member {
                true => wait::api_ready(context).await,
                false => Ok(()),
            }
        }
    }
}

fn timer(roles: &[Role], after: Duration) -> Vec<String> {
    let mut arguments = vec![
        "--quiet".to_owned(),
        "--no-ask-password".to_owned(),
        "--collect".to_owned(),
        format!("--unit={RECOVERY_UNIT}"),
        "--description=quorate ends a drill".to_owned(),
        format!("--on-active={}s", after.as_secs()),
        "--timer-property=AccuracySec=1s".to_owned(),
        "--".to_owned(),
        "systemctl".to_owned(),
        "start".to_owned(),
    ];
    arguments.extend(roles.iter().map(|role| role.unit().to_owned()));
    arguments
}

async fn cancel_timer() -> Result<(), Problem> {
    service::stop(&format!("{RECOVERY_UNIT}.timer")).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::drill::tests::context;
    use crate::state::markers;
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::order::Action;
    use std::sync::Arc;

    #[test]
    fn each_drill_target_maps_to_its_roles() {
        use Distro::{Etcd, Kubeadm};
        use DrillPart::{ControlPlane, LoadBalancer, Node, Pod};
        let node = |member, worker, load_balancer| NodeConfig {
            member,
            worker,
            load_balancer,
            ..NodeConfig::default()
        };
        let member = node(true, false, false);
        let worker = node(false, true, false);
        let balancer = node(false, false, true);
        let both = node(true, false, true);
        let control_plane = Role::Kubernetes(ContainerScope::ControlPlane);
        let all_pods = Role::Kubernetes(ContainerScope::All);
        for (part, node, distribution, expected) in [
            (ControlPlane, &both, Etcd, vec![Role::Etcd]),
            (ControlPlane, &member, Kubeadm, vec![control_plane]),
            (ControlPlane, &worker, Kubeadm, vec![]),
            (LoadBalancer, &both, Etcd, vec![Role::Balancer]),
            (LoadBalancer, &member, Etcd, vec![]),
            (Node, &both, Etcd, vec![Role::Balancer, Role::Etcd]),
            (Node, &balancer, Kubeadm, vec![Role::Balancer]),
            (Node, &worker, Kubeadm, vec![all_pods]),
            (Pod, &worker, Kubeadm, vec![]),
        ] {
            let found = roles(part, node, distribution);
            assert_eq!(found, expected, "{part:?} {node:?}");
        }
    }

    #[test]
    fn unmanaged_components_are_not_taken_down() {
        let (_root, paths) = temp_paths();
        let mut context = context(&paths, "a", Action::TakeDown(TakeDown::default()));
        Arc::make_mut(&mut context.order).node = Some(NodeConfig {
            member: true,
            load_balancer: true,
            ..NodeConfig::default()
        });
        let refused = |part| managed_roles(&context, part).map_err(|problem| problem.code);
        let balancer = DrillPart::LoadBalancer;
        let member = DrillPart::ControlPlane;
        assert_eq!(refused(balancer), Err("drill-nothing".to_owned()));
        assert_eq!(refused(member), Err("not-prepared".to_owned()));
        markers::update(&paths, |markers| markers.cluster_id = "c".to_owned()).expect("markers");
        assert_eq!(refused(DrillPart::Node), Err("drill-nothing".to_owned()));
        markers::update(&paths, |markers| markers.load_balancer = "d".to_owned()).expect("markers");
        let all = [Role::Balancer, Role::Kubernetes(ContainerScope::All)];
        assert_eq!(refused(DrillPart::Node), Ok(all.to_vec()));
    }

    #[test]
    fn the_recovery_timer_starts_the_killed_units() {
        let words = timer(&[Role::Balancer, Role::Etcd], Duration::from_secs(40));
        assert!(words.contains(&"--on-active=40s".to_owned()), "{words:?}");
        let command = words.iter().position(|it| it == "--").expect("a command");
        assert_eq!(
            words[command + 1..],
            ["systemctl", "start", "haproxy.service", "etcd.service"]
        );
    }

    /// An order that is redelivered, or rerun after a crash or reboot, only restores the component.
    #[test]
    fn nothing_goes_down_twice() {
        let (_root, paths) = temp_paths();
        let order = |id| context(&paths, id, Action::TakeDown(TakeDown::default()));
        for (id, first_run) in [("a", true), ("a", false), ("b", true), ("b", false)] {
            let found = record_first_run(&order(id)).expect("a file");
            assert_eq!(found, first_run, "{id}");
        }
    }
}

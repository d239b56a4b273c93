//! Ends a part of this node as a crash would, and brings it back. Before anything ends, systemd gets a timer that starts it again: so it
//! comes back also if the agent and this order die with it. A reboot brings it back as well, as nothing is disabled.

use crate::containerd::containers::{self, Whose};
use crate::context::{Context, Distro, Done, Outcome};
use crate::etcd::standalone::{health, ownership, unit};
use crate::haproxy;
use crate::host::tool::Tool;
use crate::host::{files, service};
use crate::kubeadm::{kubelet, wait};
use crate::orders::power::{etcd, kubeadm, load_balancer};
use quorate_proto::v1::{DrillPart, NodeConfig, Problem, TakeDown};
use std::path::PathBuf;
use std::time::Duration;

/// Of the timer, and of what it starts.
const RETURN: &str = "quorate-drill-return";
/// After the time at which this order brings the part back itself.
const LATE: Duration = Duration::from_secs(10);

/// What goes down together, and how it comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Balancer,
    Etcd,
    /// The kubelet, which would start the others again, and these.
    Kubernetes(Whose),
}

pub async fn run(context: &Context, order: &TakeDown) -> Done {
    let roles = own(context, order.part())?;
    let down = match begins(context)? {
        true => take(context, &roles, Duration::from_secs(order.seconds.into())).await,
        // An earlier run of this order was killed in the middle.
        false => Ok(()),
    };
    for role in &roles {
        bring_back(context, *role).await?;
    }
    forget_timer().await?;
    down.map(|()| Outcome::done())
}

/// What others have put here is not taken down: nobody would bring it back.
fn own(context: &Context, part: DrillPart) -> Result<Vec<Role>, Problem> {
    let node = context.node()?;
    let roles = roles(part, node, context.distro()?);
    let nothing = |what: &str| Problem::new("drill-nothing", what).at(&node.name);
    if roles.is_empty() {
        return Err(nothing("this node has no such part to take down"));
    }
    for role in &roles {
        match role {
            Role::Balancer if load_balancer::is_ours(context)? => {}
            Role::Balancer => return Err(nothing("the load balancer here is not quorate's")),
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
        DrillPart::ControlPlane if node.member => {
            of_cluster(Whose::ControlPlane).into_iter().collect()
        }
        DrillPart::LoadBalancer => balancer.into_iter().collect(),
        DrillPart::Node => {
            let rest = of_cluster(Whose::All).filter(|_| node.member || node.worker);
            balancer.into_iter().chain(rest).collect()
        }
        DrillPart::ControlPlane | DrillPart::Pod | DrillPart::Unspecified => Vec::new(),
    }
}

/// Once for each order, over reboots too. Noted before anything happens.
fn begins(context: &Context) -> Result<bool, Problem> {
    let file: PathBuf = context.paths.state().join("drill");
    let id = context.order.id.as_bytes();
    if files::read_optional(&file)?.as_deref() == Some(id) {
        return Ok(false);
    }
    files::write_atomic(&file, id, 0o600)?;
    Ok(true)
}

async fn take(context: &Context, roles: &[Role], time: Duration) -> Result<(), Problem> {
    set_timer(roles, time + LATE).await?;
    for role in roles {
        match role {
            Role::Balancer => service::kill(haproxy::UNIT).await?,
            Role::Etcd => service::kill(unit::NAME).await?,
            Role::Kubernetes(whose) => {
                service::kill(kubelet::UNIT).await?;
                containers::kill(context, *whose).await?;
            }
        }
    }
    context.say(format!("down for {} s", time.as_secs()));
    tokio::time::sleep(time).await;
    Ok(())
}

async fn bring_back(context: &Context, role: Role) -> Result<(), Problem> {
    match role {
        Role::Balancer => load_balancer::start(context).await,
        Role::Etcd => {
            etcd::start(context).await?;
            health::serves(context, &health::client(context)?).await
        }
        Role::Kubernetes(_) => {
            kubeadm::start(context).await?;
            match context.node()?.member {
                true => wait::api(context).await,
                false => Ok(()),
            }
        }
    }
}

async fn set_timer(roles: &[Role], after: Duration) -> Result<(), Problem> {
    forget_timer().await?;
    Tool::new("systemd-run")
        .args(timer(roles, after))
        .ok()
        .await
        .map(|_| ())
}

fn timer(roles: &[Role], after: Duration) -> Vec<String> {
    let mut arguments = vec![
        "--quiet".to_owned(),
        "--no-ask-password".to_owned(),
        "--collect".to_owned(),
        format!("--unit={RETURN}"),
        "--description=quorate ends a drill".to_owned(),
        format!("--on-active={}s", after.as_secs()),
        "--timer-property=AccuracySec=1s".to_owned(),
        "--".to_owned(),
        "systemctl".to_owned(),
        "start".to_owned(),
    ];
    let units = roles.iter().map(|role| match role {
        Role::Balancer => haproxy::UNIT,
        Role::Etcd => unit::NAME,
        Role::Kubernetes(_) => kubelet::UNIT,
    });
    arguments.extend(units.map(str::to_owned));
    arguments
}

async fn forget_timer() -> Result<(), Problem> {
    service::stop(&format!("{RETURN}.timer")).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::drill::tests::context;
    use crate::state::markers;
    use quorate_proto::v1::order::Action;
    use std::sync::Arc;

    #[test]
    fn what_goes_down_with_each_part() {
        use Distro::{Etcd, Kubeadm};
        use DrillPart::{ControlPlane, LoadBalancer, Node, Pod};
        let node = |member, worker, load_balancer| NodeConfig {
            member,
            worker,
            load_balancer,
            ..NodeConfig::default()
        };
        let (member, worker) = (node(true, false, false), node(false, true, false));
        let (balancer, both) = (node(false, false, true), node(true, false, true));
        for (part, node, distribution, expected) in [
            (ControlPlane, &both, Etcd, vec![Role::Etcd]),
            (
                ControlPlane,
                &member,
                Kubeadm,
                vec![Role::Kubernetes(Whose::ControlPlane)],
            ),
            (ControlPlane, &worker, Kubeadm, vec![]),
            (LoadBalancer, &both, Etcd, vec![Role::Balancer]),
            (LoadBalancer, &member, Etcd, vec![]),
            (Node, &both, Etcd, vec![Role::Balancer, Role::Etcd]),
            (Node, &balancer, Kubeadm, vec![Role::Balancer]),
            (Node, &worker, Kubeadm, vec![Role::Kubernetes(Whose::All)]),
            (Pod, &worker, Kubeadm, vec![]),
        ] {
            assert_eq!(
                roles(part, node, distribution),
                expected,
                "{part:?} {node:?}"
            );
        }
    }

    #[test]
    fn what_is_a_strangers_stays_up() {
        let root = tempfile::tempdir().expect("a folder");
        let paths = crate::paths::Paths::under(root.path());
        let mut context = context(&paths, "a", Action::TakeDown(TakeDown::default()));
        Arc::make_mut(&mut context.order).node = Some(NodeConfig {
            member: true,
            load_balancer: true,
            ..NodeConfig::default()
        });
        let refused = |part| own(&context, part).map_err(|problem| problem.code);
        let (balancer, member) = (DrillPart::LoadBalancer, DrillPart::ControlPlane);
        assert_eq!(refused(balancer), Err("drill-nothing".to_owned()));
        assert_eq!(refused(member), Err("not-prepared".to_owned()));
        markers::update(&paths, |marks| marks.cluster_id = "c".to_owned()).expect("marks");
        assert_eq!(refused(DrillPart::Node), Err("drill-nothing".to_owned()));
        markers::update(&paths, |marks| marks.load_balancer = "d".to_owned()).expect("marks");
        let all = [Role::Balancer, Role::Kubernetes(Whose::All)];
        assert_eq!(refused(DrillPart::Node), Ok(all.to_vec()));
    }

    #[test]
    fn systemd_starts_again_what_goes_down() {
        let words = timer(&[Role::Balancer, Role::Etcd], Duration::from_secs(40));
        assert!(words.contains(&"--on-active=40s".to_owned()), "{words:?}");
        let command = words.iter().position(|it| it == "--").expect("a command");
        assert_eq!(
            words[command + 1..],
            ["systemctl", "start", "haproxy.service", "etcd.service"]
        );
    }

    /// Delivered again, or run again after a kill or a reboot, it only brings back.
    #[test]
    fn nothing_goes_down_twice() {
        let root = tempfile::tempdir().expect("a folder");
        let paths = crate::paths::Paths::under(root.path());
        let order = |id| context(&paths, id, Action::TakeDown(TakeDown::default()));
        for (id, begins) in [("a", true), ("a", false), ("b", true), ("b", false)] {
            assert_eq!(super::begins(&order(id)).expect("a file"), begins, "{id}");
        }
    }
}

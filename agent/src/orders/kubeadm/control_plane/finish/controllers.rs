//! Waits until the controller manager and the scheduler of this node have started. Their pods turn ready only with the first probe, ten
//! seconds later, so the programs are asked directly.

use crate::context::Context;
use crate::host::files;
use crate::kubeadm::static_pod::Component;
use crate::kubeadm::user_settings::Documents;
use crate::kubeadm::{crash_loop, wait};
use crate::kubernetes::prelude::*;
use crate::net::tls_probe;
use crate::yaml::parse_yaml;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use quorate_proto::v1::Problem;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The controller manager creates it once all of its controllers have been initialized.
const DEFAULT_ACCOUNT: &str = "default";
/// Allows three starts of the controller manager, each of which waits for the previous lease to expire.
const START_TIMEOUT: Duration = Duration::from_secs(90);

pub async fn wait_started(context: &Context) -> Result<(), Problem> {
    let pods = Component::ALL.map(Component::name);
    for component in Component::ALL {
        wait_serving(context, component, &pods).await?;
    }
    // Some invalid settings crash the controller manager only after it becomes the leader. With default settings, skip this wait.
    let documents = Documents::of(context.cluster()?)?;
    if documents
        .field("ClusterConfiguration", &["controllerManager"])
        .is_none()
    {
        return Ok(());
    }
    let accounts = Api::<ServiceAccount>::namespaced(client::admin(&context.paths)?, "default");
    let works = wait::until(context, "the controllers", START_TIMEOUT, async || {
        let exists = accounts.exists(DEFAULT_ACCOUNT).await?;
        wait::ready_if(exists, "the default ServiceAccount does not exist")
    });
    match crash_loop::guard(context, &pods, works).await {
        Err(problem) if problem.is_permanent() => Err(problem),
        // The settings may have turned that controller off.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Waits until the component accepts connections. Fails early if one of `pods` cannot start.
pub async fn wait_serving(
    context: &Context,
    component: Component,
    pods: &[&'static str],
) -> Result<(), Problem> {
    let manifest = context
        .paths
        .manifest(&format!("{}.yaml", component.name()));
    let Some(address) = address(component, &files::read_text(&manifest)?) else {
        return Ok(());
    };
    let serves = async || {
        tls_probe::probe(address, "localhost", HANDSHAKE_TIMEOUT)
            .await
            .map(drop)
    };
    wait::until_started(context, component.name(), pods, serves).await
}

/// Where the component serves its health endpoint. `None` if its manifest turns that off or cannot be understood.
fn address(component: Component, manifest: &str) -> Option<SocketAddr> {
    let pod: Pod = parse_yaml(manifest).ok()?;
    let flag = |name| pod.flag(name).last();
    let port = match (flag("--secure-port="), component) {
        (Some(port), _) => port.parse().ok().filter(|port| *port != 0)?,
        (None, Component::ControllerManager) => 10257,
        (None, Component::Scheduler) => 10259,
    };
    let ip = match flag("--bind-address=")?.parse().ok()? {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip @ (IpAddr::V4(_) | IpAddr::V6(_)) => ip,
    };
    Some(SocketAddr::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_follows_the_flags() {
        for (flags, expected) in [
            ("--bind-address=127.0.0.1", Some("127.0.0.1:10259")),
            (
                "--bind-address=0.0.0.0, --secure-port=9000",
                Some("127.0.0.1:9000"),
            ),
            ("'--bind-address=::'", Some("[::1]:10259")),
            ("--bind-address=127.0.0.1, --secure-port=0", None),
        ] {
            let manifest =
                format!("spec: {{containers: [{{command: [kube-scheduler, {flags}]}}]}}");
            let found = address(Component::Scheduler, &manifest).map(|it| it.to_string());
            assert_eq!(found.as_deref(), expected, "{flags}");
        }
    }
}

//! Reports how this node and the cluster's objects refer to the endpoint. It must be cheap, because reports may be sent twice a second.

mod connections;
mod dns;
mod objects;
mod references;
mod served_certificate;
pub(crate) mod sockets;
mod user_kubeconfigs;

use super::{Changed, etcd_address};
use crate::etcd::EtcdAccess;
use crate::kubernetes::endpoint::HostPort;
use crate::kubernetes::kubeconfig::split_url;
use crate::kubernetes::local_api_server;
use crate::observe::LocalApi;
use crate::paths::Paths;
use connections::Connections;
use dns::DnsCache;
use objects::ObjectCache;
use quorate_proto::v1::{EndpointRef, EndpointRefKind, EndpointView, Markers, Pace, Problem};
use user_kubeconfigs::UserKubeconfigs;

/// State that is cached between reports.
#[derive(Debug, Default)]
pub struct EndpointCache {
    connections: Connections,
    objects: ObjectCache,
    user_kubeconfigs: UserKubeconfigs,
    resolved: DnsCache,
}

impl EndpointCache {
    pub fn invalidate_objects(&mut self) {
        self.objects = ObjectCache::default();
    }
}

/// Always returns a view, since any node may connect to the endpoint. If `api_probe` is an error, the API server is not called.
pub async fn view(
    paths: &Paths,
    markers: &Markers,
    pace: &Pace,
    changed: Changed,
    api_probe: &Result<(), Problem>,
    local: &LocalApi,
    memory: &mut EndpointCache,
) -> EndpointView {
    let own = local_api_server::api_server(paths);
    let local_server = own.clone().or_else(|| etcd_address(paths));
    let intended = local_api_server::intended_api_server(paths);
    let mut places = watched(pace);
    let (mut references, unreadable) = references::find(paths, intended.as_ref(), &places);
    places.extend(references.iter().filter_map(followed));
    let (served, dials, objects, user_kubeconfigs, resolved) = tokio::join!(
        async {
            api_probe.clone()?;
            let etcd = own.is_none().then(|| EtcdAccess::locate(paths).ok()?);
            served_certificate::view(local_server.as_ref(), etcd.flatten().as_ref()).await
        },
        memory
            .connections
            .count(paths, markers, pace, local_server.as_ref()),
        memory
            .objects
            .view(local, own.is_some() && api_probe.is_ok(), pace, changed),
        memory.user_kubeconfigs.view(paths),
        memory.resolved.view(&places),
    );
    references.extend(user_kubeconfigs);
    let (serving, silent) = match served {
        Ok(serving) => (serving, None),
        Err(problem) => (None, Some(problem)),
    };
    let (objects, unknown) = objects;
    EndpointView {
        references,
        serving,
        problem: unreadable.or(silent).or(unknown),
        dials,
        objects,
        resolved,
    }
}

/// The address in a reference that is supposed to follow the endpoint.
fn followed(reference: &EndpointRef) -> Option<HostPort> {
    let follows = reference.kind() == EndpointRefKind::Follows;
    follows.then(|| split_url(&format!("https://{}", reference.value)))?
}

fn watched(pace: &Pace) -> Vec<HostPort> {
    let port = |port| u16::try_from(port).ok();
    pace.watch
        .iter()
        .filter_map(|it| Some((it.host.clone(), port(it.port)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    #[tokio::test]
    async fn the_kubeconfigs_of_a_prepared_control_plane_are_local() {
        // A prepared control plane has kubeconfigs but no static pods.
        let api = FakeApi::start().await;
        let markers = Markers::default();
        let pace = Pace::default();
        let mut memory = EndpointCache::default();
        let view = view(
            &api.paths,
            &markers,
            &pace,
            Changed::Nothing,
            &Ok(()),
            &Ok(api.kube()),
            &mut memory,
        )
        .await;
        let found = view
            .references
            .iter()
            .find(|it| it.location.ends_with("controller-manager.conf"));
        assert_eq!(found.map(EndpointRef::kind), Some(EndpointRefKind::Local));
    }
}

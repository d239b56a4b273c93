//! Decides whether a report differs from the previous one. Values that always grow (times, write counters, connections) are ignored: no
//! decision depends on them while idle, and during an operation every report is processed.

use quorate_proto::v1::{
    ClusterObjects, EndpointView, EtcdView, LoadBalancerView, NodeReport, VolumeDisk,
};

/// `other` is the newer report. The destructuring makes the compiler point out new fields.
pub fn is_same(one: &NodeReport, other: &NodeReport) -> bool {
    let NodeReport {
        sequence: _,
        unix_ms: _,
        // Host load changes constantly.
        host: _,
        markers,
        etcd,
        kube,
        load_balancer,
        local_proxy,
        endpoint,
        certificates,
        same_certificates: _,
        snapshots,
        isolation,
        volumes,
        // Only plans read it.
        written_files: _,
    } = one;
    *markers == other.markers
        && both(etcd, &other.etcd, same_etcd)
        && *kube == other.kube
        && both(load_balancer, &other.load_balancer, same_load_balancer)
        && both(local_proxy, &other.local_proxy, same_load_balancer)
        && both(endpoint, &other.endpoint, same_endpoint)
        && (other.same_certificates || *certificates == other.certificates)
        && *snapshots == other.snapshots
        && *isolation == other.isolation
        && both(volumes, &other.volumes, same_volumes)
}

fn both<T>(one: &Option<T>, other: &Option<T>, same: fn(&T, &T) -> bool) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => same(one, other),
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}

/// A control plane writes leases and events constantly.
fn same_etcd(one: &EtcdView, other: &EtcdView) -> bool {
    let without_counters = |view: &EtcdView| EtcdView {
        raft_index: 0,
        applied_index: 0,
        revision: 0,
        db_size: 0,
        db_size_in_use: 0,
        ..view.clone()
    };
    without_counters(one) == without_counters(other)
}

/// Sizes change constantly, and the next periodic round sees them.
fn same_volumes(one: &VolumeDisk, other: &VolumeDisk) -> bool {
    let without_sizes = |disk: &VolumeDisk| {
        let mut disk = VolumeDisk {
            file_system: None,
            other_roots: Default::default(),
            ..disk.clone()
        };
        for directory in &mut disk.directories {
            directory.used_bytes = None;
        }
        for path in &mut disk.paths {
            (path.used_bytes, path.file_system) = (None, None);
        }
        disk
    };
    without_sizes(one) == without_sizes(other)
}

fn same_load_balancer(one: &LoadBalancerView, other: &LoadBalancerView) -> bool {
    let mut later = one.clone();
    // These are only connection counts, which matter only while an endpoint is being dropped.
    later.frontends.clone_from(&other.frontends);
    later == *other
}

fn same_endpoint(one: &EndpointView, other: &EndpointView) -> bool {
    let EndpointView {
        references,
        serving,
        problem,
        dials,
        objects,
        resolved,
    } = one;
    *references == other.references
        && *serving == other.serving
        && *problem == other.problem
        && *dials == other.dials
        && both(objects, &other.objects, same_objects)
        && *resolved == other.resolved
}

/// Compares without cloning, because `proxies` grows with the cluster.
fn same_objects(one: &ClusterObjects, other: &ClusterObjects) -> bool {
    let mut aged = one.clone();
    aged.age_ms = other.age_ms;
    aged == *other
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{FrontendState, HostFacts, KubeView, Markers};

    /// The report of a control plane that is also a load balancer.
    fn report() -> NodeReport {
        NodeReport {
            sequence: 1,
            unix_ms: 5,
            host: Some(HostFacts::default()),
            markers: Some(Markers::default()),
            etcd: Some(EtcdView {
                running: true,
                leader: 7,
                ..EtcdView::default()
            }),
            load_balancer: Some(LoadBalancerView {
                frontends: vec![FrontendState::default()],
                ..LoadBalancerView::default()
            }),
            endpoint: Some(EndpointView {
                objects: Some(ClusterObjects::default()),
                ..EndpointView::default()
            }),
            ..NodeReport::default()
        }
    }

    fn objects(report: &mut NodeReport) -> &mut ClusterObjects {
        report.endpoint.as_mut().unwrap().objects.as_mut().unwrap()
    }

    fn changed(change: impl FnOnce(&mut NodeReport)) -> NodeReport {
        let mut changed = report();
        change(&mut changed);
        changed
    }

    #[test]
    fn growing_counters_are_not_a_change() {
        let later = changed(|it| {
            (it.sequence, it.unix_ms) = (2, 9);
            it.host.as_mut().unwrap().uptime_seconds = 7;
            let etcd = it.etcd.as_mut().unwrap();
            (etcd.raft_index, etcd.applied_index) = (9, 8);
            (etcd.revision, etcd.db_size, etcd.db_size_in_use) = (7, 6, 5);
            it.load_balancer.as_mut().unwrap().frontends[0].total = 4;
            objects(it).age_ms = 15_000;
        });
        assert!(is_same(&report(), &later));
    }

    #[test]
    fn fields_that_affect_decisions_are_a_change() {
        let tokens = vec!["abcdef".to_owned()];
        for other in [
            changed(|it| it.markers.as_mut().unwrap().install = "x".to_owned()),
            changed(|it| it.kube = Some(KubeView::default())),
            changed(|it| it.etcd.as_mut().unwrap().leader = 8),
            changed(|it| it.etcd = None),
            changed(|it| it.load_balancer.as_mut().unwrap().running = true),
            changed(|it| objects(it).join_tokens = tokens),
        ] {
            assert!(!is_same(&report(), &other), "{other:?}");
            assert!(!is_same(&other, &report()), "{other:?}");
        }
    }
}

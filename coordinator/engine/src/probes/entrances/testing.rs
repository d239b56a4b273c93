//! A cluster that publishes Traefik and one other Service.

use quorate_planner::model::PublishedService;
use quorate_state::ClusterRecord;

pub fn record(more: &str) -> ClusterRecord {
    let file = format!(
        "{{name: c, distribution: kubeadm, version: v1.33.4, ingress: traefik, {more}
          nodes: [{{name: n1, address: 10.0.0.1, roles: [control-plane]}}]}}"
    );
    let mut record = ClusterRecord::new("c".into(), quorate_spec::resolve::valid(&file));
    let service = |name: &str, port| PublishedService {
        name: name.to_owned(),
        ports: [(port, 30_000)].into(),
        ..PublishedService::default()
    };
    record.services = vec![service("traefik/traefik", 443), service("wiki/web", 8081)];
    record
}

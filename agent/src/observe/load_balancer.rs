//! Reports the state of this node's HAProxy and of its backends.

use crate::haproxy::statistics_page::{self, STATS};
use crate::haproxy::stats::Row;
use crate::haproxy::{Instance, config, parse, socket};
use crate::host::files;
use crate::keepalived;
use crate::net::listeners;
use crate::paths::Paths;
use quorate_proto::entrances::{join_digest, split_digest};
use quorate_proto::v1::{BackendState, Code, FrontendState, LoadBalancerView, Markers, Problem};
use std::collections::BTreeSet;

const MAX_HOST_PORTS: usize = 1_000;

/// Always returns a view, because not being a load balancer is a known state.
pub async fn view(paths: &Paths, markers: &Markers) -> Option<LoadBalancerView> {
    let mut view = LoadBalancerView {
        virtual_ip: keepalived::view(paths),
        ..of(paths, Instance::Balancer, markers)
            .await
            .unwrap_or_default()
    };
    if split_digest(&markers.load_balancer).1.is_some() {
        add_ports(paths, &mut view);
    }
    Some(view)
}

/// The daemon may not see which program has a socket, so HAProxy's ports are those of its file, which an order may change meanwhile.
fn add_ports(paths: &Paths, view: &mut LoadBalancerView) {
    let read = || files::read_text(&paths.at(Instance::Balancer.config_file())).unwrap_or_default();
    let before = read();
    let listening = listeners::listening(paths);
    let text = read();
    let mut ports = BTreeSet::from_iter(listening.into_keys().map(u32::from));
    for own in [&before, &text].map(|text| parse::configuration(text)) {
        let frontends = own.frontends.iter().map(|frontend| frontend.port);
        ports = &ports - &frontends.chain([own.stats_port]).collect();
    }
    view.left_out = parse::left_out(&text);
    // The coordinator then orders the frontends again.
    if view.left_out.iter().any(|port| !ports.contains(port)) && !view.digest.is_empty() {
        view.digest = join_digest(split_digest(&view.digest).0, "");
    }
    view.host_ports = ports.into_iter().take(MAX_HOST_PORTS).collect();
}

/// `None` if quorate does not manage this instance.
pub async fn of(paths: &Paths, instance: Instance, markers: &Markers) -> Option<LoadBalancerView> {
    let marker = Some(instance.marker(markers)).filter(|it| !it.is_empty())?;
    let mut view = match socket::stats(paths, instance).await {
        Ok(rows) => LoadBalancerView {
            running: true,
            backends: backends(&rows),
            frontends: frontends(&rows),
            ..LoadBalancerView::default()
        },
        Err(problem) => LoadBalancerView {
            problem: Some(problem),
            backends: match socket::is_open(paths, instance).await {
                true => configured_backends(paths, instance),
                false => Vec::new(),
            },
            ..LoadBalancerView::default()
        },
    };
    match digest(paths, instance, marker) {
        Ok(digest) => view.digest = digest,
        Err(problem) => {
            view.problem.get_or_insert(problem);
        }
    }
    Some(view)
}

/// The digest of the applied configuration. Fails if the file no longer matches it.
fn digest(paths: &Paths, instance: Instance, marker: &str) -> Result<String, Problem> {
    let file = paths.at(instance.config_file());
    let text = files::read_text(&file)?;
    if config::intact_digest(&text) == Some(marker) {
        // The coordinator then orders the same configuration again, and it is written in today's form.
        let outdated = statistics_page::is_unguarded(&text).then_some("outdated-");
        return Ok(format!("{}{marker}", outdated.unwrap_or_default()));
    }
    Err(Problem::new(
        Code::LoadBalancerChanged,
        "HAProxy's configuration differs from the one that quorate wrote for this cluster",
    )
    .at(file.display().to_string())
    .because("the file was edited by hand, or its last update was interrupted")
    .next("apply the cluster file again to rewrite the configuration"))
}

/// The cluster's frontends, without the statistics page.
fn frontends(rows: &[Row]) -> Vec<FrontendState> {
    rows.iter()
        .filter(|row| row.is_frontend() && row.proxy != STATS)
        .map(|row| {
            let (current, total) = row.connections();
            FrontendState {
                name: row.proxy.clone(),
                current,
                total,
            }
        })
        .collect()
}

/// The backends of an HAProxy that is slow to respond. Without them, the coordinator would drop each one whose health it does not know.
fn configured_backends(paths: &Paths, instance: Instance) -> Vec<BackendState> {
    let text = files::read_text(&paths.at(instance.config_file())).unwrap_or_default();
    let mut backends = Vec::new();
    for frontend in parse::configuration(&text).frontends {
        backends.extend(frontend.backends.into_iter().map(|backend| BackendState {
            frontend: frontend.name.clone(),
            name: backend.name,
            up: false,
            detail: "unknown".to_owned(),
        }));
    }
    backends
}

fn backends(rows: &[Row]) -> Vec<BackendState> {
    rows.iter()
        .filter(|row| row.is_server())
        .map(|row| BackendState {
            frontend: row.proxy.clone(),
            name: row.server.clone(),
            up: row.is_up(),
            detail: row.detail(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{balancer_with, frontend_to};
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::HealthCheck;
    use tokio::net::UnixListener;

    #[test]
    fn a_file_whose_statistics_answer_everyone_is_reported_as_another_configuration() {
        let (_root, paths) = temp_paths();
        let instance = Instance::Balancer;
        let order = balancer_with(Vec::new());
        let reported = |text: &str| {
            files::write_atomic(&paths.at(instance.config_file()), text.as_bytes(), 0o644).unwrap();
            digest(&paths, instance, &order.digest).unwrap()
        };
        let body = "\nfrontend quorate-stats\n    bind :::8080 v4v6\n    stats enable\n";
        let content = files::sha256(body.as_bytes()).unwrap();
        let released = format!(
            "#\n# digest {}\n# content sha256:{content}\n{body}",
            order.digest
        );
        assert_ne!(reported(&released), order.digest);
        let today = config::render(instance, &order, config::IpFamily::Both).unwrap();
        assert_eq!(reported(&today), order.digest);
    }

    #[tokio::test]
    async fn a_silent_haproxy_keeps_its_backends_and_a_stopped_one_has_none() {
        let (_root, paths) = temp_paths();
        let instance = Instance::Balancer;
        let servers = [("n1", "10.0.0.1", 6443), ("n2", "10.0.0.2", 6443)];
        let order = balancer_with(vec![frontend_to("api", 8443, HealthCheck::Tcp, &servers)]);
        let text = config::render(instance, &order, config::IpFamily::Both).unwrap();
        files::write_atomic(&paths.at(instance.config_file()), text.as_bytes(), 0o644).unwrap();
        let markers = Markers {
            load_balancer: order.digest,
            ..Markers::default()
        };
        let socket = paths.at(instance.socket());
        std::fs::create_dir_all(socket.parent().unwrap()).unwrap();
        let silent = UnixListener::bind(socket).unwrap();

        let view = of(&paths, instance, &markers).await.unwrap();
        let backends = view.backends.iter().map(|it| (it.name.as_str(), it.up));
        assert_eq!(Vec::from_iter(backends), [("n1", false), ("n2", false)]);
        assert!(!view.running);

        drop(silent);
        let view = of(&paths, instance, &markers).await.unwrap();
        assert_eq!(view.backends, []);
    }
}

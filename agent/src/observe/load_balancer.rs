//! Reports the state of this node's HAProxy and of its backends.

use crate::haproxy::stats::Row;
use crate::haproxy::{Instance, config, socket};
use crate::host::files;
use crate::keepalived;
use crate::paths::Paths;
use quorate_proto::v1::{BackendState, Code, FrontendState, LoadBalancerView, Markers, Problem};

/// Always returns a view, because not being a load balancer is a known state.
pub async fn view(paths: &Paths, markers: &Markers) -> Option<LoadBalancerView> {
    let haproxy = of(paths, Instance::Balancer, markers).await;
    Some(LoadBalancerView {
        virtual_ip: keepalived::view(paths),
        ..haproxy.unwrap_or_default()
    })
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
        return Ok(marker.to_owned());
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
        .filter(|row| row.is_frontend() && row.proxy != config::STATS)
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

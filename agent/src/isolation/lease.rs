//! Renews the node's Lease with the kubelet's certificate while the coordinator is unreachable. A successful renewal proves to the node
//! that the cluster can still see it.

use crate::host::boot_clock;
use crate::kube::kubeconfig::Kubeconfig;
use crate::kube::kubelet_probe::kubelet_health;
use crate::kube::objects::nodes;
use crate::net::http::{Call, Connection, ContentType, Target};
use crate::paths::Paths;
use hyper::Method;
use jiff::Timestamp;
use quorate_proto::v1::{Code, Endpoint, Problem};
use rand::seq::SliceRandom;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The delay before the next API server is tried as well. A healthy one responds sooner.
const STAGGER: Duration = Duration::from_millis(150);

/// The API servers through which the Lease may be renewed.
#[derive(Clone, Copy)]
pub enum Route<'a> {
    /// Only the kubelet's own server. Used while pods are stopped, because the kubelet needs that server to run them again.
    Kubelet,
    /// The kubelet's server or any of these. Used while pods run, and only if the kubelet is healthy, since an unhealthy kubelet would not
    /// renew the Lease either.
    Any(&'a [Endpoint]),
}

/// Returns the time at which the renewal started.
pub async fn renew(
    paths: &Paths,
    node: &str,
    route: Route<'_>,
    within: Duration,
) -> Result<u64, Problem> {
    let begun_ms = boot_clock::now_ms();
    let renew = async {
        let others = match route {
            Route::Kubelet => &[],
            Route::Any(others) => {
                kubelet_health(within).await?;
                others
            }
        };
        renew_at_any(paths, node, others, within).await
    };
    match timeout(within, renew).await {
        Ok(renewed) => renewed.map(|()| begun_ms),
        Err(_) => Err(Problem::new(
            Code::LeaseNotRenewed,
            format!("Lease not renewed within {} ms", within.as_millis()),
        )
        .at("kubelet.conf")),
    }
}

/// Sends staggered concurrent requests, because a machine that has lost power never responds.
async fn renew_at_any(
    paths: &Paths,
    node: &str,
    others: &[Endpoint],
    within: Duration,
) -> Result<(), Problem> {
    let config = Kubeconfig::read(&paths.kubernetes().join("kubelet.conf"))?;
    let kubelet_server = config
        .endpoint()
        .ok_or_else(|| Problem::new(Code::Kubeconfig, "no server is set").at("kubelet.conf"))?;
    let tls = config.tls().map_err(|it| it.at("kubelet.conf"))?;
    let mut requests = JoinSet::new();
    for (index, (host, port)) in (0..).zip(servers(kubelet_server, others)) {
        let (node, tls) = (node.to_owned(), Arc::clone(&tls));
        requests.spawn(async move {
            sleep(STAGGER * index).await;
            patch(&Target { host, port, tls }, &node, within).await
        });
    }
    let mut failed = None;
    while let Some(ended) = requests.join_next().await {
        match ended {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(problem)) => failed = failed.or(Some(problem)),
            Err(error) => tracing::error!(%error, "a Lease renewal task failed"),
        }
    }
    Err(failed.unwrap_or_else(|| Problem::new(Code::LeaseNotRenewed, "no request completed")))
}

/// The kubelet's server first, then the others shuffled, so that the nodes do not all call the same one.
fn servers(kubelet_server: (String, u16), others: &[Endpoint]) -> Vec<(String, u16)> {
    let mut others: Vec<(String, u16)> = others
        .iter()
        .filter_map(|it| Some((it.host.clone(), u16::try_from(it.port).ok()?)))
        .filter(|it| *it != kubelet_server)
        .collect();
    others.shuffle(&mut rand::rng());
    others.insert(0, kubelet_server);
    others
}

async fn patch(target: &Target, node: &str, within: Duration) -> Result<(), Problem> {
    let mut connection = Connection::open(target, within).await?;
    let now = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S.%6fZ");
    let patch = json!({"spec": {"renewTime": now.to_string()}});
    let path = nodes::lease_path(node);
    let call = Call {
        method: Method::PATCH,
        body: Some((
            ContentType::MergePatch,
            patch.to_string().into_bytes().into(),
        )),
        ..Call::get(&path)
    };
    let answer = connection.call(call, within).await?;
    // Without a Lease there is no Node, and so there are no pods to take over.
    match answer.success() || answer.status == 404 {
        true => Ok(()),
        false => Err(Problem::new(
            Code::LeaseNotRenewed,
            format!("Lease renewal failed with HTTP {}", answer.status),
        )
        .at(target.url())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files;
    use crate::kube::kubeconfig::{read_server, with_server};
    use crate::kube::testing::FakeApi;
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    const WITHIN: Duration = Duration::from_secs(5);

    /// The load balancer has lost its power together with the coordinator.
    #[tokio::test]
    async fn renews_through_a_control_plane_when_the_endpoint_is_down() {
        let api = FakeApi::start().await;
        let path = nodes::lease_path("w1");
        api.put(&path, json!({"metadata": {}, "spec": {"renewTime": "old"}}));
        let renewed = || api.get(&path)["spec"]["renewTime"] != "old";
        let (host, port) = read_server(&api.paths.kubernetes().join("admin.conf"))
            .unwrap()
            .unwrap();
        let server = |port: u16| Endpoint {
            host: host.clone(),
            port: port.into(),
        };
        // This server accepts connections and never responds.
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gone = silent.local_addr().unwrap().port();
        let admin = files::read_text(&api.paths.kubernetes().join("admin.conf")).unwrap();
        let kubelet_server = with_server(&admin, &format!("https://127.0.0.1:{gone}"));
        let file = api.paths.kubernetes().join("kubelet.conf");
        files::write_atomic(&file, kubelet_server.as_bytes(), 0o600).unwrap();

        let short = Duration::from_millis(500);
        let stopped = renew(&api.paths, "w1", Route::Kubelet, short).await;
        assert!(
            stopped.is_err() && !renewed(),
            "a fenced node must renew only through the kubelet's server"
        );
        let begun = Instant::now();
        let others = [server(gone), server(1), server(port)];
        renew_at_any(&api.paths, "w1", &others, WITHIN)
            .await
            .unwrap();
        assert!(
            renewed() && begun.elapsed() < WITHIN,
            "the requests must run concurrently"
        );

        let problem = renew_at_any(&api.paths, "w1", &[server(1)], short).await;
        assert_eq!(problem.unwrap_err().code, "no-answer");
    }
}

//! Renews the node's own lease, as its kubelet does and with its kubelet's certificate, while the coordinator is not heard of: so the
//! node knows for sure what others can see of it.

use crate::host::boot_clock;
use crate::kube::kubeconfig::Kubeconfig;
use crate::kube::kubelet_probe::kubelet_health;
use crate::kube::objects::nodes;
use crate::net::http::{Call, Connection, Content, Target};
use crate::paths::Paths;
use hyper::Method;
use jiff::Timestamp;
use quorate_proto::v1::{Endpoint, Problem};
use rand::seq::SliceRandom;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Until the next API server is asked as well: one that is well answers sooner.
const NEXT: Duration = Duration::from_millis(150);

/// Through whom the lease is renewed.
#[derive(Clone, Copy)]
pub enum Way<'a> {
    /// Where the kubelet itself finds the API, for a node whose pods are stopped: nobody else lets them run again.
    Kubelets,
    /// Or any of these, for a node whose pods run: the lease is the same. Only if the kubelet is healthy, which else would not renew it
    /// either.
    Any(&'a [Endpoint]),
}

/// Returns when it was begun.
pub async fn renew(
    paths: &Paths,
    node: &str,
    way: Way<'_>,
    within: Duration,
) -> Result<u64, Problem> {
    let begun_ms = boot_clock::now_ms();
    let renew = async {
        let others = match way {
            Way::Kubelets => &[],
            Way::Any(others) => {
                kubelet_health(within).await?;
                others
            }
        };
        ask(paths, node, others, within).await
    };
    match timeout(within, renew).await {
        Ok(renewed) => renewed.map(|()| begun_ms),
        Err(_) => Err(Problem::new(
            "lease-not-renewed",
            format!("no answer within {} ms", within.as_millis()),
        )
        .at("kubelet.conf")),
    }
}

/// One after the other and without waiting for the end of any: what has lost its power does not answer at all.
async fn ask(
    paths: &Paths,
    node: &str,
    others: &[Endpoint],
    within: Duration,
) -> Result<(), Problem> {
    let config = Kubeconfig::read(&paths.kubernetes().join("kubelet.conf"))?;
    let kubelets = config
        .endpoint()
        .ok_or_else(|| Problem::new("kubeconfig", "no server").at("kubelet.conf"))?;
    let tls = config.tls().map_err(|it| it.at("kubelet.conf"))?;
    let mut asked = JoinSet::new();
    for (turn, (host, port)) in (0..).zip(places(kubelets, others)) {
        let (node, tls) = (node.to_owned(), Arc::clone(&tls));
        asked.spawn(async move {
            sleep(NEXT * turn).await;
            patch(&Target { host, port, tls }, &node, within).await
        });
    }
    let mut failed = None;
    while let Some(ended) = asked.join_next().await {
        match ended {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(problem)) => failed = failed.or(Some(problem)),
            Err(error) => tracing::error!(%error, "asking an API server"),
        }
    }
    Err(failed.unwrap_or_else(|| Problem::new("lease-not-renewed", "nobody was asked")))
}

/// The others in any order, so that a whole cluster does not ask the same one.
fn places(kubelets: (String, u16), others: &[Endpoint]) -> Vec<(String, u16)> {
    let mut others: Vec<(String, u16)> = others
        .iter()
        .filter_map(|it| Some((it.host.clone(), u16::try_from(it.port).ok()?)))
        .filter(|it| *it != kubelets)
        .collect();
    others.shuffle(&mut rand::rng());
    others.insert(0, kubelets);
    others
}

async fn patch(target: &Target, node: &str, within: Duration) -> Result<(), Problem> {
    let mut connection = Connection::open(target, within).await?;
    let now = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S.%6fZ");
    let patch = json!({"spec": {"renewTime": now.to_string()}});
    let path = nodes::lease_path(node);
    let call = Call {
        method: Method::PATCH,
        body: Some((Content::MergePatch, patch.to_string().into_bytes().into())),
        ..Call::get(&path)
    };
    let answer = connection.call(call, within).await?;
    // Without a lease there is no Node, and without that there is no pod to be taken over.
    match answer.success() || answer.status == 404 {
        true => Ok(()),
        false => Err(Problem::new(
            "lease-not-renewed",
            format!("the API server answered {}", answer.status),
        )
        .at(target.url())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files;
    use crate::kube::kubeconfig::{server_of, with_server};
    use crate::kube::testing::FakeApi;
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    const WITHIN: Duration = Duration::from_secs(5);

    /// The load balancer has lost its power together with the coordinator.
    #[tokio::test]
    async fn a_control_plane_takes_the_renewal_when_the_endpoint_is_gone() {
        let api = FakeApi::start().await;
        let path = nodes::lease_path("w1");
        api.put(&path, json!({"metadata": {}, "spec": {"renewTime": "old"}}));
        let renewed = || api.get(&path)["spec"]["renewTime"] != "old";
        let (host, port) = server_of(&api.paths.kubernetes().join("admin.conf"))
            .unwrap()
            .unwrap();
        let server = |port: u16| Endpoint {
            host: host.clone(),
            port: port.into(),
        };
        // Takes connections, and says nothing.
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gone = silent.local_addr().unwrap().port();
        let admin = files::read_text(&api.paths.kubernetes().join("admin.conf")).unwrap();
        let kubelets = with_server(&admin, &format!("https://127.0.0.1:{gone}"));
        let file = api.paths.kubernetes().join("kubelet.conf");
        files::write_atomic(&file, kubelets.as_bytes(), 0o600).unwrap();

        let short = Duration::from_millis(500);
        let stopped = renew(&api.paths, "w1", Way::Kubelets, short).await;
        assert!(
            stopped.is_err() && !renewed(),
            "pods run again by the kubelet's own way only"
        );
        let begun = Instant::now();
        let others = [server(gone), server(1), server(port)];
        ask(&api.paths, "w1", &others, WITHIN).await.unwrap();
        assert!(
            renewed() && begun.elapsed() < WITHIN,
            "one waited for the other"
        );

        let problem = ask(&api.paths, "w1", &[server(1)], short).await;
        assert_eq!(problem.unwrap_err().code, "no-answer");
    }
}

//! Points a control plane's kubelet to another API server for a while, and back.

use super::stop;
use crate::host::{files, service};
use crate::kubeadm::kubelet;
use crate::kubeadm::layout::KUBELET_CONF;
use crate::kubernetes::endpoint::{is_local_proxy, kind};
use crate::kubernetes::kubeconfig::{current_server, split_url, with_endpoint};
use crate::kubernetes::local_api_server::intended_api_server;
use crate::paths::Paths;
use quorate_proto::v1::{Code, EndpointRefKind, Problem};
use zeroize::Zeroizing;

/// Next to the manifests that are set aside: the kubelet's usual server, while it uses another.
pub const RECORD: &str = "rejoining-kubelet-server";

#[derive(Clone, Copy)]
pub enum Server {
    /// A kubelet that knows only its own, stopped API server would lose its Lease, and then its pods.
    Endpoint,
    /// Before 1.33, kubeadm points the kubelet to the endpoint, which may not work yet.
    Own,
}

/// A kubelet that uses the node-local proxy keeps it.
pub async fn divert(paths: &Paths, to: Server) -> Result<(), Problem> {
    if point_to(paths, to)? {
        service::restart(kubelet::UNIT).await?;
    }
    Ok(())
}

pub async fn restore(paths: &Paths) -> Result<(), Problem> {
    if point_back(paths)? {
        service::restart(kubelet::UNIT).await?;
        files::remove(&stop::parked_path(paths, RECORD))?;
    }
    Ok(())
}

/// Like [`point_back`], returns whether the kubelet must restart.
fn point_to(paths: &Paths, to: Server) -> Result<bool, Problem> {
    let (from, like) = match to {
        Server::Endpoint => (EndpointRefKind::Local, "admin.conf"),
        Server::Own => (EndpointRefKind::Follows, "controller-manager.conf"),
    };
    let record = stop::parked_path(paths, RECORD);
    let server = server_in(paths, KUBELET_CONF)?;
    let own = intended_api_server(paths);
    if split_url(&server)
        .is_some_and(|at| kind(KUBELET_CONF, &at, own.as_ref()) == from && !is_local_proxy(&at))
    {
        files::write_atomic(&record, server.as_bytes(), 0o600)?;
        set_kubelet_server(paths, &server_in(paths, like)?)?;
    }
    Ok(record.exists())
}

fn point_back(paths: &Paths) -> Result<bool, Problem> {
    let record = stop::parked_path(paths, RECORD);
    // The node may have got a proxy meanwhile.
    if record.exists()
        && !split_url(&server_in(paths, KUBELET_CONF)?).is_some_and(|at| is_local_proxy(&at))
    {
        set_kubelet_server(paths, &files::read_text(&record)?)?;
    }
    Ok(record.exists())
}

fn server_in(paths: &Paths, kubeconfig: &str) -> Result<String, Problem> {
    let text = Zeroizing::new(files::read_text(&paths.kubernetes(kubeconfig))?);
    current_server(&text).map_err(|reason| Problem::new(Code::Kubeconfig, reason).at(kubeconfig))
}

fn set_kubelet_server(paths: &Paths, server: &str) -> Result<(), Problem> {
    let file = paths.kubernetes(KUBELET_CONF);
    let text = Zeroizing::new(files::read_text(&file)?);
    match with_endpoint(&text, server) {
        Ok(Some(text)) => files::write_atomic(&file, Zeroizing::new(text).as_bytes(), 0o600),
        Ok(None) => Ok(()),
        Err(reason) => Err(Problem::new(Code::Kubeconfig, reason).at(KUBELET_CONF)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::{FakeApi, kubeconfig_for};
    use crate::orders::testing::write_file;

    #[tokio::test]
    async fn only_a_kubelet_that_uses_the_other_server_is_diverted() {
        let fake = FakeApi::start().await;
        let paths = &fake.paths;
        let endpoint = "https://api.example:8443";
        let own = server_in(paths, "controller-manager.conf").unwrap();
        let write = |name: &str, server: &str| {
            write_file(&paths.kubernetes(name), &kubeconfig_for(server), 0o600)
        };
        write("admin.conf", endpoint);
        let own = own.as_str();
        for (to, before, during) in [
            (Server::Endpoint, endpoint, endpoint),
            (Server::Endpoint, own, endpoint),
            (Server::Own, own, own),
            (Server::Own, endpoint, own),
        ] {
            write(KUBELET_CONF, before);
            for _ in 0..2 {
                assert_eq!(point_to(paths, to), Ok(before != during));
                assert_eq!(server_in(paths, KUBELET_CONF).unwrap(), during);
            }
            assert_eq!(point_back(paths), Ok(before != during));
            assert_eq!(server_in(paths, KUBELET_CONF).unwrap(), before);
            files::remove(&stop::parked_path(paths, RECORD)).unwrap();
        }
    }
}

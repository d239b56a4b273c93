//! Reads the certificate that the local API server or etcd member presents on the node's own address.

use crate::etcd::EtcdAccess;
use crate::kubernetes::endpoint::HostPort;
use crate::net::tls_probe::{probe_as, to_proto};
use quorate_proto::v1::{Code, Problem, ServingCertificate};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The server is local, so a slower handshake counts as failed.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// Returns `None` if the node runs neither server. Pass `etcd` for etcd, which logs a warning for each client without a certificate.
pub async fn view(
    server: Option<&HostPort>,
    etcd: Option<&EtcdAccess>,
) -> Result<Option<ServingCertificate>, Problem> {
    let Some((host, port)) = server else {
        return Ok(None);
    };
    let address: IpAddr = host.parse().map_err(|_| {
        Problem::new(Code::NoHandshake, format!("{host:?} is not an IP address"))
            .because("the configuration of kube-apiserver or etcd was edited by hand")
    })?;
    let client = etcd.map(EtcdAccess::tls);
    let served = probe_as(
        client.as_deref(),
        SocketAddr::new(address, *port),
        host,
        TIMEOUT,
    )
    .await?;
    Ok(Some(to_proto(&served.info)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::testing::TestCluster;

    #[tokio::test]
    async fn probes_a_member_that_requires_a_client_certificate() {
        let cluster = TestCluster::start().await;
        let location = (cluster.host(1), 2379);
        let host = location.0.as_str();
        let serving = view(Some(&location), None).await.unwrap().unwrap();
        assert_eq!(serving.names, [host, "127.0.0.1"]);
        assert_eq!(serving.fingerprint.len(), 64);
        assert!(serving.not_before_unix < serving.not_after_unix);
        assert_eq!(view(None, None).await.unwrap(), None);
        let silent = view(Some(&(host.to_owned(), 1)), None).await.unwrap_err();
        assert_eq!(silent.code, "no-handshake");
    }

    #[tokio::test]
    async fn a_probe_causes_no_warning_in_the_etcd_log() {
        let cluster = TestCluster::start().await;
        let access = cluster.access(1);
        let location = (cluster.host(1), 2379);
        let log = cluster.home(1).join("log");
        let rejected = || {
            std::fs::read_to_string(&log)
                .unwrap()
                .matches("provide a certificate")
                .count()
        };
        // The last probe causes a warning, which proves that the log is up to date.
        for etcd in [Some(&access), Some(&access), Some(&access), None] {
            view(Some(&location), etcd).await.unwrap();
        }
        let logged = async {
            while rejected() == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), logged)
            .await
            .unwrap();
        assert_eq!(rejected(), 1);
    }
}

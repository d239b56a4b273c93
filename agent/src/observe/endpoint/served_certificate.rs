//! Reads the certificate that the local API server or etcd member presents on the node's own address.

use crate::etcd::EtcdAccess;
use crate::kube::endpoint::Place;
use crate::net::tls_probe::{look_as, reported};
use quorate_proto::v1::{Problem, ServingCertificate};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// On the same machine; one that takes longer is as good as silent.
const WITHIN: Duration = Duration::from_millis(1500);

/// Nothing where nothing of the cluster is served. `etcd`: if it is one, which logs a warning for each caller without a certificate.
pub async fn view(
    member: Option<&Place>,
    etcd: Option<&EtcdAccess>,
) -> Result<Option<ServingCertificate>, Problem> {
    let Some((host, port)) = member else {
        return Ok(None);
    };
    let address: IpAddr = host.parse().map_err(|_| {
        Problem::new("no-handshake", format!("{host:?} is no address"))
            .because("the member's settings were edited by hand")
    })?;
    let client = etcd.map(EtcdAccess::tls);
    let served = look_as(
        client.as_deref(),
        SocketAddr::new(address, *port),
        host,
        WITHIN,
    )
    .await?;
    Ok(Some(reported(&served.info)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::testing::TestCluster;

    #[tokio::test]
    async fn a_member_that_asks_for_a_client_certificate() {
        let cluster = TestCluster::start().await;
        let access = cluster.access(1);
        let (host, port) = access.authority().rsplit_once(':').unwrap();
        let place = (host.to_owned(), port.parse().unwrap());
        let serving = view(Some(&place), None).await.unwrap().unwrap();
        assert_eq!(serving.names, [host, "127.0.0.1"]);
        assert_eq!(serving.fingerprint.len(), 64);
        assert!(serving.not_before_unix < serving.not_after_unix);
        assert_eq!(view(None, None).await.unwrap(), None);
        let silent = view(Some(&(host.to_owned(), 1)), None).await.unwrap_err();
        assert_eq!(silent.code, "no-handshake");
    }

    #[tokio::test]
    async fn a_look_leaves_no_warning_in_its_log() {
        let cluster = TestCluster::start().await;
        let access = cluster.access(1);
        let (host, port) = access.authority().rsplit_once(':').unwrap();
        let place = (host.to_owned(), port.parse().unwrap());
        let log = cluster.home(1).join("log");
        let rejected = || {
            std::fs::read_to_string(&log)
                .unwrap()
                .matches("provide a certificate")
                .count()
        };
        // The last one shows that the log has come so far.
        for etcd in [Some(&access), Some(&access), Some(&access), None] {
            view(Some(&place), etcd).await.unwrap();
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

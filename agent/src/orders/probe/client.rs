//! Chooses the credentials with which this node calls the endpoint, and the request that identifies its cluster.

use crate::context::{Context, Distro};
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::kubernetes::endpoint;
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::kubernetes::objects::nodes::node_path;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::Namespace;
use quorate_pki::plain_https_client_config;
use quorate_proto::v1::{Code, Problem};
use rustls::ClientConfig;
use std::sync::Arc;
use std::time::Duration;

pub const KUBE_SYSTEM: &str = "/api/v1/namespaces/kube-system";
/// Names that every API server's certificate and every etcd member's certificate cover.
const KUBERNETES_NAME: &str = "kubernetes";
const ETCD_NAME: &str = "localhost";
/// The timeout for one etcd call through the endpoint.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A client certificate for this cluster, and the cluster's CA.
#[derive(Clone)]
pub struct Credentials {
    pub tls: Arc<ClientConfig>,
    pub ca_pem: String,
}

/// The requests to make on each connection.
#[derive(Clone)]
pub enum Requests {
    /// On a control plane: the UID of the kube-system namespace identifies the cluster.
    Cluster { uid: String },
    /// On a worker: the kubelet may read its own Node.
    Node { path: String },
    /// On an etcd member: the health endpoint on the client port.
    Etcd,
}

#[derive(Clone)]
pub struct ProbeClient {
    pub host: String,
    /// The name that server certificates must cover: the endpoint's, or one that all of them already cover.
    pub expected: String,
    /// Without credentials, this node can check only that the endpoint accepts connections.
    pub as_client: Option<(Credentials, Requests)>,
    pub paths: Paths,
}

impl ProbeClient {
    pub async fn of(
        context: &Context,
        target: &(String, u16),
        pending: bool,
    ) -> Result<Self, Problem> {
        let paths = &context.paths;
        let distribution = context.distro()?;
        let as_client = match distribution {
            Distro::Kubeadm => kubernetes(context).await?,
            Distro::Etcd => etcd(paths)?,
        };
        Ok(ProbeClient {
            host: target.0.clone(),
            expected: match distribution {
                Distro::Kubeadm | Distro::Etcd if !pending => target.0.clone(),
                Distro::Kubeadm => KUBERNETES_NAME.to_owned(),
                Distro::Etcd => ETCD_NAME.to_owned(),
            },
            as_client,
            paths: paths.clone(),
        })
    }

    pub fn identifies_servers(&self) -> bool {
        self.as_client.is_some()
    }

    /// Compares etcd cluster IDs, which members report only over gRPC.
    pub async fn verify_cluster_id(&self, target: &(String, u16)) -> Result<(), Problem> {
        match self.as_client {
            // The handshakes have verified the CA, which is unique to this cluster.
            Some((_, Requests::Etcd)) if self.expected != self.host => return Ok(()),
            Some((_, Requests::Etcd)) => {}
            Some((_, Requests::Cluster { .. } | Requests::Node { .. })) | None => return Ok(()),
        }
        let local = EtcdAccess::required(&self.paths)?;
        let url = format!("https://{}", endpoint::format_host_port(target));
        let through = local.for_url(&url).ok_or_else(|| {
            Problem::new(
                Code::OrderMalformed,
                "the endpoint is not a valid host and port",
            )
            .at(&url)
        })?;
        let id = async |access: &EtcdAccess| {
            let client = EtcdClient::new(access, CALL_TIMEOUT);
            client.member_list(true).await?;
            let status = client.status().await?;
            Ok::<u64, Problem>(status.header.unwrap_or_default().cluster_id)
        };
        match id(&local).await? == id(&through).await? {
            true => Ok(()),
            false => Err(
                super::verdict::other_cluster("its etcd has a different cluster ID")
                    .at(endpoint::format_host_port(target)),
            ),
        }
    }
}

async fn kubernetes(context: &Context) -> Result<Option<(Credentials, Requests)>, Problem> {
    let paths = &context.paths;
    let admin = paths.kubernetes("admin.conf");
    let kubelet = paths.kubernetes("kubelet.conf");
    if admin.exists() && client::local_endpoint(paths).is_ok() {
        let namespaces = Api::<Namespace>::all(client::admin(paths)?);
        let namespace = namespaces.find("kube-system").await?;
        let uid = namespace.as_ref().map_or("", Namespace::uid_str);
        if uid.is_empty() {
            return Err(Problem::new(
                Code::ApiRefused,
                "kube-apiserver on this node did not return the UID of the kube-system namespace",
            )
            .at(KUBE_SYSTEM));
        }
        let requests = Requests::Cluster {
            uid: uid.to_owned(),
        };
        return Ok(Some((credentials(&admin)?, requests)));
    }
    if kubelet.exists() {
        let path = node_path(&context.node()?.name);
        return Ok(Some((credentials(&kubelet)?, Requests::Node { path })));
    }
    Ok(None)
}

fn credentials(file: &std::path::Path) -> Result<Credentials, Problem> {
    let config = Kubeconfig::read(file)?;
    let pair = Some((config.certificate_pem.as_str(), config.key_pem.as_str()));
    with_pair(config.ca_pem.clone(), pair).map_err(|problem| problem.at(file.display().to_string()))
}

fn etcd(paths: &Paths) -> Result<Option<(Credentials, Requests)>, Problem> {
    let folder = paths.etcd_pki();
    let pair = crate::host::key_pair::Pair::new(&folder, "client");
    let (certificate, key) = pair.read()?;
    if certificate.is_empty() || key.is_empty() {
        return Ok(None);
    }
    let ca = crate::host::files::read_text(&folder.join("ca.crt"))?;
    let credentials = with_pair(ca, Some((&certificate, &key)))?;
    Ok(Some((credentials, Requests::Etcd)))
}

pub fn with_pair(ca_pem: String, pair: Option<(&str, &str)>) -> Result<Credentials, Problem> {
    let tls = plain_https_client_config(&ca_pem, pair).map_err(|error| {
        Problem::new(
            Code::CredentialsUnusable,
            format!("cannot use this node's client certificate: {error}"),
        )
        .because("the file is incomplete or was edited by hand")
    })?;
    Ok(Credentials {
        tls: Arc::new(tls),
        ca_pem,
    })
}

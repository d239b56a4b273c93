//! A test client that writes through the cluster's endpoint. Each write creates its own object, so every lost write can be detected.

use crate::context::{self, Context, Distro};
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::kube::api::Api;
use crate::kube::endpoint;
use crate::kube::types::Object;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// A slower write counts as failed. A healthy cluster responds within milliseconds.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// For listing all writes, and for cleaning up.
const BULK_TIMEOUT: Duration = Duration::from_secs(10);
/// Keys left by a crash expire after this time, which is longer than any drill.
const LEASE_TTL: Duration = Duration::from_secs(15 * 60);
const OBJECTS: &str = "/api/v1/namespaces/kube-system/configmaps";
const LABEL: &str = "quorate.dev/drill";

pub enum Client {
    Etcd {
        local: EtcdAccess,
        endpoint: EtcdAccess,
        client: EtcdClient,
        prefix: String,
        lease: i64,
    },
    Kubernetes {
        paths: Paths,
        address: (String, u16),
        api: Api,
        id: String,
    },
}

impl Client {
    pub async fn open(context: &Context, address: &(String, u16)) -> Result<Self, Problem> {
        let id = context.order.id.to_ascii_lowercase();
        match context.distro()? {
            Distro::Kubeadm => {
                let paths = context.paths.clone();
                let api = Api::via_endpoint(&paths, &address.0, address.1)?;
                let client = Client::Kubernetes {
                    paths,
                    address: address.clone(),
                    api,
                    id,
                };
                // Remove what an interrupted drill left behind.
                client.clean().await?;
                Ok(client)
            }
            Distro::Etcd => {
                let local = EtcdAccess::required(&context.paths)?;
                Self::for_etcd(local, &endpoint::format_host_port(address), &id).await
            }
        }
    }

    pub async fn for_etcd(local: EtcdAccess, address: &str, id: &str) -> Result<Self, Problem> {
        let endpoint = local.for_url(&format!("https://{address}"));
        let endpoint = endpoint.ok_or_else(|| malformed(&(address.to_owned(), 0)))?;
        let lease = EtcdClient::new(&local, BULK_TIMEOUT)
            .grant_lease(LEASE_TTL)
            .await;
        Ok(Client::Etcd {
            client: EtcdClient::new(&endpoint, WRITE_TIMEOUT),
            lease: lease?,
            prefix: format!("quorate/drill/{id}/"),
            local,
            endpoint,
        })
    }

    /// Reconnects after a failed write, as real clients do.
    pub async fn write(&mut self, number: u32) -> Result<(), Problem> {
        match self {
            Client::Etcd {
                client,
                endpoint,
                prefix,
                lease,
                ..
            } => {
                let written = client.put(format!("{prefix}{number}"), *lease).await;
                if written.is_err() {
                    *client = EtcdClient::new(endpoint, WRITE_TIMEOUT);
                }
                written.map_err(Problem::from)
            }
            Client::Kubernetes {
                paths,
                address,
                api,
                id,
            } => {
                let object = json!({
                    "apiVersion": "v1",
                    "kind": "ConfigMap",
                    "metadata": {"name": format!("{id}-{number}"), "labels": {LABEL: id}},
                });
                let written = match timeout(WRITE_TIMEOUT, api.create(OBJECTS, &object)).await {
                    Ok(written) => written.map(drop),
                    Err(_) => Err(Problem::new(Code::NoAnswer, "no response within 1 s")),
                };
                if written.is_err() {
                    *api = Api::via_endpoint(paths, &address.0, address.1)?;
                }
                written
            }
        }
    }

    /// Returns the numbers of all stored writes, using a linearizable read.
    pub async fn stored_writes(&self) -> Result<BTreeSet<u32>, Problem> {
        let names: Vec<String> = match self {
            Client::Etcd {
                endpoint, prefix, ..
            } => {
                let keys = EtcdClient::new(endpoint, BULK_TIMEOUT).keys(prefix).await;
                keys?
            }
            Client::Kubernetes {
                paths, address, id, ..
            } => {
                let mut api = Api::via_endpoint(paths, &address.0, address.1)?;
                let path = format!("{OBJECTS}?labelSelector={LABEL}={id}");
                let objects: Vec<Object> = api.list(&path).await?;
                objects.into_iter().map(|it| it.metadata.name).collect()
            }
        };
        let number = |name: &String| name.rsplit(['/', '-']).next()?.parse().ok();
        Ok(names.iter().filter_map(number).collect())
    }

    /// Removes the objects written by this and earlier drills.
    pub async fn clean(&self) -> Result<(), Problem> {
        match self {
            Client::Etcd { local, lease, .. } => {
                let revoked = EtcdClient::new(local, BULK_TIMEOUT).revoke(*lease).await;
                revoked.map_err(|failure| failure.problem())
            }
            Client::Kubernetes { paths, .. } => {
                let path = format!("{OBJECTS}?labelSelector={LABEL}");
                Api::new(paths)?.delete(&path).await.map(drop)
            }
        }
    }
}

fn malformed(address: &(String, u16)) -> Problem {
    context::malformed("the order names no endpoint to measure")
        .at(endpoint::format_host_port(address))
}

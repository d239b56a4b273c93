//! A test client that writes through the cluster's endpoint. Each write creates its own object, so every lost write can be detected.

use crate::context::{Context, Distro, malformed};
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::kubernetes::endpoint;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::{
    Api, ApiExt, DeleteParams, ListParams, ResourceExt, Slim, client,
};
use crate::net::http::authority;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::ObjectMeta;
use quorate_proto::v1::{Code, Problem};

use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// A slower write counts as failed. A healthy cluster responds within milliseconds.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// For listing all writes, and for cleaning up.
const BULK_TIMEOUT: Duration = Duration::from_secs(10);
/// Keys left by a crash expire after this time, which is longer than any drill.
const LEASE_TTL: Duration = Duration::from_secs(15 * 60);
const LABEL: &str = "quorate.dev/drill";

pub enum Client {
    Etcd(Box<EtcdWriter>),
    Kubernetes(Box<KubernetesWriter>),
}

pub struct EtcdWriter {
    local: EtcdAccess,
    endpoint: EtcdAccess,
    client: EtcdClient,
    prefix: String,
    lease: i64,
}

pub struct KubernetesWriter {
    paths: Paths,
    address: (String, u16),
    objects: Api<ConfigMap>,
    id: String,
}

impl KubernetesWriter {
    fn connect(&self) -> Result<kube::Client, Problem> {
        client::via_endpoint(&self.paths, &self.address.0, self.address.1)
    }
}

impl Client {
    pub async fn open(context: &Context, address: &(String, u16)) -> Result<Self, Problem> {
        let id = context.order.id.to_ascii_lowercase();
        match context.distro()? {
            Distro::Kubeadm => {
                let client = Client::Kubernetes(Box::new(KubernetesWriter {
                    paths: context.paths.clone(),
                    address: address.clone(),
                    objects: in_system(&client::via_endpoint(
                        &context.paths,
                        &address.0,
                        address.1,
                    )?),
                    id,
                }));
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
        let endpoint = endpoint.ok_or_else(|| {
            malformed("the order names no endpoint to measure").at(authority(address, 0))
        })?;
        let lease = EtcdClient::new(&local, BULK_TIMEOUT)
            .grant_lease(LEASE_TTL)
            .await;
        Ok(Client::Etcd(Box::new(EtcdWriter {
            client: EtcdClient::new(&endpoint, WRITE_TIMEOUT),
            lease: lease?,
            prefix: format!("quorate/drill/{id}/"),
            local,
            endpoint,
        })))
    }

    /// Reconnects after a failed write, as real clients do.
    pub async fn write(&mut self, number: u32) -> Result<(), Problem> {
        match self {
            Client::Etcd(etcd) => {
                let key = format!("{}{number}", etcd.prefix);
                let written = etcd.client.put(key, etcd.lease).await;
                if written.is_err() {
                    etcd.client = EtcdClient::new(&etcd.endpoint, WRITE_TIMEOUT);
                }
                written.map_err(Problem::from)
            }
            Client::Kubernetes(kube) => {
                let id = &kube.id;
                let metadata = ObjectMeta {
                    name: Some(format!("{id}-{number}")),
                    labels: Some([(LABEL.to_owned(), id.clone())].into()),
                    ..ObjectMeta::default()
                };
                let object = ConfigMap {
                    metadata,
                    ..ConfigMap::default()
                };
                let written =
                    match timeout(WRITE_TIMEOUT, kube.objects.create_if_absent(&object)).await {
                        Ok(written) => written.map(drop),
                        Err(_) => Err(Problem::new(Code::NoAnswer, "no response within 1 s")),
                    };
                if written.is_err() {
                    kube.objects = in_system(&kube.connect()?);
                }
                written
            }
        }
    }

    /// Returns the numbers of all stored writes, using a linearizable read.
    pub async fn stored_writes(&self) -> Result<BTreeSet<u32>, Problem> {
        let names: Vec<String> = match self {
            Client::Etcd(etcd) => {
                let client = EtcdClient::new(&etcd.endpoint, BULK_TIMEOUT);
                client.keys(&etcd.prefix).await?
            }
            Client::Kubernetes(kube) => {
                let own = ListParams::default().labels(&format!("{LABEL}={}", kube.id));
                let objects = in_system::<Slim<ConfigMap>>(&kube.connect()?);
                objects.list_map(&own, |it| Some(it.name_any())).await?
            }
        };
        let number = |name: &String| name.rsplit(['/', '-']).next()?.parse().ok();
        Ok(names.iter().filter_map(number).collect())
    }

    /// Removes the objects written by this and earlier drills.
    pub async fn clean(&self) -> Result<(), Problem> {
        match self {
            Client::Etcd(etcd) => {
                let client = EtcdClient::new(&etcd.local, BULK_TIMEOUT);
                Ok(client.revoke(etcd.lease).await?)
            }
            Client::Kubernetes(kube) => {
                let objects = in_system::<ConfigMap>(&client::admin(&kube.paths)?);
                let (params, of_drills) =
                    (DeleteParams::default(), ListParams::default().labels(LABEL));
                let deleted = objects.delete_collection(&params, &of_drills).await;
                deleted.map(drop).map_err(client::problem)
            }
        }
    }
}

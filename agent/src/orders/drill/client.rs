//! A client of the cluster as others are: through its endpoint. Each write is an object of its own, so that none hides another's loss.

use crate::context::{self, Context, Distro};
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::json::array;
use crate::kube::api::Api;
use crate::kube::endpoint;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// Who waits longer has noticed. A write over a healthy cluster takes some milliseconds.
const ANSWER: Duration = Duration::from_secs(1);
/// For all of them at once, and for cleaning up.
const ALL: Duration = Duration::from_secs(10);
/// What is left after a crash goes by itself; longer than any drill.
const KEPT: Duration = Duration::from_secs(15 * 60);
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
        place: (String, u16),
        api: Api,
        id: String,
    },
}

impl Client {
    pub async fn open(context: &Context, place: &(String, u16)) -> Result<Self, Problem> {
        let id = context.order.id.to_ascii_lowercase();
        match context.distro()? {
            Distro::Kubeadm => {
                let paths = context.paths.clone();
                let api = Api::through(&paths, &place.0, place.1)?;
                let client = Client::Kubernetes {
                    paths,
                    place: place.clone(),
                    api,
                    id,
                };
                // Of a drill that was killed.
                client.clean().await?;
                Ok(client)
            }
            Distro::Etcd => {
                let local = EtcdAccess::required(&context.paths)?;
                Self::of_etcd(local, &endpoint::text(place), &id).await
            }
        }
    }

    pub async fn of_etcd(local: EtcdAccess, place: &str, id: &str) -> Result<Self, Problem> {
        let endpoint = local.at(&format!("https://{place}"));
        let endpoint = endpoint.ok_or_else(|| malformed(&(place.to_owned(), 0)))?;
        let lease = EtcdClient::new(&local, ALL).lease(KEPT).await;
        Ok(Client::Etcd {
            client: EtcdClient::new(&endpoint, ANSWER),
            lease: lease?,
            prefix: format!("quorate/drill/{id}/"),
            local,
            endpoint,
        })
    }

    /// On a new connection after one that failed, as clients do.
    pub async fn write(&mut self, number: u32) -> Result<(), Problem> {
        let written = self.try_to_write(number).await;
        if written.is_err() {
            match self {
                Client::Etcd {
                    client, endpoint, ..
                } => *client = EtcdClient::new(endpoint, ANSWER),
                Client::Kubernetes {
                    api, paths, place, ..
                } => *api = Api::through(paths, &place.0, place.1)?,
            }
        }
        written
    }

    async fn try_to_write(&mut self, number: u32) -> Result<(), Problem> {
        match self {
            Client::Etcd {
                client,
                prefix,
                lease,
                ..
            } => {
                let written = client.put(format!("{prefix}{number}"), *lease).await;
                written.map_err(|failure| failure.problem())
            }
            Client::Kubernetes { api, id, .. } => {
                let object = json!({
                    "apiVersion": "v1",
                    "kind": "ConfigMap",
                    "metadata": {"name": format!("{id}-{number}"), "labels": {LABEL: id}},
                });
                match timeout(ANSWER, api.create(OBJECTS, &object)).await {
                    Ok(written) => written.map(drop),
                    Err(_) => Err(Problem::new("no-answer", "no answer within a second")),
                }
            }
        }
    }

    /// The numbers of all writes that are there, as a majority has them.
    pub async fn written(&self) -> Result<BTreeSet<u32>, Problem> {
        let names: Vec<String> = match self {
            Client::Etcd {
                endpoint, prefix, ..
            } => {
                let keys = EtcdClient::new(endpoint, ALL).keys(prefix).await;
                keys?
            }
            Client::Kubernetes {
                paths, place, id, ..
            } => {
                let mut api = Api::through(paths, &place.0, place.1)?;
                let path = format!("{OBJECTS}?labelSelector={LABEL}={id}");
                let list = api.get(&path).await?.unwrap_or_default();
                let items = array(&list["items"]).to_vec();
                let names = items
                    .iter()
                    .filter_map(|it| it["metadata"]["name"].as_str());
                names.map(str::to_owned).collect()
            }
        };
        let number = |name: &String| name.rsplit(['/', '-']).next()?.parse().ok();
        Ok(names.iter().filter_map(number).collect())
    }

    /// Nothing of this or of an earlier drill stays.
    pub async fn clean(&self) -> Result<(), Problem> {
        match self {
            Client::Etcd { local, lease, .. } => {
                let revoked = EtcdClient::new(local, ALL).revoke(*lease).await;
                revoked.map_err(|failure| failure.problem())
            }
            Client::Kubernetes { paths, .. } => {
                let path = format!("{OBJECTS}?labelSelector={LABEL}");
                Api::new(paths)?.delete(&path).await.map(drop)
            }
        }
    }
}

fn malformed(place: &(String, u16)) -> Problem {
    context::malformed("the order names no endpoint to measure").at(endpoint::text(place))
}

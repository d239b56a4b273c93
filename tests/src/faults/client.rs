//! An etcd client that uses whichever member responds. It keeps its connection, because a process per call would cost
//! more CPU than the cluster.

use crate::lab::{Host, Lab};
use crate::product::etcd::Member;
use anyhow::Result;
use quorate_agent::etcd::{EtcdAccess, EtcdClient, EtcdFailure, ports};
use quorate_agent::paths::Paths;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// After this timeout the next member is tried, so that a fault does not blind the observer.
const TIMEOUT: Duration = Duration::from_secs(1);

pub struct Client {
    /// The first host is tried first.
    hosts: Vec<Host>,
    connection: Option<EtcdClient>,
    runtime: Runtime,
}

impl Client {
    pub fn new(lab: &Lab, hosts: Vec<Host>) -> Result<Self> {
        // The runtime's thread is in the lab's network namespace, and opens the connections.
        let runtime = lab.beside_hosts(|| {
            Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
        })??;
        Ok(Client {
            hosts,
            connection: None,
            runtime,
        })
    }

    /// Whether it was acknowledged.
    pub fn put(&mut self, key: &str) -> bool {
        self.call(async |etcd| etcd.put(key.to_owned(), 0).await)
            .is_some()
    }

    /// The member list, from a linearizable read.
    pub fn members(&mut self) -> Option<Vec<Member>> {
        let listed = self.call(async |etcd| {
            etcd.linearizable_read().await?;
            etcd.member_list(true).await
        })?;
        let members = listed.into_iter().map(|it| Member {
            id: it.id,
            name: it.name,
            peer_url: it.peer_ur_ls.concat(),
            learner: it.is_learner,
        });
        Some(members.collect())
    }

    /// The leader's node name.
    pub fn leader(&mut self) -> Option<String> {
        let members = self.members()?;
        let leader = self.call(async |etcd| etcd.status().await)?.leader;
        members
            .into_iter()
            .find(|it| it.id == leader)
            .map(|it| it.name)
    }

    fn call<T>(&mut self, ask: impl AsyncFn(&EtcdClient) -> Result<T, EtcdFailure>) -> Option<T> {
        for _ in 0..self.hosts.len() {
            if let Some(etcd) = self.connection.take().or_else(|| self.connect())
                && let Ok(answer) = self.runtime.block_on(ask(&etcd))
            {
                self.connection = Some(etcd);
                return Some(answer);
            }
            self.hosts.rotate_left(1);
        }
        None
    }

    /// None until the host has certificates.
    fn connect(&self) -> Option<EtcdClient> {
        let host = self.hosts.first()?;
        let access = EtcdAccess::locate(&Paths::under(host.disk())).ok()??;
        let access = access.for_url(&format!("https://{}:{}", host.ip(), ports().client))?;
        let _inside = self.runtime.enter();
        Some(EtcdClient::new(&access, TIMEOUT))
    }
}

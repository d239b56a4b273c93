//! etcd through whichever member answers, over a connection that stays: a program for each call would cost more than the cluster does.

use crate::lab::{Host, Lab};
use crate::product::etcd::Member;
use anyhow::Result;
use quorate_agent::etcd::{CLIENT_PORT, EtcdAccess, EtcdClient, EtcdFailure};
use quorate_agent::paths::Paths;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Then another member is asked, so that a fault does not blind whoever watches it.
const PATIENCE: Duration = Duration::from_secs(1);

pub struct Client {
    /// The first is asked.
    hosts: Vec<Host>,
    connection: Option<EtcdClient>,
    runtime: Runtime,
}

impl Client {
    pub fn new(lab: &Lab, hosts: Vec<Host>) -> Result<Self> {
        // Its thread is on the lab's network, and makes the connections.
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

    /// As a majority has them.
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

    /// Its node's name.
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

    /// None before it has certificates.
    fn connect(&self) -> Option<EtcdClient> {
        let host = self.hosts.first()?;
        let access = EtcdAccess::locate(&Paths::under(host.disk())).ok()??;
        let access = access.at(&format!("https://{}:{CLIENT_PORT}", host.ip()))?;
        let _inside = self.runtime.enter();
        Some(EtcdClient::new(&access, PATIENCE))
    }
}

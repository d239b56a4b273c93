//! The stored list of coordinators.

use crate::store::{Key, Store, StoreError, Transaction};
use quorate_proto::coordinators::NODE_SUFFIX;
use quorate_proto::ports::EtcdPorts;
use quorate_proto::token::Address;
use quorate_proto::v1::ExternalEtcd;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Empty for a single coordinator. Until the store has moved to etcd, the first is the one that has it.
    pub members: Vec<Member>,
    /// The former members whose machines have yet to be cleaned up.
    pub departed: Vec<Member>,
    /// Of all keys in etcd. It is new each time that a single coordinator gets standbys.
    pub prefix: String,
    pub external: Option<ExternalEtcd>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    pub node: String,
    /// An admin has trusted this enrollment with the CA's key. A later machine with the same name gets nothing.
    pub node_id: String,
    /// Where the other coordinators reach it.
    pub ip: IpAddr,
    /// What it advertises.
    pub addresses: Vec<Address>,
    pub stage: Stage,
    /// The admin whose context root gets on a standby.
    pub user: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    Added,
    /// It has the software, and joins etcd.
    Prepared,
    Running,
    Leaving,
}

impl Member {
    pub fn etcd_node(&self) -> String {
        format!("{}{NODE_SUFFIX}", self.node)
    }
}

impl Record {
    fn key() -> Key {
        Key::meta("coordinators")
    }

    pub fn load(store: &Store) -> Result<Self, StoreError> {
        Ok(store.read(&Record::key())?.unwrap_or_default())
    }

    /// Adds a change of the stored record to a transaction, which fails if another change comes first.
    pub fn update<E: From<StoreError>>(
        store: &Store,
        transaction: Transaction,
        change: impl FnOnce(&mut Record) -> Result<(), E>,
    ) -> Result<Transaction, E> {
        let (mut record, transaction) = match store.entry(&Record::key())? {
            Some(it) => (it.value, transaction.unchanged(Record::key(), it.revision)),
            None => (Record::default(), transaction.absent(Record::key())),
        };
        change(&mut record)?;
        Ok(match record == Record::default() {
            true => transaction.delete(Record::key()),
            false => transaction.put(Record::key(), &record),
        })
    }

    pub fn member(&self, node: &str) -> Option<&Member> {
        self.members.iter().find(|it| it.node == node)
    }

    /// Leaves a single coordinator, which runs on `survivor` or on another machine.
    pub fn dissolve(&mut self, survivor: &str) {
        for member in self.members.iter_mut().filter(|it| it.node == survivor) {
            member.user = None;
        }
        self.departed.append(&mut self.members);
        (self.prefix, self.external) = Default::default();
    }

    pub fn etcd_endpoints(&self) -> Vec<String> {
        let members = self.members.iter().filter(|it| it.stage != Stage::Added);
        let own =
            members.map(|it| SocketAddr::new(it.ip, EtcdPorts::COORDINATORS.client).to_string());
        self.external
            .as_ref()
            .map_or(own.collect(), |it| it.endpoints.clone())
    }
}

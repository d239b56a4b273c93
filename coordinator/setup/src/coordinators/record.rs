//! The stored list of coordinators.

pub use quorate_planner::coordinators::Stage;
use quorate_proto::coordinators::NODE_SUFFIX;
use quorate_proto::ports::EtcdPorts;
use quorate_proto::token::{Address, parse_endpoint};
use quorate_proto::v1::{ExternalEtcd, Problem};
use quorate_store::{Key, Store, StoreError, Transaction};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

const DNS_NAMES: &str = "coordinators-dns-names";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Empty for a single coordinator. Until the store has moved to etcd, the first is the one that has it.
    pub members: Vec<Member>,
    /// The former members whose machines have yet to be cleaned up.
    pub departed: Vec<Member>,
    /// The prefix of all keys in etcd. It is new each time that a single coordinator gets standbys.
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

impl Member {
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        self.addresses
            .iter()
            .filter_map(|address| Some(parse_endpoint(&address.session).ok()?.host))
    }

    /// The address that it prefers for sessions.
    pub fn address(&self) -> String {
        let first = self.addresses.first();
        first.map_or(String::new(), |address| address.session.clone())
    }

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

    /// The DNS names that members have advertised. They outlive the member, because contexts hold them and they may point to another.
    pub fn dns_names(store: &Store) -> Result<BTreeSet<String>, StoreError> {
        Ok(store.read(&Key::meta(DNS_NAMES))?.unwrap_or_default())
    }

    /// Adds a change of the stored record to a transaction, which fails if another change comes first.
    pub fn update(
        store: &Store,
        transaction: Transaction,
        change: impl FnOnce(&mut Record) -> Result<(), Problem>,
    ) -> Result<Transaction, Problem> {
        let (mut record, mut transaction) = match store.entry(&Record::key())? {
            Some(it) => (it.value, transaction.unchanged(Record::key(), it.revision)),
            None => (Record::default(), transaction.absent(Record::key())),
        };
        let mut names = Record::dns_names(store)?;
        let known = names.len();
        let hosts = record
            .members
            .iter()
            .chain(&record.departed)
            .flat_map(Member::hosts);
        names.extend(hosts.filter(|host| host.parse::<IpAddr>().is_err()));
        if names.len() > known {
            transaction = transaction.put(Key::meta(DNS_NAMES), &names);
        }
        change(&mut record)?;
        Ok(match record == Record::default() {
            true => transaction.delete(Record::key()),
            false => transaction.put(Record::key(), &record),
        })
    }

    pub fn member(&self, node: &str) -> Option<&Member> {
        self.members.iter().find(|it| it.node == node)
    }

    pub fn staying(&self) -> impl Iterator<Item = &Member> {
        let members = self.members.iter();
        members.filter(|member| member.stage != Stage::Leaving)
    }

    /// The members other than the one on the node `own`.
    pub fn standbys(&self, own: &str) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |member| member.node != own)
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

//! Several coordinators, as the leader sees them. A single coordinator has no [`Record`], and then nothing here acts.
//!
//! `change` stores which machines an admin wants. The planner chooses the steps, and the engine runs their `effects`. `standbys` answers
//! the others, and `status` describes them. `virtual_ips` finds the addresses that they share.

pub mod ca_rotation;
mod change;
mod effects;
mod standbys;
mod status;
pub mod upgrade;
mod virtual_ips;

use quorate_access::auth::{Auth, NodeRecord, server_names};
use quorate_access::epoch::machine;
use quorate_access::sessions::Sessions;
use quorate_artifacts::Artifacts;
use quorate_engine::Engine;
use quorate_pki::Name;
use quorate_planner::coordinators::{CoordinatorFacts, Etcd, Machine};
use quorate_proto::sync::lock;
use quorate_proto::token::Address;
use quorate_proto::v1::{Problem, StandbyReport};
use quorate_setup::config::Config;
use quorate_setup::coordinators::record::{Member, Record};
use quorate_state::ClusterRecord;
use quorate_store::etcd::Leadership;
use quorate_store::{Key, Kind, Prefix, Store};
use quorate_system::files::hostname;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use virtual_ips::VirtualIp;

/// A standby reports every second or two.
const LOST_AFTER: Duration = Duration::from_secs(8);
/// Until then, an agent that is not connected may still be looking for this leader.
const SETTLING: Duration = Duration::from_secs(20);

pub struct Coordinators {
    pub config: Config,
    pub store: Arc<Store>,
    pub auth: Arc<Auth>,
    pub sessions: Arc<Sessions>,
    pub artifacts: Arc<Artifacts>,
    pub engine: Arc<Engine>,
    pub state: State,
}

/// What the leader keeps in memory.
pub struct State {
    /// Cancelled when this coordinator no longer leads, and must stop.
    pub deposed: CancellationToken,
    /// The name of this machine's node and its leadership, while the store is in etcd.
    leading: Arc<Mutex<Option<Leading>>>,
    /// By node ID.
    reports: Mutex<BTreeMap<String, (Instant, StandbyReport)>>,
    /// The node of this machine, and the count of enrollments at which it was looked up.
    own_node: Mutex<Option<(u64, Option<String>)>>,
    writing: tokio::sync::Mutex<()>,
    started: Instant,
}

pub type Leading = (String, Arc<Leadership>);

impl State {
    pub fn new(leading: Option<Leading>) -> Self {
        let state = State {
            deposed: CancellationToken::new(),
            leading: Arc::default(),
            reports: Mutex::default(),
            own_node: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            started: Instant::now(),
        };
        leading.into_iter().for_each(|it| state.lead(it));
        state
    }

    pub fn leadership(&self) -> Option<Arc<Leadership>> {
        lock(&self.leading).clone().map(|it| it.1)
    }

    fn lead(&self, leading: Leading) {
        let ended = leading.1.ended.clone();
        let current = Arc::clone(&self.leading);
        let deposed = self.deposed.clone();
        *lock(&self.leading) = Some(leading);
        tokio::spawn(async move {
            ended.cancelled().await;
            // A coordinator that has moved the store back to its disk needs no leadership.
            if lock(&current)
                .as_ref()
                .is_some_and(|it| it.1.ended.is_cancelled())
            {
                deposed.cancel();
            }
        });
    }
}

impl Coordinators {
    /// The addresses at which agents and users reach a coordinator: the first of each one, the leader's first, and then the rest.
    pub fn addresses(&self) -> Result<Vec<Address>, Problem> {
        let own = self.config.addresses()?;
        let record = Record::load(&self.store)?;
        let mut all = vec![&own];
        all.extend(record.members.iter().map(|member| &member.addresses));
        let firsts = all.iter().filter_map(|addresses| addresses.first());
        let mut addresses = Vec::new();
        for address in firsts.chain(all.iter().copied().flatten()) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        Ok(addresses)
    }

    /// Renews the serving certificate if the coordinators or their virtual IPs have changed.
    pub fn update_names(&self) -> Result<(), Problem> {
        let virtual_ips = self.virtual_ips(&Record::load(&self.store)?);
        self.auth
            .set_names(names_with(&self.config, &self.store, virtual_ips)?)
    }

    /// The node of this coordinator's machine, if that is enrolled.
    fn own_node(&self, record: &Record) -> Option<String> {
        let leading = lock(&self.state.leading).clone().map(|it| it.0);
        leading
            .or(record.members.first().map(|it| it.node.clone()))
            .or_else(|| {
                let (mut known, changes) = (
                    lock(&self.state.own_node),
                    self.store.changes(Kind::NodeName),
                );
                known.take_if(|it| it.0 != changes);
                let find = || enrolled_node(&self.store);
                known.get_or_insert_with(|| (changes, find())).1.clone()
            })
    }

    /// The member's user, if the store has it.
    fn stored_user<'a>(&self, member: &'a Member) -> Option<&'a str> {
        let exists = |user: &&str| self.store.revision_of(&Key::user(user)).is_some();
        member.user.as_deref().filter(exists)
    }

    fn report(&self, member: &Member) -> Option<StandbyReport> {
        let reports = lock(&self.state.reports);
        reports
            .get(&member.node_id)
            .filter(|it| it.0.elapsed() < LOST_AFTER)
            .map(|it| it.1.clone())
    }

    fn facts(&self, record: &Record) -> Result<CoordinatorFacts, Problem> {
        let artifacts = match record.members.is_empty() && record.departed.is_empty() {
            true => Vec::new(),
            false => self.artifacts.list()?,
        };
        let cluster = self.engine.etcd_cluster()?;
        let cluster = cluster.as_ref();
        let machine = |member: &Member| {
            let agent = self
                .engine
                .agent(&member.node)
                .filter(|it| it.node_id == member.node_id);
            let etcd_agent = self.engine.agent(&member.etcd_node());
            Machine {
                node: member.node.clone(),
                node_id: member.node_id.clone(),
                stage: member.stage,
                in_etcd: cluster.and_then(|etcd| etcd.nodes.get(&member.etcd_node()).copied()),
                votes: cluster.is_none_or(|etcd| etcd.healthy.contains(&member.etcd_node())),
                enrolled: agent.is_some(),
                connected: agent.is_some_and(|it| it.connected && it.installed().is_some()),
                has_user: self.stored_user(member).is_some(),
                etcd_agent_enrolled: etcd_agent.is_some(),
                etcd_agent_reports: etcd_agent
                    .is_some_and(|it| it.connected && it.host().is_some()),
                lacks_artifacts: self.report(member).map(|it| {
                    artifacts
                        .iter()
                        .filter(|one| !it.artifacts.contains(&one.digest))
                        .count()
                }),
            }
        };
        let mut facts = self.engine.with_operation(CoordinatorFacts {
            own: self.own_node(record).unwrap_or_default(),
            is_shared: self.state.leadership().is_some(),
            has_settled: self.state.started.elapsed() > SETTLING,
            is_external: record.external.is_some(),
            etcd: cluster.map(|etcd| Etcd {
                voters: etcd.voters,
                is_busy: etcd.is_busy,
            }),
            members: record.members.iter().map(machine).collect(),
            departed: record.departed.iter().map(machine).collect(),
            ..CoordinatorFacts::default()
        })?;
        facts.ca = self.ca_facts(record, &facts)?;
        self.add_upgrade_facts(record, &mut facts);
        Ok(facts)
    }
}

/// The node that was enrolled from this machine, if there is exactly one.
fn enrolled_node(store: &Store) -> Option<String> {
    let id = machine::id();
    let mut nodes = store.all::<NodeRecord>(Kind::Node).ok()?;
    nodes.retain(|it| it.revoked_unix.is_none() && !id.is_empty() && it.machine_id == id);
    nodes.pop().filter(|_| nodes.is_empty()).map(|it| it.name)
}

/// The SANs of the serving certificate at the start, before the engine has read the clusters.
pub fn names(config: &Config, store: &Store) -> Result<Vec<Name>, Problem> {
    let record = Record::load(store)?;
    let own = record
        .members
        .is_empty()
        .then(|| enrolled_node(store))
        .flatten();
    // A cluster that cannot be read must not keep the coordinator from starting.
    let clusters = store.revisions(&Prefix::all(Kind::Cluster)).into_iter();
    let clusters =
        clusters.filter_map(|(name, _)| store.read::<ClusterRecord>(&Key::cluster(&name)).ok()?);
    let virtual_ips = clusters.filter_map(|it| VirtualIp::of(&it, &record, own.as_deref()));
    names_with(config, store, virtual_ips.collect())
}

/// A standby passes connections on to the leader, so the SANs include every coordinator's.
fn names_with(
    config: &Config,
    store: &Store,
    virtual_ips: Vec<VirtualIp>,
) -> Result<Vec<Name>, Problem> {
    let mut hosts = config.hosts()?;
    for member in &Record::load(store)?.members {
        hosts.push(member.ip.to_string());
        hosts.extend(member.hosts());
    }
    hosts.extend(Record::dns_names(store)?);
    hosts.extend(virtual_ips.iter().map(|it| it.address.to_string()));
    server_names(&hosts, &hostname())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_setup::coordinators::record::Stage;
    use quorate_store::Transaction;

    #[tokio::test]
    async fn the_certificate_keeps_a_removed_members_dns_name_but_not_its_address() {
        let store = Store::in_memory();
        let at = |host: &str| Address {
            session: format!("{host}:7443"),
            enroll: format!("{host}:7444"),
        };
        let first = Member {
            node: "n1".into(),
            node_id: "1".into(),
            ip: [10, 0, 0, 1].into(),
            addresses: vec![at("quorate.example"), at("10.0.0.1")],
            stage: Stage::Running,
            user: None,
        };
        for members in [vec![first], Vec::new()] {
            let change = Record::update(&store, Transaction::new(), |record| {
                record.members = members;
                Ok(())
            });
            store.commit(change.unwrap()).await.unwrap();
        }
        let config: Config = quorate_proto::yaml::from_str(
            "advertise: 10.0.0.2:7443\nlisten: 0.0.0.0:7443\nstate_dir: /var/lib/quorate\n",
        )
        .unwrap();
        let names = names(&config, &store).unwrap();
        assert!(names.contains(&Name::parse("quorate.example").unwrap()));
        assert!(!names.contains(&Name::parse("10.0.0.1").unwrap()));
    }
}

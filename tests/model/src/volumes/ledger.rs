//! What each claim must contain, and what people have given up. It is compared with the true directories, and knows nothing of the planner.

use super::Content;
use crate::{Model, Node};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Ledger {
    /// How long the data of a deleted claim must stay.
    pub keep_ms: u64,
    /// The rules that were broken.
    pub violations: BTreeSet<String>,
    /// By UID.
    accounts: BTreeMap<String, Account>,
    /// Each has the claims of one pod, which get their other data together or not at all.
    switches: Vec<Vec<Switch>>,
}

#[derive(Default)]
struct Account {
    name: String,
    /// The last acknowledged write, or 0. `None` if a person has accepted any data.
    write: Option<u64>,
    deleted_ms: Option<u64>,
    /// A person has named the loss of its data.
    is_given_up: bool,
}

/// A person has asked for other data in a claim.
struct Switch {
    claim: String,
    from_path: String,
    write: u64,
}

impl Ledger {
    pub(super) fn open(&mut self, uid: &str, name: &str) {
        let account = Account {
            name: name.to_owned(),
            write: Some(0),
            ..Account::default()
        };
        self.accounts.insert(uid.to_owned(), account);
    }

    /// The claim must have this write from now on.
    pub fn acknowledge(&mut self, uid: &str, write: u64) {
        if let Some(account) = self.accounts.get_mut(uid) {
            (account.write, account.deleted_ms) = (Some(write), None);
        }
    }

    /// Until its next write, the claim may have any data or none.
    pub(super) fn accept_any(&mut self, uid: &str) {
        if let Some(account) = self.accounts.get_mut(uid) {
            account.write = None;
        }
    }

    pub(super) fn claim_deleted(&mut self, uid: &str, now_ms: u64) {
        if let Some(account) = self.accounts.get_mut(uid) {
            // A rollback of etcd can bring back a claim whose data has gone.
            account.deleted_ms.get_or_insert(now_ms);
        }
    }

    /// A person names the loss of the claim's data.
    pub fn give_up(&mut self, name: &str) {
        let named = self.accounts.values_mut().filter(|it| it.name == name);
        named.for_each(|account| account.is_given_up = true);
    }

    pub(super) fn pod_starts(&mut self, workload: &str, contents: &[(String, Content)]) {
        for (uid, content) in contents {
            let Some(Account { name, write, .. }) = self.accounts.get(uid) else {
                continue;
            };
            let mut switches = self.switches.iter().flatten();
            let flaw = match content.write {
                _ if content.is_partial => "partial data",
                found if write.is_none_or(|write| write == found) => continue,
                found if switches.any(|it| it.claim == *uid && it.write == found) => "mixed data",
                0 => "an empty directory",
                _ => "data that lacks an acknowledged write",
            };
            (self.violations).insert(format!("{workload} starts on {flaw} in {name}"));
        }
    }
}

impl<X> Model<X> {
    /// A person asks for these writes in the claims of one pod, which are given by UID.
    pub fn allow_switch(&mut self, writes: &[(String, u64)]) {
        let switch = |(uid, write): &(String, u64)| {
            let volume = self.kubernetes.storage.claims.get(uid)?.any_volume()?;
            Some(Switch {
                claim: uid.clone(),
                from_path: volume.path.clone(),
                write: *write,
            })
        };
        let switches = writes.iter().filter_map(switch).collect();
        self.volumes.ledger.switches.push(switches);
    }

    /// Forgets the requests for other data. Returns how many of them have not been met.
    pub fn end_switches(&mut self) -> usize {
        self.note_switches();
        std::mem::take(&mut self.volumes.ledger.switches).len()
    }

    /// Whether the claim's volume points to nothing in the cluster.
    pub fn lacks_data(&self, uid: &str) -> bool {
        let claim = self.kubernetes.storage.claims.get(uid);
        claim.is_some_and(|it| it.any_volume().is_some()) && self.content_of(uid).is_none()
    }

    /// What is where the claim's volume points, if that is in the cluster.
    pub fn content_of(&self, uid: &str) -> Option<Content> {
        let volume = self.kubernetes.storage.claims.get(uid)?.any_volume()?;
        let node = self.nodes.get(&volume.node);
        let node = node.filter(|node| !node.volumes.has_left)?;
        node.volumes.content(&volume.path)
    }

    /// Checks that the last write of each claim is still somewhere. The data of a deleted claim may leave the cluster with its node, of which
    /// the plan warns.
    pub fn audit_volumes(&mut self) {
        self.note_switches();
        let ledger = &self.volumes.ledger;
        let violation = |(uid, account): (&String, &Account)| {
            let has_expired = |deleted_ms| deleted_ms + ledger.keep_ms <= self.now_ms;
            let is_free = account.is_given_up || account.deleted_ms.is_some_and(has_expired);
            let write = account.write.filter(|write| *write > 0 && !is_free)?;
            let wanted = Content {
                write,
                is_partial: false,
            };
            let holders = Vec::from_iter(self.nodes.values().filter(|node| {
                node.volumes.directories.values().any(|directory| {
                    let record = directory.record.as_ref();
                    directory.content == wanted && record.is_none_or(|it| it.claim_uid == *uid)
                })
            }));
            let stays = |node: &&Node<X>| account.deleted_ms.is_some() || !node.volumes.has_left;
            let fate = match holders.first() {
                _ if holders.iter().any(stays) => return None,
                Some(node) => format!("leaves the cluster with {}", node.name),
                None => "is deleted".to_owned(),
            };
            Some(format!("the only copy of {} {fate}", account.name))
        };
        let violations = Vec::from_iter(ledger.accounts.iter().filter_map(violation));
        self.volumes.ledger.violations.extend(violations);
    }

    /// Once all claims of a pod have the data that a person has asked for, they must keep it.
    fn note_switches(&mut self) {
        let switches = std::mem::take(&mut self.volumes.ledger.switches);
        let has_arrived = |switch: &Switch| {
            let claim = self.kubernetes.storage.claims.get(&switch.claim);
            let volume = claim.and_then(|claim| claim.volume.as_ref());
            let has_moved = volume.is_some_and(|it| it.path != switch.from_path);
            let content = self.content_of(&switch.claim).filter(|_| has_moved);
            content.is_some_and(|content| content.write == switch.write)
        };
        let (met, open): (Vec<_>, _) =
            (switches.into_iter()).partition(|pod| pod.iter().all(has_arrived));
        let ledger = &mut self.volumes.ledger;
        ledger.switches = open;
        for switch in met.iter().flatten() {
            if let Some(account) = ledger.accounts.get_mut(&switch.claim) {
                (account.write, account.is_given_up) = (Some(switch.write), false);
            }
        }
    }
}

//! The machines that hold the key of the coordinator's CA. An operator is root on every node of a cluster, so only an admin may put such a
//! machine into one, or give its name to another machine.

use quorate_access::auth::NodeRecord;
use quorate_access::epoch::machine;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use quorate_state::{ClusterRecord, OperationRecord};
use quorate_store::{Key, Store};
use serde::Deserialize;
use std::collections::BTreeSet;

/// A part of the stored list of coordinators.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    members: Vec<Enrollment>,
    /// The former coordinators, which keep the key until they can be reached.
    departed: Vec<Enrollment>,
}

#[derive(Deserialize)]
struct Enrollment {
    node: String,
    node_id: String,
}

/// The machines that hold the CA's key. The list comes from the store and not from reports, so it is correct as soon as a coordinator leads.
pub struct KeyHolders<'a> {
    store: &'a Store,
    names: BTreeSet<String>,
    machine_ids: BTreeSet<String>,
}

impl<'a> KeyHolders<'a> {
    pub fn load(store: &'a Store) -> Result<Self, Problem> {
        let listed: Listed = store.read(&Key::meta("coordinators"))?.unwrap_or_default();
        let mut machine_ids = BTreeSet::from([machine::id()]);
        for member in listed.members.iter().chain(&listed.departed) {
            let node = store.read::<NodeRecord>(&Key::node(&member.node_id))?;
            machine_ids.extend(node.map(|node| node.machine_id));
        }
        machine_ids.remove("");
        let names = listed
            .members
            .into_iter()
            .map(|member| member.node)
            .collect();
        Ok(KeyHolders {
            store,
            names,
            machine_ids,
        })
    }

    pub fn contains(&self, name: &str) -> Result<bool, Problem> {
        let node = match self.store.read::<String>(&Key::node_name(name))? {
            Some(id) => self.store.read::<NodeRecord>(&Key::node(&id))?,
            None => None,
        };
        Ok(match node {
            _ if self.names.contains(name) => true,
            Some(node) => self.machine_ids.contains(&node.machine_id),
            // A replacement could wait under this name until an admin enrolls this machine.
            None => {
                !name.is_empty() && name.eq_ignore_ascii_case(&quorate_system::files::hostname())
            }
        })
    }

    /// A viewer changes nothing, and sees the plan that an admin would.
    pub fn check_addition(&self, caller: &str, name: &str) -> Result<(), Problem> {
        match !is_admin(caller) && !caller.starts_with("viewer/") && self.contains(name)? {
            true => Err(denied_addition(name)),
            false => Ok(()),
        }
    }

    /// Checks a machine that enrolls under a name that `cluster` waits for. The admin who enrolls it may not know of that.
    pub fn check_awaited(
        &self,
        cluster: &ClusterRecord,
        name: &str,
        machine_id: &str,
    ) -> Result<(), Problem> {
        if !self.machine_ids.contains(machine_id) || self.contains(name)? {
            return Ok(());
        }
        if let Some(id) = &cluster.operation
            && let Some(waiting) = self.store.read::<OperationRecord>(&Key::operation(id))?
            && is_admin(&waiting.ordered_by)
        {
            return Ok(());
        }
        let what = format!(
            "{name} is a coordinator's machine, and would join the cluster {} without an admin's request",
            cluster.name
        );
        Err(Problem {
            what,
            ..denied_addition(name)
        }
        .next("enroll it under a name that no cluster lists; an admin can then add it to one"))
    }

    /// Checks a token of `creator` that is made or used for this name. `joiner` is the ID of the machine that it would put into a cluster.
    pub fn check_token(
        &self,
        creator: &str,
        name: &str,
        joiner: Option<&str>,
    ) -> Result<(), Problem> {
        if is_admin(creator) {
            return Ok(());
        }
        if self.contains(name)? {
            let what = format!(
                "only an admin may enroll a machine as {name}, which is a coordinator's machine"
            );
            return Err(Problem::new(Code::DeniedCoordinator, what)
                .at(name)
                .because("the machine that has this name would be locked out")
                .next(format!("choose another name, or ask an admin for the token: quorate token create --node {name}")));
        }
        match joiner.is_some_and(|id| self.machine_ids.contains(id)) {
            true => Err(denied_addition(name)),
            false => Ok(()),
        }
    }
}

/// Refuses what an operator has uploaded, for a coordinator's machine on which operators are not root anyway.
pub fn check_artifacts<'a>(
    node: &str,
    artifacts: impl IntoIterator<Item = &'a ArtifactRef>,
) -> Result<(), Problem> {
    let Some(ArtifactRef {
        name,
        operator,
        digest,
        ..
    }) = artifacts
        .into_iter()
        .find(|artifact| !artifact.operator.is_empty())
    else {
        return Ok(());
    };
    let what = format!(
        "only an admin may choose what {node} installs, and {name} is from the operator {operator}"
    );
    Err(Problem::new(Code::DeniedCoordinator, what)
        .at(node)
        .because("it could read the key of the coordinator's CA")
        .next(format!("add your own copy with quorate artifacts add FILE, or: quorate artifacts remove {digest}; then repeat the command")))
}

fn is_admin(identity: &str) -> bool {
    identity.starts_with("admin/")
}

fn denied_addition(name: &str) -> Problem {
    let what =
        format!("only an admin may add {name} to a cluster, because it is a coordinator's machine");
    Problem::new(Code::DeniedCoordinator, what)
        .at(name)
        .because("operators and privileged pods could read the key of the coordinator's CA there")
        .next("use another machine, or ask an admin; if it is only a clone, give it its own /etc/machine-id and enroll it under a new name")
}

//! What the loss of a machine or a zone would take down. No decision depends on it; `plan` and `status` report it.

pub mod layout;
#[cfg(test)]
mod tests;

use crate::model::{DesiredState, NodeName};
use layout::{Group, Layout, Part};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assessment {
    /// How many machines may fail, whichever they are, before a part goes down. It is 0 while a part is unknown.
    pub tolerates: usize,
    /// The value that `tolerates` would have if every unknown part turned out well.
    pub tolerates_at_most: usize,
    /// The machines whose loss takes something down. The loss of any other does not.
    pub machines: BTreeMap<NodeName, BTreeSet<Part>>,
    pub zones: BTreeMap<String, BTreeSet<Part>>,
    /// The parts that already lack the working machines that they need. They are not repeated for each machine and zone.
    pub down: BTreeSet<Part>,
    pub weaknesses: Vec<Weakness>,
}

/// The single points of failure of one part. Zones are named only if no single machine takes it down.
#[derive(Clone, Debug, PartialEq)]
pub enum Weakness {
    Machines(Part, Vec<NodeName>),
    Zones(Part, Vec<String>),
}

/// `desired` only supplies the zones. The cost depends on the size of the groups, not of the cluster.
pub fn assess(layout: &Layout, desired: &DesiredState) -> Assessment {
    let mut result = Assessment::default();
    for (&part, group) in &layout.groups {
        let Some(spare) = group.spare() else {
            result.down.insert(part);
            continue;
        };
        // Whatever carries the endpoint, it answers only while an API server does.
        let lost = match part {
            Part::ApiServers => vec![part, Part::Endpoint],
            Part::Etcd
            | Part::Endpoint
            | Part::Dns
            | Part::CephMonitors
            | Part::CephOsds
            | Part::Coordinator => vec![part],
        };
        let mut zones = vital_zones(group, spare, desired);
        // CRUSH may keep the copies in different zones, so that many nodes of one can fail together.
        zones.retain(|_| part != Part::CephOsds || spare == 0);
        for zone in &zones {
            result.zones.entry(zone.clone()).or_default().extend(&lost);
        }
        if spare == 0 {
            let machines: Vec<NodeName> = group.up.iter().cloned().collect();
            for name in machines
                .iter()
                .filter(|it| part != Part::Coordinator || desired.node(it).is_some())
            {
                let parts = result.machines.entry(name.clone()).or_default();
                parts.extend(&lost);
            }
            result.weaknesses.push(Weakness::Machines(part, machines));
        } else if !zones.is_empty() {
            result.weaknesses.push(Weakness::Zones(part, zones));
        }
    }
    let serving = layout.groups.iter().filter(|it| *it.0 != Part::Coordinator);
    let spares = serving.map(|it| it.1.spare().unwrap_or(0));
    result.tolerates_at_most = spares.min().unwrap_or(0);
    if layout.unknown.is_empty() {
        result.tolerates = result.tolerates_at_most;
    }
    result
}

/// The zones that hold more of the group's machines than it can spare.
fn vital_zones(group: &Group, spare: usize, desired: &DesiredState) -> Vec<String> {
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    for name in &group.up {
        if let Some(zone) = desired.node(name).and_then(|it| it.zone.as_ref()) {
            *counts.entry(zone).or_default() += 1;
        }
    }
    let vital = counts.into_iter().filter(|(_, count)| *count > spare);
    vital.map(|(zone, _)| zone.clone()).collect()
}

//! Decides what belongs to an installation that is being removed, and whether it may be (pure).

use quorate_proto::v1::{Code, Installation, MachineState, Problem};
use std::path::Path;

/// The purge of the packages empties these directories.
const PURGED: [&str; 3] = [
    "/var/lib/quorate",
    "/var/lib/quorate-agent",
    "/var/lib/quorate-etcd",
];

/// Adds to what is `found` now what an earlier attempt has stored, unless another cluster was created since.
pub fn continued(mut found: Installation, stored: Option<Installation>) -> Installation {
    let is_same =
        |stored: &Installation| !found.has_cluster || stored.cluster_id == found.cluster_id;
    let Some(stored) = stored.filter(is_same) else {
        return found;
    };
    for machine in &mut found.machines {
        let mut all = stored.machines.iter();
        let Some(earlier) = all.find(|earlier| earlier.node_id == machine.node_id) else {
            continue;
        };
        machine.is_node |= earlier.is_node;
        machine.is_coordinator |= earlier.is_coordinator;
        if earlier.state() == MachineState::Removed && machine.state() == MachineState::Down {
            machine.clone_from(earlier);
        }
    }
    found.volume_roots.extend(stored.volume_roots);
    found.volume_roots.sort();
    found.volume_roots.dedup();
    if !found.has_cluster {
        found.name = stored.name;
        found.cluster_id = stored.cluster_id;
        found.backups = stored.backups;
    }
    found
}

/// `clusters` has the name of each cluster, and whether it was adopted.
pub fn refusals(
    installation: &Installation,
    clusters: &[(String, bool)],
    application: Option<&str>,
) -> Vec<Problem> {
    let refused = |what: String| Problem::new(Code::RefusedUninstall, what);
    let mut refusals = Vec::new();
    for (name, is_adopted) in clusters {
        let is_other = clusters.len() > 1 && application != Some(name.as_str());
        let what = match (is_adopted, is_other) {
            (true, _) => format!("quorate has adopted the cluster {name}, and did not create it"),
            (false, true) => format!("the coordinator has several clusters, among them {name}"),
            (false, false) => continue,
        };
        refusals.push(refused(what).next(format!(
            "to leave it running: quorate cluster forget {name}\n\
             to delete it: quorate cluster forget {name} --reset\n\
             then run this command again"
        )));
    }
    let is_purged = |path: &str| PURGED.iter().any(|it| Path::new(path).starts_with(it));
    if is_purged(&installation.backups) {
        let what = "the backups are in a directory that is deleted with quorate's packages";
        let next = "copy them elsewhere, and give the backups another location";
        refusals.push(
            refused(what.to_owned())
                .at(&installation.backups)
                .next(next),
        );
    }
    if let Some(root) = installation
        .volume_roots
        .iter()
        .find(|root| is_purged(root))
    {
        let what = "the volumes are in a directory that is deleted with quorate's packages";
        let next =
            "copy what you need elsewhere, then: quorate cluster forget --reset --delete-volumes";
        refusals.push(refused(what.to_owned()).at(root).next(next));
    }
    refusals
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::InstalledMachine;

    fn machine(node_id: &str, state: MachineState, is_known: bool) -> InstalledMachine {
        InstalledMachine {
            node_id: node_id.to_owned(),
            state: state.into(),
            is_node: is_known,
            is_coordinator: is_known,
            ..InstalledMachine::default()
        }
    }

    fn stored() -> Installation {
        Installation {
            name: "wiki".to_owned(),
            cluster_id: "1".to_owned(),
            has_cluster: true,
            volume_roots: vec!["/data/1".to_owned()],
            backups: "/mnt/backups".to_owned(),
            machines: vec![
                machine("gone", MachineState::Removed, true),
                machine("back", MachineState::Removed, true),
                machine("down", MachineState::Connected, true),
            ],
            refusals: Vec::new(),
        }
    }

    #[test]
    fn a_second_attempt_knows_the_forgotten_cluster_and_the_machines_that_are_done() {
        let found = Installation {
            machines: vec![
                machine("gone", MachineState::Down, false),
                machine("back", MachineState::Connected, false),
                machine("down", MachineState::Down, false),
                machine("new", MachineState::Connected, false),
            ],
            ..Installation::default()
        };
        let expected = Installation {
            has_cluster: false,
            machines: vec![
                machine("gone", MachineState::Removed, true),
                machine("back", MachineState::Connected, true),
                machine("down", MachineState::Down, true),
                machine("new", MachineState::Connected, false),
            ],
            ..stored()
        };
        assert_eq!(continued(found, Some(stored())), expected);
    }

    #[test]
    fn a_later_cluster_gets_nothing_of_an_abandoned_attempt() {
        let found = Installation {
            cluster_id: "2".to_owned(),
            has_cluster: true,
            machines: vec![machine("gone", MachineState::Down, false)],
            ..Installation::default()
        };
        assert_eq!(continued(found.clone(), Some(stored())), found);
    }

    #[test]
    fn other_and_adopted_clusters_are_refused_with_the_way_out() {
        let refused = |clusters: &[(&str, bool)], application| {
            let clusters = clusters
                .iter()
                .map(|(name, is_adopted)| (name.to_string(), *is_adopted));
            refusals(&stored(), &Vec::from_iter(clusters), application)
        };
        assert_eq!(refused(&[], None), []);
        assert_eq!(refused(&[("prod", false)], None), []);
        assert_eq!(refused(&[("a", false), ("b", false)], None).len(), 2);
        for found in [
            refused(&[("prod", true)], None),
            refused(&[("prod", false), ("wiki", false)], Some("wiki")),
        ] {
            assert_eq!(found.len(), 1);
            assert!(found[0].next.contains("quorate cluster forget prod"));
        }
    }

    #[test]
    fn the_purge_must_not_reach_backups_or_volumes() {
        for (backups, root, count) in [
            ("s3://bucket/wiki", "/var/lib/quorate-volumes/1", 0),
            ("/var/lib/quorate/backups", "/data/1", 1),
            ("", "/var/lib/quorate-agent/data/1", 1),
        ] {
            let installation = Installation {
                backups: backups.to_owned(),
                volume_roots: vec![root.to_owned()],
                ..stored()
            };
            assert_eq!(refusals(&installation, &[], None).len(), count);
        }
    }
}

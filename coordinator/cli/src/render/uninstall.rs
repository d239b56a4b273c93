//! The plan of `quorate uninstall`, and its list of what stays.

use quorate_proto::v1::{Installation, InstalledMachine, MachineState};
use quorate_text::clean_lines;
use quorate_text::units::bytes;
use std::path::Path;

/// What becomes of the volumes and the etcd snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    Keep,
    Delete,
}

/// The word that confirms the removal.
pub fn name(installation: &Installation) -> &str {
    match installation.name.as_str() {
        "" => "quorate",
        name => name,
    }
}

/// `data` is `None` until the user has chosen.
pub fn plan(installation: &Installation, data: Option<Data>) -> String {
    let mut lines = vec![format!("This removes {}:", name(installation))];
    for machine in &installation.machines {
        lines.push(format!("  {}: {}", machine.name, fate(machine)));
    }
    lines.push(
        "  Last: this machine's coordinator, with its CA, users, settings and licence".to_owned(),
    );
    lines.push(String::new());
    if !installation.cluster_id.is_empty() {
        lines.push(match data {
            Some(Data::Keep) => "The data stays on the machines' disks:".to_owned(),
            Some(Data::Delete) => "The data is DELETED from the machines' disks:".to_owned(),
            None => "The data stays or is deleted, as you choose:".to_owned(),
        });
        let roots = installation.volume_roots.iter();
        lines.extend(roots.map(|root| format!("  the volumes in {root}")));
        lines.push("  the etcd snapshots in /var/lib/quorate-agent/snapshots".to_owned());
        lines.push(backups(installation));
    }
    lines.push("Other packages, your firewall's rules and your own files stay.".to_owned());
    lines.extend(by_hand(installation, data.unwrap_or(Data::Keep)));
    clean_lines(lines)
}

fn fate(machine: &InstalledMachine) -> String {
    match machine.state() {
        MachineState::Connected => {}
        MachineState::Removed => return "already removed".to_owned(),
        MachineState::Down | MachineState::Unspecified => {
            return "it is down, so nothing is removed there".to_owned();
        }
    }
    let parts = [
        machine.is_node.then_some("its part of the cluster"),
        machine.is_coordinator.then_some("its coordinator"),
        Some("its agent"),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten()).join(", ");
    match machine.data_bytes.filter(|size| *size > 0) {
        Some(size) => format!("{parts}; it has {} of data", bytes(size)),
        None => parts,
    }
}

fn backups(installation: &Installation) -> String {
    match installation.backups.as_str() {
        "" => "There are no off-site backups.".to_owned(),
        location => format!("The backups stay in {location}. A restore needs their key."),
    }
}

/// `own_state` is the coordinator's state directory, if that is still there.
pub fn outcome(installation: &Installation, data: Data, own_state: Option<&Path>) -> String {
    let mut lines = Vec::new();
    let machines = installation.machines.iter();
    for machine in machines.filter(|machine| machine.state() == MachineState::Removed) {
        lines.push(format!(
            "quorate is removed from {}. It leaves:",
            machine.name
        ));
        for leftover in &machine.leftovers {
            let size = leftover.bytes.map(|size| format!(" ({})", bytes(size)));
            let size = size.unwrap_or_default();
            lines.push(format!("  {}{size}: {}", leftover.name, leftover.what));
        }
        if machine.is_coordinator {
            lines.push("  quorate: the system user of the coordinator".to_owned());
        } else if machine.leftovers.is_empty() {
            lines.push("  nothing".to_owned());
        }
        lines.push(String::new());
    }
    let own_state = own_state.map(Path::display);
    lines.extend(own_state.map(|folder| {
        format!("{folder} stays on this machine, and may hold the coordinator's keys.")
    }));
    if !installation.cluster_id.is_empty() {
        lines.push(
            "Any data of hostPath volumes and of other storage classes stays where it is."
                .to_owned(),
        );
    }
    if !installation.backups.is_empty() {
        lines.push(backups(installation));
    }
    lines.push(
        "Your DNS records, and the rules of your own firewalls and load balancers, are unchanged."
            .to_owned(),
    );
    lines.extend(by_hand(installation, data));
    clean_lines(lines)
}

/// The command for each machine that is down.
fn by_hand(installation: &Installation, data: Data) -> Vec<String> {
    let mut lines = Vec::new();
    let machines = installation.machines.iter();
    for machine in machines.filter(|machine| machine.state() == MachineState::Down) {
        let mut command = "sudo quorate-agent uninstall".to_owned();
        if machine.is_node {
            command += &format!(" --cluster {}", quoted(&installation.cluster_id));
            for root in &installation.volume_roots {
                command += &format!(" --volumes {}", quoted(root));
            }
        }
        if machine.is_node && data == Data::Delete {
            command += " --delete-data";
        }
        if machine.is_coordinator {
            command += " --standby";
        }
        lines.push(String::new());
        lines.push(format!(
            "{} is down, and keeps all that it has. When it is back, run there:",
            machine.name
        ));
        lines.push(format!("  {command}"));
    }
    lines
}

/// One word of a shell. A node's report may have chosen it.
fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    match word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Leftover;

    fn installation() -> Installation {
        let machine = |name: &str, state: MachineState| InstalledMachine {
            name: name.to_owned(),
            state: state.into(),
            is_node: true,
            is_coordinator: true,
            leftovers: vec![Leftover {
                name: "/data/1".to_owned(),
                what: "the data of volumes".to_owned(),
                bytes: Some(3 << 30),
            }],
            ..InstalledMachine::default()
        };
        Installation {
            name: "wiki".to_owned(),
            cluster_id: "1".to_owned(),
            volume_roots: vec!["/it's $(here)/1".to_owned()],
            backups: "s3://backups/wiki".to_owned(),
            machines: vec![
                machine("n1", MachineState::Removed),
                machine("n2", MachineState::Down),
            ],
            ..Installation::default()
        }
    }

    #[test]
    fn the_outcome_lists_what_stays_and_the_command_for_a_machine_that_is_down() {
        let text = outcome(&installation(), Data::Delete, None);
        for part in [
            "removed from n1",
            &format!("/data/1 ({})", bytes(3 << 30)),
            "The backups stay in s3://backups/wiki",
            "n2 is down",
            r"uninstall --cluster 1 --volumes '/it'\''s $(here)/1' --delete-data --standby",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(!text.contains("removed from n2"));
    }

    #[test]
    fn a_plan_without_an_answer_prints_no_command_that_deletes_data() {
        let text = plan(&installation(), None);
        assert!(text.contains("quorate-agent uninstall") && !text.contains("--delete-data"));
    }
}

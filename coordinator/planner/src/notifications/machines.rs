//! Makes a lost machine one cause. A standby's machine is a node of two clusters: its own, and that of the coordinators' etcd.

use crate::diagnosis::Finding;
use quorate_proto::coordinators::machine;
use quorate_proto::v1::CheckName;

pub fn is_away(finding: &Finding) -> bool {
    finding.id.kind == CheckName::Agent && !finding.passes()
}

/// Marks the findings of the coordinators' etcd on the machines that are `away` as consequences.
pub fn blame(of_coordinators: &mut [Finding], away: &[Finding]) {
    for finding in of_coordinators {
        let Some(member) = &finding.id.node else {
            continue;
        };
        let is_its_machine = |it: &&Finding| it.id.node.iter().any(|it| it.0 == machine(&member.0));
        if let Some(cause) = away.iter().find(is_its_machine) {
            finding.caused_by = Some(cause.id.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeName;
    use quorate_proto::v1::{Code, Problem};

    #[test]
    fn only_the_member_on_a_lost_machine_is_its_consequence() {
        let away = |node: &str| {
            let found = Problem::new(Code::AgentAway, "away").fatal(CheckName::Agent);
            Finding::new(Some(NodeName(node.into())), found)
        };
        let mut members = [away("n2.coordinator"), away("n3.coordinator")];
        assert!(is_away(&away("n3")));
        blame(&mut members, &[away("n3")]);
        assert_eq!(members.map(|it| it.caused_by), [None, Some(away("n3").id)]);
    }
}

//! Recognizes what the load balancers of clouds do to the connections of their own backends. This module does no I/O.
//!
//! A faulty load balancer can look the same from one member, but not from all of them.

use super::verdict::{Attempt, was_reached};
use quorate_proto::v1::{Problem, ServingMember};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hairpin {
    /// Every connection of a backend goes to that backend.
    Returned,
    /// The connections that are sent back to their sender are lost.
    Dropped,
}

impl Hairpin {
    pub fn of(attempts: &[Attempt], servers: &[ServingMember], own: &str) -> Option<Self> {
        let own = servers.iter().find(|server| server.name == own)?;
        let reached = servers
            .iter()
            .filter(|server| was_reached(attempts, server))
            .count();
        match (
            was_reached(attempts, own),
            attempts.contains(&Attempt::Lost),
        ) {
            (true, false) if reached == 1 && servers.len() > 1 => Some(Hairpin::Returned),
            (false, true) if reached > 0 || servers.len() == 1 => Some(Hairpin::Dropped),
            _ => None,
        }
    }

    /// Leaves only what this member can judge.
    pub fn excuse(self, attempts: &mut Vec<Attempt>, servers: &mut Vec<ServingMember>, own: &str) {
        attempts.retain(|attempt| *attempt != Attempt::Lost);
        servers.retain(|server| (server.name == own) == (self == Hairpin::Returned));
    }

    pub fn ask_for_node_local(self, problem: Problem) -> Problem {
        let what = match self {
            Hairpin::Returned => "hands a backend its own connections, as Google Cloud's does",
            Hairpin::Dropped => {
                "drops a backend's connections to itself, as those of AWS and Azure do"
            }
        };
        let next = format!(
            "if the load balancer {what}, set loadBalancer.nodeLocal: true and apply the cluster file; otherwise {}",
            problem.next
        );
        problem.next(next)
    }
}

#[cfg(test)]
mod tests {
    use super::super::verdict::evaluate;
    use super::*;

    /// Member a probes. Each letter is a server, and `-` is a lost connection.
    #[test]
    fn only_a_members_own_connections_are_excused() {
        for (servers, attempts, expected) in [
            ("abc", "abc", "reached abc"),
            ("abc", "aaa", "reached a"),
            ("abc", "-bc", "reached bc"),
            ("a", "---", "reached "),
            ("abc", "-bb", "never leads to c"),
            ("abc", "bcb", "never leads to a"),
            ("abc", "aba", "never leads to c"),
            ("bcd", "bbb", "never leads to c, d"),
            ("abc", "abc-", "endpoint failed"),
            ("abc", "---", "endpoint succeeds"),
        ] {
            let mut servers = Vec::from_iter(servers.chars().map(|name| ServingMember {
                name: name.into(),
                fingerprint: name.into(),
            }));
            let mut attempts = Vec::from_iter(attempts.chars().map(|name| match name {
                '-' => Attempt::Lost,
                name => Attempt::Member(name.into()),
            }));
            if let Some(hairpin) = Hairpin::of(&attempts, &servers, "a") {
                let strict = evaluate(&attempts, &servers, true).unwrap_err();
                assert!(
                    hairpin
                        .ask_for_node_local(strict)
                        .to_string()
                        .contains("nodeLocal")
                );
                hairpin.excuse(&mut attempts, &mut servers, "a");
            }
            let said = evaluate(&attempts, &servers, true).map_or_else(
                |problem| problem.what,
                |names| format!("reached {}", names.concat()),
            );
            assert!(said.ends_with(expected), "{said}, not {expected}");
        }
    }
}

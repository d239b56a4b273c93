//! Decides whether a machine may enroll, from its token, the requested name and the node that has that name (pure).

use super::{TokenRecord, TokenUse};
use quorate_proto::v1::{Code, EnrollRequest, Problem};
use std::time::Duration;

/// Within this time the same token and key get the same response, so that an agent can retry after a lost reply.
pub const REPEAT_WINDOW: Duration = Duration::from_secs(10 * 60);

#[derive(Debug, PartialEq)]
pub enum Admission {
    Enroll,
    Repeat(TokenUse),
}

/// The node that currently has the requested name.
#[derive(Clone, Copy)]
pub struct Holder<'a> {
    pub machine_id: &'a str,
    pub connected: bool,
}

pub fn decide(
    token: &TokenRecord,
    name: &str,
    request: &EnrollRequest,
    key: &str,
    holder: Option<Holder<'_>>,
    now: i64,
) -> Result<Admission, Problem> {
    let is_repeated = |it: &&TokenUse| {
        it.key == key && it.node_name == name && now - it.unix < super::seconds(REPEAT_WINDOW)
    };
    if let Some(used) = token.uses().find(is_repeated) {
        return Ok(Admission::Repeat(used.clone()));
    }
    if let Some(used) = &token.used {
        let cause = match token.uses().count() {
            1 => format!("node {} enrolled with it", used.node_name),
            count => format!("{count} nodes enrolled with it, which is its limit"),
        };
        return Err(
            denied(Code::DeniedTokenUsed, "this token has already been used").because(cause),
        );
    }
    if token.revoked_unix.is_some() {
        return Err(denied(Code::DeniedTokenRevoked, "this token was revoked"));
    }
    if now >= token.expires_unix {
        return Err(denied(Code::DeniedTokenExpired, "this token has expired"));
    }
    if !token.node.is_empty() && token.node != name {
        return Err(denied(Code::DeniedNodeName, "this token is for another node").at(name));
    }
    match holder {
        None => Ok(Admission::Enroll),
        // A token created for this name permits replacing the node.
        Some(_) if token.node == name => Ok(Admission::Enroll),
        Some(old) if old.machine_id != request.machine_id => Err(Problem::new(
            Code::DeniedNameTaken,
            "another machine has this node name",
        )
        .at(name)
        .next(format!(
            "choose another name, or replace the other machine: quorate token create --node {name}"
        ))),
        // The node is connected, so this is another machine: a cloned disk has the same machine ID.
        Some(old) if old.connected => Err(connected(name)),
        Some(_) => Ok(Admission::Enroll),
    }
}

fn connected(name: &str) -> Problem {
    Problem::new(Code::DeniedNameConnected, "a node with this name is already connected")
        .at(name)
        .because("this machine is a clone with the same /etc/machine-id, or is already enrolled")
        .next(format!(
            "to take over the name: quorate token create --node {name}. A clone first needs its own machine ID: rm /etc/machine-id; systemd-machine-id-setup; reboot"
        ))
}

pub fn denied(code: Code, what: &str) -> Problem {
    Problem::new(code, what).next("create a new token: quorate token create")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> TokenRecord {
        TokenRecord {
            expires_unix: 1000,
            ..TokenRecord::default()
        }
    }

    fn used(unix: i64) -> TokenUse {
        TokenUse {
            unix,
            key: "key".to_owned(),
            node_name: "n1".to_owned(),
            ..TokenUse::default()
        }
    }

    fn holder(machine_id: &str, connected: bool) -> Holder<'_> {
        Holder {
            machine_id,
            connected,
        }
    }

    #[test]
    fn admission_depends_on_the_token_and_the_name() {
        let request = EnrollRequest {
            machine_id: "m1".to_owned(),
            ..EnrollRequest::default()
        };
        let code = |token: &TokenRecord, key: &str, holder: Option<Holder<'_>>, now| match decide(
            token, "n1", &request, key, holder, now,
        ) {
            Ok(Admission::Enroll) => "enroll".to_owned(),
            Ok(Admission::Repeat(_)) => "repeat".to_owned(),
            Err(problem) => problem.code,
        };
        let live = token();
        let named = |node: &str| TokenRecord {
            node: node.to_owned(),
            ..token()
        };
        let consumed = TokenRecord {
            used: Some(used(100)),
            ..token()
        };
        let revoked = TokenRecord {
            revoked_unix: Some(1),
            ..token()
        };
        let same = holder("m1", false);
        let copied = holder("m1", true);
        let other = holder("m2", true);
        let away = holder("m2", false);
        let cases = [
            (&live, "key", None, 999, "enroll"),
            (&live, "key", None, 1000, "denied-token-expired"),
            (&revoked, "key", None, 10, "denied-token-revoked"),
            (&named("n1"), "key", None, 10, "enroll"),
            (&named("n2"), "key", None, 10, "denied-node-name"),
            (&consumed, "key", Some(same), 699, "repeat"),
            (&consumed, "key", Some(same), 700, "denied-token-used"),
            (&consumed, "other", None, 101, "denied-token-used"),
            (&live, "key", Some(same), 10, "enroll"),
            (&live, "key", Some(copied), 10, "denied-name-connected"),
            (&named("n1"), "key", Some(copied), 10, "enroll"),
            // The response was lost, and the node has connected since.
            (&consumed, "key", Some(copied), 101, "repeat"),
            (&live, "key", Some(other), 10, "denied-name-taken"),
            (&live, "key", Some(away), 10, "denied-name-taken"),
            (&named("n1"), "key", Some(other), 10, "enroll"),
        ];
        for (at, (token, key, holder, now, expected)) in cases.into_iter().enumerate() {
            assert_eq!(code(token, key, holder, now), expected, "case {at}");
        }
    }
}

//! The `storage` section: a check of replicated storage that must pass before a node is taken down.

use super::FieldError;
use super::duration::seconds_in;
use super::file;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

const SECONDS: RangeInclusive<u32> = 1..=300;
const DEFAULT_SECONDS: u32 = 30;
/// Anything longer belongs in a script.
const MAX_WORDS: usize = 64;
const MAX_WORD: usize = 4_096;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    pub check: Check,
    pub seconds: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Check {
    /// A program and its arguments, run as root on a control plane.
    Command(Vec<String>),
    /// Checks Ceph through the Rook toolbox in this namespace.
    RookCeph(String),
}

impl Storage {
    pub fn rook_namespace(&self) -> Option<&str> {
        match &self.check {
            Check::RookCeph(namespace) => Some(namespace),
            Check::Command(_) => None,
        }
    }
}

pub fn resolve(section: &file::Storage, kubernetes: bool) -> Result<Option<Storage>, FieldError> {
    let Some(section) = &section.check else {
        return Ok(None);
    };
    let seconds = match section.timeout.as_deref() {
        None => DEFAULT_SECONDS,
        Some(text) => seconds_in("storage.check.timeout", text, SECONDS, "from 1s to 5m")?,
    };
    let check = match (&section.command, &section.rook_ceph) {
        (Some(words), None) => Check::Command(command(words)?),
        (None, Some(rook)) if kubernetes => Check::RookCeph(namespace(&rook.namespace)?),
        (None, Some(_)) => {
            let wrong = "Rook needs Kubernetes, but this is a standalone etcd cluster";
            return Err(("storage.check.rook-ceph", wrong.to_owned()));
        }
        (None, None) | (Some(_), Some(_)) => {
            let wrong = "specify exactly one of command and rook-ceph";
            return Err(("storage.check", wrong.to_owned()));
        }
    };
    Ok(Some(Storage { check, seconds }))
}

fn command(words: &[String]) -> Result<Vec<String>, FieldError> {
    let wrong = |what: String| Err(("storage.check.command", what));
    let Some(program) = words.first() else {
        return wrong(
            "the command is empty: list the program and each argument as separate items".to_owned(),
        );
    };
    if !program.starts_with('/') {
        return wrong(format!("the program {program:?} is not an absolute path"));
    }
    if words.len() > MAX_WORDS || words.iter().any(|it| it.len() > MAX_WORD) {
        return wrong(format!(
            "the command exceeds {MAX_WORDS} arguments or {MAX_WORD} bytes per argument: move it into a script"
        ));
    }
    if words.iter().any(|it| it.contains('\0')) {
        return wrong("the command contains a NUL byte".to_owned());
    }
    Ok(words.to_vec())
}

fn namespace(name: &str) -> Result<String, FieldError> {
    if super::syntax::is_dns_label(name) {
        return Ok(name.to_owned());
    }
    Err((
        "storage.check.rook-ceph.namespace",
        format!("{name:?} is not a valid namespace name"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(text: &str, kubernetes: bool) -> Result<Option<Storage>, String> {
        let section: file::Storage =
            quorate_proto::yaml::from_str(text).map_err(|it| it.to_string())?;
        resolve(&section, kubernetes).map_err(|(field, _)| field.to_owned())
    }

    #[test]
    fn storage_checks_are_validated() {
        let command = Storage {
            check: Check::Command(vec!["/usr/local/sbin/ok".into(), "a b".into()]),
            seconds: 30,
        };
        let text = "check: {command: [/usr/local/sbin/ok, a b], on: control-plane}";
        assert_eq!(resolved(text, false), Ok(Some(command)));
        let rook = Storage {
            check: Check::RookCeph("rook-ceph".into()),
            seconds: 60,
        };
        let text = "check: {rook-ceph: {}, timeout: 1m}";
        assert_eq!(resolved(text, true), Ok(Some(rook)));
        assert_eq!(resolved("{}", true), Ok(None));
        for (check, kubeadm, field) in [
            ("rook-ceph: {}", false, ".rook-ceph"),
            ("", true, ""),
            ("command: [/a], rook-ceph: {}", true, ""),
            ("command: []", true, ".command"),
            ("command: [ceph, status]", true, ".command"),
            ("command: [/a], timeout: 6m", true, ".timeout"),
            ("rook-ceph: {namespace: a b}", true, ".rook-ceph.namespace"),
        ] {
            let found = resolved(&format!("check: {{{check}}}"), kubeadm);
            assert_eq!(found, Err(format!("storage.check{field}")), "{check}");
        }
        // Shell command lines and other locations are not supported.
        assert!(resolved("check: {command: /a b}", true).is_err());
        assert!(resolved("check: {command: [/a], on: worker}", true).is_err());
    }
}

//! The cluster file's apt source as nodes use it, and the expiry of its key (pure).

use super::Spec;
use quorate_pki::Keyring;
use quorate_proto::debian::repository;
use quorate_proto::releases::{Date, Minor};
use quorate_proto::v1::{AptSource, Code, Problem, Severity};

/// How many seconds before a key expires its renewal is due.
const NOTICE: u64 = 30 * 86_400;

/// A repository for one minor release of Kubernetes follows `version`. The stored source stays as written, because markers depend on it.
pub fn source(spec: &Spec) -> Option<AptSource> {
    let mut source = spec.apt.clone()?;
    let minor = Minor::parse(&spec.cluster.version).filter(|_| spec.has_kubernetes());
    if let Some((uri, minor)) = source.uri().zip(minor) {
        source.line = source
            .line
            .replacen(uri, &repository::for_minor(uri, minor), 1);
    }
    Some(source)
}

/// Whether the key has expired at the Unix time `now`, or is about to.
pub fn is_due(key: &Keyring, now: u64) -> bool {
    key.expires()
        .is_some_and(|it| it.saturating_sub(NOTICE) <= now)
}

/// `None` if there is no key that expires.
pub fn key_expiry(source: Option<&AptSource>, now: u64) -> Option<(Severity, Problem)> {
    let key = Keyring::parse(&source?.key_pem)?;
    let expires = key.expires()?;
    let verb = if expires <= now { "expired" } else { "expires" };
    let what = format!("the key in install.apt.key {verb} on {}", Date::at(expires));
    if !is_due(&key, now) {
        return Some((Severity::Ok, Problem::new(Code::Ok, what)));
    }
    let problem = Problem::new(Code::AptKeyExpiry, what)
        .at("cluster file, install.apt.key")
        .because("a node can then join or be upgraded only if the repository publishes a renewed copy of the key, which the node takes by itself")
        .next(format!(
            "to end this warning, put the renewed key {} into that file and apply the cluster file",
            key.fingerprints()
        ));
    Some((Severity::Warning, problem))
}

#[cfg(any(test, feature = "testing"))]
pub mod testing {
    /// A key that expired on 2022-01-01, the same key extended to 2080, and another key.
    pub const EXPIRED: &str = include_str!("../../../proto/pki/testdata/expired.asc");
    pub const RENEWED: &str = include_str!("../../../proto/pki/testdata/renewed.asc");
    pub const OTHER: &str = include_str!("../../../proto/pki/testdata/other.asc");
}

#[cfg(test)]
mod tests {
    use super::testing::EXPIRED;
    use super::*;

    #[test]
    fn expiry_is_a_warning_from_thirty_days_before() {
        let source = AptSource {
            key_pem: EXPIRED.into(),
            ..AptSource::default()
        };
        let end = 1_640_995_200;
        for (now, severity, text) in [
            (end - NOTICE - 1, Severity::Ok, "expires on 2022-01-01"),
            (end - NOTICE, Severity::Warning, "expires on 2022-01-01"),
            (end, Severity::Warning, "expired on 2022-01-01"),
        ] {
            let found = key_expiry(Some(&source), now).unwrap();
            assert!(
                found.0 == severity && found.1.what.ends_with(text),
                "{found:?}"
            );
        }
        assert_eq!(key_expiry(Some(&AptSource::default()), end), None);
    }
}

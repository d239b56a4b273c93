//! Parses and evaluates the Depends and Provides fields of Debian packages (Debian Policy, chapter 7).

use super::version;
use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::fmt;

/// An operator, and the results of a comparison that satisfy it.
type Operator = (&'static str, &'static [Ordering]);

/// Policy no longer allows `<` and `>`. dpkg still reads them, as `<=` and `>=`.
const OPERATORS: [Operator; 7] = [
    ("<<", &[Less]),
    ("<=", &[Less, Equal]),
    (">>", &[Greater]),
    (">=", &[Greater, Equal]),
    ("=", &[Equal]),
    ("<", &[Less, Equal]),
    (">", &[Greater, Equal]),
];

/// A package name with an optional version constraint, such as `runc (>= 1.1)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relation {
    pub package: String,
    constraint: Option<(Operator, String)>,
}

impl Relation {
    /// Reads `name:any (>= 1.2) [amd64]`. Architecture qualifiers are ignored.
    fn parse(text: &str) -> Option<Self> {
        let ends_name = |c: char| c.is_whitespace() || ":([".contains(c);
        let package = text.trim().split(ends_name).next()?;
        let constraint = || {
            let inner = text.split_once('(')?.1.split_once(')')?.0.trim();
            OPERATORS.into_iter().find_map(|operator| {
                Some((operator, inner.strip_prefix(operator.0)?.trim().to_owned()))
            })
        };
        (!package.is_empty()).then(|| Relation {
            package: package.to_owned(),
            constraint: constraint(),
        })
    }

    /// `None` stands for a name that is provided without a version. It satisfies no constraint.
    pub fn allows(&self, version: Option<&str>) -> bool {
        self.constraint.as_ref().is_none_or(|((_, orders), bound)| {
            version.is_some_and(|version| orders.contains(&version::compare(version, bound)))
        })
    }

    /// Whether a package satisfies this relation under its own name or through its Provides field.
    pub fn is_satisfied_by(&self, package: &str, version: &str, provides: &str) -> bool {
        let fits = |name: &str, version: Option<&str>| name == self.package && self.allows(version);
        let provided = provided(provides);
        fits(package, Some(version)) || provided.iter().any(|it| fits(&it.0, it.1.as_deref()))
    }
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.constraint {
            Some(((sign, _), version)) => write!(f, "{} ({sign} {version})", self.package),
            None => f.write_str(&self.package),
        }
    }
}

/// Reads a Depends field as a list of dependencies, each with its alternatives. Unreadable parts are left to dpkg on the node.
pub fn dependencies(field: &str) -> Vec<Vec<Relation>> {
    field
        .split(',')
        .map(|group| group.split('|').filter_map(Relation::parse).collect())
        .filter(|alternatives: &Vec<_>| !alternatives.is_empty())
        .collect()
}

/// Reads a Provides field as names with optional versions.
pub fn provided(field: &str) -> Vec<(String, Option<String>)> {
    field
        .split(',')
        .filter_map(Relation::parse)
        .map(|it| (it.package, it.constraint.map(|(_, version)| version)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_realistic_depends_field() {
        let read =
            dependencies("libc6 (>= 2.34), iptables (>= 1.4.21)| nftables , conntrack:any, ,");
        let names: Vec<Vec<&str>> = read
            .iter()
            .map(|group| group.iter().map(|a| a.package.as_str()).collect())
            .collect();
        assert_eq!(
            names,
            [
                vec!["libc6"],
                vec!["iptables", "nftables"],
                vec!["conntrack"]
            ]
        );
        let libc = &read[0][0];
        assert!(libc.allows(Some("2.36-9+deb12u10")) && !libc.allows(Some("2.31")));
        assert!(dependencies(" ").is_empty());
    }

    #[test]
    fn every_operator_is_evaluated() {
        for (text, earlier, same, later) in [
            ("<< 2", true, false, false),
            ("<=2", true, true, false),
            ("= 2", false, true, false),
            (">= 2", false, true, true),
            (">> 2", false, false, true),
            ("< 2", true, true, false),
            ("> 2", false, true, true),
        ] {
            let relation = Relation::parse(&format!("a ({text}) [amd64]")).unwrap();
            assert!(!relation.allows(None), "{text}");
            let got = ["1", "2", "3"].map(|version| relation.allows(Some(version)));
            assert_eq!(got, [earlier, same, later], "{text}");
        }
    }

    #[test]
    fn provides_with_and_without_version() {
        assert_eq!(
            provided("mail-agent, libfoo(= 1.2)"),
            [
                ("mail-agent".to_owned(), None),
                ("libfoo".to_owned(), Some("1.2".to_owned()))
            ]
        );
    }
}

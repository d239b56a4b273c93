//! The versions of Helm that can install the add-ons.

use crate::releases::Minor;
use crate::v1::{Code, Problem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Helm {
    V3,
    V4,
}

impl Helm {
    /// Parses the output of `helm version --short`, with or without its `v`.
    pub fn of(version: &str) -> Result<Self, Problem> {
        let version = version.trim().trim_start_matches('v');
        match Minor::parse(version) {
            // Earlier releases cannot label a revision.
            Some(Minor(3, 13..)) => Ok(Helm::V3),
            Some(Minor(4, _)) => Ok(Helm::V4),
            _ => Err(Problem::new(
                Code::ManifestsRefused,
                format!("the helm binary has the version {version:?}, and charts need Helm 3.13 or later, or Helm 4"),
            )
            .next("quorate artifacts pull -f FILE, or add your own: quorate artifacts add PATH/helm")),
        }
    }

    /// By default, Helm 4 applies on the server, and then refuses to change a field that kubectl or an operator has written.
    pub fn upgrade_flags(self) -> &'static [&'static str] {
        match self {
            Helm::V3 => &[],
            Helm::V4 => &["--server-side=false"],
        }
    }
}

/// Whether Helm has failed because it could not fetch a `$ref` of a chart's schema. It has changed nothing by then.
pub fn lacks_remote_schema(error: &str) -> bool {
    let signs = [
        "failing loading \"http",
        "Get \"http",
        "Could not read schema from HTTP",
    ];
    error.contains("specifications of the schema") && signs.iter().any(|sign| error.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_schema_is_told_from_invalid_values() {
        let lacks = |cause: &str| {
            lacks_remote_schema(&format!(
                "values don't meet the specifications of the schema(s):\n{cause}"
            ))
        };
        assert!(lacks(
            "failing loading \"https://example.com/a.json\": HTTP request failed"
        ));
        assert!(!lacks("- at '/size': got string, want integer"));
    }

    #[test]
    fn only_known_versions_are_used() {
        for (version, expected) in [
            ("v3.13.0+g825e86f\n", Some(Helm::V3)),
            ("v3.14+unreleased+g820aa0c", Some(Helm::V3)),
            ("4.2.0+conda-forge+g3e5ed4b", Some(Helm::V4)),
            ("v3.9.4", None),
            ("Client: v2.17.0", None),
            ("v5.0.0", None),
            ("", None),
        ] {
            assert_eq!(Helm::of(version).ok(), expected, "{version}");
        }
    }
}

//! A machine's operating system release and architecture, which decide the artifacts that it can use.

use super::architecture::{debian, supports_architecture};
use quorate_proto::v1::{ArtifactRef, HostFacts};
use std::fmt;

/// A field is empty if it is unknown, and then matches any artifact.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Platform {
    /// Such as `debian-12` or `ubuntu-24.04`.
    pub release: String,
    /// Debian's name.
    pub architecture: String,
}

impl Platform {
    pub fn of(host: &HostFacts) -> Self {
        Platform {
            release: release_of(&host.os),
            architecture: debian(&host.architecture).to_owned(),
        }
    }

    pub fn supports(&self, artifact: &ArtifactRef) -> bool {
        let any_release = self.release.is_empty() || artifact.releases.is_empty();
        (any_release || artifact.releases.contains(&self.release))
            && supports_architecture(artifact, &self.architecture)
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.release.as_str() {
            "" => f.write_str(&self.architecture),
            release => write!(f, "{release}/{}", self.architecture),
        }
    }
}

/// Parses the `PRETTY_NAME` that agents report. The result is empty for an unknown system.
fn release_of(os: &str) -> String {
    let mut words = os.split_whitespace();
    let name = words.next().unwrap_or_default().to_ascii_lowercase();
    let version = words.find(|it| it.starts_with(|c: char| c.is_ascii_digit()));
    let parts = Vec::from_iter(version.unwrap_or_default().split('.'));
    match (name.as_str(), parts.as_slice()) {
        ("debian", [major, ..]) if !major.is_empty() => format!("debian-{major}"),
        ("ubuntu", [year, month, ..]) => format!("ubuntu-{year}.{month}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn point_releases_have_the_same_name() {
        for (os, expected) in [
            ("Debian GNU/Linux 12 (bookworm)", "debian-12"),
            ("Ubuntu 24.04.1 LTS", "ubuntu-24.04"),
            ("Ubuntu 25.10", "ubuntu-25.10"),
            ("Debian GNU/Linux forky/sid", ""),
            ("Linux Mint 22", ""),
        ] {
            assert_eq!(super::release_of(os), expected);
        }
    }
}

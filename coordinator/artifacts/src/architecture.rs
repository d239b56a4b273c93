//! The CPU architectures that an artifact supports, by their Debian names.

use quorate_proto::v1::ArtifactRef;
use std::collections::BTreeSet;
use std::ops::Range;

/// Only an image archive can list several architectures.
const SEPARATOR: &str = ", ";
/// The position of `e_machine` in an ELF header.
const E_MACHINE: Range<usize> = 18..20;
/// The number of bytes needed to detect a binary's architecture.
pub const HEADER: usize = E_MACHINE.end;

/// Whether a machine can use the artifact. An unknown architecture matches any, because earlier releases did not record one for binaries
/// and images.
pub fn supports_architecture(artifact: &ArtifactRef, architecture: &str) -> bool {
    let wanted = debian(architecture);
    let own = artifact.architecture.as_str();
    wanted.is_empty()
        || own.is_empty()
        || own
            .split(SEPARATOR)
            .any(|one| one == "all" || one == wanted)
}

/// Translates a kernel architecture name to Debian's.
pub fn debian(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The architecture of an ELF binary, or empty if it is unknown.
pub fn of_program(header: &[u8]) -> String {
    // Both architectures are little-endian.
    let name = match header.get(E_MACHINE) {
        Some([62, 0]) => "amd64",
        Some([183, 0]) => "arm64",
        Some(_) | None => "",
    };
    name.to_owned()
}

pub fn of_images(all: BTreeSet<String>) -> String {
    Vec::from_iter(all).join(SEPARATOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn artifacts_match_their_architecture_or_any_if_unknown() {
        for (artifact, machine, expected) in [
            ("amd64", "amd64", true),
            ("amd64", "x86_64", true),
            ("arm64", "aarch64", true),
            ("amd64", "arm64", false),
            ("all", "arm64", true),
            ("amd64, arm64", "arm64", true),
            ("amd64, s390x", "arm64", false),
            ("", "arm64", true),
            ("amd64", "", true),
        ] {
            let artifact = ArtifactRef {
                architecture: artifact.to_owned(),
                ..ArtifactRef::default()
            };
            assert_eq!(
                supports_architecture(&artifact, machine),
                expected,
                "{artifact:?} {machine}"
            );
        }
    }
}

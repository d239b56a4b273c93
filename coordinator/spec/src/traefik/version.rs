//! Chooses Traefik's version, and finds it in the text of its add-on (pure).

use quorate_proto::releases::{self, Minor, Version};

/// What a cluster gets unless its file, its artifacts or its running Traefik say otherwise.
pub const PINNED: &str = "docker.io/library/traefik:v3.7.23";
const BEFORE_TAG: &str = "docker.io/library/traefik:";
/// The add-on's arguments and CRDs are written for this release and its later patches.
const OLDEST: Version = (3, 7, 11);

pub fn image(version: Version) -> String {
    format!("{BEFORE_TAG}v{}", releases::dotted(version))
}

/// Reads a version that a user has written, or an image's tag.
pub fn parse(text: &str) -> Result<Version, String> {
    let exact = releases::parse_exact(text);
    let version = exact.and_then(|(minor, patch)| Some((minor.0, minor.1, patch?)));
    let is_supported = |it: &Version| Minor::of(*it) == Minor::of(OLDEST) && *it >= OLDEST;
    version.filter(is_supported).ok_or_else(|| {
        let oldest = releases::dotted(OLDEST);
        format!("quorate cannot set up Traefik {text:?}; name {oldest} or a later patch release of it, or remove the field")
    })
}

/// `None` for any image that the add-on cannot run.
pub fn of_image(image: &str) -> Option<Version> {
    parse(image.strip_prefix(BEFORE_TAG)?).ok()
}

/// The image in the text of Traefik's add-on.
pub fn image_in(objects: &str) -> Option<&str> {
    let mut lines = objects.lines();
    lines.find_map(|line| line.trim_start().strip_prefix("image: "))
}

/// The image for a file that names no version. The nodes may be unable to pull one, so the newest of the artifacts comes first, and then
/// the one that runs. A later one than [`PINNED`] has to be named, because the artifacts may have it for another purpose.
pub fn implied<'a>(in_artifacts: &[&'a str], running: Option<&'a str>) -> &'a str {
    let is_offered =
        |image: &&str| of_image(image).is_some() && of_image(image) <= of_image(PINNED);
    let offered = in_artifacts.iter().copied().filter(is_offered);
    let newest = offered.max_by_key(|image| of_image(image));
    newest.or(running).unwrap_or(PINNED)
}

//! The addresses of apt repositories. Kubernetes and its mirrors have one repository for each minor release.

use crate::releases::Minor;
use crate::v1::AptSource;

/// The oldest release that has its own repository. A lower number in a path means something else.
const FIRST_MINOR: u32 = 24;
/// How many later releases are asked for a renewed key. They span four years.
const LATER_MINORS: usize = 12;

impl AptSource {
    /// `None` if this stands for the machine's own sources.
    pub fn uri(&self) -> Option<&str> {
        self.line.lines().find_map(|it| it.strip_prefix("URIs: "))
    }
}

fn minor_of_segment(segment: &str) -> Option<Minor> {
    let number = segment.strip_prefix("v1.")?.parse().ok()?;
    (number >= FIRST_MINOR).then_some(Minor(1, number))
}

/// The release that a segment of the path names, as in `/v1.33/deb/`.
pub fn minor(uri: &str) -> Option<Minor> {
    uri.split('/').find_map(minor_of_segment)
}

/// The repository of another release. A URI that names no release serves all of them.
pub fn for_minor(uri: &str, minor: Minor) -> String {
    let wanted = format!("v{minor}");
    let segments = uri.split('/');
    let segments = segments.map(|it| minor_of_segment(it).map_or(it, |_| wanted.as_str()));
    Vec::from_iter(segments).join("/")
}

/// The URL of a file at the top of the repository.
pub fn file(uri: &str, name: &str) -> String {
    format!("{}/{name}", uri.trim_end_matches('/'))
}

/// Where the current signing key may be published, starting with the repository itself. When Kubernetes extends its key, the
/// repositories of ended releases keep the old copy.
pub fn key_urls(uri: &str) -> Vec<String> {
    let later = std::iter::successors(minor(uri).map(Minor::next), |it| Some(it.next()));
    let later = later.take(LATER_MINORS).map(|it| for_minor(uri, it));
    let all = std::iter::once(uri.to_owned()).chain(later);
    all.map(|it| file(&it, "Release.key")).collect()
}

/// Replaces the scheme `file:` with `copy:` in a URI or a list of sources. With `file:`, apt puts no package into its cache.
pub fn copying(sources: &str) -> String {
    let word = |word: &str| match word.strip_prefix("file:/") {
        Some(path) => format!("copy:/{path}"),
        None => word.to_owned(),
    };
    let words = sources.split_inclusive(char::is_whitespace);
    words.map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_segment_that_names_a_release_changes() {
        for (uri, expected) in [
            (
                "https://a.example/core:/stable:/v1.33/deb/",
                "https://a.example/core:/stable:/v1.34/deb/",
            ),
            ("file:/srv/k8s/v1.35", "file:/srv/k8s/v1.34"),
            ("http://a.example/v1.2/deb", "http://a.example/v1.2/deb"),
            ("http://a.example/v1.33.4/", "http://a.example/v1.33.4/"),
            ("http://v1.33.example/v1/", "http://v1.33.example/v1/"),
        ] {
            assert_eq!(for_minor(uri, Minor(1, 34)), expected);
        }
    }

    #[test]
    fn a_key_is_looked_for_in_later_releases() {
        assert_eq!(
            key_urls("http://a/v1.33/deb/")[..2],
            [
                "http://a/v1.33/deb/Release.key",
                "http://a/v1.34/deb/Release.key"
            ]
        );
        assert_eq!(key_urls("http://a/deb"), ["http://a/deb/Release.key"]);
    }

    #[test]
    fn local_sources_are_copied_from() {
        assert_eq!(
            copying("deb [a=b] file:/x ./\nURIs: file:///y mirror+file:/z\n"),
            "deb [a=b] copy:/x ./\nURIs: copy:///y mirror+file:/z\n"
        );
    }
}

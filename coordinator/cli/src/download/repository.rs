//! Asks a flat apt repository, such as that of Kubernetes, for its versions and its signing key.

use super::cache::{self, Cache};
use flate2::read::GzDecoder;
use quorate_pki::Keyring;
use quorate_proto::debian::repository::{self, file, for_minor, key_urls};
use quorate_proto::releases::{self, Minor, Version};
use quorate_proto::v1::{AptSource, Problem};
use quorate_spec::apt::is_due;
use std::io::Read;

/// The minor release in it is replaced.
const KUBERNETES: &str = "https://pkgs.k8s.io/core:/stable:/v1.33/deb";
/// A repository cannot be listed, so later releases are tried until this many in a row are missing.
const MAX_GAP: u32 = 3;
/// Ends that search on a server that claims to have every release.
const MAX_MINORS: usize = 64;
/// The index of one release has about 100 KiB.
const MAX_INDEX_BYTES: u64 = 64 * 1024 * 1024;

/// The repository of a Kubernetes release: the project's, unless the user has named another.
pub fn uri(named: Option<&str>, minor: Minor) -> String {
    file(&for_minor(named.unwrap_or(KUBERNETES), minor), "")
}

/// The versions of kubeadm in the repository, without pre-releases. There are none if it does not exist.
pub async fn versions(cache: &Cache<'_>, uri: &str) -> Result<Vec<Version>, Problem> {
    let mut index = read(cache, &file(uri, "Packages")).await?;
    let url = file(uri, "Packages.gz");
    if index.is_none()
        && let Some(packed) = read(cache, &url).await?
    {
        let mut unpacked = GzDecoder::new(packed.as_slice()).take(MAX_INDEX_BYTES);
        let done = unpacked.read_to_end(index.insert(Vec::new()));
        done.map_err(|error| cache::failed(&url, error.to_string()))?;
    }
    let index = index.unwrap_or_default();
    let version = |stanza: &str| {
        let field = |name| stanza.lines().find_map(|it| it.strip_prefix(name));
        let version = field("Version: ").filter(|_| field("Package: ") == Some("kubeadm"));
        stable_version(version?)
    };
    let text = String::from_utf8_lossy(&index);
    Ok(text.split("\n\n").filter_map(version).collect())
}

/// Parses the version of a package or a program, unless it is a pre-release such as `1.35.0~rc.1-1.1` or `1.35.0-rc.1`.
pub fn stable_version(text: &str) -> Option<Version> {
    let is_early = ["alpha", "beta", "rc"].iter().any(|it| text.contains(it));
    releases::parse_version(text).filter(|_| !is_early)
}

/// The newest version of `minor`, or else of the release that the named repository is for, or else of any release.
pub async fn newest(
    cache: &Cache<'_>,
    named: Option<&str>,
    minor: Option<Minor>,
) -> Result<Option<Version>, Problem> {
    let of = async |minor: Minor| {
        let all = versions(cache, &uri(named, minor)).await?.into_iter();
        Ok::<_, Problem>(all.filter(|it| Minor::of(*it) == minor).max())
    };
    match (minor.or(named.and_then(repository::minor)), named) {
        (Some(minor), _) => of(minor).await,
        (None, Some(uri)) => Ok(versions(cache, uri).await?.into_iter().max()),
        (None, None) => search(of).await,
    }
}

/// Also finds releases that are newer than those that quorate knows.
async fn search(
    newest_of: impl AsyncFn(Minor) -> Result<Option<Version>, Problem>,
) -> Result<Option<Version>, Problem> {
    let known = releases::known_minors().next_back();
    let all = std::iter::successors(releases::known_minors().next(), |it| Some(it.next()));
    let mut best = None;
    for minor in all.take(MAX_MINORS) {
        let last = known.max(best.map(Minor::of));
        if last.is_some_and(|it| minor.1 > it.1 + MAX_GAP) {
            break;
        }
        best = newest_of(minor).await?.or(best);
    }
    Ok(best)
}

/// The repository with the key that it publishes, even if that has expired. Debian 13's apt accepts the signature of an ended release with
/// that copy of the key, and with no later one.
pub async fn source(cache: &Cache<'_>, uri: &str) -> Result<AptSource, Problem> {
    let url = file(uri, "Release.key");
    let key = read(cache, &url).await?;
    let key = key.ok_or_else(|| cache::failed(&url, "it does not exist".to_owned()))?;
    let source = AptSource {
        line: format!("Types: deb\nURIs: {uri}\nSuites: /\n"),
        key_pem: String::from_utf8_lossy(&key).into_owned(),
    };
    if Keyring::parse(&source.key_pem).is_none() {
        let cause = "it is not an ASCII-armored OpenPGP key".to_owned();
        return Err(cache::failed(&url, cause));
    }
    Ok(source)
}

/// The newest published copy of a key that is due at the Unix time `now`, if it is newer than the source's.
pub async fn renewed_key(cache: &Cache<'_>, source: &AptSource, now: u64) -> Option<String> {
    let mut key = Keyring::parse(&source.key_pem)?;
    let mut renewed = None;
    for url in source.uri().map(key_urls).unwrap_or_default() {
        if !is_due(&key, now) {
            break;
        }
        let Ok(published) = read(cache, &url).await else {
            break;
        };
        let published = String::from_utf8_lossy(published.as_deref().unwrap_or_default());
        if Keyring::parse(&published).is_some_and(|it| key.renew(&it)) {
            renewed = Some(key.armored());
        }
    }
    renewed
}

/// `None` if the file does not exist.
async fn read(cache: &Cache<'_>, url: &str) -> Result<Option<Vec<u8>>, Problem> {
    match url.strip_prefix("file:").map(std::path::Path::new) {
        Some(path) if path.exists() => cache::read(path).map(Some),
        Some(_) => Ok(None),
        None => cache.document_if_present(url).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Code;

    #[tokio::test]
    async fn the_search_finds_ended_and_unknown_releases() {
        let known = releases::known_minors().next_back().unwrap().1;
        let beyond = [known + 2, known + 5];
        for minors in [&[][..], &[33, 34], &beyond] {
            let newest_of = async |it: Minor| Ok(minors.contains(&it.1).then_some((1, it.1, 3)));
            let expected = minors.last().map(|it| (1, *it, 3));
            assert_eq!(search(newest_of).await.unwrap(), expected);
        }
    }

    /// Otherwise an outage would select an older release.
    #[tokio::test]
    async fn an_error_ends_the_search() {
        let newest_of = async |it: Minor| match it.1 {
            35 => Err(Problem::new(Code::DownloadFailed, "503")),
            minor => Ok(Some((1, minor, 0))),
        };
        assert_eq!(search(newest_of).await.unwrap_err().what, "503");
    }
}

//! Chooses the Kubernetes version of a starter file, and where its packages come from.

#[cfg(test)]
mod tests;

use crate::download::cache::Cache;
use crate::download::repository;
use crate::files;
use crate::starter::Software;
use quorate_pki::Keyring;
use quorate_proto::releases::{self, Date, Minor, Version};
use quorate_proto::v1::{ArtifactRef, Code, Problem, Severity};
use quorate_spec::apt::key_expiry;
use quorate_text::clean;
use std::path::Path;

const KEY: &str = "kubernetes-apt-key.asc";

/// What `--kubernetes-version` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    Newest,
    NewestOf(Minor),
    Exactly(Version),
}

impl Wanted {
    pub fn parse(text: Option<&str>) -> Result<Self, Problem> {
        let Some(text) = text else {
            return Ok(Wanted::Newest);
        };
        match releases::parse_exact(text) {
            Some((minor, None)) => Ok(Wanted::NewestOf(minor)),
            Some((Minor(major, minor), Some(patch))) => Ok(Wanted::Exactly((major, minor, patch))),
            None => Err(
                Problem::new(Code::FileInvalid, format!("{text:?} is not a version"))
                    .at("--kubernetes-version")
                    .next("name a minor release such as 1.37, or a full version such as v1.37.1"),
            ),
        }
    }

    fn minor(self) -> Option<Minor> {
        match self {
            Wanted::Newest => None,
            Wanted::NewestOf(minor) => Some(minor),
            Wanted::Exactly(version) => Some(Minor::of(version)),
        }
    }

    /// The newest kubeadm among the artifacts that fits.
    pub fn among(self, artifacts: &[ArtifactRef]) -> Option<Version> {
        let kubeadms = artifacts.iter();
        let kubeadms = kubeadms.filter(|it| it.package == "kubeadm" || it.name == "kubeadm");
        let fits = |version: &Version| match self {
            Wanted::Newest => true,
            Wanted::NewestOf(minor) => Minor::of(*version) == minor,
            Wanted::Exactly(wanted) => *version == wanted,
        };
        let versions = kubeadms.filter_map(|it| repository::stable_version(&it.version));
        versions.filter(fits).max()
    }

    /// A version that exists, for when nothing can be asked. A release is supported for 14 months, so one with at most a year left is out.
    pub fn guess(self, now: u64) -> Version {
        let in_a_year = Date::at(now + 365 * 86_400);
        let mut known = releases::known_minors();
        let is_out = |it: &Minor| releases::support_has_ended(*it, in_a_year);
        let out = releases::known_minors().rfind(is_out).or(known.next());
        match (self, self.minor().or(out)) {
            (Wanted::Exactly(version), _) => version,
            (_, minor) => minor.map(|it| (it.0, it.1, 0)).unwrap_or_default(),
        }
    }
}

pub fn text((major, minor, patch): Version) -> String {
    format!("v{major}.{minor}.{patch}")
}

/// Asks the repository for the version, and saves its key in `folder`. A repository that cannot be read means an air gap.
pub async fn from_repository(
    cache: &Cache<'_>,
    named: Option<&str>,
    wanted: Wanted,
    folder: &Path,
    now: u64,
) -> Result<(Version, Software), Problem> {
    let air_gap = |version, problem: Problem| {
        let what = clean(&problem.what);
        let cause = clean(&problem.cause);
        cache.streams.note(format!("{what}: {cause}"));
        Ok((version, Software::Missing))
    };
    let guess = wanted.guess(now);
    let newest = match repository::newest(cache, named, wanted.minor()).await {
        Ok(newest) => newest,
        Err(problem) => return air_gap(guess, problem),
    };
    let version = match (wanted, newest) {
        (Wanted::Exactly(version), _) | (_, Some(version)) => version,
        (Wanted::Newest, None) => {
            let problem = Problem::new(Code::NotFoundVersion, "the repository has no Kubernetes");
            return air_gap(guess, problem.because("no index there lists kubeadm"));
        }
        (Wanted::NewestOf(minor), None) => {
            let what = format!("the repository has no Kubernetes {minor}");
            return Err(Problem::new(Code::NotFoundVersion, what)
                .at("--kubernetes-version")
                .next("omit the option to get the newest release, or name a full version"));
        }
    };
    if let Some(newest) = newest.filter(|it| *it < version) {
        let newest = text(newest);
        let version = text(version);
        let warning = format!("warning: the repository has {newest}, but not yet {version}");
        cache.streams.note(warning);
    }
    let uri = repository::uri(named, Minor::of(version));
    let mut source = match repository::source(cache, &uri).await {
        Ok(source) => source,
        Err(problem) => return air_gap(version, problem),
    };
    source.key_pem = save_key(&folder.join(KEY), source.key_pem)?;
    if let Some((Severity::Warning, it)) = key_expiry(Some(&source), now) {
        let warning = format!("warning: {}; {}", it.what, it.cause);
        cache.streams.note(warning);
    }
    let software = Software::Repository {
        repository: uri,
        key: KEY.to_owned(),
    };
    Ok((version, software))
}

/// A key that was saved earlier is replaced only by a newer copy of itself. Returns what the file holds.
fn save_key(path: &Path, published: String) -> Result<String, Problem> {
    if !path.exists() {
        files::write_private(path, published.as_bytes(), false)?;
        return Ok(published);
    }
    let saved = files::read_text(path, crate::attachments::MAX_FILE_BYTES)?;
    let new = Keyring::parse(&published);
    let both = Keyring::parse(&saved).zip(new.as_ref());
    let Some((mut key, new)) = both.filter(|(key, new)| key.shares_a_key_with(new)) else {
        let fingerprints = new.map(|it| it.fingerprints()).unwrap_or_default();
        return Err(Problem::new(
            Code::FileExists,
            "the file holds another key than the repository",
        )
        .at(path.display().to_string())
        .because(format!(
            "the repository's key has the fingerprint {fingerprints}"
        ))
        .next("if you trust that key, move the file away and run the command again"));
    };
    if !key.renew(new) {
        return Ok(saved);
    }
    files::write_private(path, key.armored().as_bytes(), true)?;
    Ok(key.armored())
}

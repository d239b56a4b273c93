//! Lists the apt sources from which the packages of a Debian or Ubuntu release are downloaded.

use quorate_artifacts::Platform;
use quorate_proto::v1::{Code, Problem};
use quorate_system::files::problem;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The releases, with their code names.
const RELEASES: [(&str, &str); 6] = [
    ("debian-11", "bullseye"),
    ("debian-12", "bookworm"),
    ("debian-13", "trixie"),
    ("ubuntu-22.04", "jammy"),
    ("ubuntu-24.04", "noble"),
    ("ubuntu-26.04", "resolute"),
];

pub fn parse_platform(text: &str) -> Result<Platform, String> {
    let releases = RELEASES.map(|it| it.0);
    match text.split_once('/') {
        Some((release, architecture @ ("amd64" | "arm64"))) if releases.contains(&release) => {
            Ok(Platform {
                release: release.to_owned(),
                architecture: architecture.to_owned(),
            })
        }
        Some(_) | None => Err(format!(
            "expected one of {}, followed by /amd64 or /arm64",
            releases.join(", ")
        )),
    }
}

/// The name and the text of a file in apt's `sources.list.d`.
pub type SourceFile = (String, String);

pub struct Mirrors<'a> {
    /// `URL`, `RELEASE=URL` or `RELEASE/ARCH=URL`.
    pub named: &'a [String],
    pub keyring: Option<&'a Path>,
    /// This machine's release and sources.
    pub own_release: String,
    pub own_sources: Vec<SourceFile>,
}

/// apt reads no source at all if one is listed twice with different keys, so a file that lists `except` is left out.
pub fn own_sources(except: Option<&str>) -> Vec<SourceFile> {
    let parts = fs::read_dir("/etc/apt/sources.list.d").into_iter();
    let parts = parts.flatten().flatten().map(|it| it.path());
    let read = |file: std::path::PathBuf| {
        let name = file.file_name()?.to_str()?.to_owned();
        Some((name, fs::read_to_string(file).ok()?))
    };
    let all = parts.chain(["/etc/apt/sources.list".into()]);
    all.filter_map(read)
        .filter(|(_, text)| except.is_none_or(|it| !text.contains(it.trim_end_matches('/'))))
        .collect()
}

impl Mirrors<'_> {
    /// Some of the sources are guesses. apt skips those that do not exist, and verifies the others.
    pub fn sources(&self, platform: &Platform) -> Result<Vec<SourceFile>, Problem> {
        let release = &platform.release;
        let named = self.named_for(platform);
        let mut files = Vec::new();
        let mut urls = BTreeSet::from_iter(named.iter().map(|it| (*it).to_owned()));
        if !named.is_empty() {
            urls.extend(named.iter().filter_map(|it| companion(it, platform)));
        } else if *release == self.own_release {
            files.clone_from(&self.own_sources);
            let lines = files.iter().flat_map(|it| it.1.lines());
            let lines = lines.filter(|it| !it.trim_start().starts_with('#'));
            let words = lines.flat_map(str::split_whitespace);
            let own = BTreeSet::from_iter(words.map(|it| it.trim_end_matches('/')));
            // A longer path is that of a third party's packages. Debian's own sources include the security suite.
            let archives = own.iter().filter(|it| it.matches('/').count() == 3);
            let archives = archives.filter(|_| release.starts_with("ubuntu"));
            urls.extend(archives.filter_map(|it| companion(it, platform)));
            urls.retain(|it| !own.contains(it.as_str()));
        } else {
            let what = format!("this machine has no package sources for {release}");
            let next = format!("name a mirror of that distribution: --mirror {release}=URL");
            return Err(Problem::new(Code::MirrorNeeded, what).next(next));
        }
        if !urls.is_empty() {
            let stanza = self.stanza(release, &Vec::from_iter(urls).join(" "))?;
            files.push(("quorate-mirror.sources".to_owned(), stanza));
        }
        Ok(files)
    }

    /// The mirrors that are named most specifically. Another architecture's come last, for the kubeadm that runs on this machine.
    fn named_for(&self, platform: &Platform) -> Vec<&str> {
        let rank = |named: &str| match named.split_once('=').map(|it| it.0) {
            Some(scope) if scope == platform.to_string() => Some(0),
            Some(scope) if scope == platform.release => Some(1),
            None => Some(2),
            Some(scope) => (scope.split('/').next() == Some(&platform.release)
                && platform.release != self.own_release)
                .then_some(3),
        };
        let best = self.named.iter().filter_map(|it| rank(it)).min();
        let chosen = self.named.iter();
        let chosen = chosen.filter(|it| best.is_some() && rank(it) == best);
        let urls = chosen.map(|it| it.split_once('=').map_or(it.as_str(), |it| it.1));
        urls.map(|it| it.trim_end_matches('/')).collect()
    }

    fn stanza(&self, release: &str, urls: &str) -> Result<String, Problem> {
        let Some((_, suite)) = RELEASES.iter().find(|it| it.0 == release) else {
            let what = format!("the suites of {release} are unknown");
            let next = "run the command on that release, without --mirror";
            return Err(Problem::new(Code::MirrorNeeded, what).next(next));
        };
        let distribution = release.split('-').next().unwrap_or_default();
        let keyring = self.keyring.map_or_else(
            || format!("/usr/share/keyrings/{distribution}-archive-keyring.gpg").into(),
            Path::to_owned,
        );
        let keyring = keyring.canonicalize().map_err(|error| {
            problem("read", &keyring, &error).next(format!("install the package {distribution}-archive-keyring, or name the mirror's keys with --keyring"))
        })?;
        let components = if distribution == "ubuntu" {
            "main universe"
        } else {
            "main"
        };
        Ok(format!(
            "Types: deb\nURIs: {urls}\nSuites: {suite} {suite}-updates {suite}-security\nComponents: {components}\nSigned-By: {}\n",
            keyring.display()
        ))
    }
}

/// The archive that usually holds what the one at `url` lacks: Debian's security suite, or Ubuntu's packages for the other architecture.
fn companion(url: &str, platform: &Platform) -> Option<String> {
    if platform.release.starts_with("debian") {
        return url.ends_with("/debian").then(|| format!("{url}-security"));
    }
    let (from, to, label) = match platform.architecture.as_str() {
        "amd64" => ("/ubuntu-ports", "/ubuntu", "archive"),
        _ => ("/ubuntu", "/ubuntu-ports", "ports"),
    };
    let base = url.strip_suffix(from)?;
    // Mirrors have both archives on one host. The distribution itself has a host for each.
    Some(
        match base.split_once("://").zip(base.rsplit_once(".ubuntu.")) {
            Some(((scheme, _), (_, top))) if !top.contains('.') => {
                format!("{scheme}://{label}.ubuntu.{top}{to}")
            }
            Some(_) | None => format!("{base}{to}"),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URIs that are added on an Ubuntu 24.04 machine whose own source is `own`.
    fn added(own: &str, named: &[&str], platform: &str) -> String {
        let keyring = tempfile::NamedTempFile::new().unwrap();
        let own = format!("deb {own} noble main\ndeb http://ppa.example/a/b/ubuntu noble main\n");
        let mirrors = Mirrors {
            named: &Vec::from_iter(named.iter().map(|it| (*it).to_owned())),
            keyring: Some(keyring.path()),
            own_release: "ubuntu-24.04".into(),
            own_sources: vec![("sources.list".into(), own)],
        };
        let files = mirrors.sources(&parse_platform(platform).unwrap()).unwrap();
        let lines = files.iter().flat_map(|it| it.1.lines());
        String::from_iter(lines.filter_map(|it| it.strip_prefix("URIs: ")))
    }

    #[test]
    fn ubuntus_other_architecture_comes_from_its_own_archive() {
        let official = "http://de.archive.ubuntu.example/ubuntu/";
        let ports = "http://ports.ubuntu.example/ubuntu-ports";
        let amd64 = "ubuntu-24.04/amd64";
        let arm64 = "ubuntu-24.04/arm64";
        assert_eq!(added(official, &[], amd64), "");
        assert_eq!(added(official, &[], arm64), ports);
        assert_eq!(added(ports, &[], arm64), "");
        assert_eq!(
            added(ports, &[], amd64),
            "http://archive.ubuntu.example/ubuntu"
        );
        assert_eq!(
            added(official, &["http://m/ubuntu/"], arm64),
            "http://m/ubuntu http://m/ubuntu-ports"
        );
    }

    #[test]
    fn the_most_specific_mirrors_are_used() {
        let named = [
            "http://any",
            "debian-12=http://a/debian",
            "debian-12=http://b/fixes",
            "debian-12/arm64=http://arm",
        ];
        for (platform, expected) in [
            ("debian-13/amd64", "http://any"),
            ("debian-12/arm64", "http://arm"),
            (
                "debian-12/amd64",
                "http://a/debian http://a/debian-security http://b/fixes",
            ),
        ] {
            assert_eq!(added("http://own", &named, platform), expected);
        }
        assert_eq!(
            added("http://own", &named[3..], "debian-12/amd64"),
            "http://arm"
        );
    }
}

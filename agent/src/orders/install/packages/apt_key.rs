//! Keeps the signing key of the cluster file's apt source, and renews it from the source. The key's fingerprint never changes.

use crate::context::Context;
use crate::host::files;
use crate::host::tool::Tool;
use quorate_pki::Keyring;
use quorate_proto::debian::repository::copying;
use quorate_proto::v1::Problem;
use std::io::Read;

pub const KEY: &str = "/etc/apt/keyrings/quorate.asc";
pub const APT_HELPER: &str = "/usr/lib/apt/apt-helper";
/// apt's unprivileged user may write to this directory.
const DOWNLOAD: &str = "/var/lib/apt/lists/partial/quorate-Release.key";
/// A repository's key has a few kilobytes.
const MAX_KEY_BYTES: u64 = 1024 * 1024;

/// Writes the cluster file's key, or keeps the renewed copy that the node has. Returns whether the file has changed.
pub fn keep(context: &Context, key: &str) -> Result<bool, Problem> {
    let present = files::text_or_empty(&context.paths.at(KEY));
    write(context, renewed(key, &present).as_deref().unwrap_or(key))
}

pub fn write(context: &Context, key: &str) -> Result<bool, Problem> {
    let text = format!("{}\n", key.trim());
    files::write_if_changed(&context.paths.at(KEY), text.as_bytes(), 0o644)
}

/// The renewed copy of `key` at `url`, if there is one. `helper` is [`APT_HELPER`] with the proxy's variables.
pub async fn download(context: &Context, helper: Tool<'_>, key: &str, url: &str) -> Option<String> {
    let path = context.paths.at(DOWNLOAD);
    files::remove(&path).ok()?;
    let arguments = [copying(url), path.display().to_string()];
    let done = helper.arg("download-file").args(arguments).ok().await;
    let mut published = String::new();
    let read = std::fs::File::open(&path)
        .and_then(|it| it.take(MAX_KEY_BYTES).read_to_string(&mut published));
    files::remove(&path).ok()?;
    renewed(key, &published).filter(|_| done.is_ok() && read.is_ok())
}

fn renewed(key: &str, candidate: &str) -> Option<String> {
    let mut key = Keyring::parse(key)?;
    key.renew(&Keyring::parse(candidate)?)
        .then(|| key.armored())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tool::Output;
    use crate::orders::install::packages::{apt, apt_source};
    use crate::orders::testing::{context_at, with_programs};
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::AptSource;

    const EXPIRED: &str = include_str!("../../../../../proto/pki/testdata/expired.asc");
    const RENEWED: &str = include_str!("../../../../../proto/pki/testdata/renewed.asc");
    const OTHER: &str = include_str!("../../../../../proto/pki/testdata/other.asc");

    /// Installs from a source for 1.33 that has the expired key, while 1.35 has `published`. Returns the key that the next order leaves.
    async fn install(published: String) -> (Result<(), Problem>, Option<Keyring>) {
        let (_root, paths) = temp_paths();
        let context = context_at(&paths);
        let file = paths.at(KEY);
        let key = move || Keyring::parse(&std::fs::read_to_string(&file).unwrap());
        let source = AptSource {
            line: "Types: deb\nURIs: http://a.example/v1.33/deb/\nSuites: /\n".into(),
            key_pem: EXPIRED.into(),
        };
        std::fs::create_dir_all(paths.at(DOWNLOAD).parent().unwrap()).unwrap();
        apt_source::configure(&context, &source).unwrap();
        let trusted = key.clone();
        let play = move |words: &[&str], _: &str| {
            if let [_, "download-file", url, path] = words {
                let text = match *url {
                    "http://a.example/v1.33/deb/Release.key" => EXPIRED,
                    "http://a.example/v1.35/deb/Release.key" => published.as_str(),
                    _ => return Some(Output::fake(100, "E: 403 Forbidden")),
                };
                std::fs::write(path, text).unwrap();
            } else if trusted() == Keyring::parse(EXPIRED) {
                return Some(Output::fake(100, "W: GPG error: EXPKEYSIG 0A"));
            }
            Some(Output::fake(0, ""))
        };
        let request = apt::Request::default();
        let installing = apt::install_from_sources(&context, &request, Some(&source));
        let done = with_programs(play, installing).await;
        apt_source::configure(&context, &source).unwrap();
        (done, key())
    }

    #[tokio::test]
    async fn an_expired_key_is_renewed_from_a_later_release_and_kept() {
        let renewed = install(format!("{OTHER}{RENEWED}")).await;
        assert_eq!(renewed, (Ok(()), Keyring::parse(RENEWED)));
    }

    #[tokio::test]
    async fn a_key_with_another_fingerprint_is_never_taken() {
        let (done, key) = install(OTHER.to_owned()).await;
        assert!(done.unwrap_err().cause.contains("has expired"));
        assert_eq!(key, Keyring::parse(EXPIRED));
    }
}

//! Writes the cluster file's apt source as one deb822 file and one key file.

use super::apt_key::{self, KEY};
use super::apt_login::{self, SOURCES};
use super::dependencies::fields;
use crate::context::Context;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::debian::repository::copying;
use quorate_proto::v1::{AptSource, Problem};
use quorate_proto::withheld::split_login;
use std::path::{Path, PathBuf};

/// The host's own apt sources.
const HOST_SOURCES: &str = "/etc/apt/sources.list";
const HOST_SOURCES_DIR: &str = "/etc/apt/sources.list.d";

/// The URI and suite, which identify a source for apt.
type SourceId = (String, String);

/// Adds the source to apt. Returns whether it is in quorate's own file.
///
/// If the host already lists the source, for example after following the Kubernetes installation guide, that entry is used. apt reads
/// no source at all if one is listed twice with different keys.
pub fn configure(context: &Context, source: &AptSource) -> Result<bool, Problem> {
    // The cluster file specifies no source, so the host's own are used.
    if source.line.is_empty() {
        return Ok(false);
    }
    let source = &AptSource {
        line: apt_login::store(&context.paths, &source.line)?,
        key_pem: source.key_pem.clone(),
    };
    let Some(file) = find_host_file(&context.paths, source) else {
        write(context, source)?;
        return Ok(true);
    };
    files::remove(&context.paths.at(SOURCES))?;
    context.say(format!(
        "apt: {} already lists the source and its key",
        file.display()
    ));
    Ok(false)
}

/// Returns the host's file that already lists the source.
fn find_host_file(paths: &Paths, source: &AptSource) -> Option<PathBuf> {
    let wanted = parse_stanzas(&source.line);
    let ours = paths.at(SOURCES);
    let entries = files::readable_entries(&paths.at(HOST_SOURCES_DIR));
    let files = entries.map(|it| it.path()).filter(|file| *file != ours);
    std::iter::once(paths.at(HOST_SOURCES))
        .chain(files)
        .find(|file| {
            let listed = parse_sources(file, &files::text_or_empty(file));
            listed.iter().any(|source| wanted.contains(source))
        })
}

fn parse_sources(file: &Path, text: &str) -> Vec<SourceId> {
    match file.extension().and_then(|it| it.to_str()) {
        Some("list") => text.lines().filter_map(parse_line).collect(),
        Some("sources") => parse_stanzas(text),
        // apt ignores other extensions.
        _ => Vec::new(),
    }
}

/// `deb [options] URI SUITE COMPONENTS`.
fn parse_line(line: &str) -> Option<SourceId> {
    let rest = line.trim().strip_prefix("deb")?;
    let rest = rest.strip_prefix("-src").unwrap_or(rest).trim_start();
    let rest = match rest.strip_prefix('[') {
        Some(options) => options.split_once(']')?.1,
        None => rest,
    };
    let mut words = rest.split_whitespace();
    Some(source_id(words.next()?, words.next()?))
}

fn parse_stanzas(text: &str) -> Vec<SourceId> {
    let mut all = Vec::new();
    for stanza in text.split("\n\n") {
        let fields = fields(stanza);
        if words(&fields, "enabled") == ["no"] {
            continue;
        }
        for uri in words(&fields, "uris") {
            let suites = words(&fields, "suites");
            all.extend(suites.into_iter().map(|suite| source_id(uri, suite)));
        }
    }
    all
}

fn words<'a>(fields: &'a [(String, String)], wanted: &str) -> Vec<&'a str> {
    let field = fields.iter().find(|(name, _)| name == wanted);
    let value = field.map_or("", |(_, value)| value.as_str());
    value.split_whitespace().collect()
}

/// apt treats URIs with and without a login or a trailing slash as equal.
fn source_id(uri: &str, suite: &str) -> SourceId {
    let uri = split_login(uri).map_or_else(|| uri.to_owned(), |it| it.1);
    (uri.trim_end_matches('/').to_owned(), suite.to_owned())
}

/// Writes the source and key files if they differ. Returns whether anything changed.
fn write(context: &Context, source: &AptSource) -> Result<bool, Problem> {
    let key = source.key_pem.trim();
    let mut changed = false;
    if !key.is_empty() {
        changed |= apt_key::keep(context, key)?;
    }
    let file = context.paths.at(SOURCES);
    let text = stanza(&copying(&source.line), !key.is_empty());
    let mode = split_login(&text).map_or(0o644, |_| 0o600);
    changed |= files::write_if_changed(&file, text.as_bytes(), mode)?;
    if changed {
        context.say(format!("apt: wrote {SOURCES}"));
    }
    Ok(changed)
}

/// A stanza that names its own key keeps it. A field without a value, such as the components of a flat repository, is left out.
fn stanza(fields: &str, with_key: bool) -> String {
    let kept: Vec<&str> = fields
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim_end().ends_with(':'))
        .collect();
    let fields = kept.join("\n");
    let signed = fields
        .lines()
        .filter_map(|line| line.split_once(':'))
        .any(|(name, _)| name.eq_ignore_ascii_case("signed-by"));
    if signed || !with_key {
        format!("{fields}\n")
    } else {
        format!("{fields}\nSigned-By: {KEY}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{context_at, recording_at, write_file};
    use crate::testing::temp_root::temp_paths;

    const FIELDS: &str =
        "Types: deb\nURIs: https://pkgs.example.org/core:/stable:/v1.33/deb/\nSuites: /";

    fn source() -> AptSource {
        AptSource {
            line: FIELDS.into(),
            key_pem: "-----BEGIN PGP PUBLIC KEY BLOCK-----".into(),
        }
    }

    #[test]
    fn signed_by_appears_once() {
        let signed = format!("{FIELDS}\nSigned-By: {KEY}\n");
        let own = format!("{FIELDS}\nsigned-by: /usr/share/keyrings/own.gpg\n");
        for (fields, with_key, expected) in [
            (FIELDS, true, signed.as_str()),
            (FIELDS, false, &format!("{FIELDS}\n")),
            (&own, true, &own),
            (
                &format!("{FIELDS}\nComponents: \n"),
                false,
                &format!("{FIELDS}\n"),
            ),
        ] {
            assert_eq!(stanza(fields, with_key), expected);
        }
    }

    #[test]
    fn a_second_run_writes_nothing() {
        let (root, paths) = temp_paths();
        let (context, said) = recording_at(&paths);
        let source = source();
        assert!(write(&context, &source).expect("first"));
        assert!(!write(&context, &source).expect("second"));
        assert_eq!(said.lines().len(), 1);
        let key = std::fs::read_to_string(root.path().join("etc/apt/keyrings/quorate.asc"));
        assert_eq!(key.expect("key"), "-----BEGIN PGP PUBLIC KEY BLOCK-----\n");
    }

    #[test]
    fn a_source_that_the_host_lists_is_not_duplicated() {
        const GUIDE: &str = "deb [arch=amd64 signed-by=/etc/apt/keyrings/k8s.gpg] https://pkgs.example.org/core:/stable:/v1.33/deb/ /\n";
        let (_root, paths) = temp_paths();
        let context = context_at(&paths);
        let source = source();
        let stanza = format!("# Kubernetes\n{FIELDS}\nSigned-By: /etc/apt/keyrings/k8s.gpg\n");
        let behind =
            format!("Types: deb\nURIs: http://deb.example.org/debian\nSuites: trixie\n\n{stanza}");
        let disabled = format!("Enabled: no\n{FIELDS}\n");
        for (name, text, ours) in [
            ("kubernetes.list", GUIDE, false),
            ("kubernetes.list", &GUIDE.replace("deb/ /", "deb /"), false),
            ("kubernetes.list", &GUIDE.replace("v1.33", "v1.32"), true),
            ("kubernetes.list", &format!("# {GUIDE}"), true),
            ("kubernetes.list.save", GUIDE, true),
            ("kubernetes.sources", &stanza, false),
            ("debian.sources", &behind, false),
            ("kubernetes.sources", &disabled, true),
        ] {
            let file = context.paths.at(HOST_SOURCES_DIR).join(name);
            write_file(&file, text, 0o644);
            let found = configure(&context, &source).expect("placed");
            assert_eq!(found, ours, "{text}");
            assert_eq!(context.paths.at(SOURCES).exists(), ours, "{text}");
            files::remove(&file).expect("removed");
        }
    }
}

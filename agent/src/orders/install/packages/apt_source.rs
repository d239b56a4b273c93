//! Writes the cluster file's apt source as one deb822 file and one key file.

use super::dependencies::fields;
use crate::context::Context;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{AptSource, Problem};
use std::path::{Path, PathBuf};

const SOURCES: &str = "/etc/apt/sources.list.d/quorate.sources";
const KEY: &str = "/etc/apt/keyrings/quorate.asc";
/// Where the machine's own sources are.
const OWN: &str = "/etc/apt/sources.list";
const OWN_FOLDER: &str = "/etc/apt/sources.list.d";

/// URI and suite, by which apt tells sources apart.
type Named = (String, String);

/// Whether the cluster file names one. If not, the machine's own sources are meant.
pub fn is_named(source: &AptSource) -> bool {
    !source.line.is_empty()
}

/// Makes the source known to apt. Returns whether it stands in our own file.
///
/// One that the machine names itself, as after Kubernetes' own guide, stays as it is there: where a source is named twice with different
/// keys, apt reads none at all.
pub fn place(context: &Context, source: &AptSource) -> Result<bool, Problem> {
    let Some(file) = own_file(&context.paths, source) else {
        write(context, source)?;
        return Ok(true);
    };
    files::remove(&context.paths.at(SOURCES))?;
    context.say(format!(
        "apt: {} names the source already, with its key",
        file.display()
    ));
    Ok(false)
}

/// The machine's own file that names it.
fn own_file(paths: &Paths, source: &AptSource) -> Option<PathBuf> {
    let wanted = in_stanzas(&source.line);
    let ours = paths.at(SOURCES);
    let folder = std::fs::read_dir(paths.at(OWN_FOLDER));
    let entries = folder.into_iter().flatten().flatten();
    let files = entries.map(|it| it.path()).filter(|file| *file != ours);
    std::iter::once(paths.at(OWN)).chain(files).find(|file| {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        named_in(file, &text).iter().any(|it| wanted.contains(it))
    })
}

fn named_in(file: &Path, text: &str) -> Vec<Named> {
    match file.extension().and_then(|it| it.to_str()) {
        Some("list") => text.lines().filter_map(in_line).collect(),
        Some("sources") => in_stanzas(text),
        // apt reads no others.
        _ => Vec::new(),
    }
}

/// `deb [options] URI SUITE COMPONENTS`.
fn in_line(line: &str) -> Option<Named> {
    let rest = line.trim().strip_prefix("deb")?;
    let rest = rest.strip_prefix("-src").unwrap_or(rest).trim_start();
    let rest = match rest.strip_prefix('[') {
        Some(options) => options.split_once(']')?.1,
        None => rest,
    };
    let mut words = rest.split_whitespace();
    Some(named(words.next()?, words.next()?))
}

fn in_stanzas(text: &str) -> Vec<Named> {
    let mut all = Vec::new();
    for stanza in text.split("\n\n") {
        let fields = fields(stanza);
        if words(&fields, "enabled") == ["no"] {
            continue;
        }
        for uri in words(&fields, "uris") {
            let suites = words(&fields, "suites");
            all.extend(suites.into_iter().map(|suite| named(uri, suite)));
        }
    }
    all
}

fn words<'a>(fields: &'a [(String, String)], wanted: &str) -> Vec<&'a str> {
    let field = fields.iter().find(|(name, _)| name == wanted);
    let value = field.map_or("", |(_, value)| value.as_str());
    value.split_whitespace().collect()
}

/// apt ends each URI with a slash, whether the file does or not.
fn named(uri: &str, suite: &str) -> Named {
    (uri.trim_end_matches('/').to_owned(), suite.to_owned())
}

/// Writes what differs. Returns whether anything did.
fn write(context: &Context, source: &AptSource) -> Result<bool, Problem> {
    let key = source.key_pem.trim();
    let mut changed = false;
    if !key.is_empty() {
        let file = context.paths.at(KEY);
        changed |= files::write_if_changed(&file, format!("{key}\n").as_bytes(), 0o644)?;
    }
    let file = context.paths.at(SOURCES);
    let text = stanza(&source.line, !key.is_empty());
    changed |= files::write_if_changed(&file, text.as_bytes(), 0o644)?;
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
    use crate::testing::context::{Folder, context_under};

    const FIELDS: &str =
        "Types: deb\nURIs: https://pkgs.k8s.io/core:/stable:/v1.33/deb/\nSuites: /";

    #[test]
    fn the_key_is_named_once() {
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
    fn a_second_time_nothing_is_written() {
        let root = tempfile::tempdir().expect("folder");
        let (context, said) = context_under(Paths::under(root.path()), Folder::of(&[]));
        let source = AptSource {
            line: FIELDS.into(),
            key_pem: "-----BEGIN PGP PUBLIC KEY BLOCK-----".into(),
        };
        assert!(write(&context, &source).expect("first"));
        assert!(!write(&context, &source).expect("second"));
        assert_eq!(said.lines().len(), 1);
        let key = std::fs::read_to_string(root.path().join("etc/apt/keyrings/quorate.asc"));
        assert_eq!(key.expect("key"), "-----BEGIN PGP PUBLIC KEY BLOCK-----\n");
    }

    #[test]
    fn a_source_that_the_machine_names_itself_stays_there() {
        const GUIDE: &str = "deb [arch=amd64 signed-by=/etc/apt/keyrings/k8s.gpg] https://pkgs.k8s.io/core:/stable:/v1.33/deb/ /\n";
        let root = tempfile::tempdir().expect("folder");
        let (context, _) = context_under(Paths::under(root.path()), Folder::of(&[]));
        let source = AptSource {
            line: FIELDS.into(),
            key_pem: "-----BEGIN PGP PUBLIC KEY BLOCK-----".into(),
        };
        let stanza = format!("# Kubernetes\n{FIELDS}\nSigned-By: /etc/apt/keyrings/k8s.gpg\n");
        let behind =
            format!("Types: deb\nURIs: http://deb.example.org/debian\nSuites: trixie\n\n{stanza}");
        for (name, text, ours) in [
            ("kubernetes.list", GUIDE, false),
            ("kubernetes.list", &GUIDE.replace("deb/ /", "deb /"), false),
            ("kubernetes.list", &GUIDE.replace("v1.33", "v1.32"), true),
            ("kubernetes.list", &format!("# {GUIDE}"), true),
            ("kubernetes.list.save", GUIDE, true),
            ("kubernetes.sources", &stanza, false),
            ("debian.sources", &behind, false),
            (
                "kubernetes.sources",
                &format!("Enabled: no\n{FIELDS}\n"),
                true,
            ),
        ] {
            let file = context.paths.at(OWN_FOLDER).join(name);
            files::write_atomic(&file, text.as_bytes(), 0o644).expect("written");
            assert_eq!(place(&context, &source).expect("placed"), ours, "{text}");
            assert_eq!(context.paths.at(SOURCES).exists(), ours, "{text}");
            files::remove(&file).expect("removed");
        }
    }
}

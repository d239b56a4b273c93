//! Guards the user's own files against the paths in a cluster file that someone else has written.
//!
//! `cluster export` notes that author in the text. The note therefore also reaches commands that use no coordinator, and a file from version
//! control needs no confirmation.

use super::attachments::{MAX_FILE_BYTES, PathField, path_fields};
use super::exit::Exit;
use super::failure::{Failure, Outcome};
use super::streams::Streams;
use super::{chart, confirm, files};
use quorate_proto::v1::{Code, Problem};
use quorate_setup::context_file::ContextFile;
use quorate_spec::addons::{self, Source};
use quorate_text::clean;
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

/// The start of the note in an export. The name of the file's author follows it.
const NOTE: &str = "# Check the paths in this file, then delete this line. It was applied by ";

/// The text of an export that is probably saved in `folder`. `other_author` is empty if the user has applied it.
pub fn with_note(text: &str, other_author: &str, folder: &Path) -> String {
    let lines = text.split_inclusive('\n');
    let text = String::from_iter(lines.filter(|line| !line.starts_with(NOTE)));
    match other_author.is_empty() || sensitive(&text, folder).is_empty() {
        true => text,
        false => format!("{NOTE}{}\n{text}", clean(other_author)),
    }
}

/// Names the referenced files that may not be meant for the cluster. If someone else has chosen their paths, only the user's own answer lets
/// the command continue: `--yes` accepts a plan, and is given before anyone has seen them.
pub fn review(streams: &Streams, text: &str, folder: &Path, label: &str) -> Outcome<()> {
    let mut listed = String::new();
    for PathField { field, path } in &sensitive(text, folder) {
        let content = files::read_text(&folder.join(path), MAX_FILE_BYTES).unwrap_or_default();
        // Only an admin sets `files`, and may want to give the nodes a context.
        if !field.starts_with("files[")
            && quorate_proto::yaml::from_str::<ContextFile>(&content).is_ok()
        {
            let problem = Problem::new(
                Code::FileInvalid,
                format!("{path} is a quorate context, which holds a user's private key"),
            );
            return Err(problem
                .at(format!("{label}, {field}"))
                .next("correct the path")
                .into());
        }
        listed += &format!("\n  {}: {}", clean(field), clean(path));
    }
    if listed.is_empty() {
        return Ok(());
    }
    let listed = format!(
        "{} uses files that are outside its directory, hidden, or hold a private key:{listed}",
        clean(label)
    );
    let Some(author) = text.lines().find_map(|it| it.strip_prefix(NOTE)) else {
        streams.note(listed);
        return Ok(());
    };
    streams.alert(&listed);
    let author = clean(author);
    if streams.interactive {
        return confirm::yes(
            streams,
            &format!("These paths come from {author}. Send your files?"),
            false,
        );
    }
    let problem = Problem::new(Code::ConfirmationNeeded, format!("these paths come from {author}, and your files would be sent"))
        .at(label)
        .next("check the paths, then delete the comment that `cluster export` has put at the top of the file");
    Err(Failure::new(Exit::Usage, problem))
}

fn sensitive(text: &str, folder: &Path) -> Vec<PathField> {
    let mut found = path_fields(text);
    found.retain(|one| is_sensitive(folder, &one.path));
    let sources = addons::sources(text);
    let charts = sources.iter().filter(|source| source.is_chart);
    for chart in charts.filter_map(Source::path) {
        let paths = sensitive_in_chart(folder, chart).into_iter();
        found.extend(paths.map(|path| PathField {
            field: "kubernetes.addons".to_owned(),
            path,
        }));
    }
    found
}

/// The chart itself, or else what is packed with it. A directory stands for its files.
fn sensitive_in_chart(folder: &Path, chart: &str) -> BTreeSet<String> {
    if is_sensitive(folder, chart) {
        return BTreeSet::from([chart.to_owned()]);
    }
    // A chart that cannot be packed is reported when it is read.
    let packed = chart::files(&folder.join(chart)).unwrap_or_default();
    let topmost = |file: &PathBuf| {
        let paths = file.ancestors().map(|path| Path::new(chart).join(path));
        paths
            .filter(|path| is_hidden_or_outside(folder, path))
            .last()
    };
    let paths = packed.iter().filter_map(topmost);
    paths.map(|path| path.display().to_string()).collect()
}

fn is_sensitive(folder: &Path, path: &str) -> bool {
    let content = files::read_text(&folder.join(path), MAX_FILE_BYTES).unwrap_or_default();
    is_hidden_or_outside(folder, Path::new(path))
        || ["PRIVATE KEY-----", "client-key-data:"]
            .iter()
            .any(|it| content.contains(it))
}

/// The directory may be the user's home, so being inside it is not enough.
fn is_hidden_or_outside(folder: &Path, path: &Path) -> bool {
    let is_plain = |part: Component<'_>| match part {
        Component::Normal(name) => !name.as_encoded_bytes().starts_with(b"."),
        Component::CurDir => true,
        Component::ParentDir | Component::RootDir | Component::Prefix(_) => false,
    };
    let file = folder.join(path);
    let resolved = file.canonicalize().ok().zip(folder.canonicalize().ok());
    !path.components().all(is_plain)
        || resolved.is_some_and(|(file, folder)| !file.starts_with(folder))
}

//! Converts the files of other installers into a cluster file (pure).
//!
//! Each format takes the fields that it knows out of a [`Source`], and puts them into a [`Draft`]. What remains has no counterpart.

mod draft;
mod ini;
mod kubeadm;
mod kubekey;
mod kubespray;
mod kurl;
mod secrets;
mod source;
#[cfg(test)]
mod tests;

use draft::Draft;
use quorate_proto::v1::Problem;
use serde_json::Value;
use source::Source;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    KubeKey,
    Kubeadm,
    Kurl,
    Kubespray,
}

#[derive(Debug)]
pub struct Imported {
    pub format: Format,
    /// The cluster file.
    pub text: String,
    /// The paths of the fields that the cluster file lacks. They never include a value.
    pub left_out: Vec<String>,
    /// What the user has to add or check before the file is applied.
    pub to_do: Vec<String>,
}

/// The installer that the text is for, or `None` for a cluster file or anything else.
pub fn detect(text: &str) -> Option<Format> {
    documents(text).ok()?.iter().find_map(format_of)
}

pub fn convert(text: &str) -> Result<Imported, Problem> {
    let documents = documents(text)?;
    let format = documents.iter().find_map(format_of).ok_or_else(|| {
        Problem::new("import-format", "the file is in no format that can be imported")
            .next("name a KubeKey Cluster, a kubeadm configuration, a kURL Installer or a kubespray inventory")
    })?;
    let (mut draft, mut left_out) = (Draft::default(), Vec::new());
    let mut is_first = true;
    for document in documents {
        // Only a kubeadm configuration consists of several documents.
        if format_of(&document) != Some(format) || !(is_first || format == Format::Kubeadm) {
            let kind = document["kind"].as_str().unwrap_or("unknown");
            left_out.push(format!("another document, of the kind {kind}"));
            continue;
        }
        is_first = false;
        let mut source = Source::new(document);
        match format {
            Format::KubeKey => kubekey::convert(&mut source, &mut draft)?,
            Format::Kubeadm => kubeadm::convert(&mut source, &mut draft),
            Format::Kurl => kurl::convert(&mut source, &mut draft),
            Format::Kubespray => kubespray::convert(&mut source, &mut draft)?,
        }
        left_out.extend(source.remaining());
    }
    let (text, to_do) = draft.finish(format);
    Ok(Imported {
        format,
        text,
        left_out,
        to_do,
    })
}

fn documents(text: &str) -> Result<Vec<Value>, Problem> {
    let text = text.trim_start_matches('\u{feff}');
    if ini::is_inventory(text) {
        return Ok(vec![ini::parse(text)?]);
    }
    // The parser's own message quotes the file, which may hold passwords.
    let documents: Vec<Value> = serde_saphyr::from_multiple(text).map_err(|error| {
        let place = error
            .location()
            .map(|it| format!(" at line {}, column {}", it.line(), it.column()));
        Problem::new(
            "file-syntax",
            format!("the file is not valid YAML{}", place.unwrap_or_default()),
        )
        .next("correct the file; common causes are tabs, a repeated key and an unquoted `{{`")
    })?;
    Ok(Vec::from_iter(
        documents.into_iter().filter(|it| !it.is_null()),
    ))
}

fn format_of(document: &Value) -> Option<Format> {
    let version = document["apiVersion"].as_str().unwrap_or_default();
    match (version.split('/').next()?, document["kind"].as_str()) {
        ("kubekey.kubesphere.io", Some("Cluster")) => Some(Format::KubeKey),
        ("cluster.kurl.sh" | "kurl.sh", Some("Installer")) => Some(Format::Kurl),
        ("kubeadm.k8s.io" | "kubelet.config.k8s.io" | "kubeproxy.config.k8s.io", _) => {
            Some(Format::Kubeadm)
        }
        ("", None) => kubespray::is_inventory(document).then_some(Format::Kubespray),
        _ => None,
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::KubeKey => "a KubeKey Cluster",
            Format::Kubeadm => "a kubeadm configuration",
            Format::Kurl => "a kURL Installer",
            Format::Kubespray => "a kubespray inventory",
        })
    }
}

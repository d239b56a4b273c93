//! Converts the files of other installers into a cluster file (pure).
//!
//! Each format takes the fields that it knows out of a [`Source`], and puts them into a [`Draft`]. What remains has no counterpart.

mod draft;
mod ini;
mod inventory;
mod kubeadm;
mod kubekey;
mod kubekey4;
mod kubespray;
mod kurl;
mod secrets;
mod source;
#[cfg(test)]
mod tests;

use draft::Draft;
use inventory::Mention;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;
use source::Source;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum_macros::Display)]
pub enum Format {
    #[strum(to_string = "a KubeKey Cluster")]
    KubeKey,
    #[strum(to_string = "a KubeKey 4 configuration")]
    KubeKey4,
    #[strum(to_string = "a kubeadm configuration")]
    Kubeadm,
    #[strum(to_string = "a kURL Installer")]
    Kurl,
    #[strum(to_string = "a kubespray inventory")]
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
    read(text).ok()?.documents.iter().find_map(format_of)
}

/// What a file holds.
pub struct Input {
    documents: Vec<Value>,
    mentions: Vec<Mention>,
}

pub fn convert(inputs: Vec<Input>) -> Result<Imported, Problem> {
    let each = inputs
        .iter()
        .map(|it| it.documents.iter().zip(std::iter::repeat(&it.mentions)));
    let mut documents = Vec::from_iter(each.flatten());
    let format = documents.iter().find_map(|it| format_of(it.0)).ok_or_else(|| {
        Problem::new(Code::ImportFormat, "the file is in no format that can be imported")
            .next("name KubeKey's files, a kubeadm configuration, a kURL Installer or a kubespray inventory")
    })?;
    documents.sort_by_key(|it| it.0["kind"] == "Config");
    let mut draft = Draft::default();
    let mut left_out = Vec::new();
    let mut kinds = BTreeSet::new();
    for (document, mentions) in documents {
        let kind = document["kind"].as_str().unwrap_or("unknown");
        // Only a kubeadm configuration has several documents of one kind.
        if format_of(document) != Some(format) || !(kinds.insert(kind) || format == Format::Kubeadm)
        {
            left_out.push(format!("another document, of the kind {kind}"));
            continue;
        }
        let mut source = Source::new(document.clone());
        match format {
            Format::KubeKey => kubekey::convert(&mut source, &mut draft)?,
            Format::KubeKey4 if kind == "Config" => kubekey4::config(&mut source, &mut draft),
            Format::KubeKey4 => kubekey4::inventory(&mut source, mentions, &mut draft),
            Format::Kubeadm => kubeadm::convert(&mut source, &mut draft),
            Format::Kurl => kurl::convert(&mut source, &mut draft),
            Format::Kubespray => kubespray::convert(&mut source, mentions, &mut draft)?,
        }
        left_out.extend(source.remaining());
    }
    if format == Format::KubeKey4 && kinds.len() < 2 {
        draft.to_do.push(
            "KubeKey 4 has two files. Name both: quorate import inventory.yaml config.yaml"
                .to_owned(),
        );
    }
    let (text, to_do) = draft.finish(format);
    Ok(Imported {
        format,
        text,
        left_out,
        to_do,
    })
}

pub fn read(text: &str) -> Result<Input, Problem> {
    if ini::is_inventory(text) {
        let (document, mentions) = ini::parse(text)?;
        return Ok(Input {
            documents: vec![document],
            mentions,
        });
    }
    // The parser's own message quotes the file, which may hold passwords.
    let invalid = |error: serde_saphyr::Error| {
        let place = error
            .location()
            .map(|it| format!(" at line {}, column {}", it.line(), it.column()));
        Problem::new(
            Code::FileSyntax,
            format!("the file is not valid YAML{}", place.unwrap_or_default()),
        )
        .next("correct the file; common causes are tabs, a repeated key and an unquoted `{{`")
    };
    let mut documents: Vec<Value> = quorate_proto::yaml::from_multiple(text).map_err(invalid)?;
    documents.retain(|it| !it.is_null());
    let mentions = inventory::mentions(text).map_err(invalid)?;
    Ok(Input {
        documents,
        mentions,
    })
}

fn format_of(document: &Value) -> Option<Format> {
    let version = document["apiVersion"].as_str().unwrap_or_default();
    match (version.split('/').next()?, document["kind"].as_str()) {
        ("kubekey.kubesphere.io", Some("Cluster")) => Some(Format::KubeKey),
        ("kubekey.kubesphere.io", Some("Inventory" | "Config")) => Some(Format::KubeKey4),
        ("cluster.kurl.sh" | "kurl.sh", Some("Installer")) => Some(Format::Kurl),
        ("kubeadm.k8s.io" | "kubelet.config.k8s.io" | "kubeproxy.config.k8s.io", _) => {
            Some(Format::Kubeadm)
        }
        ("", None) => kubespray::is_inventory(document).then_some(Format::Kubespray),
        _ => None,
    }
}

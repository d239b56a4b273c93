//! Finds the encryption configuration that a cluster file gives the API servers (pure).

use super::defaults::ApiServer;
use super::file::{ClusterFile, Role};
use super::kubeadm::convert;
use quorate_proto::kubeadm::documents::read;
use quorate_proto::kubeadm::encryption::FLAG;
use quorate_proto::kubeadm::security::ENCRYPTION_CONFIG;
use quorate_proto::v1::Defaults;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The configuration's path on a control plane.
pub fn path(
    file: &ClusterFile,
    attachments: &BTreeMap<String, String>,
    defaults: Defaults,
) -> Option<PathBuf> {
    let referenced = file
        .kubernetes
        .config_files
        .iter()
        .filter_map(|path| attachments.get(path));
    let texts = file.kubernetes.config.iter().chain(referenced);
    let documents = texts.flat_map(|text| read(text).unwrap_or_default());
    let documents = Vec::from_iter(documents.flat_map(convert::normalize));
    let list = |name: &'static str| {
        let lists = documents
            .iter()
            .filter_map(move |document| document["apiServer"][name].as_array());
        lists.flatten()
    };
    let Some(argument) = list("extraArgs").rfind(|argument| argument["name"] == FLAG) else {
        let server = ApiServer {
            documents: documents.clone(),
            files: Vec::from_iter(listed(file, attachments).map(|(_, text)| text)),
        };
        let section = file.security.or(server.implied_security(defaults));
        let encrypts = section.is_some_and(|section| section.encrypt_secrets);
        return encrypts.then(|| ENCRYPTION_CONFIG.into());
    };
    let inside = Path::new(
        argument["value"]
            .as_str()
            .filter(|value| !value.is_empty())?,
    );
    let mounted = list("extraVolumes").filter_map(|volume| {
        let rest = inside.strip_prefix(volume["mountPath"].as_str()?).ok()?;
        Some((
            rest.components().count(),
            Path::new(volume["hostPath"].as_str()?).join(rest),
        ))
    });
    Some(
        mounted
            .min()
            .map_or(inside.to_owned(), |(_, path)| path.components().collect()),
    )
}

/// The control planes' `files`, each with its content.
pub fn listed<'a>(
    file: &'a ClusterFile,
    attachments: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (&'a Path, &'a str)> {
    let entries = file
        .files
        .iter()
        .filter(|entry| entry.roles.contains(&Role::ControlPlane));
    entries.filter_map(move |entry| {
        let content = match &entry.source {
            Some(source) => attachments.get(source)?,
            None => &entry.content.as_ref()?.0,
        };
        Some((Path::new(&entry.path), content.as_str()))
    })
}

//! Finds a repository's content in the artifacts, and turns a manifest into a new one.

use super::refusal::Refusal;
use super::staging::{MAX_BLOBS, Staging};
use crate::coordinators::Coordinators;
use quorate_access::auth::TokenRecord;
use quorate_artifacts::oci::{self, Blob, Document};
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::sync::lock;
use quorate_proto::token::is_pin;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Problem, Pushed};
use quorate_spec::images::full_name;
use quorate_spec::{charts, items};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// What the specification asks a registry to accept. It also limits the sum of an index's manifests.
pub const MAX_MANIFEST_BYTES: u64 = 4 * 1024 * 1024;
/// The list of artifacts is a part of each node's order, which is one message.
const MAX_PUSHED: usize = 1000;
/// A cluster may take these from any repository, and nodes recognize them by this part of the name.
const KUBERNETES: [&str; 7] = [
    "coredns",
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-proxy",
    "kube-scheduler",
    "pause",
];
const CHART_LAYER: &str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";
/// The standbys get one more wait for each such part of an archive.
const BYTES_PER_WAIT: u64 = 100 * 1024 * 1024;
/// By then, no order names the artifacts from before an index any more.
const PARTS_KEPT: Duration = Duration::from_secs(15 * 60);

pub struct Repository<'a> {
    pub coordinators: &'a Coordinators,
    pub staging: &'a Staging,
    pub token: &'a TokenRecord,
    pub name: &'a str,
}

/// All that a manifest names.
#[derive(Default)]
struct Content {
    documents: Vec<Document>,
    blobs: BTreeMap<String, Blob>,
    architectures: BTreeSet<String>,
}

pub fn document(bytes: Vec<u8>) -> Result<Document, Refusal> {
    let json: Value =
        serde_json::from_slice(&bytes).map_err(|error| Refusal::Manifest(error.to_string()))?;
    if json["schemaVersion"] != 2 || json["manifests"].is_array() == json["config"].is_object() {
        return Err(Refusal::Manifest(
            "it needs schemaVersion 2, and either config or manifests".into(),
        ));
    }
    let digest = quorate_artifacts::digest_of(&bytes);
    Ok(Document {
        bytes: bytes.into(),
        digest,
        json,
    })
}

fn read(mut blob: Blob) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    (blob.limit() <= MAX_MANIFEST_BYTES && blob.read_to_end(&mut bytes).is_ok()).then_some(bytes)
}

impl Repository<'_> {
    fn who(&self) -> String {
        format!("token/{}", self.token.id)
    }

    /// The digest of each artifact with what it holds, the newest first.
    pub fn pushes(&self) -> Result<Vec<(String, Pushed)>, Problem> {
        let all = self
            .coordinators
            .artifacts
            .oldest_first()?
            .into_iter()
            .rev();
        let pushed = all.filter_map(|artifact| Some((artifact.digest, *artifact.pushed?)));
        Ok(pushed
            .filter(|(_, pushed)| pushed.repository == self.name)
            .collect())
    }

    pub fn blob(&self, digest: &str) -> Result<Option<Blob>, Refusal> {
        if !is_pin(digest) {
            return Err(Refusal::DigestForm);
        }
        // In this order, because a blob leaves the staging area only after its artifact is recorded.
        if let Some(staged) = self.staging.open(self.name, digest) {
            return Ok(Some(staged));
        }
        Ok(self
            .pushes()?
            .iter()
            .find_map(|(archive, _)| self.coordinators.artifacts.blob(archive, digest)))
    }

    /// `reference` is a tag or a digest.
    pub fn manifest(&self, reference: &str) -> Result<Document, Refusal> {
        let found = self.pushes()?.iter().find_map(|(archive, pushed)| {
            let digest = if pushed.tag == reference {
                pushed.digest.as_str()
            } else {
                reference
            };
            is_pin(digest).then(|| self.coordinators.artifacts.blob(archive, digest))?
        });
        found
            .and_then(read)
            .and_then(|bytes| document(bytes).ok())
            .ok_or(Refusal::NoManifest)
    }

    pub fn delete(&self, reference: &str) -> Result<(), Refusal> {
        let mut pushes = self.pushes()?;
        pushes.retain(|(_, pushed)| pushed.tag == reference || pushed.digest == reference);
        // The oldest goes first, so that the tag never returns to it.
        for (archive, _) in pushes.iter().rev() {
            Handle::current().block_on(self.coordinators.artifacts.remove(&self.who(), archive))?;
        }
        pushes.first().map(drop).ok_or(Refusal::NoManifest)
    }

    /// Returns once the standbys have the artifact too. `tag` is empty for a push by digest.
    pub fn publish(&self, tag: &str, manifest: Document) -> Result<(), Refusal> {
        let artifacts = &self.coordinators.artifacts;
        let runtime = Handle::current();
        let turn = lock(&self.staging.publishing);
        if artifacts
            .list()
            .map_err(Problem::from)?
            .iter()
            .filter(|artifact| artifact.pushed.is_some())
            .count()
            >= MAX_PUSHED
        {
            return Err(Refusal::TooMany(MAX_PUSHED));
        }
        let content = self.gather(manifest)?;
        let (names, mut artifact) = self.describe(tag, &content)?;
        // Helm pushes a chart by digest before it tags it, and all clients do so with the platforms of an index.
        let (parts, kept) = match artifact.kind() == ArtifactKind::Chart && !tag.is_empty() {
            true => (&content.documents[..], Duration::ZERO),
            false => (&content.documents[1..], PARTS_KEPT),
        };
        let staged = Vec::from_iter(content.blobs.keys().cloned());
        let mut archive = self
            .staging
            .begin(content.blobs.values().map(Blob::limit).sum())?;
        oci::write(&mut archive, &names, &content.documents, content.blobs)?;
        let digest = archive.digest();
        let size = archive.size;
        (artifact.digest, artifact.size) = (digest.clone(), size);
        let is_new = artifacts.get(&digest).map_err(Problem::from)?.is_none();
        runtime.block_on(artifacts.keep(&self.who(), artifact, archive.file))?;
        drop(turn);
        let wait = || runtime.block_on(self.coordinators.artifacts_copied());
        if let Err(problem) =
            (0..size / BYTES_PER_WAIT).fold(wait(), |copied, _| copied.or_else(|_| wait()))
        {
            // An artifact that a standby cannot take would hold back every apply.
            if is_new {
                runtime.block_on(artifacts.remove(&self.who(), &digest))?;
            }
            return Err(problem
                .because("its disk may be too full, or its link too slow")
                .next("see the journal of quorate-coordinator there, and push again")
                .into());
        }
        for blob in staged {
            self.staging.take(self.name, &blob);
        }
        Ok(self.retire_parts(digest, parts, kept)?)
    }

    /// Removes the untagged artifacts that the archive `whole` has made redundant.
    fn retire_parts(
        &self,
        whole: String,
        parts: &[Document],
        kept: Duration,
    ) -> Result<(), Problem> {
        let is_part = |pushed: &Pushed| {
            pushed.tag.is_empty() && parts.iter().any(|part| part.digest == pushed.digest)
        };
        for (archive, _) in self
            .pushes()?
            .into_iter()
            .filter(|(_, pushed)| is_part(pushed))
        {
            let artifacts = Arc::downgrade(&self.coordinators.artifacts);
            let who = self.who();
            let whole = whole.clone();
            tokio::spawn(async move {
                tokio::time::sleep(kept).await;
                let artifacts = artifacts.upgrade()?;
                artifacts.get(&whole).ok()??;
                artifacts.remove(&who, &archive).await.ok()
            });
        }
        Ok(())
    }

    fn described(&self, descriptor: &Value) -> Result<(String, Blob), Refusal> {
        let digest = descriptor["digest"].as_str().unwrap_or_default().to_owned();
        match self.blob(&digest)? {
            Some(blob) if descriptor["size"] == blob.limit() => Ok((digest, blob)),
            Some(blob) => Err(Refusal::Manifest(format!(
                "{digest} has {} bytes",
                blob.limit()
            ))),
            None => Err(Refusal::Incomplete(digest)),
        }
    }

    fn gather(&self, top: Document) -> Result<Content, Refusal> {
        let mut content = Content::default();
        let mut pending = vec![top];
        let mut seen = BTreeSet::new();
        let mut bytes = 0;
        while let Some(next) = pending.pop() {
            let json = &next.json;
            for descriptor in
                items(&json["manifests"]).filter(|part| seen.insert(part["digest"].to_string()))
            {
                let (_, blob) = self.described(descriptor)?;
                bytes += blob.limit();
                let part = read(blob).filter(|_| bytes <= MAX_MANIFEST_BYTES);
                pending.push(document(
                    part.ok_or(Refusal::TooLarge(MAX_MANIFEST_BYTES))?,
                )?);
            }
            for descriptor in items(&json["layers"]).chain(json.get("config")) {
                match self.described(descriptor) {
                    // Clients do not push a layer that may not be distributed.
                    Err(Refusal::Incomplete(_)) if descriptor["urls"].is_array() => {}
                    found => content.blobs.extend([found?]),
                }
                if content.blobs.len() > MAX_BLOBS {
                    return Err(Refusal::Manifest(format!(
                        "it names more than {MAX_BLOBS} blobs"
                    )));
                }
            }
            content.architectures.extend(self.architecture(json));
            content.documents.push(next);
        }
        Ok(content)
    }

    /// `None` for all that no node can run, such as a chart, a signature or an attestation.
    fn architecture(&self, manifest: &Value) -> Option<String> {
        let config: Value =
            serde_json::from_slice(&read(self.described(&manifest["config"]).ok()?.1)?).ok()?;
        let architecture = config["architecture"]
            .as_str()
            .filter(|name| name.len() <= "mips64le".len())?;
        (config["os"] == "linux" && config["rootfs"].is_object()).then(|| architecture.to_owned())
    }

    /// The names in the archive, and the artifact without its digest and size.
    fn describe(
        &self,
        tag: &str,
        content: &Content,
    ) -> Result<(Vec<String>, ArtifactRef), Refusal> {
        let top = &content.documents[0];
        let base = self.name.rsplit('/').next().unwrap_or_default();
        let own = full_name(self.name).trim_end_matches(":latest").to_owned();
        // containerd 1.6 accepts no IPv6 address in a name.
        let addresses = self
            .coordinators
            .registries()?
            .into_iter()
            .filter(|address| !address.starts_with('['));
        let mut repositories =
            Vec::from_iter(addresses.map(|address| format!("{address}/{}", self.name)));
        repositories.sort();
        repositories.insert(0, own.clone());
        let by_digest = format!("@{}", top.digest);
        let suffix = if tag.is_empty() {
            by_digest.clone()
        } else {
            format!(":{tag}")
        };
        let mut names = Vec::from_iter(
            repositories
                .iter()
                .map(|repository| format!("{repository}{suffix}")),
        );
        // This name keeps the image on the nodes after its tag has moved.
        names.extend((!tag.is_empty()).then(|| own + &by_digest));
        let mut artifact = ArtifactRef {
            name: match tag {
                "" => format!("{base:.100}{suffix:.20}"),
                _ => format!("{base:.100}{suffix}"),
            },
            package: repositories[0].clone(),
            version: tag.to_owned(),
            // A token lacks an admin's rights, even if an admin has created it.
            operator: self.who(),
            ..ArtifactRef::default()
        };
        let mut pushed = Pushed {
            repository: self.name.to_owned(),
            tag: tag.to_owned(),
            digest: top.digest.clone(),
            ..Pushed::default()
        };
        if let Some(layer) =
            items(&top.json["layers"]).find(|layer| layer["mediaType"] == CHART_LAYER)
        {
            let (digest, chart) = self.described(layer)?;
            if chart.limit() > MAX_MESSAGE_BYTES as u64 {
                return Err(Refusal::TooLarge(MAX_MESSAGE_BYTES as u64));
            }
            charts::file(chart, |path| path == "Chart.yaml")
                .ok_or_else(|| Refusal::Manifest("its chart has no Chart.yaml".into()))?;
            (pushed.chart, pushed.chart_repositories) = (digest, repositories);
            // Helm writes the plus sign of a version as an underscore.
            artifact.version = tag.replace('_', "+");
            artifact.set_kind(ArtifactKind::Chart);
        } else if content.architectures.is_empty() {
            artifact.set_kind(ArtifactKind::Manifest);
        } else if KUBERNETES.contains(&base) {
            return Err(Refusal::Reserved(base.to_owned()));
        } else {
            artifact.architecture = quorate_artifacts::of_images(content.architectures.clone());
            artifact.images.clone_from(&names);
            artifact.set_kind(ArtifactKind::Image);
        }
        artifact.pushed = Some(Box::new(pushed));
        Ok((names, artifact))
    }
}
